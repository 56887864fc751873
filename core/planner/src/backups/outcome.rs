//! Decides the next step of a restore, when it gives up, and whether the services have come back.

use super::callers::{obstacle_to_stop, unaware_caller};
use crate::counts::{count_wanted, finished_slots};
use crate::prerequisites::{check_prerequisites, count_up};
use crate::task_result::{GAVE_UP, TaskResult, is_stuck, task_result};
use crate::waiting::waiting;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use swarm_model::{RestorePhase, Service, SlotResult, VolumeRestore};
use swarm_state::{RestoreStep, State};

/// The next step of an attempt whose node has a verified copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RestoreAction {
    /// The text is for operators.
    Wait(String),
    Propose(RestoreStep),
    /// The tasks have exited.
    Install,
}

pub fn next_restore_action(state: &State, record: &VolumeRestore, now_ms: u64) -> RestoreAction {
    let others = state.restore_group(record).filter(|other| other.is_active() && other.id != record.id);
    let members = Vec::from_iter(others.chain([record]));
    let is_downloading = |one: &VolumeRestore| one.phase == RestorePhase::Downloading;
    if record.group.is_some() && !record.is_downloaded {
        return RestoreAction::Propose(RestoreStep::NoteDownloaded);
    }
    if let Some(late) =
        members.iter().find(|one| one.id != record.id && is_downloading(one) && !one.is_downloaded)
    {
        return RestoreAction::Wait(format!("waiting for the download on {}", state.hostname(late.node)));
    }
    if is_downloading(record) {
        let obstacle = members.iter().find_map(|one| obstacle_to_stop(state, one, now_ms));
        return obstacle.map_or(RestoreAction::Propose(RestoreStep::StopTasks), RestoreAction::Wait);
    }
    match members.into_iter().find_map(|one| remaining_user(state, one)) {
        Some(reason) => RestoreAction::Wait(reason),
        None => RestoreAction::Install,
    }
}

fn remaining_user(state: &State, record: &VolumeRestore) -> Option<String> {
    if record.phase == RestorePhase::Downloading {
        return Some(format!("waiting for the tasks on {} to stop", state.hostname(record.node)));
    }
    let in_use = record.volumes.keys().find_map(|name| state.check_volume_unused(record.node, name).err());
    in_use.map(|refusal| refusal.to_string())
}

/// Downloads, by all leaders together.
const MAX_ATTEMPTS: u32 = 5;

pub fn after_failed_attempt(
    state: &State,
    record: &VolumeRestore,
    reason: String,
    is_permanent: bool,
) -> RestoreStep {
    let may_be_mixed = state.may_have_installed(record);
    let is_hopeless = is_permanent || record.attempt >= MAX_ATTEMPTS;
    if !state.has_member(record.node) || (is_hopeless && !may_be_mixed) {
        RestoreStep::Fail(reason)
    } else {
        RestoreStep::NoteError(reason)
    }
}

/// Each text is a sentence for operators.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Comeback {
    /// A step has its own timeout.
    Migrating(String),
    Pending(String),
    Failed(String),
    /// It waits for a node's daemon, or for another service, whose own state says more.
    Dependent(String),
    Up,
}

/// The state of a service after a restore. That of several services is the least of theirs.
pub fn comeback(state: &State, service: &Service, now_ms: u64) -> Comeback {
    let name = &service.spec.name;
    let describe = |why: &str| format!("service \"{name}\" is not up: {why}");
    if service.is_scheduled() || count_up(state, service, now_ms) >= count_wanted(state, service, now_ms) {
        return unaware_caller(state, service, now_ms).unwrap_or(Comeback::Up);
    }
    if let Some(failure) = service.hook_failure() {
        return Comeback::Failed(format!(
            "{}; a deploy runs the steps again; `swarmctl volume restore --no-migrations NAME` does without them",
            describe(&failure.error)
        ));
    }
    if state.step_tasks(service).next().is_some() {
        return Comeback::Migrating(format!("running the pre_start steps of {name}"));
    }
    if !finished_slots(state, service, SlotResult::GaveUp).is_empty() {
        return Comeback::Failed(describe(GAVE_UP));
    }
    if let Some(blocked) = waiting(state, service, now_ms).iter().find(|waiting| is_stuck(waiting)) {
        return Comeback::Failed(describe(&blocked.reason));
    }
    if let Err(blocked) = check_prerequisites(state, service, now_ms) {
        return Comeback::Dependent(describe(&blocked.reason));
    }
    // A task may fail any number of times while the other services come back.
    let results = state.tasks_of(&service.id).filter(|task| task.is_live() && !task.is_running());
    let failure =
        results.map(|task| task_result(service, task, u32::MAX, now_ms)).find_map(|result| match result {
            TaskResult::Failed(why) => Some(Comeback::Failed(describe(&why))),
            TaskResult::Failing(why) | TaskResult::LacksData(why) => Some(Comeback::Pending(describe(&why))),
            TaskResult::Starting | TaskResult::Stable => None,
        });
    failure.unwrap_or_else(|| Comeback::Pending(format!("waiting for {name}")))
}
