//! Measures three managers with thousands of workers. The workers are hollow (`tests/src/hollow`): one process speaks for
//! all of them, from the two hosts without a daemon.

use crate::client::Client;
use crate::failover::{measure_outage, new_name};
use crate::report::Row;
use crate::rig::Rig;
use crate::stats::{Sample, short};
use crate::{cpu, interrupt, memory};
use anyhow::{Context, Result};
use std::time::{Duration, Instant};
use swarm_tests::Host;
use swarm_tests::hollow::{Fleet, allow_sessions};
use swarm_tests::poll::as_soon_as;

/// Each worker has one endpoint on each of this many networks. A hundred workers share the same networks.
const NETWORKS_EACH: usize = 10;
const WORKERS_TOGETHER: usize = 100;
/// This many workers are on one network, on which changes are measured.
const INTERESTED: usize = 1_000;
const WIDE: &str = "wide";
const CHANGES: usize = 50;
const REST: Duration = Duration::from_secs(20);
const LIMIT: Duration = Duration::from_secs(600);

pub fn rows(rig: &Rig, workers: usize) -> Result<Vec<Row>> {
    allow_sessions(workers)?;
    let hosts = rig.managers()?;
    let mut fleet = Fleet::new(&rig.hosts_without_daemon(), hosts)?;
    let rows = measure(rig, &mut fleet, workers);
    drop(fleet);
    Rig::dissolve(hosts)?;
    rows
}

fn measure(rig: &Rig, fleet: &mut Fleet, workers: usize) -> Result<Vec<Row>> {
    let hosts = rig.ours();
    let first = hosts.first().context("no host")?;
    let begun = Instant::now();
    fleet.join(&first.token("worker")?, workers)?;
    let joined = begun.elapsed();
    note(&format!("{workers} workers have joined"), joined);
    note_failures(fleet);
    let attached = attach(fleet, first, workers)?;
    note("all endpoints are there", attached);
    note_failures(fleet);
    let mut rows = vec![
        Row::new(
            &format!("{workers} workers: join, until all have their assignment"),
            format!("{:.1} s", joined.as_secs_f64()),
        ),
        Row::new(
            &format!(
                "{workers} workers: create {} endpoints on {} networks",
                workers * NETWORKS_EACH,
                networks(workers) + 1
            ),
            format!("{:.1} s", attached.as_secs_f64()),
        ),
    ];
    rows.extend(rest(rig, workers)?);
    rows.push(changes(fleet, workers)?);
    rows.extend(failover(rig, fleet, workers)?);
    fleet.check_assignments()?;
    Ok(rows)
}

fn note(what: &str, took: Duration) {
    eprintln!("bench: {what}, after {:.1} s", took.as_secs_f64());
}

/// The most frequent reasons why workers lost their sessions or got none.
fn note_failures(fleet: &Fleet) {
    for (count, why) in fleet.failures().into_iter().take(5) {
        eprintln!("bench:   {count} sessions failed: {why}");
    }
}

fn networks(workers: usize) -> usize {
    workers.div_ceil(WORKERS_TOGETHER) * NETWORKS_EACH
}

/// Creates the networks, and then the endpoints of all workers. Returns the time for the endpoints.
fn attach(fleet: &Fleet, host: &Host, workers: usize) -> Result<Duration> {
    let client = Client::of(host)?;
    for number in 0..networks(workers) {
        client.create_network(&format!("network-{number}"))?;
    }
    // The default pool's subnets have room for 250 endpoints.
    host.ctl(&format!("network create --attachable --subnet 172.20.0.0/20 {WIDE}"))?.ok()?;
    let networks_of = |worker: usize| {
        let first = worker / WORKERS_TOGETHER * NETWORKS_EACH;
        let mut names: Vec<_> =
            (first..first + NETWORKS_EACH).map(|number| format!("network-{number}")).collect();
        if worker < INTERESTED {
            names.pop();
            names.push(WIDE.to_owned());
        }
        names
    };
    let begun = Instant::now();
    fleet.attach(networks_of)?;
    Ok(begun.elapsed())
}

