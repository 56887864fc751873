//! Tests of which containers belong to tasks.

use super::ContainerRole::{Current, Previous};
use super::*;
use alloc::string::ToString;

const NAME: &str = "web.1.t";

fn task() -> TaskId {
    TaskId::from_random([1; 16])
}

/// Later containers are newer.
fn listed<'a>(containers: &[(&'a str, &'a str)]) -> Vec<LabeledContainer<'a>> {
    let labeled = |(created, &(id, name)): (i64, &(&'a str, &'a str))| LabeledContainer {
        id,
        name,
        created,
        task: task(),
        task_name: NAME,
        serial: 0,
    };
    (0..).zip(containers).map(labeled).collect()
}

/// The record as a restarted daemon reads it.
fn saved(change: impl FnOnce(&mut TaskContainers)) -> TaskContainers {
    let mut record = TaskContainers::default();
    change(&mut record);
    TaskContainers::parse(&record.to_string()).unwrap()
}

fn roles(
    mut record: TaskContainers,
    containers: &[(&str, &str)],
    reported: &str,
) -> Vec<Option<ContainerRole>> {
    record.recover(&listed(containers), &[reported.to_string()].into());
    containers.iter().map(|(id, _)| record.find(id).map(|(_, role)| role)).collect()
}

#[test]
fn copy_with_the_labels_and_the_name_of_a_task_belongs_to_the_user() {
    let record = || saved(|record| record.note_created(task(), "a"));
    let renamed = [("a", "old"), ("copy", NAME), ("committed", "mine"), ("other", "web.1.t.previous")];
    assert_eq!(roles(record(), &renamed, "a"), [Some(Current), None, None, None]);
    assert_eq!(roles(record(), &[("copy", NAME)], "a"), [None]);
    assert_eq!(roles(saved(|_| {}), &[("copy", NAME)], ""), [None], "the task is gone");
}

#[test]
fn containers_without_a_record_are_recognized_by_name_once() {
    let containers = [("a", "web.1.t.previous"), ("b", NAME), ("c", "mine"), ("d", "web.1.t.debug")];
    for reported in ["", "b", "c"] {
        let found = roles(TaskContainers::default(), &containers, reported);
        assert_eq!(found, [Some(Previous), Some(Current), None, None], "{reported}");
    }
    let mut record = TaskContainers::default();
    record.recover(&[], &BTreeSet::new());
    assert_eq!(roles(record, &containers, ""), [None; 4]);
}

#[test]
fn reported_container_is_recognized_without_a_record_and_without_its_name() {
    let lost = TaskContainers::default;
    assert_eq!(roles(lost(), &[("a", "renamed"), ("b", "mine")], "a"), [Some(Current), None]);
    assert_eq!(roles(lost(), &[("a", "web.1.t.2"), ("copy", NAME)], "a"), [Some(Current), None]);
}

#[test]
fn containers_of_an_older_release_are_recognized_after_a_downgrade() {
    let outdated = saved(|record| record.note_created(task(), "a"));
    let containers = [("b", "web.1.t.previous"), ("c", NAME), ("d", "mine")];
    assert_eq!(roles(outdated, &containers, "c"), [Some(Previous), Some(Current), None]);
}

#[test]
fn restored_record_gains_newer_containers_without_a_manager_but_no_copies() {
    let mut record = saved(|record| {
        record.note_creating(task(), NAME);
        record.note_created(task(), "a");
    });
    let mut recover = |id, serial| {
        let container = LabeledContainer { serial, ..listed(&[(id, NAME)])[0] };
        record.recover(&[container], &BTreeSet::new());
        record.current(task()) == Some(id)
    };
    assert_eq!([recover("copy of a", 1), recover("b", 3), recover("copy of b", 3)], [false, true, false]);
}

#[test]
fn container_created_just_before_a_crash_is_recognized() {
    let record = saved(|record| {
        record.note_created(task(), "a");
        record.note_creating(task(), NAME);
    });
    assert_eq!(record.current(task()), None);
    let containers = [("a", "web.1.t.previous"), ("b", "mine"), ("c", NAME)];
    assert_eq!(roles(record, &containers, "a"), [Some(Previous), None, Some(Current)]);
}

#[test]
fn creation_for_a_removed_task_is_awaited_until_its_container_appears() {
    let mut record = saved(|record| record.note_creating(task(), NAME));
    assert!(!record.has_abandoned_creation(&[task()].into()));
    record.forget_missing(&[], |_| true);
    assert!(record.has_abandoned_creation(&BTreeSet::new()));
    record.claim_created(&listed(&[("late", NAME)]));
    assert!(!record.has_abandoned_creation(&BTreeSet::new()));
}

#[test]
fn only_missing_containers_of_covered_tasks_are_forgotten() {
    let other = TaskId::from_random([2; 16]);
    let mut record = saved(|record| {
        record.note_created(task(), "gone");
        record.note_created(task(), "there");
        record.note_created(other, "new");
    });
    record.forget_missing(&listed(&[("there", NAME)]), |covered| covered == task());
    assert_eq!(["gone", "there", "new"].map(|id| record.find(id).is_some()), [false, true, true]);
}

#[test]
fn new_container_avoids_the_names_of_copies() {
    assert_eq!(free_container_name(NAME, &["mine"]), NAME);
    assert_eq!(free_container_name(NAME, &["web.1.t.2", NAME]), "web.1.t.3");
}
