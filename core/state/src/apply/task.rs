//! Rules for tasks. The leader decides where tasks run. `apply` gives them their endpoints, refuses outdated decisions, and releases the
//! endpoints once a task has ended.

use super::{Step, node, size, task_endpoints};
use crate::limits::{MAX_MESSAGE_BYTES, MAX_TASKS, MAX_TASKS_PER_COMMAND};
use crate::{NewTask, NoteEngine, Refusal, Reply, ReportTasks, State, endpoints_of_task};
use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use swarm_model::{Availability, ServiceId, Task, TaskId, TaskState, TaskStatus};

/// Places each task that can be placed. The reply names the others.
pub fn place(step: &mut Step<'_>, tasks: &[NewTask]) -> Result<Reply, Refusal> {
    check_task_count(tasks.len())?;
    let mut refused = Vec::new();
    for new in tasks {
        if let Err(refusal) = place_one(step, new) {
            refused.push((new.id, refusal));
        }
    }
    Ok(Reply::Placed { refused })
}

fn check_task_count(tasks: usize) -> Result<(), Refusal> {
    match tasks {
        0..=MAX_TASKS_PER_COMMAND => Ok(()),
        _ => Err(Refusal::TooMany { what: "tasks".into(), limit: MAX_TASKS_PER_COMMAND }),
    }
}

fn place_one(step: &mut Step<'_>, new: &NewTask) -> Result<(), Refusal> {
    let service = step.state.tables.services.get(&new.service).cloned();
    let service = service.ok_or_else(|| Refusal::ServiceNotFound(new.service.to_string()))?;
    // The leader's decision is outdated if the version is gone, if the number of endpoints is wrong, or if the task exists already.
    let spec = service.spec_of(new.version).filter(|spec| new.endpoints.len() == endpoints_of_task(spec));
    let spec = spec.filter(|_| !step.state.tables.tasks.contains_key(&new.id));
    let spec = spec.ok_or(Refusal::TaskOutdated(new.id))?;
    let host = node::active_node(step, new.node)?;
    if host.availability != Availability::Active {
        let availability = host.availability;
        return Err(Refusal::NodeUnavailable { host: host.hostname.clone(), availability });
    }
    if host.engine.is_none() {
        return Err(Refusal::NoTasksOnNode(host.hostname.clone()));
    }
    if step.state.tables.tasks.len() >= MAX_TASKS {
        return Err(Refusal::Limit { what: "tasks".into(), limit: MAX_TASKS });
    }
    task_endpoints::create(step, &service, spec, new)?;
    let status = TaskStatus {
        state: TaskState::Starting,
        message: String::new(),
        container: String::new(),
        exit_code: None,
        output: String::new(),
        ports: Vec::new(),
        failures: 0,
        since_ms: step.wall_ms,
    };
    let task = Task {
        id: new.id,
        service: new.service,
        service_name: service.spec.name.clone(),
        version: new.version,
        slot: new.slot,
        node: new.node,
        endpoints: new.endpoints.clone(),
        wanted: true,
        hands_over: false,
        was_good: false,
        earlier_failures: new.earlier_failures,
        status,
        reported_ms: step.wall_ms,
        created_ms: step.wall_ms,
        revision: step.index,
    };
    step.state.put_task(task, &mut step.events);
    Ok(())
}

/// These tasks have to stop. Tasks that have ended already are ignored.
pub fn stop(step: &mut Step<'_>, tasks: &[TaskId]) -> Result<Reply, Refusal> {
    check_task_count(tasks.len())?;
    tasks.iter().for_each(|id| stop_one(step, *id));
    Ok(Reply::Done)
}

fn stop_one(step: &mut Step<'_>, id: TaskId) {
    let Some(task) = step.state.task(&id).filter(|task| task.is_live()) else { return };
    let hands_over = step.state.has_successor(task);
    let task = Task { wanted: false, hands_over, revision: step.index, ..task.clone() };
    task_endpoints::mark_stopping(step, &task);
    step.state.put_task(task, &mut step.events);
}

/// Stops a task whose service has been removed. If the task has already ended, removes its record.
pub fn end_with_service(step: &mut Step<'_>, id: TaskId) {
    let Some(task) = step.state.task(&id) else { return };
    if task.status.state.is_final() {
        step.state.remove_task(id, &mut step.events);
    } else if task.wanted {
        stop_one(step, id);
    } else {
        // Its node gets it again, without the service's documents.
        step.events.push(crate::Event::TaskChanged { task: id, node: task.node });
    }
}

