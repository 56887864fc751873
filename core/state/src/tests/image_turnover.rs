//! Old images make room for new ones.

use super::builders::*;
use super::images::{add, image, reference, remove, running, set_storage};
use super::releases::{history_change, new_release};
use super::services::*;
use crate::limits::{IMAGE_CLAIM_MS, MAX_IMAGES, STACK_QUOTA_DIVISOR};
use crate::*;
use alloc::vec::Vec;
use alloc::{format, vec};
use swarm_model::*;

/// Each stack has a quota of 100 bytes.
fn cluster() -> Log {
    let mut log = Log::with_engines().with_deployers();
    set_storage(&mut log, 400);
    log
}

fn sized(stack: u64, n: u8, bytes: u64) -> ClusterImage {
    let mut image = image(stack, n, &[]);
    image.config.stored_size = bytes;
    image
}

fn upload(log: &mut Log, n: u8, bytes: u64) -> Result<(), Refusal> {
    let result = log.ask_as_deployer(0, add(sized(0, n, bytes)));
    log.state.check_invariants().unwrap();
    log.now_ms += 1;
    result
}

/// Replaces the task `n - 1` by the task `n`, which has the image `n`.
fn deploy(log: &mut Log, n: u8, bytes: u64, verdict: Verdict) {
    upload(log, n, bytes).unwrap();
    log.deploy_release(1, running(n), &[]);
    let task = u64::from(n);
    log.ask(Command::StopTasks(vec![task_id(task - 1)]));
    log.report(1, task - 1, TaskState::Shutdown);
    assert_eq!(log.place(task, 1, (1, 1)), []);
    log.end_rollout(1, verdict);
}

fn stored(log: &Log) -> Vec<u8> {
    log.state.images().map(|image| image.config.digest.0[0]).collect()
}

#[test]
fn back_to_back_deploys_need_room_for_three_images() {
    let mut log = cluster();
    (1..=8).for_each(|n| deploy(&mut log, n, 33, Verdict::Good));
    assert_eq!(stored(&log), [6, 7, 8]);
    (9..=20).for_each(|n| deploy(&mut log, n, 33, Verdict::Pause("a crash".into())));
    assert_eq!(stored(&log), [8, 19, 20]);
    assert_eq!(log.release_numbers(), [8, 19, 20]);
    assert!(matches!(log.ask(back(1)), Reply::Service { .. }));
}

#[test]
fn unused_images_go_before_releases_and_a_rejected_upload_removes_nothing() {
    let mut log = cluster();
    (1..=4).for_each(|n| deploy(&mut log, n, 20, Verdict::Good));
    upload(&mut log, 5, 20).unwrap();
    log.now_ms += IMAGE_CLAIM_MS;
    upload(&mut log, 6, 61).unwrap_err();
    assert_eq!(stored(&log), [1, 2, 3, 4, 5]);
    upload(&mut log, 6, 40).unwrap();
    assert_eq!(stored(&log), [2, 3, 4, 6]);
    assert_eq!(log.release_numbers(), [2, 3, 4]);
}

#[test]
fn uploads_stay_until_their_release_has_a_result() {
    let mut log = cluster();
    deploy(&mut log, 1, 40, Verdict::Good);
    upload(&mut log, 2, 40).unwrap();
    upload(&mut log, 3, 40).unwrap_err();
    log.ask(history_change(HistoryChange::Begin(new_release(&["s1"], &[]))));
    upload(&mut log, 3, 40).unwrap_err();
    log.ask(history_change(HistoryChange::Fail { number: 2, reason: "a dependency".into() }));
    upload(&mut log, 3, 40).unwrap();
}

#[test]
fn release_that_is_being_restored_keeps_its_images() {
    let mut log = cluster();
    (1..=4).for_each(|n| deploy(&mut log, n, 25, Verdict::Good));
    let rollback = NewRelease { restores: Some(1), ..new_release(&["s1"], &[]) };
    log.ask(history_change(HistoryChange::Begin(rollback)));
    upload(&mut log, 5, 25).unwrap();
    assert_eq!(stored(&log), [1, 3, 4, 5]);
}

#[test]
fn deployer_evicts_no_pushed_image_and_none_of_another_stack() {
    let mut log = cluster();
    log.ask(add(ClusterImage { is_kept: true, ..sized(0, 1, 50) }));
    log.ask(add(sized(1, 2, 270)));
    log.now_ms += IMAGE_CLAIM_MS;
    upload(&mut log, 3, 10).unwrap_err();
    log.ask(add(sized(0, 3, 100)));
    assert_eq!(stored(&log), [1, 3]);
}

#[test]
fn number_of_images_makes_room_too_but_not_below_the_level() {
    let mut log = cluster();
    let quota = MAX_IMAGES / STACK_QUOTA_DIVISOR;
    for n in 0..quota {
        let reference = ImageRef::new(Some("stack0"), &format!("s{n}"), Digest([1; 32]));
        log.ask_unchecked(None, add(ClusterImage { reference, ..sized(0, 1, 0) }));
    }
    log.now_ms += IMAGE_CLAIM_MS;
    log.set_level(IMAGE_TURNOVER_LEVEL - 1);
    upload(&mut log, 2, 0).unwrap_err();
    log.set_level(IMAGE_TURNOVER_LEVEL);
    upload(&mut log, 2, 0).unwrap();
    assert_eq!(log.state.images().len(), quota);
}

#[test]
fn slot_keeps_its_image_and_an_ended_task_does_not() {
    let mut log = cluster();
    (1..=3).for_each(|n| upload(&mut log, n, 1).unwrap());
    log.ask(service(1, running(1)));
    let version = log.state.revision();
    log.place(1, 1, (1, 1));
    for n in [2, 3] {
        log.ask(change(1, running(n)));
        log.end_rollout(1, Verdict::Good);
    }
    log.report(1, 1, TaskState::Shutdown);
    log.refused(remove(1, None));
    log.place(2, 1, (1, 1));
    log.set_level(IMAGE_TURNOVER_LEVEL - 1);
    log.refused(remove(1, None));
    log.set_level(IMAGE_TURNOVER_LEVEL);
    assert_eq!(log.ask(remove(1, None)), Reply::Done);

    let late = NewTask {
        id: task_id(3),
        service: id(1),
        version,
        slot: 2,
        node: id(1),
        endpoints: Vec::new(),
        earlier_failures: 0,
    };
    let refused = vec![(late.id, Refusal::ImageNotFound(format!("{}", reference(0, 1))))];
    assert_eq!(log.ask(Command::PlaceTasks(vec![late])), Reply::Placed { refused });
}
