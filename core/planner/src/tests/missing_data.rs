//! Nodes learn which volumes had data, and an operator restores a missing one or accepts its loss.

use super::volumes::{database, with_volume};
use super::*;

impl Cluster {
    /// Reads the list from the assignment of the service's first task.
    fn expected_volumes(&self, n: u64) -> Vec<String> {
        let task = &self.live(n)[0];
        self.state.assigned(&task.node).tasks[&task.id].expected_volumes.clone()
    }

    fn report_missing_volume(&mut self, task: TaskId) {
        let data = DataStatus { missing: Some(MissingData::Volume("data".into())), ..DataStatus::default() };
        self.report_status(task, |_| TaskStatus {
            state: TaskState::Starting,
            data,
            ..TaskStatus::default()
        });
    }

    fn import(&mut self, node: u64) -> Reply {
        self.ask(Command::NoteImport(NoteImport { name: "data".into(), node: id(node), stack: None }))
    }

    fn forget(&mut self, node: u64) -> Reply {
        self.ask(Command::ForgetVolume { name: "data".into(), node: Some(id(node)) })
    }
}

#[test]
fn volume_is_expected_from_its_first_container_on() {
    let mut cluster = Cluster::new();
    cluster.create(1, with_volume("db", 1, "data"));
    cluster.lead();
    assert!(cluster.expected_volumes(1).is_empty());
    cluster.settle();
    assert_eq!(cluster.expected_volumes(1), ["data"]);
    cluster.ask(Command::RemoveService { service: id(1) });
    cluster.create(2, with_volume("renamed", 1, "data"));
    cluster.lead();
    assert_eq!(cluster.expected_volumes(2), ["data"]);
}

#[test]
fn forget_replaces_the_waiting_task_with_one_that_expects_nothing() {
    let mut cluster = database();
    let waiting = cluster.ids()[0];
    cluster.report_missing_volume(waiting);
    cluster.settle();
    assert_eq!((cluster.ids(), cluster.expected_volumes(1)), (vec![waiting], vec!["data".into()]));
    assert_eq!(cluster.forget(2), Reply::Volumes(vec!["data".into()]));
    cluster.lead();
    assert!(cluster.ids() != [waiting] && cluster.expected_volumes(1).is_empty());
    cluster.settle();
    assert!(cluster.live(1)[0].is_running());
}

#[test]
fn import_keeps_the_waiting_task_and_needs_its_node() {
    let mut cluster = database();
    let waiting = cluster.ids();
    assert!(cluster.state.check_volume_unused(id(2), "data").is_err());
    cluster.report_missing_volume(waiting[0]);
    assert_eq!(cluster.state.check_volume_unused(id(2), "data"), Ok(()));
    assert!(matches!(cluster.import(3), Reply::Refused(_)));
    assert_eq!(cluster.import(2), Reply::Done);
    cluster.settle();
    assert_eq!((cluster.ids(), cluster.expected_volumes(1)), (waiting, vec!["data".into()]));
}

#[test]
fn import_takes_over_the_records_of_a_removed_node() {
    let mut cluster = database();
    cluster.remove_node(2);
    cluster.settle();
    assert_eq!(cluster.import(4), Reply::Done);
    cluster.lead();
    assert_eq!([cluster.hosts(1), cluster.copies()], ["h4", "data@h4"]);
    assert_eq!(cluster.expected_volumes(1), ["data"]);
}

#[test]
fn volumes_of_a_global_service_are_recorded_until_they_are_forgotten() {
    for level in [DATA_LEVEL - 1, DATA_LEVEL] {
        let mut cluster = Cluster::at_level(level);
        let holders = |cluster: &Cluster| -> Vec<String> {
            cluster.state.global_volumes().map(|volume| volume.hostname.clone()).collect()
        };
        cluster.create(1, StoredSpec { mode: ServiceMode::Global, ..with_volume("agent", 1, "data") });
        cluster.settle();
        assert_eq!(holders(&cluster).is_empty(), level < DATA_LEVEL);
        cluster.ask(Command::SetFeatureLevel { level: DATA_LEVEL, leader_records: None });
        assert!(matches!(cluster.forget(1), Reply::Refused(Refusal::VolumeInUse { .. })));
        cluster.ask(Command::RemoveService { service: id(1) });
        cluster.settle();
        cluster.forget(1);
        cluster.remove_node(2);
        assert_eq!(
            (holders(&cluster), cluster.copies()),
            (["h0", "h3", "h4"].map(String::from).into(), String::new())
        );
    }
}

#[test]
fn existing_task_expects_its_volume_once_the_level_is_raised() {
    let mut cluster = Cluster::at_level(DATA_LEVEL - 1);
    cluster.create(1, with_volume("db", 1, "data"));
    cluster.settle();
    assert!(cluster.expected_volumes(1).is_empty());
    cluster.ask(Command::SetFeatureLevel { level: DATA_LEVEL, leader_records: None });
    assert_eq!(cluster.expected_volumes(1), ["data"]);
}
