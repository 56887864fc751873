//! Tests five voters in two regions, with the default timeouts.

use std::time::{Duration, Instant};

use swarm_raft::Timing;

use crate::network::Distance;
use crate::rig::{Rig, until};

const ALL: [u64; 5] = [1, 2, 3, 4, 5];

async fn move_apart(rig: &Rig, far: &[u64], round_trip_ms: u64) {
    let round_trip = Duration::from_millis(round_trip_ms);
    rig.network.set_distance(Distance { far: far.iter().copied().collect(), round_trip, loss_percent: 1 });
    let fits = |timing: Timing| (round_trip_ms..round_trip_ms + 50).contains(&timing.round_trip_ms);
    until("the timeouts to follow", || rig.nodes.values().all(|node| fits(node.raft.timing()))).await;
}

mod alone {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn leader_in_the_smaller_region_outlasts_changes_of_the_link() {
        let rig = Rig::group_with(5, Timing::default()).await;
        let leader = &rig.nodes[&1].raft;
        let term = leader.status().term;
        for round_trip_ms in [400, 80, 250, 0] {
            move_apart(&rig, &[3, 4, 5], round_trip_ms).await;
            until("all to be heard", || leader.status().heard.len() == 5).await;
            let begun = Instant::now();
            while begun.elapsed() < Duration::from_secs(2) {
                leader.propose(b"write".to_vec()).await.unwrap();
                leader.read_index().await.unwrap();
            }
        }
        assert_eq!(ALL.map(|id| rig.nodes[&id].raft.status().term), [term; 5]);
    }
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn group_survives_the_loss_of_any_two() {
        let rig = Rig::group_with(5, Timing::default()).await;
        move_apart(&rig, &[4, 5], 400).await;
        for lost in ALL.into_iter().flat_map(|one| (one + 1..=5).map(move |other| [one, other])) {
            let left: Vec<u64> = ALL.into_iter().filter(|id| !lost.contains(id)).collect();
            lost.iter().for_each(|id| rig.network.cut_off(*id, &ALL));
            rig.propose(&left, b"without two").await;
            rig.network.heal();
            rig.wait_until_equal().await;
        }
    }
}
