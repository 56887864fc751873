//! Rebalancing.

use super::*;

impl Cluster {
    /// The service was deployed while only h0 and h1, which are zone a, were up.
    fn lopsided(spec: StoredSpec) -> Self {
        let mut cluster = Self::new();
        (2..NODES).for_each(|n| cluster.lose(n));
        cluster.create(1, spec);
        cluster.settle();
        (2..NODES).for_each(|n| cluster.connect(n));
        cluster
    }

    /// Returns the number of moves.
    fn start_rebalance(&mut self) -> Result<usize, Unmovable> {
        let service = self.service(1);
        let chosen = rebalance(&self.state, &service, self.now_ms)?;
        let moves: Vec<_> = chosen.iter().map(|chosen| (chosen.task.id, chosen.to)).collect();
        let count = moves.len();
        let command = MoveTasks { service: service.id, if_revision: service.revision, moves };
        assert_eq!(self.ask(Command::MoveTasks(command)), Reply::Done);
        Ok(count)
    }
}

fn stopping_first(replicas: u32) -> StoredSpec {
    StoredSpec { document: r#"{"UpdateConfig":{"Order":"stop-first"}}"#.into(), ..replicated(replicas) }
}

#[test]
fn fewest_tasks_move_one_at_a_time_in_the_order_of_the_service() {
    for (spec, fewest_and_most) in [(replicated(7), (7, 8)), (stopping_first(7), (6, 7))] {
        let mut cluster = Cluster::lopsided(spec);
        assert_eq!(cluster.start_rebalance(), Ok(3));
        assert_eq!(cluster.settle_and_count(), fewest_and_most);
        assert_eq!(cluster.hosts(1), "h0 h0 h1 h1 h2 h3 h4");
        assert_eq!(cluster.start_rebalance(), Ok(0));
    }
}

#[test]
fn moves_follow_constraints_and_preferences() {
    let mut spec = constrained(replicated(8), "node.hostname != h4");
    spec.placement.constraints.push("node.hostname != h3".parse().unwrap());
    spec.placement.spread_over = ["node.labels.zone"].iter().map(|text| text.parse().unwrap()).collect();
    let mut cluster = Cluster::lopsided(spec);
    assert_eq!(cluster.start_rebalance(), Ok(4));
    cluster.settle();
    assert_eq!(cluster.hosts(1), "h0 h0 h1 h1 h2 h2 h2 h2");
}

#[test]
fn tasks_with_local_volumes_stay_even_if_they_may_leave_them() {
    let spec = StoredSpec { local_volumes: vec!["data".into()], leaves_volumes: true, ..replicated(4) };
    assert_eq!(Cluster::lopsided(spec).start_rebalance(), Err(Unmovable::LocalVolume));
}

#[test]
fn tasks_stay_if_their_destinations_cannot_run_them() {
    let faults: [fn(&mut Cluster); 3] = [
        |cluster| cluster.missing = "1",
        |cluster| (2..NODES).for_each(|n| cluster.lose(n)),
        |cluster| (2..NODES).for_each(|n| cluster.remove_node(n)),
    ];
    for fault in faults {
        for spec in [replicated(6), stopping_first(6)] {
            let mut cluster = Cluster::lopsided(spec);
            assert_eq!(cluster.start_rebalance(), Ok(3));
            cluster.lead();
            fault(&mut cluster);
            assert_eq!(cluster.settle_and_count().0, 6);
            assert_eq!(cluster.hosts(1), "h0 h0 h0 h1 h1 h1");
            assert!(cluster.live(1).iter().all(|task| task.moves_to.is_none()));
        }
    }
}

#[test]
fn task_stays_if_its_destination_is_drained_before_the_new_one_is_stable() {
    let mut cluster = Cluster::lopsided(replicated(3));
    let before = cluster.ids();
    assert_eq!(cluster.start_rebalance(), Ok(1));
    while cluster.lead() || cluster.work() {}
    cluster.set_availability(2, Availability::Drain);
    cluster.settle();
    assert_eq!(cluster.ids(), before);
}
