//! Tests managers that cannot all reach each other.

use crate::code;
use anyhow::{Context, Result, ensure};
use std::time::{Duration, Instant};
use swarm_tests::poll::DEFAULT_LIMIT;
use swarm_tests::wire::{self, TcpFilter};
use swarm_tests::{Host, Setup, World, create_network, eventually, scenario, view, wait_until_writable};

fn has_network(host: &Host, name: &str) -> Result<bool> {
    let listed = host.ctl("network ls --format {{.Name}} -f scope=swarm")?.ok()?;
    Ok(listed.lines().any(|line| line == name))
}

fn term(host: &Host) -> Result<i64> {
    view::number(&host.info()?, "raft_term").context("info names no term")
}

#[test]
fn write_to_an_isolated_leader_is_refused() {
    scenario(Setup::hosts(3).never_retried(), |w| isolate_leader(w, DEFAULT_LIMIT).map(drop));
}

#[test]
fn isolated_leader_rejects_a_write_in_time_and_returns_as_a_follower() {
    scenario(Setup::hosts(3).quick_elections().never_retried(), |w| {
        let old = isolate_leader(w, Duration::from_secs(20))?;
        ensure!(w.leader()?.name != old.name, "the old leader took leadership back");
        Ok(())
    });
}

/// Cuts the leader off and reconnects it. It must reject a write within `limit`. Returns its host.
fn isolate_leader(w: &World, limit: Duration) -> Result<&Host> {
    w.form(&["manager", "manager"])?;
    let old = w.leader()?;
    let others: Vec<&Host> = w.hosts().iter().filter(|host| host.name != old.name).collect();
    create_network(old, "before")?;
    let filter = TcpFilter::new(w.wire.net());
    let cut = filter.block(&[wire::to(&old.ip), wire::from(&old.ip)])?;
    // Immediately after the cut the old leader still believes that it leads.
    let refused = old.ctl("network create minority")?;
    ensure!(refused.took < limit, "the refusal took too long: {refused}");
    refused.refused(&[code::UNAVAILABLE])?;
    wait_until_writable("the majority goes on", others[0], "majority")?;
    // The minority must not show its old state as the current one.
    let read = old.ctl("network inspect majority")?;
    ensure!(read.code == code::UNAVAILABLE, "{read}");
    let listed = old.ctl("node ls")?;
    ensure!(listed.code != 0 || listed.stderr.contains("out of date"), "{listed}");
    filter.unblock(cut)?;
    w.wait_until_ready(3)?;
    for host in w.hosts() {
        eventually("the managers agree", || {
            ensure!(has_network(host, "before")? && has_network(host, "majority")?, "{}", host.name);
            ensure!(
                !has_network(host, "minority")?,
                "{} has the network that the minority refused",
                host.name
            );
            Ok(())
        })?;
    }
    // The name of the refused network is still free.
    create_network(old, "minority")?;
    Ok(old)
}

#[test]
fn isolated_managers_refuse_writes_until_they_reconnect() {
    scenario(Setup::hosts(3).quick_elections().never_retried(), |w| {
        w.form(&["manager", "manager"])?;
        let filter = TcpFilter::new(w.wire.net());
        let cut = filter.block(&w.hosts().iter().map(|host| wire::to(&host.ip)).collect::<Vec<_>>())?;
        for host in w.hosts() {
            host.ctl(&format!("network create by_{}", host.name))?.refused(&[code::UNAVAILABLE])?;
        }
        filter.unblock(cut)?;
        for host in w.hosts() {
            wait_until_writable("this manager accepts writes again", host, &format!("after_{}", host.name))?;
        }
        w.wait_until_ready(3)?;
        let known: Vec<bool> =
            w.hosts().iter().map(|host| has_network(host, "by_h1")).collect::<Result<Vec<_>>>()?;
        ensure!(known.windows(2).all(|pair| pair[0] == pair[1]), "the managers differ: {known:?}");
        Ok(())
    });
}

/// Creates networks through each of `writers` for four seconds, and checks that there was no election.
fn write_without_election(w: &World, writers: &[&Host], name: &str) -> Result<()> {
    const WRITE_TIME: Duration = Duration::from_secs(4);
    let (leader, asked) = (w.leader()?, writers[0]);
    let (before, begun) = (term(asked)?, Instant::now());
    for round in 0.. {
        for host in writers {
            create_network(host, &format!("{name}{round}{}", host.name))?;
        }
        if begun.elapsed() > WRITE_TIME {
            break;
        }
    }
    let after = term(asked)?;
    ensure!(after == before, "{name}: from term {before} to {after} within {WRITE_TIME:?}");
    let leads = asked.nodes()?.into_iter().find(|n| n.manager == "Leader").map(|n| n.hostname);
    ensure!(leads.as_deref() == Some(&*leader.name), "{name}: {leads:?} leads after {}", leader.name);
    Ok(())
}

#[test]
fn one_way_and_partial_cuts_cause_no_election() {
    scenario(Setup::hosts(3).quick_elections(), |w| {
        w.form(&["manager", "manager"])?;
        let leader = w.leader()?;
        let others: Vec<&Host> = w.hosts().iter().filter(|host| host.name != leader.name).collect();
        let filter = TcpFilter::new(w.wire.net());
        // One follower receives nothing, but the others receive what it sends.
        let deaf = filter.block(&[wire::to(&others[1].ip)])?;
        write_without_election(w, &[leader, others[0]], "deaf")?;
        filter.unblock(deaf)?;
        w.wait_until_ready(3)?;
        // One follower receives everything, but the others receive nothing from it.
        let mute = filter.block(&[wire::from(&others[1].ip)])?;
        write_without_election(w, &[leader, others[0]], "mute")?;
        filter.unblock(mute)?;
        w.wait_until_ready(3)?;
        // The leader and one follower do not reach each other. The third manager reaches both.
        let (one, other) = (&leader.ip, &others[1].ip);
        let cut = filter.block(&[wire::one_way(one, other), wire::one_way(other, one)])?;
        write_without_election(w, &[leader, others[0]], "partial")?;
        filter.unblock(cut)?;
        w.wait_until_ready(3)
    });
}
