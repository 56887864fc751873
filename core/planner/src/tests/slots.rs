//! Tests that slot records outlive their tasks.

use super::*;

fn numbers(cluster: &Cluster) -> Vec<u32> {
    let mut numbers: Vec<u32> = cluster.live(1).iter().map(|task| task.slot).collect();
    numbers.sort_unstable();
    numbers
}

#[test]
fn scaling_down_removes_failing_slots_first_and_numbers_stay() {
    let mut cluster = Cluster::new();
    cluster.set_task_history(0);
    cluster.create(1, replicated(3));
    cluster.settle();
    cluster.fail(cluster.live(1).iter().find(|task| task.slot == 1).unwrap().id);
    cluster.scale(1, 2);
    cluster.settle();
    assert_eq!(numbers(&cluster), [2, 3]);
    cluster.update(1, |spec| spec.template = "2".into());
    cluster.settle();
    cluster.remove_node(cluster.node_of(1));
    cluster.settle();
    assert_eq!(numbers(&cluster), [2, 3]);
}

#[test]
fn completed_job_runs_again_only_for_another_container() {
    let mut cluster = Cluster::new();
    cluster.create(
        1,
        constrained(
            spec("job", ServiceMode::ReplicatedJob { concurrent: 1, completions: 1 }),
            "node.role == worker",
        ),
    );
    cluster.settle();
    let node = cluster.node_of(1);
    cluster.report(cluster.live(1)[0].id, TaskState::Complete);
    cluster.remove_node(node);
    cluster.update(1, |spec| spec.placement.constraints.clear());
    cluster.settle();
    assert_eq!((cluster.state.tasks().len(), cluster.service(1).is_good), (0, true));
    assert_eq!(finished_slots(&cluster.state, &cluster.service(1), SlotResult::Completed).len(), 1);
    cluster.update(1, |spec| spec.template = "2".into());
    cluster.settle();
    assert_eq!(cluster.live(1).len(), 1);
}

#[test]
fn attempts_follow_the_slot_to_another_node() {
    let mut cluster = Cluster::new();
    cluster.create(1, constrained(replicated(1), "node.role == worker"));
    cluster.settle();
    cluster.report_status(cluster.live(1)[0].id, |status| TaskStatus { attempts: 3, ..status });
    cluster.remove_node(cluster.node_of(1));
    cluster.settle();
    assert_eq!(cluster.live(1)[0].earlier_attempts, 3);
}

#[test]
fn plan_of_a_former_leader_is_rejected() {
    let mut cluster = Cluster::new();
    cluster.create(1, replicated(1));
    let outdated = cluster.plan(&cluster.service(1)).commands.remove(0);
    cluster.lead();
    assert!(matches!(cluster.ask(outdated), Reply::Placed { refused } if refused.len() == 1));
    assert_eq!(cluster.live(1).len(), 1);
}

#[test]
fn late_report_of_a_replaced_task_does_not_finish_its_slot() {
    let mut cluster = Cluster::new();
    cluster.create(1, replicated(1));
    cluster.settle();
    let lost = cluster.live(1)[0].id;
    cluster.lose(0);
    cluster.settle();
    cluster.connect(0);
    cluster.report(lost, TaskState::Complete);
    cluster.set_availability(1, Availability::Drain);
    cluster.settle();
    assert_eq!(cluster.hosts(1), "h0");
}

#[test]
fn finished_replica_starts_again_with_another_restart_policy() {
    for state in [TaskState::Complete, TaskState::Failed] {
        let mut cluster = Cluster::new();
        cluster.create(1, constrained(replicated(1), "node.role == worker"));
        cluster.settle();
        cluster.report(cluster.live(1)[0].id, state);
        cluster.remove_node(1);
        cluster.settle();
        assert_eq!(
            (cluster.live(1).len(), cluster.reasons(1).len()),
            (0, usize::from(state == TaskState::Failed))
        );
        let Service { spec, version, .. } = cluster.service(1);
        let change = ServiceChange::To(Box::new(StoredSpec { template: "any".into(), ..(*spec).clone() }));
        cluster.ask(Command::UpdateService(Box::new(UpdateService {
            service: id(1),
            change,
            if_revision: None,
            same_container: vec![version],
            is_redeploy: false,
            release: ReleasePart::default(),
        })));
        cluster.settle();
        assert_eq!((cluster.live(1).len(), cluster.service(1).version), (1, version), "{state}");
    }
}

#[test]
fn scaled_down_job_keeps_only_the_tasks_of_its_slots() {
    let mut cluster = Cluster::new();
    cluster.create(1, spec("job", ServiceMode::ReplicatedJob { concurrent: 3, completions: 3 }));
    cluster.settle();
    cluster.live(1).into_iter().for_each(|task| cluster.report(task.id, TaskState::Complete));
    cluster.update(1, |spec| spec.mode = ServiceMode::ReplicatedJob { concurrent: 3, completions: 1 });
    cluster.settle();
    assert_eq!(
        cluster.state.tasks().map(|task| (task.slot, task.status.state)).collect::<Vec<_>>(),
        [(1, TaskState::Complete)]
    );
}

fn send_same_spec(cluster: &mut Cluster, is_redeploy: bool) {
    let change = ServiceChange::To(Box::new((*cluster.service(1).spec).clone()));
    let update = UpdateService {
        service: id(1),
        change,
        if_revision: None,
        same_container: Vec::new(),
        is_redeploy,
        release: ReleasePart::default(),
    };
    cluster.ask(Command::UpdateService(Box::new(update)));
}

#[test]
fn redeploy_retries_the_failed_slots_of_a_job_and_no_others() {
    let mut cluster = Cluster::new();
    cluster.create(1, spec("job", ServiceMode::ReplicatedJob { concurrent: 2, completions: 2 }));
    cluster.settle();
    for task in cluster.live(1) {
        cluster.report(task.id, if task.slot == 1 { TaskState::Complete } else { TaskState::Failed });
    }
    for (is_redeploy, expected) in [(false, [].as_slice()), (true, &[2])] {
        send_same_spec(&mut cluster, is_redeploy);
        cluster.settle();
        assert_eq!(cluster.live(1).iter().map(|task| task.slot).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn retried_service_has_to_become_stable_again() {
    let mut cluster = Cluster::new();
    cluster.create(1, replicated(1));
    cluster.settle();
    cluster.report(cluster.live(1)[0].id, TaskState::Failed);
    assert!(cluster.service(1).is_good);
    send_same_spec(&mut cluster, true);
    assert!(!cluster.service(1).is_good);
    cluster.settle();
    assert_eq!((cluster.service(1).is_good, cluster.live(1).len()), (true, 1));
}
