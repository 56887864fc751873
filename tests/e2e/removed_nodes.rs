//! Tests that managers close the connections of nodes that were removed or have left.
//!
//! A daemon disconnects by itself when it is rejected, so the test holds idle connections with its key.

use anyhow::{Context, Result, ensure};
use swarm_identity::{Credentials, Dialler, NodeIdentity};
use swarm_tests::space::Space;
use swarm_tests::{Host, Setup, World, eventually, scenario};
use tokio::runtime::{Builder, Runtime};
use tonic::transport::Channel;

const MANAGERS: [&str; 2] = ["10.88.0.1:2377", "10.88.0.2:2377"];

/// One connection to each manager. An idle channel does not reconnect.
struct IdleConnections {
    _channels: Vec<Channel>,
    /// Responds to the managers' pings.
    _runtime: Runtime,
}

fn connect(dialler: &Dialler) -> Result<IdleConnections> {
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let mut channels = Vec::new();
    for manager in MANAGERS {
        channels.push(runtime.block_on(dialler.to_manager(manager))?);
    }
    Ok(IdleConnections { _channels: channels, _runtime: runtime })
}

fn connect_as(w: &World, host: &Host) -> Result<IdleConnections> {
    let identity = NodeIdentity::load(&host.state_dir().join("certificates"))?.context("no certificate")?;
    let dialler = Dialler::new(Credentials::new(identity)?);
    let wire = w.wire.net();
    eventually("the managers accept connections", || Space::in_net(&wire, || connect(&dialler)))
}

/// Both addresses of each open connection that the test has made, one connection per line.
fn open_connections(w: &World) -> Result<String> {
    w.wire.sh("ss -Htn state established 'dport = :2377' | awk '{print $3, $4}' | sort")?.ok()
}

fn ensure_only_open(w: &World, expected: &str) -> Result<()> {
    let open = open_connections(w)?;
    ensure!(open == expected, "expected:\n{expected}\nopen:\n{open}");
    Ok(())
}

fn ensure_knows_of_removal(host: &Host) -> Result<()> {
    let info = host.ctl("info")?.ok()?;
    ensure!(info.to_lowercase().contains("removed"), "{info}");
    Ok(())
}

#[test]
fn every_manager_disconnects_only_former_nodes() {
    scenario(Setup::hosts(4), |w| {
        w.form(&["manager", "worker", "worker"])?;
        let _member = connect_as(w, w.host(2))?;
        let of_member = open_connections(w)?;
        let _removed = connect_as(w, w.host(3))?;
        let _left = connect_as(w, w.host(4))?;
        let all = open_connections(w)?;
        ensure!(all.lines().count() == 3 * MANAGERS.len(), "{all}");

        w.host(1).ctl("node rm --force h3")?.ok()?;
        w.host(4).ctl("leave")?.ok()?;
        eventually("h3 knows of its removal", || ensure_knows_of_removal(w.host(3)))?;
        eventually("h3 and h4 are disconnected", || ensure_only_open(w, &of_member))?;

        let _reconnected = connect_as(w, w.host(3))?;
        eventually("h3 is disconnected again", || ensure_only_open(w, &of_member))
    });
}
