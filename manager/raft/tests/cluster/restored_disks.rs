//! Tests members whose files were restored from a disk snapshot.

use std::path::Path;
use std::process::Command;

use swarm_raft::{FileStatus, Role};

use crate::rig::{Rig, SHORT_TIMING, until};

fn copy(from: &Path, to: &Path) {
    let _ = std::fs::remove_dir_all(to);
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_restored_from_a_disk_snapshot_neither_votes_nor_takes_entries() {
    let mut rig = Rig::group_with(3, SHORT_TIMING).await;
    rig.propose(&[1, 2, 3], b"before").await;
    rig.wait_until_equal().await;
    rig.stop(3).await;
    let (dir, saved) = (rig.dir(3), rig.dir(3).with_extension("saved"));
    copy(&dir, &saved);
    rig.start(3).await.unwrap();
    // With one member away, the entry is committed only with this member's help.
    rig.stop(2).await;
    rig.propose(&[1, 3], b"since").await;
    rig.start(2).await.unwrap();
    rig.wait_until_equal().await;
    rig.crash(3).await;
    copy(&saved, &dir);
    rig.unchecked.insert(3);
    rig.start(3).await.unwrap();
    assert_eq!(*rig.nodes[&3].raft.watch_files().borrow(), FileStatus::Unchecked);
    until("the member to read its log", || !rig.nodes[&3].raft.status().voters.is_empty()).await;
    // If there was an election in the meantime, only the former leader remembers what the member has acknowledged.
    let reports = [1, 2].map(|id| rig.nodes[&id].raft.report_on(3, true));
    for restarted in [false, true] {
        if restarted {
            // After a restart the member gets no reports. It must remember that its files are outdated.
            rig.stop(3).await;
            rig.start(3).await.unwrap();
        } else {
            for report in &reports {
                rig.nodes[&3].raft.compare_with_report(report).await;
            }
        }
        rig.nodes[&3].raft.confirm_files();
        assert!(matches!(*rig.nodes[&3].raft.watch_files().borrow(), FileStatus::Outdated(_)));
        rig.propose(&[1, 2], b"without it").await;
        until("the leader to hear nothing more from it", || {
            [1, 2].iter().all(|id| !rig.nodes[id].raft.status().heard.contains(&3))
        })
        .await;
    }
    assert_eq!(rig.nodes[&3].entries().iter().filter(|entry| **entry != b"before").count(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unchecked_member_votes_only_once_it_is_checked() {
    let mut rig = Rig::group_with(3, SHORT_TIMING).await;
    rig.propose(&[1, 2, 3], b"before").await;
    rig.wait_until_equal().await;
    for id in [1, 2, 3] {
        rig.crash(id).await;
    }
    rig.unchecked.extend([2, 3]);
    rig.start(2).await.unwrap();
    rig.start(3).await.unwrap();
    let report = rig.nodes[&2].raft.report_on(3, true);
    rig.nodes[&3].raft.compare_with_report(&report).await;
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    let leads = |id: u64| rig.nodes[&id].raft.status().role == Role::Leader;
    assert!(!leads(2) && !leads(3), "an unchecked member has voted");
    for id in [2, 3] {
        rig.nodes[&id].raft.confirm_files();
    }
    until("a leader", || leads(2) || leads(3)).await;
    rig.propose(&[2, 3], b"after").await;
    assert_eq!(rig.wait_until_equal().await.last().unwrap(), b"after");
}
