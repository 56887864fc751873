//! Clusters below `SLOTS_LEVEL`, and the migration.

use super::*;

fn raise_level(cluster: &mut Cluster) {
    assert_eq!(
        cluster.ask(Command::SetFeatureLevel { level: SLOTS_LEVEL, leader_records: None }),
        Reply::Done
    );
}

#[test]
fn migration_keeps_tasks_results_and_volumes() {
    let mut cluster = Cluster::at_level(SLOTS_LEVEL - 1);
    let local_volumes = vec!["data".to_string()];
    cluster.create(
        1,
        StoredSpec {
            local_volumes,
            ..constrained(spec("db", ServiceMode::Replicated { replicas: 1 }), "node.role == worker")
        },
    );
    cluster.create(
        2,
        constrained(
            spec("job", ServiceMode::ReplicatedJob { concurrent: 1, completions: 1 }),
            "node.hostname == h1",
        ),
    );
    cluster.create(3, spec("agent", ServiceMode::Global));
    cluster.settle();
    cluster.report(cluster.live(2)[0].id, TaskState::Complete);
    cluster.settle();
    let assigned =
        |cluster: &Cluster| (0..NODES).map(|n| cluster.state.assigned(&id(n)).tasks).collect::<Vec<_>>();
    let before = assigned(&cluster);
    raise_level(&mut cluster);
    assert!(!cluster.lead());
    assert_eq!(assigned(&cluster), before);
    cluster.remove_node(1);
    cluster.settle();
    assert!(cluster.reasons(1)[0].contains("its volume data is on h1"), "{:?}", cluster.reasons(1));
    assert_eq!(cluster.reasons(2), [""; 0], "the job stays completed");
}

#[test]
fn rollout_keeps_its_budget_whenever_the_level_rises() {
    for steps in 0..25 {
        let mut cluster = Cluster::at_level(SLOTS_LEVEL - 1);
        cluster.create(1, replicated(3));
        cluster.settle();
        cluster.update(1, |spec| spec.template = "2".into());
        for _ in 0..steps {
            cluster.advance();
            assert!(
                cluster.live(1).iter().filter(|task| task.is_running()).count() >= 2
                    && cluster.started() <= 3
            );
        }
        raise_level(&mut cluster);
        let (fewest, most) = cluster.settle_and_count();
        assert!(fewest >= 2 && most <= 3, "{steps}: {fewest} {most}");
        assert_eq!(cluster.service(1).update.unwrap().phase, UpdatePhase::Completed, "{steps}");
    }
}
