//! Records what nodes report about their tasks, and trims the history of ended tasks.

use super::task::check_task_count;
use super::{Step, job, node, secrets_and_configs, slot, task_endpoints, volume};
use crate::limits::{MAX_FAILED_ATTEMPTS, MAX_MESSAGE_BYTES, MAX_SPEC_BYTES, MAX_TASKS};
use crate::size;
use crate::{Refusal, Reply, ReportTasks, State};
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use swarm_model::{
    FailedAttempt, NodeId, RESCHEDULE_LEVEL, SAFE_DEFAULTS_LEVEL, ServiceId, SessionId, SlotId, Task, TaskId,
    TaskState, TaskStatus,
};

pub fn report(step: &mut Step<'_>, report: &ReportTasks) -> Result<Reply, Refusal> {
    check_task_count(report.tasks.len())?;
    node::active_node(step, report.node)?;
    for (_, status) in &report.tasks {
        size::check_text("the message", &status.message, MAX_MESSAGE_BYTES)?;
        size::check_text("the container's id", &status.container, MAX_MESSAGE_BYTES)?;
        size::check_text("the container's output", &status.output, MAX_MESSAGE_BYTES)?;
        for text in status.last_attempt.iter().flat_map(|attempt| [&attempt.message, &attempt.container]) {
            size::check_text("the last attempt", text, MAX_MESSAGE_BYTES)?;
        }
        if status.data != status.data.bounded(RESCHEDULE_LEVEL) {
            return Err(Refusal::Invalid("the report on a task's data is too large".into()));
        }
        if status.start != status.start.bounded(SAFE_DEFAULTS_LEVEL) {
            return Err(Refusal::Invalid("the report on what a task serves is too large".into()));
        }
    }
    let is_unfinished_on_node = |state: &State, id| {
        state.task(id).is_some_and(|task| task.node == report.node && !task.status.state.is_final())
    };
    let mut has_any_ended = false;
    for (id, status) in &report.tasks {
        if is_unfinished_on_node(step.state, id) {
            has_any_ended |= status.state.is_final();
            record_status(step, *id, status);
        }
    }
    if has_any_ended {
        secrets_and_configs::forget_unused_versions(step);
    }
    Ok(Reply::Done)
}

/// The tasks stop counting as running, and get no more traffic. They use up no attempt, because only their node can judge an exit.
pub fn note_exits(
    step: &mut Step<'_>,
    node: NodeId,
    session: SessionId,
    tasks: &[TaskId],
) -> Result<Reply, Refusal> {
    check_task_count(tasks.len())?;
    node::check_session(step, node, session)?;
    for id in tasks {
        let had_container = |task: &&Task| task.node == node && task.status.has_running_container();
        let Some(task) = step.state.task(id).filter(had_container) else { continue };
        let status = TaskStatus {
            state: TaskState::Starting,
            message: "container has exited, and swarmd is not running on its node".into(),
            ports: Vec::new(),
            has_exited_unattended: true,
            ..task.status.clone()
        };
        record_status(step, *id, &status);
    }
    Ok(Reply::Done)
}

fn record_status(step: &mut Step<'_>, id: TaskId, status: &TaskStatus) {
    let Some(before) = step.state.tables.tasks.get(&id).cloned() else { return };
    let since_ms = if status.state == before.status.state { before.status.since_ms } else { step.wall_ms };
    let status = TaskStatus { since_ms, ..status.clone() };
    if status == before.status {
        return;
    }
    let has_ended = status.state.is_final();
    let has_run_for_monitor =
        before.is_running() && attended_ms(step, &before) >= step.state.monitor_ms(&before);
    // One successful run makes a periodic task stable, unless it replaces a server and so should not have exited.
    let has_finished_periodic_run = status.is_periodic() && !before.replaces_server;
    let was_good = before.was_good || has_run_for_monitor || has_finished_periodic_run;
    let reported_ms =
        if is_only_about_files(&status, &before.status) { before.reported_ms } else { step.wall_ms };
    let mut task = Task { status, was_good, reported_ms, revision: step.index, ..Task::clone(&before) };
    if step.state.has_data_rules() && task.status.has_had_container() {
        task.expected_volumes.clone_from(&task.volumes);
    }
    if has_ended {
        task_endpoints::release_all(step, &mut task);
    } else if task.status.has_new_failure(&before.status) {
        keep_failed_attempt(step, &mut task);
    }
    step.state.put_task(task.clone(), &mut step.events);
    if step.state.has_slots() {
        slot::note_report(step, &before, &task);
        volume::note_report(step, &before, &task);
        job::note_report(step, &task);
    }
    if has_ended {
        trim_history(step, task.service, task.slot_id());
    }
}

