//! Checks that the cluster converges after a round, and that `doctor` is clean only while the site works.

use super::HEALS;
use super::cluster::Cluster;
use super::journal::{Journal, clock};
use super::source::Source;
use super::visitors::Visitor;
use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use swarm_os::now_ms;
use swarm_tests::poll::{pause, within};

/// `doctor` must know of an outage that has lasted this long.
const NOTICE_MS: u64 = 10_000;
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// The site works when this many requests in a row succeed for each visitor. That is enough to reach every task.
const IN_A_ROW: usize = 6;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Service {
    name: String,
    running: usize,
    wanted: usize,
}

/// Tells the journal what has taken long.
pub fn await_convergence(
    cluster: &Cluster<'_>,
    visitors: &[Visitor],
    source: &Source,
    journal: &Journal,
) -> Result<()> {
    const LONG: Duration = Duration::from_secs(20);
    let mut obstacle = String::new();
    let look = || ensure_converged(cluster, visitors, source).inspect_err(|e| obstacle = format!("{e:#}"));
    let ((), took) = within(HEALS, "the cluster converges", look)?;
    if took > LONG {
        journal.say(&format!("  converged after {took:.0?}; the last obstacle: {obstacle}"));
    }
    Ok(())
}

/// The cheap checks come first, because the others take CPU time from the cluster.
fn ensure_converged(cluster: &Cluster<'_>, visitors: &[Visitor], source: &Source) -> Result<()> {
    let begun_ms = now_ms();
    pause(Duration::from_secs(1));
    visitors.iter().try_for_each(|visitor| ensure_served(visitor, &source.edition(), begun_ms))?;
    cluster.ensure_nodes_ready()?;
    cluster.database()?;
    ensure_each_task_runs_once(cluster, source)?;
    cluster.observer.ctl("doctor")?.ok().map(drop)
}

fn ensure_served(visitor: &Visitor, edition: &str, since_ms: u64) -> Result<()> {
    let requests = visitor.requests.lock();
    let latest = requests.last_chunk::<IN_A_ROW>().context("too few requests")?;
    for request in latest {
        ensure!(request.result.as_deref() == Ok(edition), "the history says {edition}, but: {request:?}");
    }
    ensure!(
        latest.iter().any(|request| request.time_ms.start > since_ms),
        "a request hangs after {latest:?}"
    );
    Ok(())
}

fn ensure_each_task_runs_once(cluster: &Cluster<'_>, source: &Source) -> Result<()> {
    let mut wanted = BTreeMap::new();
    for service in cluster.list::<Service>("service ls")? {
        ensure!(service.running == service.wanted, "{} has {} tasks", service.name, service.running);
        wanted.insert(service.name, service.wanted);
    }
    let names = BTreeSet::from([source.web(), "api", source.database()].map(|name| format!("shop_{name}")));
    ensure!(wanted.keys().eq(&names), "the release has {names:?}, but the cluster has {wanted:?}");
    let mut containers = BTreeMap::new();
    for server in &cluster.servers {
        // After a full disk, the engine's list can show a container that has exited.
        let service =
            r#"{{if .State.Running}}{{index .Config.Labels "com.docker.swarm.service.name"}}{{end}}"#;
        let running =
            server.host.sh(&format!("docker ps -q | xargs -r docker inspect -f '{service}'"))?.ok()?;
        for service in running.split_whitespace() {
            *containers.entry(service.to_owned()).or_default() += 1;
        }
    }
    ensure!(containers == wanted, "the services want {wanted:?}, but the engines run {containers:?}");
    Ok(())
}

pub fn watch_doctor(
    cluster: &Cluster<'_>,
    visitors: &[Visitor],
    journal: &Journal,
    is_over: impl Fn() -> bool,
) {
    let is_long =
        |visitor: &&Visitor| visitor.outage_ms().is_some_and(|time| time.start + NOTICE_MS < time.end);
    while !is_over() {
        pause(LOOK_EVERY);
        if let Some(visitor) = visitors.iter().find(is_long) {
            journal.recorder.count("runs of doctor during an outage");
            journal.check(ensure_doctor_knows(cluster, visitor));
        }
    }
}

fn ensure_doctor_knows(cluster: &Cluster<'_>, visitor: &Visitor) -> Result<()> {
    let begun_ms = now_ms();
    let report = cluster.observer.ctl("doctor")?;
    let ended_ms = now_ms();
    pause(LOOK_EVERY);
    let Some(outage) = visitor.outage_ms().filter(|time| time.start < begun_ms && ended_ms < time.end) else {
        return Ok(());
    };
    let Visitor { kind, server, .. } = visitor;
    let since = clock(outage.start);
    ensure!(
        report.code != 0,
        "doctor is clean, but each {kind:?} at h{server} has failed since {since}: {report}"
    );
    Ok(())
}
