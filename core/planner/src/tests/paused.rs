//! Tests the slots of a paused update, and the exits that pause none.

use super::*;

impl Cluster {
    /// Without a task history, a task that keeps failing moves from node to node forever, so the cluster does not settle.
    fn advance_for_a_while(&mut self) {
        for _ in 0..40 {
            self.advance();
        }
    }

    fn stable_tasks(&self) -> usize {
        self.live(1).iter().filter(|task| task.is_running() && self.has_template(task, "1")).count()
    }
}

/// The first task of the template `2` has failed.
fn paused(replicas: u32, history: i64) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.set_task_history(history);
    cluster.create(1, replicated(replicas));
    cluster.settle();
    cluster.broken = "2";
    cluster.set_template("2");
    cluster.advance_for_a_while();
    assert_eq!(cluster.phase(), Some(UpdatePhase::Paused));
    cluster
}

#[test]
fn scaling_keeps_the_pause_and_new_slots_get_the_stable_version() {
    for (replicas, history) in [(2, 5), (2, 0), (1, 5), (1, 0)] {
        let mut cluster = paused(replicas, history);
        cluster.scale(1, 4);
        cluster.advance_for_a_while();
        assert_eq!(
            (cluster.phase(), cluster.stable_tasks()),
            (Some(UpdatePhase::Paused), 3),
            "{replicas} {history}"
        );
    }
}

#[test]
fn scaling_to_zero_and_back_while_paused_starts_the_stable_version() {
    let mut cluster = paused(2, 0);
    for replicas in [0, 2] {
        cluster.scale(1, replicas);
        cluster.settle();
    }
    assert_eq!((cluster.phase(), cluster.stable_tasks()), (Some(UpdatePhase::Paused), 2));
}

#[test]
fn exit_with_the_engine_does_not_pause_an_update() {
    let mut cluster = Cluster::new();
    cluster.create(1, replicated(1));
    cluster.settle();
    let old = cluster.ids();
    cluster.set_template("2");
    while cluster.ids() == old || !cluster.live(1).iter().all(Task::is_running) {
        cluster.advance();
    }
    let failure = Some(FailureReason::EngineStopped);
    let end =
        AttemptEnd { number: 1, failure, message: String::new(), container: "c".into(), is_periodic: false };
    cluster.report_status(cluster.ids()[0], |status| TaskStatus {
        state: TaskState::Starting,
        exit_code: Some(143),
        last_attempt: Some(end),
        ..status
    });
    cluster.settle();
    assert_eq!(cluster.phase(), Some(UpdatePhase::Completed));
}
