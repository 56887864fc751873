//! Measures how long the cluster needs after a leader is killed, stopped, stalled or disconnected, for a promotion, and
//! after a worker is lost. There are three managers. After each kill the daemon is restarted, and the next round waits until
//! all three are ready.

use crate::client::Client;
use crate::peers::docker::Engine;
use crate::peers::etcd::{self, Etcd};
use crate::peers::{docker_name, etcd_name};
use crate::report::Row;
use crate::rig::{HOSTS, Rig, join_words};
use crate::stats::Sample;
use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use swarm_proto::v1;
use swarm_tests::poll::pause;
use swarm_tests::wire::{self, TcpFilter};
use swarm_tests::{Host, eventually, view};

const ROUNDS: usize = 5;
/// Kills in one round.
const KILLS: usize = 10;
const ETCD_KILLS: usize = 2;
/// Docker's leader is killed in fewer rounds, because Docker needs about 15 s to recover.
const DOCKER_ROUNDS: usize = 2;
const STOPS: usize = 10;
const STALLS: usize = 10;
const STALL: Duration = Duration::from_secs(1);
const DISCONNECTS: usize = 10;
const PROMOTIONS: usize = 10;
const WORKER_KILLS: usize = 5;
/// Docker may need up to 24 s.
const LIMIT: Duration = Duration::from_secs(60);
const ETCD_ATTEMPT: Duration = Duration::from_millis(250);
const LOOK_EVERY: Duration = Duration::from_millis(2);
static MADE: AtomicUsize = AtomicUsize::new(0);

pub fn rows(rig: &Rig) -> Result<Vec<Row>> {
    let (hosts, engines) = (rig.managers()?, docker_managers(rig)?);
    let etcd = Etcd::start(&rig.world, rig.etcd_hosts(), &[])?;
    let (mut killed, mut docker, mut theirs) = (Sample::default(), Sample::default(), Sample::default());
    for round in 0..ROUNDS {
        (0..KILLS).try_for_each(|_| kill_leader(hosts).map(|time| killed.push_time(time)))?;
        (0..ETCD_KILLS).try_for_each(|_| kill_etcd_leader(&etcd).map(|time| theirs.push_time(time)))?;
        if round < DOCKER_ROUNDS {
            docker.push_time(kill_docker_leader(engines)?);
        }
    }
    drop(etcd);
    let mut stopped = Sample::default();
    for _ in 0..STOPS {
        crate::interrupt::check()?;
        stopped.push_time(stop_leader(hosts)?);
    }
    let elections = elections_during_stalls(hosts)?;
    let (filter, mut disconnected) = (TcpFilter::new(rig.world.wire.net()), Sample::default());
    for _ in 0..DISCONNECTS {
        disconnected.push_time(disconnect_leader(hosts, &filter)?);
    }
    let (promoted, lost) = (promotions(hosts)?, worker_kills(hosts)?);
    take_apart(hosts, engines)?;
    let peers = format!("{}; {}: {}", docker.range("ms"), etcd_name(), theirs.range("ms"));
    Ok(vec![
        Row::new("Leader killed, until a write succeeds", killed.tail("ms")).beside(
            docker_name(),
            peers,
            killed.median() / docker.median(),
        ),
        Row::time("Leader stopped gracefully: longest gap between writes", &stopped),
        Row::new("Leader stalled for 1 s: elections", format!("{elections} in {STALLS} stalls")),
        Row::time("Leader disconnected, until a write succeeds", &disconnected),
        Row::time("Worker promoted, until it votes", &promoted),
        Row::time("Worker killed, until shown as Down", &lost),
    ])
}

fn docker_managers(rig: &Rig) -> Result<&[Engine]> {
    let engines = rig.engines()?;
    let [first, others @ ..] = engines else { bail!("three engines are needed") };
    first.docker(&format!("swarm init --advertise-addr {}", first.ip))?;
    for other in others {
        other.docker(&join_words(first, "manager")?)?;
    }
    Ok(engines)
}

/// Waits until all nodes are ready and all managers reachable. Returns the leader's position in `hosts`.
fn leader(hosts: &[Host]) -> Result<usize> {
    eventually("three managers", || {
        for host in hosts {
            let nodes = host.nodes()?;
            let reachable =
                nodes.iter().filter(|n| n.manager == "Reachable" || n.manager == "Leader").count();
            ensure!(reachable == HOSTS && nodes.iter().all(|n| n.status == "Ready"), "{nodes:?}");
        }
        let nodes = hosts.first().context("no host")?.nodes()?;
        let name = nodes.into_iter().find(|n| n.manager == "Leader").context("no leader")?.hostname;
        hosts.iter().position(|host| host.name == name).context("the leader is not one of our hosts")
    })
}

