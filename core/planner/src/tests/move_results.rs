//! A move together with an update, and a move whose task fails on the target.

use super::volume_moves::MOVE;
use super::volumes::{database, with_volume};
use super::*;

/// The database is pinned to h2, and an update that pins it to h3 is open or has been paused.
fn repinned(is_paused: bool) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.set_task_history(0);
    cluster.create(1, constrained(with_volume("db", 1, "data"), "node.hostname == h2"));
    cluster.settle();
    cluster.update(1, |spec| *spec = constrained(with_volume("db", 1, "data"), "node.hostname == h3"));
    cluster.lead();
    if is_paused {
        cluster.settle();
    }
    assert_eq!((cluster.service(1).is_paused(), cluster.hosts(1).as_str()), (is_paused, "h2"));
    cluster
}

fn assert_runs_on(cluster: &Cluster, host: &str, case: &str) {
    assert_eq!(cluster.hosts(1), host, "{case}: {:?}", cluster.reasons(1));
    assert!(cluster.live(1)[0].is_running(), "{case}");
}

#[test]
fn move_follows_a_changed_constraint() {
    for is_paused in [false, true] {
        let mut cluster = repinned(is_paused);
        assert_eq!(cluster.begin_move(MOVE, 2, 3), Reply::Done);
        cluster.finish_move();
        assert_runs_on(&cluster, "h3", &format!("paused: {is_paused}"));
        assert_eq!(cluster.copies(), "data@h3 (data@h2)");
        assert!(cluster.service(1).is_good, "{is_paused}");
    }
}

#[test]
fn aborted_move_after_a_changed_constraint_brings_the_service_back() {
    for (steps, is_paused) in (0..5).flat_map(|steps| [(steps, false), (steps, true)]) {
        let mut cluster = repinned(is_paused);
        cluster.begin_move(MOVE, 2, 3);
        for _ in 0..steps {
            cluster.step_move();
        }
        assert_eq!(cluster.ask(Command::AbortMove { id: id(MOVE), reason: "test".into() }), Reply::Done);
        cluster.settle();
        assert_runs_on(&cluster, "h2", &format!("step {steps}, paused: {is_paused}"));
    }
}

#[test]
fn failed_update_during_a_move_leaves_the_slot_on_its_stable_version() {
    for steps in 0..7 {
        let mut cluster = database();
        cluster.missing = "2";
        cluster.begin_move(MOVE, 2, 3);
        for _ in 0..steps {
            cluster.step_move();
        }
        cluster.set_template("2");
        cluster.finish_move();
        let running = cluster.live(1).into_iter().find(Task::is_running);
        assert!(
            running.is_some_and(|task| task.node == id(3) && cluster.has_template(&task, "1")),
            "{steps}"
        );
        assert_eq!(cluster.phase(), Some(UpdatePhase::Paused), "{steps}");
    }
}

#[test]
fn move_returns_if_the_task_fails_on_the_target() {
    let cases = [("plain", database()), ("open", repinned(false)), ("paused", repinned(true))];
    for (case, mut cluster) in cases {
        cluster.broken_nodes = vec![id(3)];
        cluster.begin_move(MOVE, 2, 3);
        cluster.finish_move();
        let record = cluster.state.volume_move(&id(MOVE)).unwrap();
        let is_explained =
            record.return_reason.as_ref().is_some_and(|why| why.contains("does not run on h3"));
        assert!(is_explained && record.phase == MovePhase::Complete, "{case}: {record:?}");
        assert_runs_on(&cluster, "h2", case);
        assert_eq!(cluster.copies(), "data@h2 (data@h3)");
    }
}

#[test]
fn move_returns_if_the_task_gives_up_on_the_target() {
    let mut cluster = database();
    cluster.begin_move(MOVE, 2, 3);
    while !cluster.live(1).iter().any(|task| task.node == id(3) && task.is_running()) {
        assert!(cluster.step_move());
    }
    cluster.report(cluster.ids()[0], TaskState::Failed);
    cluster.finish_move();
    assert_runs_on(&cluster, "h2", "gave up");
}

#[test]
fn move_from_a_drained_node_to_a_full_one_is_no_success() {
    let mut cluster = database();
    let reserved = Resources { nano_cpus: 0, memory_bytes: 5 << 30 };
    cluster.update(1, |spec| spec.reserved = reserved);
    cluster.create(2, constrained(StoredSpec { reserved, ..replicated(1) }, "node.hostname == h3"));
    cluster.settle();
    cluster.set_availability(2, Availability::Drain);
    cluster.settle();
    cluster.begin_move(MOVE, 2, 3);
    cluster.finish_move();
    let record = cluster.state.volume_move(&id(MOVE)).unwrap();
    let result = move_result(&cluster.state, record, cluster.now_ms, |_, _| true);
    assert!(
        matches!(&result, MoveResult::Failed(reason) if reason.contains("unreserved memory")),
        "{result:?}"
    );
}

#[test]
fn move_does_not_overwrite_the_copy_of_a_forgotten_volume() {
    let mut cluster = database();
    cluster.begin_move(MOVE, 2, 3);
    cluster.finish_move();
    cluster.scale(1, 0);
    cluster.settle();
    cluster.ask(Command::ForgetVolume { name: "data".into(), node: Some(id(3)) });
    cluster.scale(1, 1);
    cluster.settle();
    let conflict = VolumeConflict::TargetHasLast { name: "data".into(), host: "h2".into() };
    assert_eq!(cluster.begin_move(MOVE + 1, cluster.node_of(1), 2), Reply::Refused(conflict.into()));
}
