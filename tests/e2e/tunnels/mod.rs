//! Tests the cluster's encryption. `http_routes/encryption.rs` switches it under load.

mod closed;
mod nat;
mod obstacles;
mod sizes;

use anyhow::{Result, ensure};
use std::time::Duration;
use swarm_tests::run::run;
use swarm_tests::sandbox::all_ping;
use swarm_tests::world::OUTSIDE;
use swarm_tests::{Host, Output, Sandbox, World, create_network, eventually};

/// A switch can take several elections.
const SWITCH_LIMIT: Duration = Duration::from_secs(240);

pub fn switch(manager: &Host, setting: &str) -> Result<Output> {
    run(manager.ctl_command(&["update", "--encryption", setting])?, SWITCH_LIMIT)
}

pub fn encryption_state(manager: &Host) -> Result<String> {
    manager.ctl("info --format {{.Cluster.Encryption.State}}")?.ok()
}

fn wait_for_tunnels(host: &Host, count: usize) -> Result<()> {
    eventually("the tunnels work", || ensure_tunnels(host, count))
}

fn ensure_tunnels(host: &Host, count: usize) -> Result<()> {
    let info = host.ctl("info")?.ok()?;
    ensure!(info.matches("encrypted and verified").count() == count, "{info}");
    Ok(())
}

/// Returns those markers that a capture between the hosts shows while `act` runs.
pub fn markers_on_wire<'m>(
    w: &World,
    markers: &[&'m str],
    act: impl FnOnce() -> Result<()>,
) -> Result<Vec<&'m str>> {
    const LAST: &str = "end-of-the-capture";
    let file = w.dir().join("wire.pcap");
    let path = file.display();
    let filter = format!("not host {OUTSIDE} or udp port 9");
    let start = format!(
        "rm -f {path}*; tcpdump -Z root -B 32768 -s 9100 -i br0 -Uw {path} '{filter}' >{path}.log 2>&1 & echo $!"
    );
    let pid = w.wire.sh(&start)?.ok()?;
    eventually("the capture runs", || w.wire.sh(&format!("grep listening {path}.log"))?.ok())?;
    act()?;
    let finish =
        format!("bash -c 'echo {LAST} >/dev/udp/{}/9'; grep -q {LAST} {path} && kill {pid}", w.host(1).ip);
    eventually("the capture is complete", || w.wire.sh(&finish)?.ok())?;
    let captured = String::from_utf8_lossy(&std::fs::read(&file)?).into_owned();
    Ok(markers.iter().copied().filter(|marker| captured.contains(marker)).collect())
}

fn join(manager: &Host, host: &Host, flags: &str) -> Result<Output> {
    host.ctl(&format!("join {flags} --token {} {}", manager.token("worker")?, manager.ip))
}

/// One sandbox on each host, all on the network `back`.
fn sandboxes(hosts: &[Host]) -> Result<Vec<Sandbox<'_>>> {
    create_network(&hosts[0], "back")?;
    let all = hosts.iter().map(|host| host.run(&format!("s{}", host.number), "--network back"));
    let all: Vec<_> = all.collect::<Result<_>>()?;
    reach_each_other(&all).map(|()| all)
}

fn reach_each_other(sandboxes: &[Sandbox<'_>]) -> Result<()> {
    eventually("the sandboxes reach each other", || all_ping(&Vec::from_iter(sandboxes)))
}

fn wait_until_removed(host: &Host) -> Result<()> {
    let left = "{ ip link; ip rule; ip -6 rule; ip route show table all; nft list ruleset; } | grep -E 'swarm-wg|19372049'";
    eventually("nothing is left of the tunnels", || {
        host.sh(&format!("{left} || pgrep -r R,S wireguard-go"))?.fails()
    })
}
