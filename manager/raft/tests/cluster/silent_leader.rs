//! Tests a leader that stalls, dies or is disconnected, with the default timeouts.

use std::time::{Duration, Instant};

use swarm_raft::Timing;
use tokio::runtime::{Builder, Runtime};

use crate::rig::{Rig, until};

/// A group whose leader, manager 1, has a runtime of its own. To block that runtime is like SIGSTOP, and to drop it is like
/// SIGKILL.
struct Group {
    rig: Rig,
    leader: Runtime,
    others: Runtime,
}

fn group(size: u64) -> Group {
    let runtime = |threads| Builder::new_multi_thread().worker_threads(threads).enable_all().build().unwrap();
    let (leader, others) = (runtime(1), runtime(2));
    let mut rig = Rig::with_timing(Timing::default());
    leader.block_on(rig.start(1)).unwrap();
    for id in 2..=size {
        others.block_on(rig.start(id)).unwrap();
    }
    others.block_on(rig.form_group());
    others.block_on(rig.propose(&[1], b"before"));
    others.block_on(rig.wait_until_equal());
    others.block_on(until("all to be heard", || rig.nodes[&1].raft.status().heard.len() == rig.nodes.len()));
    Group { rig, leader, others }
}

#[test]
#[allow(clippy::disallowed_methods, reason = "the sleep is the stall")]
fn leader_that_stalls_for_a_second_stays_the_leader() {
    let Group { rig, leader, others } = group(3);
    let terms = || rig.nodes.values().map(|node| node.raft.status().term).collect::<Vec<_>>();
    let before = terms();
    for stall in [300, 500, 1_000, 1_000].map(Duration::from_millis) {
        others.block_on(leader.spawn(async move { std::thread::sleep(stall) })).unwrap();
        let resumed = Instant::now();
        others.block_on(rig.propose(&[1, 2, 3], b"after"));
        println!("stalled for {stall:?}, next write {:?} later", resumed.elapsed());
        assert_eq!(terms(), before);
    }
}

#[test]
fn killed_leader_is_replaced() {
    let Group { rig, leader, others } = group(3);
    let killed = Instant::now();
    drop(leader);
    others.block_on(rig.propose(&[2, 3], b"after"));
    println!("killed, next write after {:?}", killed.elapsed());
}

#[test]
fn group_recovers_when_its_killed_leader_restarts_at_once() {
    let Group { mut rig, leader, others } = group(3);
    let killed = Instant::now();
    drop(leader);
    others.block_on(rig.stop(1));
    others.block_on(rig.start(1)).unwrap();
    others.block_on(rig.propose(&[1, 2, 3], b"after"));
    println!("restarted, next write after {:?}", killed.elapsed());
}

#[test]
fn disconnected_leader_is_replaced() {
    let Group { rig, leader: _leader, others } = group(3);
    let disconnected = Instant::now();
    rig.network.cut_off(1, &[2, 3]);
    others.block_on(rig.propose(&[2, 3], b"after"));
    println!("disconnected, next write after {:?}", disconnected.elapsed());
}

#[test]
fn only_follower_of_a_leader_without_a_majority_takes_over() {
    let Group { rig, leader, others } = group(5);
    rig.network.cut_off(5, &[1, 2, 3, 4]);
    rig.network.cut_off(1, &[3, 4]);
    // Manager 2 gets an entry that 3 and 4 lack, so only it can win. Reads make the old leader send more heartbeats.
    let old = rig.nodes[&1].raft.clone();
    leader.spawn(async move {
        drop(old.propose(b"uncommitted".to_vec()).await);
    });
    let old = rig.nodes[&1].raft.clone();
    leader.spawn(async move {
        loop {
            drop(old.read_index().await);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });
    others.block_on(rig.propose(&[2, 3, 4], b"after"));
}