pub fn new_name() -> String {
    format!("failover-{}", MADE.fetch_add(1, Ordering::Relaxed))
}

/// Measures from the kill until another manager acknowledges a write. Then restarts the daemon.
fn kill_leader(hosts: &[Host]) -> Result<Duration> {
    crate::interrupt::check()?;
    let at = leader(hosts)?;
    let client = Client::of(&hosts[(at + 1) % HOSTS])?;
    let lost = &hosts[at];
    let took = measure_outage(|| lost.kill(), || client.create_network(&new_name()))?;
    lost.start()?;
    leader(hosts)?;
    Ok(took)
}

/// Stalls the leader with SIGSTOP several times, and returns by how much the Raft term has grown.
fn elections_during_stalls(hosts: &[Host]) -> Result<i64> {
    let before = term(hosts)?;
    for _ in 0..STALLS {
        crate::interrupt::check()?;
        let stalled = &hosts[leader(hosts)?];
        stalled.freeze()?;
        pause(STALL);
        stalled.thaw()?;
        let client = Client::of(stalled)?;
        retry_until_written(Instant::now(), || client.create_network(&new_name()))?;
    }
    Ok(term(hosts)? - before)
}

fn term(hosts: &[Host]) -> Result<i64> {
    view::number(&hosts[leader(hosts)?].info()?, "raft_term").context("the leader shows no Raft term")
}

/// Measures from the cut until another manager acknowledges a write. Then reconnects the old leader.
fn disconnect_leader(hosts: &[Host], filter: &TcpFilter) -> Result<Duration> {
    crate::interrupt::check()?;
    let at = leader(hosts)?;
    let client = Client::of(&hosts[(at + 1) % HOSTS])?;
    let cut = filter.block(&[wire::to(&hosts[at].ip), wire::from(&hosts[at].ip)])?;
    let begun = Instant::now();
    let written = retry_until_written(begun, || client.create_network(&new_name()));
    let took = begun.elapsed();
    filter.unblock(cut)?;
    written.map(|()| took)
}

/// Measures from the beginning of `kill` until `write` succeeds.
pub fn measure_outage(
    kill: impl Fn() -> Result<()> + Sync,
    write: impl FnMut() -> Result<()>,
) -> Result<Duration> {
    std::thread::scope(|scope| {
        let begun = Instant::now();
        let killing = scope.spawn(&kill);
        retry_until_written(begun, write)?;
        let took = begun.elapsed();
        killing.join().map_err(|_| anyhow::anyhow!("killing the leader failed"))??;
        Ok(took)
    })
}

/// Stops the leader with SIGTERM and returns the longest time between two acknowledged writes.
fn stop_leader(hosts: &[Host]) -> Result<Duration> {
    let at = leader(hosts)?;
    let client = Client::of(&hosts[(at + 1) % HOSTS])?;
    let stopping = &hosts[at];
    let gap = std::thread::scope(|scope| {
        let stop = scope.spawn(|| stopping.stop());
        let (mut longest, mut last) = (Duration::ZERO, Instant::now());
        while !stop.is_finished() {
            retry_until_written(last, || client.create_network(&new_name()))?;
            longest = longest.max(last.elapsed());
            last = Instant::now();
        }
        stop.join().map_err(|_| anyhow::anyhow!("stopping the leader failed"))??;
        Ok::<_, anyhow::Error>(longest)
    })?;
    stopping.start()?;
    leader(hosts)?;
    Ok(gap)
}

fn retry_until_written(begun: Instant, mut write: impl FnMut() -> Result<()>) -> Result<()> {
    loop {
        match write() {
            Ok(()) => return Ok(()),
            Err(reason) if begun.elapsed() > LIMIT => {
                return Err(reason.context("no write succeeded in time"));
            }
            Err(_) => pause(LOOK_EVERY),
        }
    }
}

fn kill_docker_leader(engines: &[Engine]) -> Result<Duration> {
    let at = docker_leader(engines)?;
    let other = &engines[(at + 1) % HOSTS];
    let begun = Instant::now();
    engines[at].kill()?;
    retry_until_written(begun, || {
        let spec = json!({ "Name": new_name(), "Driver": "overlay", "Attachable": true });
        other.api("POST", "/networks/create", Some(&spec)).map(drop)
    })?;
    let took = begun.elapsed();
    engines[at].start()?;
    docker_leader(engines)?;
    Ok(took)
}

