//! Services whose containers exit with 0: periodic programs and one-shots.

use super::*;

const PERIODIC: &str = r#"{"Delay":20000000000}"#;
const ONE_SHOT: &str = r#"{"Condition":"none"}"#;

fn version(image: &str, policy: &str, order: UpdateOrder) -> StoredSpec {
    StoredSpec {
        template: format!(r#"{{"ContainerSpec":{{"Image":"{image}"}},"RestartPolicy":{policy}}}"#).into(),
        update: UpdateRules { order, on_failure: FailureAction::Rollback, ..UpdateRules::default() },
        ..replicated(3)
    }
}

impl Cluster {
    /// Like `settle`, but each container of this image exits with 0 as soon as it runs.
    fn settle_with_exits(&mut self, spec: &StoredSpec) {
        let is_periodic = spec.template.contains(PERIODIC);
        let end =
            AttemptEnd { number: 1, failure: None, message: "".into(), container: "c".into(), is_periodic };
        for _ in 0..100 {
            self.lead();
            for task in
                self.state.tasks().filter(|task| !task.status.state.is_final()).cloned().collect::<Vec<_>>()
            {
                let exits = self.has_template(&task, &spec.template);
                self.report_status(task.id, |status| match () {
                    () if !task.wanted => TaskStatus { state: TaskState::Shutdown, ..status },
                    () if task.is_held => TaskStatus { is_prepared: true, ..status },
                    () if !exits => TaskStatus { state: TaskState::Running, ..status },
                    () => TaskStatus {
                        state: if is_periodic { TaskState::Starting } else { TaskState::Complete },
                        exit_code: Some(0),
                        last_attempt: Some(end.clone()),
                        ..status
                    },
                });
            }
        }
    }

    fn update_and_exit(&mut self, spec: StoredSpec) -> UpdatePhase {
        self.update(1, |old| *old = spec.clone());
        self.settle_with_exits(&spec);
        self.service(1).update.unwrap().phase
    }
}

#[test]
fn program_that_exits_with_zero_is_stable_at_creation_and_after_an_update() {
    for (policy, live) in [(PERIODIC, 3), (ONE_SHOT, 0)] {
        for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
            let (mut cluster, first) = (Cluster::new(), version("a", policy, order));
            cluster.create(1, first.clone());
            cluster.settle_with_exits(&first);
            assert!(cluster.service(1).is_good, "{policy}");
            assert_eq!(
                cluster.update_and_exit(version("b", policy, order)),
                UpdatePhase::Completed,
                "{policy} {order}"
            );
            assert_eq!((cluster.service(1).is_good, cluster.live(1).len()), (true, live), "{policy} {order}");
        }
    }
}

#[test]
fn exit_in_place_of_a_server_fails_unless_the_restart_policy_changes_too() {
    for (before, after, expected) in [
        (PERIODIC, PERIODIC, UpdatePhase::RollingBack),
        ("{}", PERIODIC, UpdatePhase::Completed),
        ("{}", ONE_SHOT, UpdatePhase::Completed),
    ] {
        let mut cluster = Cluster::new();
        cluster.create(1, version("server", before, UpdateOrder::StopFirst));
        cluster.settle();
        assert_eq!(
            cluster.update_and_exit(version("b", after, UpdateOrder::StopFirst)),
            expected,
            "{before} {after}"
        );
    }
}

#[test]
fn retried_update_fails_again_if_its_task_still_exits() {
    let mut cluster = Cluster::new();
    let pausing = |image| StoredSpec {
        update: UpdateRules::default(),
        ..version(image, "{}", UpdateOrder::StartFirst)
    };
    cluster.create(1, pausing("server"));
    cluster.settle();
    let spec = StoredSpec {
        update: UpdateRules { order: UpdateOrder::StartFirst, ..UpdateRules::default() },
        ..pausing("b")
    };
    for number in [1, 2] {
        cluster.update(1, |old| *old = spec.clone());
        cluster.lead();
        let task =
            cluster.live(1).into_iter().find(|task| cluster.has_template(task, &spec.template)).unwrap();
        let end = AttemptEnd {
            number,
            failure: None,
            message: "".into(),
            container: "c".into(),
            is_periodic: false,
        };
        cluster.report_status(task.id, |status| TaskStatus {
            exit_code: Some(0),
            last_attempt: Some(end),
            ..status
        });
        while cluster.lead() {}
        assert_eq!(cluster.service(1).update.unwrap().phase, UpdatePhase::Paused, "attempt {number}");
    }
}

#[test]
fn program_that_is_meant_to_exit_is_not_down() {
    for policy in [PERIODIC, ONE_SHOT] {
        let spec = version("v1", policy, UpdateOrder::StopFirst);
        let mut cluster = Cluster::new();
        cluster.create(1, spec.clone());
        cluster.settle_with_exits(&spec);
        let service = cluster.service(1);
        assert!(service.is_good && !crate::is_down(&cluster.state, &service, cluster.now_ms), "{policy}");
    }
}
