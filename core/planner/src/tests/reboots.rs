//! A node that prepares a reboot keeps the tasks that cannot move, and gets the others back.

use super::drains::{on_h1, phases};
use super::*;

impl Cluster {
    pub(super) fn prepare_reboot(&mut self, n: u64) {
        let update = NodeUpdate {
            availability: Some(Availability::Pause),
            prepares_reboot: true,
            ..NodeUpdate::default()
        };
        self.ask(Command::UpdateNode(UpdateNode { node: id(n), if_revision: None, update }));
    }

    fn fates(&self) -> Vec<(RebootFate, u32)> {
        let tasks = reboot_tasks(&self.state, self.state.node(&id(1)).unwrap());
        tasks.iter().map(|task| (task.fate, task.stop_rank)).collect()
    }
}

#[test]
fn tasks_leave_without_a_gap_and_come_back() {
    let mut cluster = on_h1(2, "{}");
    assert_eq!(cluster.fates(), [(RebootFate::Moves, 0); 2]);
    cluster.prepare_reboot(1);
    assert_eq!(cluster.settle_and_count().0, 2);
    assert_eq!(phases(&cluster, &[1, 2]), [(DrainPhase::Done, false); 2]);
    cluster.set_availability(1, Availability::Active);
    let service = cluster.service(1);
    let back = moves_back(&cluster.state, &service, &[1, 2], id(1), cluster.now_ms).unwrap();
    let moves = back.iter().map(|chosen| (chosen.task.id, chosen.to)).collect();
    cluster.ask(Command::MoveTasks(MoveTasks { service: service.id, if_revision: service.revision, moves }));
    assert_eq!((cluster.settle_and_count().0, cluster.hosts(1).as_str()), (2, "h1 h1"));
}

#[test]
fn task_with_data_keeps_running_and_delays_no_reboot() {
    let mut cluster = Cluster::new();
    let others = [0, 2, 3, 4];
    others.into_iter().for_each(|n| cluster.set_availability(n, Availability::Pause));
    cluster.create(1, StoredSpec { local_volumes: vec!["data".into()], ..replicated(1) });
    cluster.settle();
    others.into_iter().for_each(|n| cluster.set_availability(n, Availability::Active));
    let before = cluster.live(1);
    cluster.prepare_reboot(1);
    cluster.settle();
    assert_eq!(
        (cluster.live(1), cluster.fates(), phases(&cluster, &[1])),
        (before, vec![(RebootFate::Stays, 0)], vec![])
    );
    assert_eq!(down_during_reboot(&cluster.state, &[id(1)].into()).len(), 1);
    assert!(down_during_reboot(&cluster.state, &[id(2)].into()).is_empty());
}

#[test]
fn task_without_another_node_is_not_stopped_early() {
    let mut cluster = on_h1(1, "{}");
    [0, 2, 3, 4].into_iter().for_each(|n| cluster.set_availability(n, Availability::Pause));
    cluster.prepare_reboot(1);
    assert_eq!(cluster.settle_and_count(), (1, 1));
    assert_eq!(cluster.fates(), [(RebootFate::Stays, 0)]);
}
