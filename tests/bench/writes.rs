//! Compares committed writes per second with etcd's. Three managers and three members of etcd are on the same wire.
//! They are measured once with this disk, and once with 2 ms more for every flush. Each write goes to the leader
//! without encryption: it sets a label of a node over the local socket, or a key of etcd. Managers and members use
//! TLS among each other.

use crate::client::Client;
use crate::cpu;
use crate::load::{self, Load};
use crate::peers::etcd::{self, Etcd, Member};
use crate::peers::etcd_name;
use crate::report::Row;
use crate::rig::Rig;
use crate::stats::{Sample, in_turn};
use anyhow::Result;
use std::time::Duration;
use swarm_tests::Host;
use tokio::runtime::Runtime;
use tonic::transport::Channel;

const PAIRS: usize = 5;
const TIME: Duration = Duration::from_secs(2);
/// The number of clients, and the goal as a multiple of etcd's rate on this disk.
const CLIENTS: [(usize, Option<f64>); 3] = [(1, Some(1.5)), (16, None), (256, Some(3.0))];
const SLOW_GOAL: f64 = 1.0;
/// The number of connections that the clients share, to our leader and to etcd's.
const CONNECTIONS: usize = 8;
/// The number of labels, and of etcd's keys. There are few, so that the node's record stays as small as a key of etcd.
const KEYS: usize = 4;
/// A wrapper command that delays each flush by 2 ms.
const SLOW: &[&str] = &[
    "strace",
    "-D",
    "-f",
    "-qq",
    "--seccomp-bpf",
    "-o",
    "/dev/null",
    "-e",
    "trace=fsync,fdatasync",
    "-e",
    "inject=fsync,fdatasync:delay_enter=2000",
];

pub fn rows(rig: &Rig) -> Result<Vec<Row>> {
    let mut rows = profile(rig, &[], "")?;
    rows.extend(profile(rig, SLOW, ", 2 ms added per fsync")?);
    Ok(rows)
}

/// Starts both sides under the command `wrapper`, measures them alternately, and takes them down.
fn profile(rig: &Rig, wrapper: &[&str], words: &str) -> Result<Vec<Row>> {
    rig.ours().iter().for_each(|host| host.start_under(wrapper));
    let hosts = rig.managers()?;
    let etcd = Etcd::start(&rig.world, rig.etcd_hosts(), wrapper)?;
    let sides = Sides::connect(rig.world.leader()?, etcd.leader()?)?;
    let slow = !wrapper.is_empty();
    let mut rows = Vec::new();
    for (clients, goal) in CLIENTS {
        let goal = if slow { Some(SLOW_GOAL) } else { goal };
        rows.push(sides.row(clients, goal, words)?);
    }
    drop(etcd);
    Rig::dissolve(hosts)?;
    // Starts nothing yet: daemons that are started later run without the wrapper.
    hosts.iter().for_each(|host| host.start_under(&[]));
    Ok(rows)
}

/// Measures the CPU time of a write. It depends less than the rate on what else runs on the machine's few cores.
pub fn costs(rig: &Rig) -> Result<Vec<Row>> {
    rig.ours().iter().for_each(|host| host.start_under(&[]));
    let hosts = rig.managers()?;
    let etcd = Etcd::start(&rig.world, rig.etcd_hosts(), &[])?;
    let sides = Sides::connect(rig.world.leader()?, etcd.leader()?)?;
    let ours = hosts.iter().map(Host::daemon_pid).collect::<Result<Vec<_>>>()?;
    let mut rows = Vec::new();
    for (clients, _) in CLIENTS {
        rows.extend(sides.cost(clients, [&ours, &etcd.pids()])?);
    }
    drop(etcd);
    Rig::dissolve(hosts)?;
    Ok(rows)
}

/// Connections to both leaders.
struct Sides {
    runtime: Runtime,
    ours: Vec<Channel>,
    node: String,
    theirs: Vec<Channel>,
}

