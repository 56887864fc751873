//! Carries out the leader's decisions about tasks, and rejects those that are outdated or would put a volume at risk.

use super::service::existing;
use super::{
    Step, duties, gates, images, job, node, rebalance, safe_defaults, slot, task_endpoints, version, volume,
};
use crate::limits::{MAX_SLOTS, MAX_TASKS, MAX_TASKS_PER_COMMAND};
use crate::{ChangeTasks, Event, NewTask, Refusal, Reply, TaskChange, endpoints_of_task};
use alloc::vec::Vec;
use swarm_model::{
    Availability, EndpointId, NodeId, Revision, Service, SlotId, StoredSpec, Task, TaskId, TaskStatus,
};

/// Carries out each change that is still possible. The reply names the tasks that could not be placed or released.
pub fn change(step: &mut Step<'_>, command: &ChangeTasks) -> Result<Reply, Refusal> {
    check_task_count(command.changes.len())?;
    let service = existing(step, command.service)?;
    if !step.state.has_slots() || service.revision != command.if_revision {
        let (name, expected) = (service.spec.name.clone(), command.if_revision);
        return Err(Refusal::ServiceChanged { name, expected, found: service.revision });
    }
    let mut refused = Vec::new();
    for change in &command.changes {
        match change {
            TaskChange::Place { task, is_held, after, instead_of, replaces_server } => {
                let start = Start { is_held: *is_held, replaces_server: *replaces_server };
                let placed = check_slot(step, &service, task, *after)
                    .and_then(|()| place_one(step, &service, task, start));
                match placed {
                    Ok(()) => instead_of.iter().for_each(|id| stop_one(step, *id)),
                    Err(refusal) => refused.push((task.id, refusal)),
                }
            }
            TaskChange::Release { task, endpoints, only_reads } => {
                if let Err(refusal) = release(step, &service, *task, endpoints, *only_reads) {
                    refused.push((*task, refusal));
                }
            }
            TaskChange::Stop(task) => stop_one(step, *task),
            TaskChange::CancelMove(task) => rebalance::set_destination(step, *task, None),
            TaskChange::SetFallback(task, is_fallback) => {
                safe_defaults::set_fallback(step, &service, *task, *is_fallback)
            }
            TaskChange::SetRechecked(task, is_rechecked) => {
                safe_defaults::set_rechecked(step, *task, *is_rechecked)
            }
            TaskChange::Adopt(task) => adopt(step, &service, *task),
            TaskChange::RemoveSlot(number) => remove_slot(step, &service, *number),
        }
    }
    version::forget_unused(step, service.id);
    Ok(Reply::Placed { refused })
}

/// Places each task that can be placed. The reply names the others.
pub fn place(step: &mut Step<'_>, tasks: &[NewTask]) -> Result<Reply, Refusal> {
    check_task_count(tasks.len())?;
    let mut refused = Vec::new();
    for new in tasks {
        let result =
            existing(step, new.service).and_then(|service| place_one(step, &service, new, Start::default()));
        if let Err(refusal) = result {
            refused.push((new.id, refusal));
        }
    }
    Ok(Reply::Placed { refused })
}

pub fn check_task_count(tasks: usize) -> Result<(), Refusal> {
    match tasks {
        0..=MAX_TASKS_PER_COMMAND => Ok(()),
        _ => Err(Refusal::TooMany { what: "tasks".into(), limit: MAX_TASKS_PER_COMMAND }),
    }
}

/// Rejects a task if its slot has received another task since the leader planned this one, or if its run has ended.
fn check_slot(step: &Step<'_>, service: &Service, new: &NewTask, after: Revision) -> Result<(), Refusal> {
    let slot = step.state.slot(service.id, SlotId::new(new.slot, new.node));
    let last_placed = slot.map_or(0, |slot| slot.placed);
    if new.service == service.id && last_placed == after && job::admits_task(step, service, new.version) {
        Ok(())
    } else {
        Err(Refusal::TaskOutdated(new.id))
    }
}

