//! Keeps the records of slots in step with their tasks.

use super::{Step, backups, job, task};
use crate::legacy;
use crate::limits::MAX_SLOTS;
use alloc::vec::Vec;
use swarm_model::{
    RolloutFailure, SAFE_DEFAULTS_LEVEL, Service, ServiceId, Slot, SlotId, SlotResult, SlotRuns, Task,
    TaskState,
};

/// Writes the records of slots and volumes when the cluster reaches `SLOTS_LEVEL`. This changes no node's assignment.
pub fn migrate(step: &mut Step<'_>) {
    for service in step.state.tables.services.values().cloned().collect::<Vec<_>>() {
        let (slots, volumes) = (legacy::slots(step.state, &service), legacy::volumes(step.state, &service));
        for slot in slots {
            let has_live_task = step.state.tasks_in(&service.id, slot.id).any(Task::is_live);
            // Every task may need a slot, so slots without a task must leave room for them.
            if has_live_task || step.state.slot_count() + step.state.tasks().len() < MAX_SLOTS {
                step.state.put_slot(slot);
            }
        }
        volumes
            .into_iter()
            .take(step.state.room_for_volumes())
            .for_each(|volume| step.state.put_volume(volume, &mut step.events));
        let unfinished = step.state.tasks_of(&service.id).filter(|task| !task.status.state.is_final());
        for mut task in unfinished.cloned().collect::<Vec<_>>() {
            task::note_resources(&service, &mut task);
            step.state.put_task(task, &mut Vec::new());
        }
        let mut service = Service::clone(&service);
        let cause = service.rollout_cause();
        if let Some(update) = &mut service.update {
            update.cause = cause;
        }
        service.last_changed.clone_from(&service.previous);
        step.state.put_service(service, &mut step.events);
    }
}

/// Call this after the task has been stored.
pub fn note_placed(step: &mut Step<'_>, task: &Task) {
    let (service, id, placed) = (task.service, task.slot_id(), step.index);
    let slot = match step.state.slot(service, id) {
        Some(slot) => Slot { placed, ..slot.clone() },
        None => Slot { service, id, version: task.version, placed, runs: Vec::new(), failure: None },
    };
    step.state.put_slot(slot);
    follow_tasks(step, service, id);
}

/// Gives a slot the version of a live task if none has the slot's own, and drops the runs of containers that it no longer needs.
pub fn follow_tasks(step: &mut Step<'_>, service: ServiceId, id: SlotId) {
    let (Some(before), Some(service)) = (step.state.slot(service, id), step.state.service(&service)) else {
        return;
    };
    let live: Vec<&Task> = step.state.tasks_in(&service.id, id).filter(|task| task.is_live()).collect();
    let mut slot = before.clone();
    let has_task_of_own_version = live.iter().any(|task| task.version == slot.version);
    if !has_task_of_own_version && let Some(first) = live.first() {
        slot.version = first.version;
    }
    // A slot may return to the stable version or that of another slot while a hook runs, and must not get new attempts then.
    let keeps_earlier = step.state.feature_level() >= SAFE_DEFAULTS_LEVEL && service.is_gated();
    let stable = service.stable_version().filter(|_| step.state.feature_level() >= SAFE_DEFAULTS_LEVEL);
    let earlier = || service.earlier.keys().copied().filter(|_| keeps_earlier).chain(stable);
    let versions =
        || live.iter().map(|task| task.version).chain([slot.version, service.version]).chain(earlier());
    slot.runs.retain(|runs| versions().any(|version| service.container_of(version) == runs.container));
    if slot != *before {
        step.state.put_slot(slot);
    }
}

/// Call this after the reported task has been stored.
pub fn note_report(step: &mut Step<'_>, before: &Task, task: &Task) {
    backups::migrations::end_wait(step, task);
    // The node's absence may have made the task fail. While a replacement starts, that failure ends neither the slot nor the rollout.
    let task = &Task { wanted: task.wanted && !is_being_replaced(step, task), ..task.clone() };
    let slot = step.state.slot(task.service, task.slot_id());
    let (Some(mut slot), Some(service)) = (slot.cloned(), step.state.service(&task.service)) else { return };
    let has_successor = !task.wanted
        && step.state.tasks_in(&task.service, slot.id).any(|other| other.is_live() && !other.is_held);
    let mut runs = runs_after(slot.runs_of(service.container_of(task.version)), before, task, has_successor);
    // A completed slot stays completed.
    if runs.result != Some(SlotResult::Completed) {
        runs.result = result_of(service, task).or(runs.result);
    }
    if runs != slot.runs_of(runs.container) {
        slot.runs.retain(|other| other.container != runs.container);
        slot.runs.push(runs);
    }
    // A task that was stable before the rollout, and was kept, does not count as new.
    let is_new =
        !task.was_good || service.update.as_ref().is_some_and(|update| Some(slot.placed) > update.started);
    let is_excused = step.state.has_data_rules() && restarts_after_engine(task);
    let is_judged = service.is_in_update() && task.version == service.version && is_new && !is_excused;
    if is_judged && fails_rollout(before, task) {
        let description = task.status.describe_failure();
        slot.failure.get_or_insert(RolloutFailure { task: task.id, node: task.node, description });
    }
    step.state.put_slot(slot);
    follow_tasks(step, task.service, task.slot_id());
}

