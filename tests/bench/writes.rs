//! Compares committed writes per second with etcd's. Three managers and three members of etcd are on the same wire.
//! They are measured once with this disk, and once with 2 ms more for every flush. Each write goes to the leader
//! without encryption: it sets a label of a node over the local socket, or a key of etcd. Managers and members use
//! TLS among each other.

use crate::client::Client;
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
const CLIENTS: [usize; 3] = [1, 16, 256];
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
    let rows = CLIENTS.into_iter().map(|clients| sides.row(clients, words)).collect::<Result<_>>()?;
    drop(etcd);
    Rig::dissolve(hosts)?;
    // Starts nothing yet: daemons that are started later run without the wrapper.
    hosts.iter().for_each(|host| host.start_under(&[]));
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

    fn row(&self, clients: usize, words: &str) -> Result<Row> {
        let (mut ours, mut theirs) = (Rates::default(), Rates::default());
        in_turn(
            PAIRS,
            |round| self.ours(clients, round).map(|load| ours.add(&load)),
            |_| self.theirs(clients).map(|load| theirs.add(&load)),
        )?;
        let what =
            format!("Committed writes, {clients} {}{words}", if clients == 1 { "client" } else { "clients" });
        Ok(Row::new(&what, ours.shown()).beside(
            etcd_name(),
            theirs.shown(),
            ours.rate.median() / theirs.rate.median(),
        ))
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
