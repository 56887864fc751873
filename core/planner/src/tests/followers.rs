//! Tests that a proxy and its peers follow a volume, and stay reachable meanwhile.

use super::linked::{SOCKET, proxy, service};
use super::visits::{SEEDS, STEPS, Visits, shop, stopping_first};
use super::volume_moves::MOVE;
use super::*;
use crate::task_result::GAVE_UP;

/// The volume `data` belongs to the proxy, to service 2, or to both. Service 3 has none.
fn shops_with_data() -> [[StoredSpec; 3]; 3] {
    let [web, app, api] = shop();
    let app_with_data = service("shop_app", &["data:/data"]);
    [
        [proxy(&[SOCKET, "data:/acme", "/etc/traefik:/etc/traefik:ro"]), app, api.clone()],
        [web, app_with_data.clone(), api.clone()],
        [proxy(&[SOCKET, "acme:/acme"]), app_with_data, api],
    ]
}

impl Visits {
    /// Moves the volume `data` to h3, and returns the record.
    fn move_data(&mut self, number: u64) -> VolumeMove {
        assert_eq!(self.cluster.begin_move(number, 0, 3), Reply::Done);
        self.finish_move();
        self.cluster.state.volume_move(&id(number)).unwrap().clone()
    }

    fn finish_move(&mut self) {
        for _ in 0..STEPS {
            if self.cluster.state.unfinished_moves().next().is_none() {
                return;
            }
            self.run(10);
        }
        panic!("seed {}: the move does not end: {:?}", self.seed, self.cluster.running());
    }
}

#[test]
fn followers_of_a_volume_stay_reachable() {
    for (seed, specs) in (0..SEEDS * 2).zip(shops_with_data().into_iter().cycle()) {
        let mut visits = Visits::new(specs, &[3], seed);
        if seed % 2 == 1 {
            visits.cluster.drain_h0(true);
            visits.run(STEPS / 4);
        }
        let record = visits.move_data(MOVE);
        assert_eq!((record.phase, record.return_reason), (MovePhase::Complete, None), "seed {seed}");
        assert_eq!(visits.finish(), ["h3"; 3], "seed {seed}");
    }
}

#[test]
fn follower_that_fails_aborts_the_move_before_the_volume_stops() {
    for (seed, [web, app, api]) in (0..SEEDS * 2).zip(shops_with_data().into_iter().cycle()) {
        let (api, sites) = if seed % 2 == 0 { (api, &[2, 3][..]) } else { (stopping_first(api), &[2][..]) };
        let mut visits = Visits::new([web, app, api], sites, seed);
        let kept = [1, 2].map(|n| visits.cluster.live(n)[0].id);
        visits.cluster.broken_nodes.push(id(3));
        let MovePhase::Aborted(reason) = visits.move_data(MOVE).phase else { panic!("seed {seed}") };
        assert!(reason.contains("cannot follow to h3"), "seed {seed}: {reason}");
        assert_eq!(visits.finish(), ["h0"; 3], "seed {seed}");
        assert_eq!([1, 2].map(|n| visits.cluster.live(n)[0].id), kept, "seed {seed}");
        visits.cluster.broken_nodes.clear();
        visits.sites.clear();
        visits.move_data(MOVE + 1);
        assert_eq!(visits.finish(), ["h3"; 3], "seed {seed}");
    }
}

#[test]
fn follower_that_gives_up_after_it_has_stopped_first_aborts_the_move() {
    let [[web, app, api], ..] = shops_with_data();
    let mut visits = Visits::new([web, app, stopping_first(api)], &[2], 0);
    visits.cluster.begin_move(MOVE, 0, 3);
    let is_released = |task: &Task| task.node == id(3) && !task.is_held;
    while !visits.cluster.live(3).iter().any(is_released) {
        assert!(visits.cluster.now_ms < 2_000_000);
        visits.run(1);
    }
    visits.cluster.report(visits.cluster.live(3)[0].id, TaskState::Failed);
    visits.cluster.drive_move();
    let phase = &visits.cluster.state.volume_move(&id(MOVE)).unwrap().phase;
    assert!(matches!(phase, MovePhase::Aborted(reason) if reason.ends_with(GAVE_UP)), "{phase:?}");
}

#[test]
fn followers_return_with_a_volume_that_turns_back() {
    for (seed, specs) in (0..SEEDS).zip(shops_with_data().into_iter().cycle()) {
        let owner = specs.iter().rposition(|spec| !spec.local_volumes.is_empty()).unwrap();
        let mut visits = Visits::new(specs, &[3], seed);
        visits.cluster.broken = ["web", "app"][owner];
        visits.cluster.begin_move(MOVE, 0, 3);
        let is_copied_back = |record: &VolumeMove| record.to == id(0) && record.phase == MovePhase::Copying;
        while !visits.cluster.state.active_moves().any(is_copied_back) {
            assert!(visits.cluster.now_ms < 2_000_000, "seed {seed}");
            visits.run(1);
        }
        visits.cluster.broken = "none";
        visits.finish_move();
        assert_eq!(visits.finish(), ["h0"; 3], "seed {seed}");
    }
}

#[test]
fn group_ends_on_one_node_wherever_its_move_is_aborted() {
    for (seed, specs) in (0..SEEDS * 3).zip(shops_with_data().into_iter().cycle()) {
        let mut visits = Visits::new(specs, &[], seed);
        visits.cluster.begin_move(MOVE, 0, 3);
        let steps = below(&mut visits.drawn, STEPS / 2);
        visits.run(steps);
        let is_aborted =
            visits.cluster.ask(Command::AbortMove { id: id(MOVE), reason: "test".into() }) == Reply::Done;
        assert_eq!(visits.finish(), [if is_aborted { "h0" } else { "h3" }; 3], "seed {seed}");
    }
}