/// Like [`kill_leader`], with 250 ms for each attempt.
fn kill_etcd_leader(etcd: &Etcd<'_>) -> Result<Duration> {
    crate::interrupt::check()?;
    let leader = etcd.leader()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let other = runtime.block_on(etcd.other(leader)?.channel())?;
    let put =
        || async { tokio::time::timeout(ETCD_ATTEMPT, etcd::put(other.clone(), "failover", "1")).await? };
    let took = measure_outage(|| leader.kill(), || runtime.block_on(put()))?;
    leader.spawn()?;
    etcd.leader()?;
    Ok(took)
}

fn docker_leader(engines: &[Engine]) -> Result<usize> {
    swarm_tests::within(LIMIT, "three reachable managers of Docker's", || {
        let nodes = engines.first().context("no engine")?.api("GET", "/nodes", None)?;
        let nodes = nodes.as_array().cloned().unwrap_or_default();
        let of = |n: &Value, at: &str| n.pointer(at).and_then(Value::as_str).unwrap_or_default().to_owned();
        let reachable = nodes.iter().filter(|n| of(n, "/ManagerStatus/Reachability") == "reachable").count();
        ensure!(reachable == HOSTS, "{reachable} managers are reachable");
        let leads = |n: &&Value| n.pointer("/ManagerStatus/Leader").and_then(Value::as_bool) == Some(true);
        let name = of(nodes.iter().find(leads).context("no leader")?, "/Description/Hostname");
        engines.iter().position(|engine| engine.name == name).context("the leader is not one of the engines")
    })
    .map(|(at, _)| at)
}

/// Demotes a node and promotes it again. Measures from the promotion until the leader lists the node as a voter.
fn promotions(hosts: &[Host]) -> Result<Sample> {
    let mut times = Sample::default();
    for _ in 0..PROMOTIONS {
        crate::interrupt::check()?;
        let at = leader(hosts)?;
        let (asked, moved) = (&hosts[at], &hosts[(at + 1) % HOSTS]);
        let client = Client::of(asked)?;
        client.set_role(&moved.name, v1::Role::Worker)?;
        eventually("the demoted manager is a worker", || {
            ensure!(!moved.membership_on_disk().contains(&"raft".to_owned()));
            Ok(())
        })?;
        let begun = Instant::now();
        client.set_role(&moved.name, v1::Role::Manager)?;
        while !votes(&client.nodes()?, &moved.name) {
            ensure!(begun.elapsed() < LIMIT, "a promotion was not done within {LIMIT:?}");
            pause(LOOK_EVERY);
        }
        times.push_time(begun.elapsed());
    }
    Ok(times)
}

fn votes(nodes: &[v1::Node], name: &str) -> bool {
    let manager = nodes.iter().find(|n| n.hostname == name).and_then(|n| n.manager.as_ref());
    manager.is_some_and(|m| m.member() == v1::MemberState::Voter)
}

/// Kills a worker's daemon and measures until the leader shows the node as down.
fn worker_kills(hosts: &[Host]) -> Result<Sample> {
    let at = leader(hosts)?;
    let (asked, lost) = (&hosts[at], &hosts[(at + 1) % HOSTS]);
    let client = Client::of(asked)?;
    client.set_role(&lost.name, v1::Role::Worker)?;
    eventually("the demoted manager is a worker", || {
        ensure!(!lost.membership_on_disk().contains(&"raft".to_owned()));
        Ok(())
    })?;
    let state = |wanted: v1::NodeState| -> Result<bool> {
        let nodes = client.nodes()?;
        let status = nodes.iter().find(|n| n.hostname == lost.name).and_then(|n| n.status.as_ref());
        Ok(status.is_some_and(|status| status.state() == wanted))
    };
    let mut times = Sample::default();
    for _ in 0..WORKER_KILLS {
        crate::interrupt::check()?;
        eventually("the worker is ready", || {
            ensure!(state(v1::NodeState::Ready)?);
            Ok(())
        })?;
        let begun = Instant::now();
        lost.kill()?;
        while !state(v1::NodeState::Down)? {
            ensure!(begun.elapsed() < LIMIT, "a lost worker was not shown down within {LIMIT:?}");
            pause(LOOK_EVERY);
        }
        times.push_time(begun.elapsed());
        lost.start()?;
    }
    Ok(times)
}

/// Takes the clusters apart, so that the next measurement begins with daemons in no cluster.
fn take_apart(hosts: &[Host], engines: &[Engine]) -> Result<()> {
    Rig::dissolve(hosts)?;
    engines.iter().try_for_each(|engine| engine.docker("swarm leave --force").map(drop))?;
    engines.iter().try_for_each(|engine| engine.stop().and_then(|()| engine.start()))
}
