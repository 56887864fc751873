//! Measures what network policies cost: TCP throughput, and the time until a new caller may connect.

use crate::overlay_end::OverlayEnd;
use crate::report::Row;
use crate::rig::Rig;
use crate::stats::Sample;
use crate::throughput::{listen, tcp};
use anyhow::{Result, bail, ensure};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};
use swarm_model::MAX_POLICY_RULES;
use swarm_tests::service::Service;
use swarm_tests::space::Space;
use swarm_tests::{Host, Sandbox};

const ROUNDS: usize = 15;
/// On each of two hosts.
const RECEIVERS: usize = 40;
/// Shorter than TCP's first retransmission, which would hide the time.
const ATTEMPT: Duration = Duration::from_millis(1);
const LIMIT: Duration = Duration::from_secs(10);

pub fn rows(rig: &Rig) -> Result<Vec<Row>> {
    let [manager, first, second] = rig.cluster()? else { bail!("three hosts are needed") };
    let mut rows = vec![throughput(manager, first)?];
    // The networks are measured one after the other, so that a change on one does not pay for the rules of the other.
    let few = new_caller(manager, [first, second], 1)?;
    let many = new_caller(manager, [first, second], MAX_POLICY_RULES)?;
    let rules = 2 * RECEIVERS * MAX_POLICY_RULES;
    rows.push(Row::time("Policy: new caller, until it is allowed on two other hosts", &few));
    let row = Row::new(&format!("Policy: new caller, with {rules} rules"), many.range("ms"));
    rows.push(row.beside_time(&format!("with {} rules", 2 * RECEIVERS), &many, &few));
    Ok(rows)
}

fn throughput(manager: &Host, worker: &Host) -> Result<Row> {
    let mut sandboxes = Vec::new();
    let mut ends = |network: &str, flags: &str| {
        manager.ctl(&format!("network create {network}"))?.ok()?;
        let mut end = |host, name: String| {
            let sandbox = Host::attach(host, &name, &format!("--network {network} {flags}"))?;
            let ip = sandbox.ip()?.to_string();
            sandboxes.push(sandbox);
            Ok::<_, anyhow::Error>(OverlayEnd { space: &host.space, netns: format!("/run/netns/{name}"), ip })
        };
        Ok::<_, anyhow::Error>([
            end(manager, format!("{network}-client"))?,
            end(worker, format!("{network}-server"))?,
        ])
    };
    let (protected, open) =
        (ends("protected", "--label swarm.allow-from=protected-client")?, ends("open", "")?);
    let mut servers = [listen(&protected)?, listen(&open)?];
    let row = tcp("Policy: TCP, 1 stream", &protected, ("no policy", &open), 1)?;
    servers.iter_mut().try_for_each(|server| server.end())?;
    sandboxes.into_iter().try_for_each(Sandbox::remove)?;
    manager.ctl("network rm protected open")?.ok()?;
    Ok(row)
}

/// Each receiver has this many rules. One of them names the new caller, and the others a sandbox that exists.
fn new_caller(manager: &Host, hosts: [&Host; 2], rules: usize) -> Result<Sample> {
    let network = format!("rules{rules}");
    manager.ctl(&format!("network create {network}"))?.ok()?;
    let others: String = (1..rules).map(|port| format!(",{network}-old:{port}")).collect();
    let flags = format!("--network {network} --label swarm.allow-from=caller:80{others}");
    let mut sandboxes = vec![manager.attach(&format!("{network}-old"), &format!("--network {network}"))?];
    let (mut services, mut targets) = (Vec::new(), Vec::new());
    for host in hosts {
        for number in 0..RECEIVERS {
            sandboxes.push(host.attach(&format!("{network}-{}-{number}", host.name), &flags)?);
        }
        let last = sandboxes.last().expect("attached just now");
        services.push(Service::begin(&last.net(), 80, "receiver")?);
        targets.push(SocketAddr::new(last.ip()?, 80));
    }
    let mut times = Sample::default();
    for round in 0..ROUNDS {
        let net = manager.add_netns(&format!("{network}-caller{round}"))?;
        let begun = Instant::now();
        manager.ctl(&format!("attach --name caller --netns {net} --network {network}"))?.ok()?;
        Space::in_net(&manager.space.path(&net), || {
            for target in &targets {
                while TcpStream::connect_timeout(target, ATTEMPT).is_err() {
                    ensure!(
                        begun.elapsed() < LIMIT,
                        "{target} did not allow the new caller within {LIMIT:?}"
                    );
                }
            }
            Ok(())
        })?;
        times.push_time(begun.elapsed());
        manager.ctl("detach caller")?.ok()?;
    }
    drop(services);
    sandboxes.into_iter().try_for_each(Sandbox::remove)?;
    manager.ctl(&format!("network rm {network}"))?.ok()?;
    Ok(times)
}
