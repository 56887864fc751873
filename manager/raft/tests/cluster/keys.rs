//! Changes the storage key while the store is in use.

use std::sync::atomic::{AtomicBool, Ordering};

use swarm_raft::StoreKey;

use crate::rig::{Rig, SHORT_TIMING, STORE_KEY};

const FRESH: [u8; 32] = [8; 32];
const ALL: [u64; 3] = [1, 2, 3];

/// Proposes commands until told to stop. Returns their number.
async fn load(rig: &Rig, stop: &AtomicBool) -> u32 {
    let mut count = 0;
    while !stop.load(Ordering::Relaxed) {
        rig.propose(&ALL, &u32::to_be_bytes(count)).await;
        count += 1;
    }
    count
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_change_under_load_reseals_everything() {
    let mut rig = Rig::group_with(3, SHORT_TIMING).await;
    // Enough for several snapshots and several ranges of the log.
    for n in 0..600u32 {
        rig.propose(&ALL, &n.to_be_bytes()).await;
    }
    let old = StoreKey::new(STORE_KEY);
    let both = old.succeeded_by(FRESH);
    let stop = AtomicBool::new(false);
    let change = async {
        for id in ALL {
            rig.nodes[&id].raft.change_key(&both).await.unwrap();
            rig.nodes[&id].raft.change_key(&both.without_earlier_keys()).await.unwrap();
        }
        stop.store(true, Ordering::Relaxed);
    };
    let (written, ()) = tokio::join!(load(&rig, &stop), change);
    let before = rig.wait_until_equal().await;
    assert!(before.len() as u32 >= 600 + written);
    for id in ALL {
        rig.stop(id).await;
        let refused = rig.start(id).await.unwrap_err().to_string();
        assert!(refused.contains("wrong storage key"), "{refused}");
        rig.keys.insert(id, both.without_earlier_keys());
        rig.start(id).await.unwrap();
    }
    rig.propose(&ALL, b"and on").await;
    let after = rig.wait_until_equal().await;
    assert!(after.starts_with(&before) && after.len() > before.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interrupted_key_change_is_finished_after_restart() {
    let mut rig = Rig::group(1).await;
    for n in 0..150u32 {
        rig.propose(&[1], &n.to_be_bytes()).await;
    }
    let both = StoreKey::new(STORE_KEY).succeeded_by(FRESH);
    rig.stop(1).await;
    // No record is sealed with the new key yet, as if the manager had stopped right after the key ring was written.
    rig.keys.insert(1, both.clone());
    rig.start(1).await.unwrap();
    rig.propose(&[1], b"under the new one").await;
    rig.stop(1).await;
    rig.start(1).await.unwrap();
    rig.nodes[&1].raft.change_key(&both).await.unwrap();
    rig.nodes[&1].raft.change_key(&both.without_earlier_keys()).await.unwrap();
    rig.stop(1).await;
    rig.keys.insert(1, both.without_earlier_keys());
    rig.start(1).await.unwrap();
    rig.propose(&[1], b"and on").await;
    assert_eq!(rig.wait_until_equal().await.len(), 152);
}