/// How a new task starts. See the fields of `Task` with the same names.
#[derive(Clone, Copy, Default)]
struct Start {
    is_held: bool,
    replaces_server: bool,
}

fn place_one(
    step: &mut Step<'_>,
    service: &Service,
    new: &NewTask,
    Start { is_held, replaces_server }: Start,
) -> Result<(), Refusal> {
    if step.state.tables.tasks.contains_key(&new.id) {
        return Err(Refusal::TaskOutdated(new.id));
    }
    let spec = spec_for(service, new, is_held).ok_or(Refusal::TaskOutdated(new.id))?;
    images::check_recorded(step.state, spec)?;
    check_node(step, new.node)?;
    if step.state.tables.tasks.len() >= MAX_TASKS {
        return Err(Refusal::Limit { what: "tasks".into(), limit: MAX_TASKS });
    }
    let mut task = Task {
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
        status: TaskStatus { since_ms: step.wall_ms, ..TaskStatus::default() },
        reported_ms: step.wall_ms,
        created_ms: step.wall_ms,
        revision: step.index,
        is_held,
        replaces_server,
        earlier_attempts: 0,
        volumes: Vec::new(),
        host_ports: Vec::new(),
        failed_attempts: Vec::new(),
        moves_to: None,
        expected_volumes: Vec::new(),
        stack: service.stack.clone(),
        is_probed: service.is_probed(new.version),
        has_safe_defaults: service.has_safe_defaults,
        must_serve: duties::of_new_task(step.state, service, SlotId::new(new.slot, new.node)),
        is_fallback: false,
        is_rechecked: false,
    };
    if step.state.has_slots() {
        if step.state.slot(service.id, task.slot_id()).is_none() && step.state.slot_count() >= MAX_SLOTS {
            return Err(Refusal::Limit { what: "slots".into(), limit: MAX_SLOTS });
        }
        note_resources(service, &mut task);
        gates::check_start(step.state, service, &task)?;
        inherit_runs(step, service, &mut task)?;
        volume::check(step, service, &task)?;
        volume::check_alone_in_slot(step, &task)?;
        volume::note_expected(step, &mut task);
    }
    if !is_held {
        task_endpoints::create(step, service, spec, new)?;
    }
    step.state.put_task(task.clone(), &mut step.events);
    if step.state.has_slots() {
        slot::note_placed(step, &task);
        volume::claim(step, service, &task);
    }
    Ok(())
}

/// Copies from the spec what the task uses on its node.
pub fn note_resources(service: &Service, task: &mut Task) {
    task.volumes = service.volumes_of(task.version, task.slot);
    task.host_ports =
        service.spec_of(task.version).into_iter().flat_map(|spec| spec.fixed_host_ports()).collect();
}

/// `None` if the version is gone, or the number of endpoints is wrong.
fn spec_for<'s>(service: &'s Service, new: &NewTask, is_held: bool) -> Option<&'s StoredSpec> {
    let spec = service.spec_of(new.version)?;
    let expected_endpoints = if is_held { 0 } else { endpoints_of_task(spec) };
    (new.endpoints.len() == expected_endpoints).then_some(spec)
}

fn check_node(step: &Step<'_>, id: NodeId) -> Result<(), Refusal> {
    let host = node::active_node(step, id)?;
    if host.availability != Availability::Active {
        let availability = host.availability;
        return Err(Refusal::NodeUnavailable { host: host.hostname.clone(), availability });
    }
    match host.engine {
        Some(_) => Ok(()),
        None => Err(Refusal::NoTasksOnNode(host.hostname.clone())),
    }
}

/// Gives a task the restart counts of its slot. Rejects it if the slot has finished.
fn inherit_runs(step: &Step<'_>, service: &Service, task: &mut Task) -> Result<(), Refusal> {
    let Some(slot) = step.state.slot(service.id, task.slot_id()) else { return Ok(()) };
    let runs = slot.runs_of(service.container_of(task.version));
    (task.earlier_attempts, task.earlier_failures) = (runs.attempts, runs.failures);
    runs.result.map_or(Ok(()), |_| Err(Refusal::TaskOutdated(task.id)))
}

