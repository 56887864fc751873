//! Tests how often a dead manager is dialed.

use std::time::{Duration, Instant};

use crate::rig::{Rig, SHORT_TIMING, until};

/// How often openraft tries to send entries within a second or two. Its pauses between attempts grow from 20 to 500 ms.
const ATTEMPTS: u64 = 10;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_manager_is_dialed_no_more_often_than_heartbeats() {
    let mut rig = Rig::group_with(3, SHORT_TIMING).await;
    rig.crash(3).await;
    let is_heard = || rig.nodes.values().any(|node| node.raft.status().heard.contains(&3));
    until("the leader to notice that manager 3 is gone", || !is_heard()).await;

    // On a busy host another manager may lead by now.
    let dials = || u64::from(rig.network.dials(1, 3) + rig.network.dials(2, 3));
    let (before, begun) = (dials(), Instant::now());
    while begun.elapsed() < Duration::from_secs(1) {
        // New entries for the dead manager arrive all the time.
        rig.propose(&[1, 2], b"more").await;
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let dials = dials() - before;
    let lasted_ms = u64::try_from(begun.elapsed().as_millis()).unwrap();
    let heartbeat_ms = SHORT_TIMING.heartbeat_ms;
    let most = lasted_ms / heartbeat_ms + ATTEMPTS;
    println!("{dials} dials in {lasted_ms} ms");
    assert!((1..=most).contains(&dials), "{dials} dials in {lasted_ms} ms, at most {most} expected");

    // In spite of the pauses, the manager must be able to come back.
    rig.start(3).await.unwrap();
    rig.wait_until_equal().await;
}