/// The managers' memory, and their CPU time while nothing changes.
fn rest(rig: &Rig, workers: usize) -> Result<Vec<Row>> {
    interrupt::wait(REST)?;
    let leader = rig.world.leader()?;
    let followers = rig.ours().iter().filter(|host| host.number != leader.number);
    let pids = std::iter::once(leader).chain(followers).map(Host::daemon_pid).collect::<Result<Vec<_>>>()?;
    let work = || pids.iter().map(|pid| cpu::of(*pid)).collect::<Result<Vec<_>>>();
    let (before, own) = (work()?, cpu::own()?);
    interrupt::wait(REST)?;
    // Converts CPU time to per cent of one core.
    let share = |ms: f64| ms / REST.as_secs_f64() / 10.0;
    let shares =
        work()?.iter().zip(&before).map(|(after, before)| short(share(after - before))).collect::<Vec<_>>();
    let held = pids.iter().map(|pid| memory::resident(*pid)).collect::<Result<Vec<_>>>()?;
    let shown = held.into_iter().map(short).collect::<Vec<_>>();
    Ok(vec![
        Row::new(
            &format!("{workers} workers: memory of the leader and both followers (RSS)"),
            format!("{} MB", shown.join(", ")),
        ),
        Row::new(
            &format!("{workers} workers: idle CPU time of the leader and both followers"),
            format!("{} %; all workers together: {} %", shares.join(", "), short(share(cpu::own()? - own))),
        ),
    ])
}

fn changes(fleet: &Fleet, workers: usize) -> Result<Row> {
    let interested = workers.min(INTERESTED);
    let mut times = Sample::default();
    for _ in 0..CHANGES {
        interrupt::check()?;
        fleet.measure_change(WIDE, interested)?.into_iter().for_each(|time| times.push_time(time));
    }
    Ok(Row::new(
        &format!("{workers} workers: new endpoint, until {interested} workers have it"),
        times.tail("ms"),
    ))
}

/// Kills the leader, and starts it again once all workers have a session with another manager.
fn failover(rig: &Rig, fleet: &Fleet, workers: usize) -> Result<Vec<Row>> {
    let lost = rig.world.leader()?;
    let other = rig.ours().iter().find(|host| host.number != lost.number).context("no other manager")?;
    let survivors = rig.ours().iter().filter(|host| host.number != lost.number);
    let survivors = survivors.map(Host::daemon_pid).collect::<Result<Vec<_>>>()?;
    survivors.iter().try_for_each(|pid| memory::forget_peak(*pid))?;
    let client = Client::of(other)?;
    let begun = Instant::now();
    let outage = measure_outage(|| lost.kill(), || client.create_network(&new_name()))?;
    note("a write succeeded", begun.elapsed());
    fleet.wait_until_connected(LIMIT)?;
    let moved = begun.elapsed();
    note("all workers have a session again", moved);
    note_failures(fleet);
    let peaks = survivors.iter().map(|pid| memory::peak(*pid)).collect::<Result<Vec<_>>>()?;
    let begun = Instant::now();
    lost.start()?;
    let client = Client::of(lost)?;
    as_soon_as(LIMIT, "the restarted manager accepts a write", || client.create_network(&new_name()))?;
    let restarted = begun.elapsed();
    let outage_ms = outage.as_secs_f64() * 1e3;
    let peaks: Vec<String> = peaks.into_iter().map(short).collect();
    Ok(vec![
        Row::new(
            &format!("{workers} workers: leader killed, until a write succeeds"),
            format!("{} ms", short(outage_ms)),
        ),
        Row::new(
            &format!("{workers} workers: leader killed, until all have reconnected"),
            format!("{:.1} s; peak memory of the two managers: {} MB", moved.as_secs_f64(), peaks.join(", ")),
        ),
        Row::new(
            &format!("{workers} workers: manager restarted, until it accepts a write"),
            format!("{} ms", short(restarted.as_secs_f64() * 1e3)),
        ),
    ])
}
