//! Tests how often managers try to connect to managers that are dead or of an earlier release.

use crate::mixed_releases::start_at_first_level;
use anyhow::{Context, Result, ensure};
use std::time::{Duration, Instant};
use swarm_tests::poll::pause;
use swarm_tests::{Host, Setup, eventually, scenario};

/// Returns how many TCP connections the host has tried to open so far.
fn connections_tried(host: &Host) -> Result<u64> {
    let counts = std::fs::read_to_string(format!("/proc/{}/net/snmp", host.daemon_pid()?))?;
    let mut tcp = counts.lines().filter_map(|line| line.strip_prefix("Tcp: "));
    let (names, values) = (tcp.next().context("no names")?, tcp.next().context("no values")?);
    let mut fields = names.split(' ').zip(values.split(' '));
    let (_, count) = fields.find(|(name, _)| *name == "ActiveOpens").context("not counted")?;
    Ok(count.parse()?)
}

fn connections_per_second(host: &Host) -> Result<f64> {
    let (before, begun) = (connections_tried(host)?, Instant::now());
    pause(Duration::from_secs(5));
    let count = connections_tried(host)? - before;
    Ok(count as f64 / begun.elapsed().as_secs_f64())
}

#[test]
fn dead_manager_gets_few_connection_attempts() {
    scenario(Setup::hosts(3).quick_elections(), |w| {
        w.form(&["manager", "manager"])?;
        let leader = w.leader()?;
        let dead = w.hosts().iter().find(|host| host.name != leader.name).context("three hosts")?;
        dead.kill()?;
        eventually("the dead manager is shown as unreachable", || {
            let nodes = leader.nodes()?;
            ensure!(nodes.iter().any(|node| node.hostname == dead.name && node.manager == "Unreachable"));
            Ok(())
        })?;
        let rate = connections_per_second(leader)?;
        println!("{rate:.1} connections a second");
        // In a second there are 17 heartbeats, two attempts to send entries, and requests about the state of the cluster.
        ensure!((1.0..40.0).contains(&rate), "{rate:.1} connections a second");
        Ok(())
    });
}

#[test]
fn older_manager_is_seldom_asked_for_its_feature_level() {
    scenario(Setup::hosts(3).quick_elections(), |w| {
        for host in w.hosts() {
            start_at_first_level(host)?;
        }
        let h1 = w.host(1);
        h1.ctl("init")?.ok()?;
        for number in [2, 3] {
            w.host(number).ctl(&format!("join --token {} 10.88.0.1:2377", h1.token("manager")?))?.ok()?;
        }
        w.wait_until_ready(3)?;
        // h2 stays at the older level. It must not lead, because it would not notice that the other managers know a higher level.
        let mut newer = w.hosts().iter().filter(|host| host.name != "h2");
        newer.try_for_each(|host| {
            host.restart()?;
            w.wait_until_ready(3)
        })?;
        eventually("a newer manager leads", || {
            let leader = w.leader()?;
            if leader.name == "h2" {
                leader.stop()?;
                start_at_first_level(leader)?;
            }
            ensure!(w.leader()?.name != "h2");
            Ok(())
        })?;
        eventually("the pause between two requests has grown", || {
            let rate = connections_per_second(w.leader()?)?;
            ensure!(rate < 2.0, "{rate:.1} connections a second");
            Ok(())
        })
    });
}