/// Such reports may keep coming while a task starts, and must not restart the waits that count from its last report.
fn is_only_about_files(status: &TaskStatus, before: &TaskStatus) -> bool {
    let mut other = status.clone();
    other.data.local_binds.clone_from(&before.data.local_binds);
    other.data.unchanged_paths.clone_from(&before.data.unchanged_paths);
    other == *before
}

/// How long the task has been in its state. An absence of its node does not count, because the report may be that late.
fn attended_ms(step: &Step<'_>, task: &Task) -> u64 {
    let since_ms = task.status.since_ms;
    let absence = step.state.node(&task.node).and_then(|node| node.last_absence);
    let absent_ms = absence.map_or(0, |absence| {
        absence.ended_ms.unwrap_or(step.wall_ms).saturating_sub(absence.began_ms.max(since_ms))
    });
    step.wall_ms.saturating_sub(since_ms).saturating_sub(absent_ms)
}

fn keep_failed_attempt(step: &Step<'_>, task: &mut Task) {
    let Some(end) = task.status.last_attempt.clone() else { return };
    let Some(failure) = end.failure else { return };
    let exit_code = task.status.exit_code.filter(|_| failure.is_exit());
    task.failed_attempts.push(FailedAttempt { end, exit_code, ended_ms: step.wall_ms });
    let limit = history_limit(step.state).min(MAX_FAILED_ATTEMPTS);
    let surplus = task.failed_attempts.len().saturating_sub(limit);
    task.failed_attempts.drain(..surplus);
}

fn history_limit(state: &State) -> usize {
    // A negative limit keeps all.
    state.cluster().map_or(0, |cluster| usize::try_from(cluster.settings.task_history).unwrap_or(usize::MAX))
}

fn trim_history(step: &mut Step<'_>, service: ServiceId, slot: SlotId) {
    let mut ended: Vec<&Task> =
        step.state.tasks_in(&service, slot).filter(|task| task.status.state.is_final()).collect();
    ended.sort_by_key(|task| (task.revision, task.id));
    let kept = history_to_keep(step.state, service, slot, &ended);
    let surplus: Vec<TaskId> = ended.iter().map(|task| task.id).filter(|id| !kept.contains(id)).collect();
    for id in surplus {
        step.state.remove_task(id, &mut step.events);
    }
    step.state.forget_unused_versions(service);
}

/// Chooses which ended tasks of one slot are kept: the latest ones, or none if the slot was removed. `ended` is sorted by time.
fn history_to_keep(state: &State, service: ServiceId, slot: SlotId, ended: &[&Task]) -> BTreeSet<TaskId> {
    if state.has_slots() && state.slot(service, slot).is_none() {
        return BTreeSet::new();
    }
    let Some(service) = state.service(&service) else { return BTreeSet::new() };
    // The task that finished the slot is kept whatever the limit is: it has the result and the logs, and Docker's client counts it.
    let finished = ended.iter().rev().find(|task| task.has_finished(service.version));
    // Past half of a limit, history is dropped to leave room for running tasks. An ended task keeps the spec of its version.
    let has_large_specs = state.has_slots() && state.indices.spec_bytes > MAX_SPEC_BYTES / 2;
    if state.tables.tasks.len() > MAX_TASKS / 2 || has_large_specs {
        return finished.iter().map(|task| task.id).collect();
    }
    let mut kept: BTreeSet<TaskId> =
        ended.iter().rev().take(history_limit(state)).map(|task| task.id).collect();
    if let Some(finished) = finished {
        kept.insert(finished.id);
    } else if !state.has_slots() {
        // Without records of slots, a task of an earlier version shows that the slot is being updated.
        let earlier = ended.iter().rev().find(|task| task.version != service.version);
        kept.extend(earlier.map(|task| task.id));
    }
    kept
}
