//! Tests joining, leaving and moving members.

use std::fs;
use std::path::Path;
use std::time::Instant;

use swarm_raft::{Member, MemberError, Role};

use crate::rig::{Rig, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_manager_leads_at_once_and_after_restart() {
    let mut rig = Rig::new();
    let begun = Instant::now();
    rig.start(1).await.unwrap();
    let node = &rig.nodes[&1];
    node.raft.bootstrap(node.member.clone()).await.unwrap();
    node.raft.propose(b"first".to_vec()).await.unwrap();
    println!("started, bootstrapped and written in {:?}", begun.elapsed());
    assert_eq!(node.raft.read_index().await.unwrap(), node.raft.status().applied);
    assert_eq!(node.raft.status().voters.keys().collect::<Vec<_>>(), [&1]);
    let again = node.raft.bootstrap(node.member.clone()).await.unwrap_err();
    assert_eq!(again, MemberError::Refused("this manager already belongs to a Raft group".to_owned()));

    rig.stop(1).await;
    let begun = Instant::now();
    rig.start(1).await.unwrap();
    until("manager 1 to lead again", || rig.nodes[&1].raft.status().role == Role::Leader).await;
    rig.nodes[&1].raft.propose(b"second".to_vec()).await.unwrap();
    println!("restarted and written in {:?}", begun.elapsed());
    assert_eq!(rig.nodes[&1].entries(), [b"first".to_vec(), b"second".to_vec()]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_member_gets_a_snapshot_once_the_log_is_purged() {
    let mut rig = Rig::group(1).await;
    let big = vec![b'x'; 20_000];
    for n in 0..450u32 {
        rig.propose(&[1], &[&n.to_be_bytes(), big.as_slice()].concat()).await;
    }
    // By then the first 100 entries are purged from the log, so a new member needs a snapshot.
    until("a snapshot of more than 300 entries", || newest_snapshot(&rig.dir(1)) > 300).await;
    rig.start(2).await.unwrap();
    let begun = Instant::now();
    let member = rig.nodes[&2].member.clone();
    rig.nodes[&1].raft.add_learner(2, member).await.unwrap();
    println!("caught up in {:?}", begun.elapsed());
    let status = rig.nodes[&1].raft.status();
    assert_eq!((status.voters.len(), status.learners.keys().collect::<Vec<_>>()), (1, vec![&2]));
    let begun = Instant::now();
    rig.nodes[&1].raft.promote(2).await.unwrap();
    println!("promoted in {:?}", begun.elapsed());
    rig.nodes[&1].raft.promote(2).await.unwrap();
    assert_eq!(rig.wait_until_equal().await.len(), 450);
    assert!(newest_snapshot(&rig.dir(2)) > 0, "member 2 received entries instead of a snapshot");
    // After a restart the member starts from the installed snapshot.
    rig.stop(2).await;
    rig.start(2).await.unwrap();
    assert_eq!(rig.wait_until_equal().await.len(), 450);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_join_concurrently_and_leave() {
    let mut rig = Rig::group(1).await;
    for id in 2..=5 {
        rig.start(id).await.unwrap();
    }
    let begun = Instant::now();
    let leader = &rig.nodes[&1].raft;
    let joins = (2..=5).map(|id| {
        let (leader, member) = (leader.clone(), rig.nodes[&id].member.clone());
        async move {
            leader.add_learner(id, member).await?;
            leader.promote(id).await
        }
    });
    for result in futures::future::join_all(joins).await {
        result.unwrap();
    }
    println!("four joined in {:?}", begun.elapsed());
    assert_eq!(leader.status().voters.len(), 5);
    until("all to be heard", || leader.status().heard.len() == 5).await;
    for id in 2..=5 {
        leader.remove(id).await.unwrap();
        leader.remove(id).await.unwrap();
    }
    assert_eq!(leader.status().voters.keys().collect::<Vec<_>>(), [&1]);
    let last = leader.remove(1).await.unwrap_err();
    assert!(last.to_string().contains("last voter"), "{last}");
    rig.propose(&[1], b"alone").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wiped_manager_must_join_under_a_new_id() {
    let mut rig = Rig::group(3).await;
    rig.propose(&[1], b"known to all").await;
    rig.wait_until_equal().await;
    rig.crash(3).await;
    fs::remove_dir_all(rig.dir(3)).unwrap();
    rig.take_address(33, 3);
    rig.start(33).await.unwrap();
    // The leader still sends messages for ID 3 to this address, where no manager accepts them anymore.
    rig.propose(&[1], b"without it").await;
    until("the leader to notice that manager 3 is gone", || !rig.nodes[&1].raft.status().heard.contains(&3))
        .await;
    assert_eq!((rig.nodes[&33].raft.status().applied, rig.nodes[&33].entries().len()), (0, 0));
    // After joining under its new ID it is an ordinary member.
    let mut member = rig.nodes[&33].member.clone();
    member.node = "33".to_owned();
    let leader = &rig.nodes[&1].raft;
    leader.remove(3).await.unwrap();
    leader.add_learner(33, member).await.unwrap();
    leader.promote(33).await.unwrap();
    assert_eq!(rig.wait_until_equal().await.len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_with_a_new_address_is_reached_again() {
    let mut rig = Rig::group(3).await;
    rig.propose(&[1], b"before").await;
    // First a follower moves, then the former leader.
    for (mover, leader) in [(3, 1), (1, 2)] {
        if rig.leader(&[1, 2, 3]).await != leader {
            rig.nodes[&mover].raft.transfer_leader(leader).await.unwrap();
        }
        let old = rig.nodes[&mover].member.clone();
        rig.stop(mover).await;
        rig.forget_address(mover);
        rig.start(mover).await.unwrap();
        let moved = rig.nodes[&mover].member.clone();
        assert_ne!(moved.addr, old.addr);
        let begun = Instant::now();
        let raft = &rig.nodes[&leader].raft;
        raft.update_member(mover, moved.clone()).await.unwrap();
        until("the moved manager to be heard again", || raft.status().heard.contains(&mover)).await;
        println!("found again after {:?}", begun.elapsed());
        assert_eq!(raft.status().voters[&mover], moved);
        // Raft publishes the committed members after its reply, and until then a repeat is proposed again.
        rig.propose(&[leader], b"moved").await;
        // Repeating the change does nothing. Another node ID is rejected.
        let applied = raft.status().applied;
        raft.update_member(mover, moved.clone()).await.unwrap();
        assert_eq!(raft.status().applied, applied);
        let other = Member { node: "7".to_owned(), ..moved };
        let refused = raft.update_member(mover, other).await.unwrap_err().to_string();
        assert!(refused.contains("belongs to node"), "{refused}");
        rig.propose(&[leader], &[mover as u8]).await;
        assert_eq!(rig.wait_until_equal().await.last().unwrap(), &[mover as u8]);
    }
    let unknown = Member { node: "9".to_owned(), addr: rig.nodes[&1].member.addr };
    let refused = rig.nodes[&2].raft.update_member(9, unknown.clone()).await.unwrap_err();
    assert!(refused.to_string().contains("not a member"), "{refused}");
    let refused = rig.nodes[&3].raft.update_member(9, unknown).await.unwrap_err();
    assert!(matches!(refused, MemberError::NotLeader(Some((2, _)))), "{refused:?}");
    // The new addresses are in the log on disk.
    for id in [1, 2, 3] {
        rig.crash(id).await;
    }
    for id in [1, 2, 3] {
        rig.start(id).await.unwrap();
    }
    let leader = rig.leader(&[1, 2, 3]).await;
    for id in [1, 2, 3] {
        assert_eq!(rig.nodes[&leader].raft.status().voters[&id], rig.nodes[&id].member);
    }
}

/// How many entries the newest snapshot covers, according to its file name.
fn newest_snapshot(dir: &Path) -> u64 {
    let names = fs::read_dir(dir.join("snapshots")).unwrap().map(|entry| entry.unwrap().file_name());
    names.filter_map(|name| name.to_str()?.split_once('-')?.0.parse().ok()).max().unwrap_or(0)
}