pub fn report(step: &mut Step<'_>, report: &ReportTasks) -> Result<Reply, Refusal> {
    check_task_count(report.tasks.len())?;
    node::active_node(step, report.node)?;
    for (_, status) in &report.tasks {
        size::check_text("the message", &status.message, MAX_MESSAGE_BYTES)?;
        size::check_text("the container's id", &status.container, MAX_MESSAGE_BYTES)?;
        size::check_text("the container's output", &status.output, MAX_MESSAGE_BYTES)?;
    }
    for (id, status) in &report.tasks {
        record_status(step, report, *id, status);
    }
    Ok(Reply::Done)
}

fn record_status(step: &mut Step<'_>, report: &ReportTasks, id: TaskId, status: &TaskStatus) {
    let open = |task: &&Task| task.node == report.node && !task.status.state.is_final();
    let Some(before) = step.state.task(&id).filter(open) else { return };
    let since_ms = match status.state == before.status.state {
        true => before.status.since_ms,
        false => step.wall_ms,
    };
    let status = TaskStatus { since_ms, ..status.clone() };
    if status == before.status {
        return;
    }
    let has_ended = status.state.is_final();
    let ran_ms = step.wall_ms.saturating_sub(before.status.since_ms);
    let ran_long_enough =
        before.status.state == TaskState::Running && ran_ms >= step.state.monitor_ms(before);
    let was_good = before.was_good || ran_long_enough;
    let mut task =
        Task { status, was_good, reported_ms: step.wall_ms, revision: step.index, ..before.clone() };
    if has_ended {
        task_endpoints::release_all(step, &mut task);
    }
    let service = task.service;
    step.state.put_task(task, &mut step.events);
    if has_ended {
        trim_history(step, service, id);
    }
}

/// Trims the history of ended tasks in this task's slot.
fn trim_history(step: &mut Step<'_>, service: ServiceId, ended: TaskId) {
    let Some(last) = step.state.task(&ended) else { return };
    // Slot 0 means one task on every node, and then each node has its own history.
    let same_place = |task: &&Task| task.slot == last.slot && (last.slot != 0 || task.node == last.node);
    let tasks = step.state.tasks_of(&service).filter(same_place);
    let mut old: Vec<&Task> = tasks.filter(|task| task.status.state.is_final()).collect();
    old.sort_by_key(|task| (task.revision, task.id));
    let kept = history_to_keep(step.state, service, &old);
    let surplus: Vec<TaskId> = old.iter().map(|task| task.id).filter(|id| !kept.contains(id)).collect();
    for id in surplus {
        step.state.remove_task(id, &mut step.events);
    }
    forget_unused_specs(step, service);
}

/// Chooses which ended tasks of one slot are kept: the latest ones, or none if the service was removed. `ended` is sorted by
/// time.
///
/// The leader decides by these records. If it did not find the task that has done the slot's work, it would start another one. If it
/// did not find one of an earlier version, it would not see that the slot is being updated, and would update too many at once. So these
/// two are kept whatever the limit is.
fn history_to_keep(state: &State, service: ServiceId, ended: &[&Task]) -> BTreeSet<TaskId> {
    let (Some(service), Some(cluster)) = (state.service(&service), state.cluster()) else {
        return BTreeSet::new();
    };
    let done = ended.iter().rev().find(|task| task.has_finished(service.version));
    // When the table is half full, history is dropped to leave space for running tasks. A task that has finished its slot's work
    // stays, because no running task takes its place.
    if state.tables.tasks.len() > MAX_TASKS / 2 {
        return done.iter().map(|task| task.id).collect();
    }
    let needed = done.or_else(|| ended.iter().rev().find(|task| task.version != service.version));
    // A negative limit keeps all.
    let limit = usize::try_from(cluster.settings.task_history).unwrap_or(usize::MAX);
    ended.iter().rev().take(limit).chain(needed).map(|task| task.id).collect()
}

/// Removes the specs of earlier versions that no task was made from.
pub fn forget_unused_specs(step: &mut Step<'_>, service: ServiceId) {
    let used: BTreeSet<u64> = step.state.tasks_of(&service).map(|task| task.version).collect();
    step.state.keep_specs(service, &used);
    super::file::forget_unused_versions(step);
}

pub fn note_engine(step: &mut Step<'_>, note: &NoteEngine) -> Result<Reply, Refusal> {
    let mut host = node::active_node_copy(step, note.node)?;
    if step.state.tables.sessions.get(&note.node).map(|session| session.id) != Some(note.session) {
        return Err(Refusal::SessionSuperseded(note.node));
    }
    if let Some(engine) = &note.engine {
        size::check_object("the engine", size::of_engine(engine))?;
    }
    if host.engine != note.engine {
        host.engine.clone_from(&note.engine);
        node::put(step, host);
    }
    Ok(Reply::Done)
}
