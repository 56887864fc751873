//! Tests managers whose disk is full.

use std::time::Duration;

use swarm_raft::{DiskState, ProposeError, Role};

use crate::rig::{Rig, SHORT_TIMING};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_with_full_disk_hands_over_and_catches_up_later() {
    let rig = Rig::group(3).await;
    rig.propose(&[1], b"before").await;
    rig.full.lock().insert(1, 0);
    let leader = rig.leader(&[2, 3]).await;
    rig.propose(&[leader], b"meanwhile").await;
    rig.propose(&[leader], b"and more").await;
    // Manager 1 runs and votes, but takes no entries.
    let status = rig.nodes[&1].raft.status();
    assert_eq!((status.role, status.stopped), (Role::Follower, None));
    assert_eq!(rig.nodes[&1].entries(), [b"before"]);
    let refused = rig.nodes[&1].raft.propose(b"here".to_vec()).await.unwrap_err();
    assert!(matches!(refused, ProposeError::NotLeader(Some(_))), "{refused:?}");
    rig.full.lock().clear();
    assert_eq!(rig.wait_until_equal().await.len(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn group_with_full_disks_is_readable_and_recovers() {
    let rig = Rig::group_with(3, SHORT_TIMING).await;
    rig.propose(&[1, 2, 3], b"before").await;
    rig.full.lock().extend([(1, 0), (2, 0), (3, 0)]);
    let refused = loop {
        let leader = rig.leader(&[1, 2, 3]).await;
        match rig.nodes[&leader].raft.propose(b"too much".to_vec()).await {
            Err(error @ ProposeError::DiskFull) => break error,
            // The others may have noticed first that their disks are full, and rejected the command.
            Ok(_) | Err(ProposeError::NotLeader(_) | ProposeError::Unknown) => {}
            Err(error) => panic!("{error}"),
        }
    };
    assert!(refused.to_string().contains("free some space"), "{refused}");
    loop {
        let leader = rig.leader(&[1, 2, 3]).await;
        if rig.nodes[&leader].raft.read_index().await.is_ok() {
            break;
        }
    }
    rig.full.lock().clear();
    loop {
        let leader = rig.leader(&[1, 2, 3]).await;
        match rig.nodes[&leader].raft.propose(b"after".to_vec()).await {
            Ok(_) => break,
            Err(ProposeError::DiskFull | ProposeError::NotLeader(_) | ProposeError::Unknown) => {
                tokio::task::yield_now().await;
            }
            Err(error) => panic!("{error}"),
        }
    }
    assert_eq!(rig.wait_until_equal().await.last().unwrap(), b"after");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn group_with_nearly_full_disks_commits_only_essential_commands() {
    const POLL: Duration = Duration::from_millis(20);
    let rig = Rig::group_with(3, SHORT_TIMING).await;
    rig.full.lock().extend([1, 2, 3].map(|id| (id, 30 << 20)));
    let commit = async {
        while rig.nodes.values().any(|node| node.raft.disk() != DiskState::Full) {
            tokio::time::sleep(POLL).await;
        }
        loop {
            let leader = rig.leader(&[1, 2, 3]).await;
            let raft = &rig.nodes[&leader].raft;
            raft.propose(b"ordinary".to_vec()).await.unwrap_err();
            if raft.propose_essential(b"essential".to_vec()).await.is_ok() {
                break;
            }
            tokio::time::sleep(POLL).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), commit).await.unwrap();
    assert_eq!(rig.wait_until_equal().await.last().unwrap(), b"essential");
}