/// True if the task's slot has got another live task during the last absence of its node.
fn is_being_replaced(step: &Step<'_>, task: &Task) -> bool {
    let Some(absence) = step.state.node(&task.node).and_then(|node| node.last_absence) else { return false };
    let absent_ms = absence.began_ms..=absence.ended_ms.unwrap_or(u64::MAX);
    let is_replacement =
        |other: &Task| other.is_live() && other.node != task.node && absent_ms.contains(&other.created_ms);
    task.created_ms < absence.began_ms
        && step.state.tasks_in(&task.service, task.slot_id()).any(is_replacement)
}

fn runs_after(mut runs: SlotRuns, before: &Task, task: &Task, has_successor: bool) -> SlotRuns {
    if task.is_held {
        return runs;
    }
    // A count is copied only when the task reports a new value, because an operator may have reset the slot's counts. A task that
    // reports after its successor has started was on a lost node, and its counts are outdated.
    let status = &task.status;
    if status.attempts != before.status.attempts && !has_successor {
        runs.attempts = status.attempts;
    }
    if status.failures != before.status.failures && task.wanted {
        // The count is of failures in a row, so a task that resets its own also clears those of its predecessors.
        runs.failures =
            if status.failures == 0 { 0 } else { task.earlier_failures.saturating_add(status.failures) };
    }
    runs
}

/// Set if the task has ended by itself and finishes its slot.
fn result_of(service: &Service, task: &Task) -> Option<SlotResult> {
    match task.status.state {
        // A job has done its work, even if it had been told to stop.
        TaskState::Complete if service.spec.mode.is_job() => Some(SlotResult::Completed),
        _ if !task.wanted => None,
        TaskState::Complete if is_early_termination(task) => Some(SlotResult::GaveUp),
        TaskState::Complete => Some(SlotResult::Completed),
        TaskState::Failed => Some(SlotResult::GaveUp),
        _ if job::is_out_of_attempts(service, task) => Some(SlotResult::GaveUp),
        _ => None,
    }
}

/// True if the task's exit with 0 counts as a failure. That needs a task that was not stable yet, and that was meant to keep running:
/// it replaces a server, or the exit has not completed it.
fn is_early_termination(task: &Task) -> bool {
    !task.was_good && (task.replaces_server || task.status.state != TaskState::Complete)
}

/// True if the task's last container was stopped with its engine, and the next one follows.
fn restarts_after_engine(task: &Task) -> bool {
    task.is_live() && task.status.failure().is_some_and(|failure| !failure.is_own())
}

/// Any failure counts while the rollout is open. So does an early exit with 0, unless the service runs to completion or periodically.
fn fails_rollout(before: &Task, task: &Task) -> bool {
    let status = &task.status;
    let is_first_exit = status.exit_code.is_some() && before.status.exit_code.is_none();
    // A retried rollout keeps the task, whose first exit has been counted already.
    let exited_again = status.last_attempt != before.status.last_attempt
        && status.last_attempt.as_ref().is_some_and(|end| end.failure.is_none());
    let exited_early = (is_first_exit || exited_again) && is_early_termination(task);
    task.wanted
        && (status.has_new_failure(&before.status) || status.state == TaskState::Failed || exited_early)
}

/// Lets slots that have given up on the current container try again. A new rollout also clears the failures of the last one.
/// Without a new rollout, the restart policy has changed, so completed replicas of a service start again too.
pub fn forgive_failures(step: &mut Step<'_>, service: &Service, is_new_rollout: bool) {
    let keeps_completed = is_new_rollout || service.spec.mode.is_job();
    let is_forgiven = |runs: &SlotRuns| {
        let stays_completed = keeps_completed && runs.result == Some(SlotResult::Completed);
        runs.container == service.container() && !stays_completed
    };
    let is_affected =
        |slot: &&Slot| slot.runs.iter().any(is_forgiven) || (is_new_rollout && slot.failure.is_some());
    let affected: Vec<Slot> = step.state.recorded_slots(service.id).filter(is_affected).cloned().collect();
    for mut slot in affected {
        slot.runs.retain(|runs| !is_forgiven(runs));
        if is_new_rollout {
            slot.failure = None;
        }
        step.state.put_slot(slot);
    }
}

/// Lets slots that have given up on the current container try again. Other slots keep their results and counts. Returns true if a slot
/// had given up.
pub fn retry_given_up(step: &mut Step<'_>, service: &Service) -> bool {
    let gave_up =
        |runs: &SlotRuns| runs.container == service.container() && runs.result == Some(SlotResult::GaveUp);
    let affected = step.state.recorded_slots(service.id).filter(|slot| slot.runs.iter().any(gave_up));
    let affected: Vec<Slot> = affected.cloned().collect();
    let has_any = !affected.is_empty();
    for mut slot in affected {
        slot.runs.retain(|runs| !gave_up(runs));
        step.state.put_slot(slot);
    }
    has_any
}

pub fn remove_all(step: &mut Step<'_>, service: ServiceId) {
    let slots: Vec<SlotId> = step.state.recorded_slots(service).map(|slot| slot.id).collect();
    slots.into_iter().for_each(|id| step.state.remove_slot(service, id));
}