impl Sides {
    fn connect(leader: &Host, member: &Member<'_>) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for _ in 0..CONNECTIONS {
            ours.push(runtime.block_on(Client::channel(leader))?);
            theirs.push(runtime.block_on(member.channel())?);
        }
        Ok(Self { runtime, ours, node: leader.name.clone(), theirs })
    }

    fn row(&self, clients: usize, goal: Option<f64>, words: &str) -> Result<Row> {
        let (mut ours, mut theirs) = (Rates::default(), Rates::default());
        in_turn(
            PAIRS,
            |round| self.ours(clients, round).map(|load| ours.add(&load)),
            |_| self.theirs(clients).map(|load| theirs.add(&load)),
        )?;
        let what =
            format!("Committed writes, {clients} {}{words}", if clients == 1 { "client" } else { "clients" });
        let row = Row::new(&what, ours.shown()).beside(
            etcd_name(),
            theirs.shown(),
            ours.rate.median() / theirs.rate.median(),
        );
        Ok(match goal {
            Some(goal) => row.ratio_at_least(goal),
            None => row,
        })
    }

    /// Compares the CPU time of the managers and of the client with etcd's.
    fn cost(&self, clients: usize, [ours, theirs]: [&[i32]; 2]) -> Result<[Row; 2]> {
        let [mut managers, mut client, mut members, mut etcd_client] =
            std::array::from_fn(|_| Sample::default());
        in_turn(
            PAIRS,
            |round| add_cost(ours, &mut managers, &mut client, || self.ours(clients, round)),
            |_| add_cost(theirs, &mut members, &mut etcd_client, || self.theirs(clients)),
        )?;
        let row = |what: &str, ours: &Sample, theirs: &Sample| {
            let (ratio, ours, theirs) =
                (ours.median() / theirs.median(), ours.range("µs"), theirs.range("µs"));
            let clients = if clients == 1 { "1 client".to_owned() } else { format!("{clients} clients") };
            Row::new(&format!("{what} per write, {clients}"), ours).beside(etcd_name(), theirs, ratio)
        };
        Ok([
            row("Manager CPU time (all three)", &managers, &members),
            row("Client CPU time", &client, &etcd_client),
        ])
    }

    fn ours(&self, clients: usize, round: usize) -> Result<Load> {
        let (channels, node) = (self.ours.clone(), self.node.clone());
        self.runtime.block_on(load::run(clients, TIME, move |client, turn| {
            let (channel, node) = (channels[client % CONNECTIONS].clone(), node.clone());
            let label = (format!("key-{}", client % KEYS), format!("{round}-{client}-{turn}"));
            async move { Client::label(channel, &node, label).await }
        }))
    }

    fn theirs(&self, clients: usize) -> Result<Load> {
        let channels = self.theirs.clone();
        self.runtime.block_on(load::run(clients, TIME, move |client, turn| {
            let channel = channels[client % CONNECTIONS].clone();
            async move { etcd::put(channel, &format!("key-{}", client % KEYS), &format!("{client}-{turn}")).await }
        }))
    }
}

/// Adds the CPU time of one write, in µs: for the processes `pids`, and for this process.
fn add_cost(
    pids: &[i32],
    of_processes: &mut Sample,
    of_client: &mut Sample,
    load: impl FnOnce() -> Result<Load>,
) -> Result<()> {
    let spent =
        || Ok::<_, anyhow::Error>((pids.iter().map(|pid| cpu::of(*pid)).sum::<Result<f64>>()?, cpu::own()?));
    let (processes_before, client_before) = spent()?;
    let writes = load()?.times.len() as f64;
    let (processes_after, client_after) = spent()?;
    of_processes.push((processes_after - processes_before) * 1e3 / writes);
    of_client.push((client_after - client_before) * 1e3 / writes);
    Ok(())
}

/// Several measurements of one side.
#[derive(Default)]
struct Rates {
    rate: Sample,
    middle: Sample,
    tail: Sample,
}

impl Rates {
    fn add(&mut self, load: &Load) {
        self.rate.push(load.rate);
        self.middle.push(load.times.median());
        self.tail.push(load.times.quantile(0.99));
    }

    fn shown(&self) -> String {
        let [p50, p99] = [self.middle.median(), self.tail.median()].map(crate::stats::short);
        format!("{}, each {p50} / {p99} ms (p50 / p99)", self.rate.range("/s"))
    }
}
