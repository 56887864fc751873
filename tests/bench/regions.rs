//! Measures the failover of five managers in two regions, beside five members of etcd on the same hosts.

use crate::client::Client;
use crate::failover::{measure_outage, new_name};
use crate::interrupt;
use crate::peers::etcd::{self, Etcd};
use crate::peers::etcd_name;
use crate::report::Row;
use crate::rig::Rig;
use crate::stats::Sample;
use anyhow::{Context, Result};
use std::time::Duration;
use swarm_tests::poll::pause;
use swarm_tests::regions::RegionLink;
use swarm_tests::wire::{self, TcpFilter};
use swarm_tests::{Host, Setup, World};

const ROUND_TRIP_MS: u64 = 250;
const ROUNDS: usize = 8;
/// etcd's manual advises a heartbeat of about one round trip, and an election timeout of at least ten.
const ETCD_TUNING: &[&str] = &["env", "ETCD_HEARTBEAT_INTERVAL=250", "ETCD_ELECTION_TIMEOUT=2500"];
/// Three round trips: to a distant leader, to its majority, and one to spare.
const ETCD_ATTEMPT: Duration = Duration::from_millis(3 * ROUND_TRIP_MS);
/// A member that has returned reconnects and measures within this time.
const SETTLE: Duration = Duration::from_secs(5);

#[derive(Clone, Copy)]
enum Loss {
    Killed,
    Disconnected,
}

pub fn rows(_: &Rig) -> Result<Vec<Row>> {
    let world = World::new(&Setup::hosts(5).quick_elections())?;
    interrupt::register_world(&world);
    let rows = measure(&world);
    interrupt::unregister_world(&world);
    rows
}

fn measure(world: &World) -> Result<Vec<Row>> {
    let link = RegionLink::new(world, &[world.host(4), world.host(5)])?;
    link.set(ROUND_TRIP_MS, 0)?;
    world.form(&["manager"; 4])?;
    let ours = [Loss::Killed, Loss::Disconnected].map(|loss| repeat(|| lose_leader(world, loss)));
    world.hosts().iter().try_for_each(Host::kill)?;
    let etcd = Etcd::start(world, world.hosts(), ETCD_TUNING)?;
    let theirs =
        [Loss::Killed, Loss::Disconnected].map(|loss| repeat(|| lose_etcd_leader(world, &etcd, loss)));
    let mut rows = Vec::new();
    for ((how, ours), theirs) in ["killed", "disconnected"].into_iter().zip(ours).zip(theirs) {
        let ours = ours?;
        let row =
            Row::time(&format!("Two regions 250 ms apart: leader {how}, until a write succeeds"), &ours);
        rows.push(row.beside_time(etcd_name(), &ours, &theirs?));
    }
    Ok(rows)
}

fn repeat(measure: impl Fn() -> Result<Duration>) -> Result<Sample> {
    let mut times = Sample::default();
    for _ in 0..ROUNDS {
        interrupt::check()?;
        pause(SETTLE);
        times.push_time(measure()?);
    }
    Ok(times)
}

fn lose_leader(world: &World, loss: Loss) -> Result<Duration> {
    world.wait_until_ready(5)?;
    let leader = world.leader()?;
    let client =
        Client::of(world.hosts().iter().find(|host| host.name != leader.name).context("no follower")?)?;
    let write = || client.create_network(&new_name());
    match loss {
        Loss::Killed => {
            measure_outage(|| leader.kill(), write).and_then(|took| leader.start().map(|()| took))
        }
        Loss::Disconnected => while_disconnected(world, leader, write),
    }
}

fn lose_etcd_leader(world: &World, etcd: &Etcd<'_>, loss: Loss) -> Result<Duration> {
    let leader = etcd.leader()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let other = runtime.block_on(etcd.other(leader)?.channel())?;
    let put =
        || async { tokio::time::timeout(ETCD_ATTEMPT, etcd::put(other.clone(), "failover", "1")).await? };
    let write = || runtime.block_on(put());
    match loss {
        Loss::Killed => {
            measure_outage(|| leader.kill(), write).and_then(|took| leader.spawn().map(|()| took))
        }
        Loss::Disconnected => while_disconnected(world, leader.host, write),
    }
}

fn while_disconnected(world: &World, host: &Host, write: impl FnMut() -> Result<()>) -> Result<Duration> {
    let filter = TcpFilter::new(world.wire.net());
    let cut = filter.block(&[wire::to(&host.ip), wire::from(&host.ip)])?;
    let took = measure_outage(|| Ok(()), write);
    filter.unblock(cut)?;
    took
}
