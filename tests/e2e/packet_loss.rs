//! Tests clusters whose packets between hosts are lost or corrupted.

use anyhow::{Context, Result, ensure};
use std::time::Duration;
use swarm_tests::capture::nft;
use swarm_tests::{Host, Sandbox, Setup, World, eventually, scenario, view, within};

const TABLE: &str = "bridge bad";
const PINGS: u32 = 200;
/// nft expressions for all traffic between hosts: streams of managers and gossip in both directions, and datagrams.
const ALL_TRAFFIC: [&str; 3] =
    ["tcp dport { 2377, 7946 }", "tcp sport { 2377, 7946 }", "udp dport { 7946, 4789 }"];
/// Within this time a write succeeds in spite of lost packets, possibly after a retry.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

/// Replaces the faults on the wire between the hosts by these nft rules. Without rules the wire is good again.
fn set_faults(w: &World, rules: &[String]) -> Result<()> {
    let rules = rules.iter().map(|rule| format!("; add rule {TABLE} c {rule}")).collect::<String>();
    let chain = "{ type filter hook forward priority -200; }";
    let anew =
        format!("add table {TABLE}; delete table {TABLE}; add table {TABLE}; add chain {TABLE} c {chain}");
    nft(&w.wire.net(), &format!("{anew}{rules}")).map(drop)
}

/// Checks that no node is dead for gossip, or Down for the managers.
fn no_node_is_dead(w: &World) -> Result<()> {
    for host in w.hosts() {
        let down = view::find(&host.info()?, "gossip_down").map(view::texts).unwrap_or_default();
        ensure!(down.is_empty(), "{} considers these nodes dead: {down:?}", host.name);
    }
    // While packets are lost, managers may be unable to answer.
    let Ok(nodes) = w.host(1).nodes() else { return Ok(()) };
    let down: Vec<_> = nodes.iter().filter(|node| node.status == "Down").collect();
    ensure!(down.is_empty(), "{down:?}");
    Ok(())
}

/// Returns how many percent of the pings were answered.
fn answered_percent(from: &Sandbox<'_>, to: &Sandbox<'_>) -> Result<u32> {
    let ping = from.sh(&format!("ping -n -q -i 0.02 -W 1 -c {PINGS} {}", to.ip()?))?;
    let received = ping.stdout.split(" received").next().and_then(|before| before.split(' ').next_back());
    let received: u32 = received.and_then(|word| word.parse().ok()).with_context(|| ping.to_string())?;
    Ok(received * 100 / PINGS)
}

#[test]
fn loss_of_one_packet_in_ten_makes_no_node_down() {
    scenario(Setup::hosts(3).quick_elections().never_retried(), |w| {
        w.form(&["manager", "worker"])?;
        let h1 = w.host(1);
        h1.ctl("network create --attachable my_net")?.ok()?;
        let (a, b) = (h1.run("a", "--network my_net")?, w.host(3).run("b", "--network my_net")?);
        eventually("the sandboxes reach each other", || a.pings_name("b"))?;
        // A ping can be lost in both directions, so about 98, 81 and 49 percent are answered.
        for (percent, least) in [(1, 90), (10, 65), (30, 30)] {
            let lost = format!("numgen random mod 100 < {percent} drop");
            set_faults(w, &ALL_TRAFFIC.map(|port| format!("{port} {lost}")))?;
            for round in 0..5 {
                let name = format!("lost{percent}_{round}");
                within(WRITE_TIMEOUT, "a network is made", || create_or_find(h1, &name))?;
                let back = answered_percent(&a, &b)?;
                ensure!(back >= least, "{percent} % are lost, and {back} of a hundred pings come back");
                if percent <= 10 {
                    no_node_is_dead(w).with_context(|| format!("{percent} % are lost"))?;
                }
            }
        }
        set_faults(w, &[])?;
        w.wait_until_ready(3)?;
        eventually("no node is taken for dead", || no_node_is_dead(w))?;
        ensure!(answered_percent(&a, &b)? == 100);
        a.pings_name("b")
    });
}

/// Creates a network. It may exist already, from an earlier try whose answer was lost.
fn create_or_find(host: &Host, name: &str) -> Result<()> {
    let made = host.ctl(&format!("network create {name}"))?;
    ensure!(made.code == 0 || made.stderr.contains("already"), "{made}");
    Ok(())
}

#[test]
fn corrupted_packets_are_dropped_and_change_nothing() {
    scenario(Setup::hosts(3).quick_elections().never_retried(), |w| {
        w.form(&["manager", "worker"])?;
        let h1 = w.host(1);
        let dropped = |host: &Host| {
            view::number(&host.info()?, "gossip_dropped").context("info counts no dropped frames")
        };
        eventually("no node is taken for dead", || no_node_is_dead(w))?;
        let before = dropped(h1)?;
        // Changes one encrypted byte in every second datagram of gossip, and twice a second in a stream to a manager.
        set_faults(
            w,
            &[
                "udp dport 7946 numgen random mod 2 < 1 @th,400,8 set 0x5a counter".to_owned(),
                "tcp dport 2377 limit rate 2/second burst 1 packets @th,576,8 set 0x5a counter".to_owned(),
            ],
        )?;
        within(WRITE_TIMEOUT, "the corrupted frames are counted", || {
            ensure!(dropped(h1)? >= before + 10, "{} dropped frames, before {before}", dropped(h1)?);
            Ok(())
        })?;
        for round in 0..5 {
            within(WRITE_TIMEOUT, "a network is made", || create_or_find(h1, &format!("spoilt{round}")))?;
        }
        let rules = nft(&w.wire.net(), &format!("list table {TABLE}"))?;
        ensure!(!rules.contains("packets 0 "), "nothing was changed: {rules}");
        no_node_is_dead(w)?;
        set_faults(w, &[])?;
        w.wait_until_ready(3)?;
        let names = |host: &Host| host.ctl("network ls --format {{.Name}} -f scope=swarm")?.ok();
        eventually("both managers have the same networks", || {
            let (one, other) = (names(h1)?, names(w.host(2))?);
            ensure!(one == other && one.matches("spoilt").count() == 5, "{one}\n{other}");
            Ok(())
        })
    });
}
