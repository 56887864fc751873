//! Measures a manager whose cluster has 100,000 endpoints: the time of a restart, and how much a snapshot slows
//! writes down. The endpoints belong to a hundred workers that exist only as records. The state is written to disk
//! while the daemon is stopped, as in a recovery.

use crate::client::Client;
use crate::load;
use crate::report::Row;
use crate::rig::Rig;
use crate::seed;
use crate::stats::Sample;
use anyhow::{Context, Result, ensure};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use swarm_tests::Host;
use swarm_tests::poll::pause;

const RESTARTS: usize = 5;
const LOOK_EVERY: Duration = Duration::from_millis(2);
const CLIENTS: usize = 16;
/// The number of entries between two snapshots, and how long entries are written. Together they give at least three
/// snapshots.
const INTERVAL: u64 = 4_000;
const WRITING: Duration = Duration::from_secs(20);
/// The time to make a snapshot before its file appears. Writes in this time count as written during a snapshot.
const SNAPSHOT_TIME: Duration = Duration::from_millis(1_500);

pub fn rows(rig: &Rig) -> Result<Vec<Row>> {
    let host = rig.host(1);
    host.start()?;
    host.ctl(&format!("init --snapshot-interval {INTERVAL}"))?.ok()?;
    host.stop()?;
    seed::replace_state(&host.state_dir(), |seed| {
        (0..100).try_for_each(|number| seed.add_node_with_network(number, 1_000))
    })?;
    host.start()?;
    let restarted = restarts(host)?;
    let tails = tails(host)?;
    Rig::dissolve(std::slice::from_ref(host))?;
    Ok(vec![Row::time("Manager with 100,000 endpoints: restart, until a write succeeds", &restarted), tails])
}

/// Measures from the start of the daemon until a write is acknowledged.
fn restarts(host: &Host) -> Result<Sample> {
    let mut times = Sample::default();
    for round in 0..RESTARTS {
        crate::interrupt::check()?;
        host.kill()?;
        let begun = Instant::now();
        host.start()?;
        let client = Client::of(host)?;
        while let Err(reason) = client.create_network(&format!("again-{round}")) {
            ensure!(begun.elapsed() < Duration::from_secs(30), "no write after a restart: {reason:#}");
            pause(LOOK_EVERY);
        }
        times.push_time(begun.elapsed());
    }
    Ok(times)
}

/// Compares the 99th percentile of writes during a snapshot with that of other writes.
fn tails(host: &Host) -> Result<Row> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let channel = runtime.block_on(Client::channel(host))?;
    let written: Arc<Mutex<Vec<(Instant, Duration)>>> = Arc::default();
    let (node, seen) = (host.name.clone(), written.clone());
    let ask = move |client: usize, turn: usize| {
        let (channel, node, seen) = (channel.clone(), node.clone(), seen.clone());
        async move {
            let begun = Instant::now();
            Client::label(channel, &node, (format!("key-{client}"), turn.to_string())).await?;
            seen.lock().map_err(|_| anyhow::anyhow!("a client panicked"))?.push((begun, begun.elapsed()));
            Ok(())
        }
    };
    let snapshots = host.state_dir().join("raft/snapshots");
    let watched = std::thread::scope(|scope| {
        let watching = scope.spawn(|| watch_new_files(&snapshots, WRITING));
        runtime.block_on(load::run(CLIENTS, WRITING, ask))?;
        watching.join().map_err(|_| anyhow::anyhow!("watching the snapshots failed"))?
    })?;
    ensure!(!watched.is_empty(), "no snapshot was made in {WRITING:?}");
    let (mut during, mut otherwise) = (Sample::default(), Sample::default());
    for (begun, took) in written.lock().map_err(|_| anyhow::anyhow!("a client panicked"))?.iter() {
        let overlaps_snapshot =
            watched.iter().any(|appeared| *begun <= *appeared && *begun + *took + SNAPSHOT_TIME >= *appeared);
        if overlaps_snapshot { during.push_time(*took) } else { otherwise.push_time(*took) }
    }
    let ratio = during.quantile(0.99) / otherwise.quantile(0.99);
    let shown = format!("{}, {} snapshots", during.tail("ms"), watched.len());
    let row = Row::new("Manager with 100,000 endpoints: write latency during a snapshot, 16 clients", shown);
    Ok(row.beside("no snapshot", otherwise.tail("ms"), ratio))
}

/// Returns the times at which new files appeared in a directory.
fn watch_new_files(directory: &Path, time: Duration) -> Result<Vec<Instant>> {
    let names = || -> Result<BTreeSet<String>> {
        let entries =
            fs::read_dir(directory).with_context(|| format!("cannot read {}", directory.display()))?;
        let names = entries.filter_map(|e| e.ok()?.file_name().into_string().ok());
        Ok(names.filter(|name| !name.starts_with('.') && !name.contains("tmp")).collect())
    };
    let (begun, mut known, mut times) = (Instant::now(), names()?, Vec::new());
    while begun.elapsed() < time {
        let now = names()?;
        if !now.is_subset(&known) {
            times.push(Instant::now());
        }
        known = now;
        pause(LOOK_EVERY);
    }
    Ok(times)
}