/// Lets a held task start, and creates its endpoints.
fn release(
    step: &mut Step<'_>,
    service: &Service,
    id: TaskId,
    endpoints: &[EndpointId],
    only_reads: bool,
) -> Result<(), Refusal> {
    let is_releasable = |task: &&Task| task.service == service.id && task.is_live() && task.is_held;
    let held = step.state.task(&id).filter(is_releasable).ok_or(Refusal::TaskOutdated(id))?;
    let mut task =
        Task { is_held: false, endpoints: endpoints.to_vec(), revision: step.index, ..held.clone() };
    let Task { version, slot, node, earlier_failures, .. } = task;
    let new = NewTask {
        id,
        service: service.id,
        version,
        slot,
        node,
        endpoints: endpoints.to_vec(),
        earlier_failures,
    };
    let spec = spec_for(service, &new, task.is_held).ok_or(Refusal::TaskOutdated(id))?;
    check_node(step, node)?;
    gates::check_start(step.state, service, &task)?;
    inherit_runs(step, service, &mut task)?;
    volume::check(step, service, &task)?;
    if !only_reads {
        volume::check_alone_in_slot(step, &task)?;
    }
    volume::note_expected(step, &mut task);
    task_endpoints::create(step, service, spec, &new)?;
    step.state.put_task(task, &mut step.events);
    Ok(())
}

fn adopt(step: &mut Step<'_>, service: &Service, id: TaskId) {
    let has_same_container = |task: &&Task| {
        task.service == service.id && service.container_of(task.version) == service.container()
    };
    let Some(task) = step.state.task(&id).filter(has_same_container) else { return };
    let slot = task.slot_id();
    step.state
        .put_task(Task { version: service.version, revision: step.index, ..task.clone() }, &mut step.events);
    slot::follow_tasks(step, service.id, slot);
}

fn remove_slot(step: &mut Step<'_>, service: &Service, number: u32) {
    let id = SlotId::Replica(number);
    step.state.remove_slot(service.id, id);
    volume::note_scaled_down(step, service, number);
    let tasks: Vec<TaskId> = step.state.tasks_in(&service.id, id).map(|task| task.id).collect();
    tasks.into_iter().for_each(|task| end_with_service(step, task));
}

/// These tasks have to stop. Tasks that have ended already are ignored.
pub fn stop(step: &mut Step<'_>, tasks: &[TaskId]) -> Result<Reply, Refusal> {
    check_task_count(tasks.len())?;
    tasks.iter().for_each(|id| stop_one(step, *id));
    Ok(Reply::Done)
}

pub fn stop_one(step: &mut Step<'_>, id: TaskId) {
    let Some(task) = step.state.task(&id).filter(|task| task.is_live()) else { return };
    let has_connections = task.is_running() && !task.endpoints.is_empty();
    // Below `SLOTS_LEVEL`, tasks without connections hand over too.
    let may_hand_over = has_connections || !step.state.has_slots();
    // The proxies hold requests while a route has no task, so its last task hands over too.
    let is_routed = step.state.indices.routed_services.contains(&task.service)
        || step.state.address_for_requests(task).is_some();
    let hands_over = may_hand_over && (is_routed || step.state.has_successor(task));
    let task = Task { wanted: false, hands_over, revision: step.index, ..task.clone() };
    let (service, slot) = (task.service, task.slot_id());
    task_endpoints::mark_stopping(step, &task);
    step.state.put_task(task, &mut step.events);
    slot::follow_tasks(step, service, slot);
}

/// Stops a task whose service or slot has been removed. If the task has already ended, removes its record.
pub fn end_with_service(step: &mut Step<'_>, id: TaskId) {
    let Some(task) = step.state.task(&id) else { return };
    if task.status.state.is_final() {
        step.state.remove_task(id, &mut step.events);
    } else if task.wanted {
        stop_one(step, id);
    } else {
        // Its node gets it again, without the documents of a removed service.
        step.events.push(Event::TaskChanged { task: id, node: task.node });
    }
}
