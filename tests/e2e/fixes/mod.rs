//! Causes faults, and runs the commands that `doctor` recommends for them. Afterwards `doctor` must find nothing, and nothing else may
//! be lost. `scripts/fixes.py` lists the commands that no test runs.

mod cluster;
mod containers;
pub mod firewalls;
mod hosts;
mod services;

use anyhow::Result;
use swarm_tests::dns::{DnsAnswer, Upstream};
use swarm_tests::fix::ensure_healthy;
use swarm_tests::sandbox::all_ping;
use swarm_tests::world::OUTSIDE;
use swarm_tests::{Sandbox, World, eventually};

/// A network with a sandbox on each host, and a name server for the outside.
fn with_sandboxes(w: &World) -> Result<(Upstream, Vec<Sandbox<'_>>)> {
    let outside = Upstream::start(&w.wire.net(), OUTSIDE, |_| DnsAnswer::NxDomain)?;
    w.host(1).ctl("network create --attachable my_net")?.ok()?;
    let run = |host| swarm_tests::Host::run(host, &format!("on-{}", host.name), "--network my_net");
    let sandboxes: Vec<Sandbox<'_>> = w.hosts().iter().map(run).collect::<Result<_>>()?;
    all_ping(&sandboxes.iter().collect::<Vec<_>>())?;
    eventually("everything is healthy", || ensure_healthy(w.host(1)))?;
    Ok((outside, sandboxes))
}
