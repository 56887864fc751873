//! Tests five managers in two regions, with the default timeouts. `REGIONS_SECONDS=n` sets how long each distance is watched.

use anyhow::{Context, Result, ensure};
use std::time::{Duration, Instant};
use swarm_tests::poll::pause;
use swarm_tests::regions::RegionLink;
use swarm_tests::{Host, Setup, World, eventually, scenario, view, wait_until_writable, within};

fn term(host: &Host) -> Result<i64> {
    view::number(&host.info()?, "raft_term").context("info names no term")
}

/// Waits until all managers have measured the link.
fn set_link(w: &World, link: &RegionLink, round_trip_ms: u64) -> Result<()> {
    link.set(round_trip_ms, 1)?;
    w.hosts().iter().try_for_each(|host| {
        eventually("info shows the round trip", || shows_round_trip(host, round_trip_ms))
    })
}

fn shows_round_trip(host: &Host, wanted_ms: u64) -> Result<()> {
    let info = host.info()?;
    let trips =
        view::find(&info, "round_trips").and_then(|trips| trips.as_array()).context("no round trips")?;
    let longest_ms = trips.iter().filter_map(|trip| trip["Microseconds"].as_u64()).max().unwrap_or(0) / 1_000;
    ensure!(trips.len() == 4 && (wanted_ms..wanted_ms + 40).contains(&longest_ms), "{trips:?}");
    Ok(())
}

/// Writes in both regions. No election may happen, and no node may seem lost.
fn watch(w: &World) -> Result<()> {
    let seconds = std::env::var("REGIONS_SECONDS").map_or(Ok(10), |text| text.parse())?;
    let before = term(w.host(1))?;
    let begun = Instant::now();
    while begun.elapsed() < Duration::from_secs(seconds) {
        for host in [w.host(1), w.host(5)] {
            host.ctl(&format!("node update --label-add at={} h1", begun.elapsed().as_millis()))?.ok()?;
            let nodes = host.nodes()?;
            ensure!(nodes.iter().all(|node| node.status == "Ready"), "{nodes:?}");
        }
        pause(Duration::from_millis(500));
    }
    ensure!(term(w.host(1))? == before, "there was an election");
    Ok(())
}

/// Loses the leader and one more manager of the larger region, so that the quorum needs the link.
fn lose_two(w: &World, name: &str) -> Result<()> {
    let leader = w.leader()?;
    let mut near = w.hosts()[..3].iter().filter(|host| host.name != leader.name);
    let lost = [leader, near.next().context("no second manager")?];
    lost.iter().try_for_each(|host| host.fail())?;
    wait_until_writable("three managers continue", near.next().context("no third manager")?, name)?;
    lost.iter().try_for_each(|host| host.recover())?;
    w.wait_until_ready(5)
}

fn names_latency(host: &Host) -> Result<()> {
    let doctor = host.ctl("doctor")?;
    ensure!(doctor.stdout.contains("the limit is 400 ms") && !doctor.stdout.contains("Start "), "{doctor}");
    let nodes = host.ctl("node ls")?;
    ensure!(nodes.stderr.contains("too far away") && !nodes.stderr.contains("start them"), "{nodes}");
    Ok(())
}

mod alone {
    use super::*;

    #[test]
    fn five_managers_follow_their_link_and_survive_the_loss_of_two() {
        scenario(Setup::hosts(5).quick_elections(), |w| {
            let link = RegionLink::new(w, &[w.host(4), w.host(5)])?;
            link.set(250, 1)?;
            w.form(&["manager", "manager", "manager", "worker"])?;
            let promoted = w.host(1).ctl("node promote h5")?.ok()?;
            ensure!(promoted.contains("promoted to a manager"), "{promoted}");
            ensure!(view::number(&w.host(1).info()?, "managers") == Some(5));
            for round_trip_ms in [250, 0, 80] {
                set_link(w, &link, round_trip_ms)?;
                watch(w)?;
                lose_two(w, &format!("at{round_trip_ms}"))?;
            }
            // Too slow even for a new connection.
            link.set(2_500, 0)?;
            within(Duration::from_secs(90), "doctor names the latency", || names_latency(w.host(1))).map(drop)
        });
    }
}
