//! Tests a change of members that a leader of an older release has left in its joint configuration.

use std::collections::{BTreeMap, BTreeSet};

use openraft::raft::AppendEntriesRequest;
use openraft::vote::RaftLeaderId;
use openraft::{EntryPayload, Membership};
use swarm_proto::v1::RaftPayload;
use swarm_proto::v1::raft_client::RaftClient;
use swarm_raft::types::{Entry, LogId, Types, Vote};
use swarm_raft::{Member, Timing, VoterSets};

use crate::rig::{Rig, until};

/// The test plays this leader, which then never responds.
const OLD_LEADER: u64 = 1;
const RUNNING: [u64; 3] = [2, 3, 4];

#[derive(serde::Serialize)]
struct Envelope {
    from: u64,
    to: u64,
    body: AppendEntriesRequest<Types>,
}

async fn group_in_joint_configuration(old: &[u64], new: &[u64]) -> Rig {
    let mut rig = Rig::with_timing(Timing::default());
    rig.reserve_address(OLD_LEADER).await;
    for id in RUNNING {
        rig.start(id).await.unwrap();
    }
    let members: BTreeMap<u64, Member> = (1..=4).map(|id| (id, rig.member(id))).collect();
    let sets = [old, new].map(|set| set.iter().copied().collect::<BTreeSet<u64>>());
    let log_id = LogId::new(openraft::alias::LeaderIdOf::<Types>::new(1, OLD_LEADER).to_committed(), 0);
    let joint =
        Entry { log_id, payload: EntryPayload::Membership(Membership::new(sets.into(), members).unwrap()) };
    for to in RUNNING {
        let vote = Vote::new_committed(1, OLD_LEADER);
        let body = AppendEntriesRequest {
            vote,
            prev_log_id: None,
            entries: vec![joint.clone()],
            leader_commit: None,
        };
        let payload = rmp_serde::to_vec_named(&Envelope { from: OLD_LEADER, to, body }).unwrap();
        let mut client = RaftClient::connect(format!("http://{}", rig.member(to).addr)).await.unwrap();
        let responses = client.append(futures::stream::iter([RaftPayload { payload }])).await.unwrap();
        responses.into_inner().message().await.unwrap().unwrap();
    }
    rig
}

async fn wait_for_voters(rig: &Rig, among: &[u64], voters: &[u64]) {
    let wanted: VoterSets = voters.iter().copied().collect();
    let is_done = |id: &u64| rig.nodes[id].raft.status().voter_sets == wanted;
    until("the change to be completed", || among.iter().all(is_done)).await;
    rig.propose(among, b"after").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn next_leader_completes_a_promotion() {
    let rig = group_in_joint_configuration(&[1, 2, 3], &[1, 2, 3, 4]).await;
    wait_for_voters(&rig, &RUNNING, &[1, 2, 3, 4]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn next_leader_completes_a_removal_even_if_it_is_its_own() {
    // Manager 2 has the first turn in the election.
    let rig = group_in_joint_configuration(&[1, 2, 3, 4], &[1, 3, 4]).await;
    wait_for_voters(&rig, &[3, 4], &[1, 3, 4]).await;
    assert_eq!(rig.nodes[&3].raft.status().learners, BTreeMap::new());
}
