//! Reports how far the drain of a node has come. It changes nothing: `replace` moves the tasks.

use crate::classify::MANY_FAILURES;
use crate::drain_order::DrainOrder;
use crate::linked::{Tie, holding_tie};
use crate::obstacle::{Prospect, WaitCause, Waiting, mismatch, unavailability};
use crate::presence::Presence;
use crate::reboot::leaves_for_reboot;
use crate::slots::{ServiceView, SlotView};
use crate::steps::Steps;
use crate::task_result::{TaskResult, is_stuck, task_result};
use crate::waiting::single_pass;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{DnsName, Node, Service, ServiceId, SlotId, SlotResult, Task};
use swarm_services::{DataMount, data_left_behind};
use swarm_state::State;

/// A slot that the drain affects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DrainSlot {
    pub service: ServiceId,
    pub service_name: DnsName,
    pub slot: u32,
    pub phase: DrainPhase,
    /// For operators. It has no log lines. Before the drain, it says what would happen.
    pub message: String,
    /// True until the node has reported that the slot's tasks there have stopped.
    pub is_on_node: bool,
    /// The slot's local volumes that have their data on the node.
    pub volumes: Vec<String>,
    /// True if the task may start elsewhere without them.
    pub leaves_volumes: bool,
    /// Other data of the task on the node, which its replacement may not find.
    pub left_behind: Vec<DataMount>,
    /// True if the task has no volume itself, but needs a linked service that cannot leave the node.
    pub stays_with_linked: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DrainPhase {
    Moving,
    /// The task has left the node, and runs elsewhere if it should.
    Done,
    /// Waiting does not help.
    Stuck,
}

type Progress = (DrainPhase, String);

/// The slots that have a task or data on the node, or have not run since they left it. Those in `followed` are included anyway, because
/// the task history may not show that they were there.
pub fn drain_status(
    state: &State,
    node: &Node,
    followed: &BTreeSet<(ServiceId, u32)>,
    now_ms: u64,
) -> Vec<DrainSlot> {
    let mut slots = BTreeMap::new();
    // Tasks of global and removed services only have to stop. `ServiceDrain` overwrites the entries of the others.
    for task in state.tasks_on(&node.id).filter(|task| !task.status.state.is_final()) {
        let (phase, message) = stop_progress(state, node, task, now_ms);
        let (service, service_name, slot) = (task.service, task.service_name.clone(), task.slot);
        let entry = DrainSlot {
            service,
            service_name,
            slot,
            phase,
            message,
            is_on_node: true,
            volumes: Vec::new(),
            leaves_volumes: false,
            left_behind: Vec::new(),
            stays_with_linked: false,
        };
        slots.insert((service, slot), entry);
    }
    let known: BTreeSet<ServiceId> =
        state.tasks_on(&node.id).map(|task| task.service).chain(followed.iter().map(|(id, _)| *id)).collect();
    let may_be_affected =
        |service: &&Service| known.contains(&service.id) || !service.spec.local_volumes.is_empty();
    let mut linked_waits = Vec::new();
    for service in state.services().filter(|service| !service.spec.mode.is_global()).filter(may_be_affected) {
        let Some(service) = service.in_effect() else {
            if let Some(entry) = idle_job(state, node, service) {
                slots.entry((service.id, entry.slot)).or_insert(entry);
            }
            continue;
        };
        let drain = ServiceDrain::new(ServiceView::new(state, &service, now_ms), node);
        for slot in &drain.view.wanted {
            let key = (service.id, slot.id.number());
            slots.extend(drain.report(slot, followed.contains(&key)).map(|entry| (key, entry)));
            if drain.waiting.get(&slot.id).is_some_and(|waiting| waiting.cause == WaitCause::Linked) {
                linked_waits.push((key, drain.awaited.clone()));
            }
        }
    }
    if node.is_drained() && !Presence::of(state, node, now_ms).is_lost() && !state.is_scheduling_paused() {
        note_last_stops(state, node, &mut slots, now_ms);
    }
    if node.prepares_reboot() {
        slots.retain(|_, slot| !stays_for_reboot(state, node, slot));
    }
    for (key, awaited) in linked_waits {
        note_linked_wait(&mut slots, key, &awaited);
    }
    slots.into_values().collect()
}

/// A reboot waits for running jobs, and for the tasks that leave.
fn stays_for_reboot(state: &State, node: &Node, slot: &DrainSlot) -> bool {
    let Some(service) = state.service(&slot.service) else { return false };
    let stays = |task: &Task| {
        let is_running_job = service.spec.mode.is_job() && task.status.has_running_container();
        task.is_live() && !is_running_job && !leaves_for_reboot(state, service, task)
    };
    let mut here = state.tasks_of(&service.id).filter(|task| task.node == node.id && task.slot == slot.slot);
    here.any(stays) || !(slot.is_on_node || slot.volumes.is_empty() || slot.leaves_volumes)
}

/// A slot that waits for linked services is stuck if one of them is.
fn note_linked_wait(
    slots: &mut BTreeMap<(ServiceId, u32), DrainSlot>,
    key: (ServiceId, u32),
    awaited: &BTreeSet<ServiceId>,
) {
    let is_stuck = |slot: &DrainSlot| slot.is_on_node && slot.phase == DrainPhase::Stuck;
    if slots.values().any(|slot| awaited.contains(&slot.service) && is_stuck(slot))
        && let Some(slot) = slots.get_mut(&key)
    {
        slot.phase = DrainPhase::Stuck;
    }
}

/// The tasks that stop last share the fate of the tasks that they wait for.
fn note_last_stops(
    state: &State,
    node: &Node,
    slots: &mut BTreeMap<(ServiceId, u32), DrainSlot>,
    now_ms: u64,
) {
    let mut order = DrainOrder::new(state, now_ms);
    let last: BTreeSet<(ServiceId, u32)> = state
        .tasks_on(&node.id)
        .filter(|task| order.cannot_move(task))
        .map(|task| (task.service, task.slot))
        .collect();
    let is_blocked = slots
        .iter()
        .any(|(key, slot)| !last.contains(key) && slot.is_on_node && slot.phase == DrainPhase::Stuck);
    for (_, slot) in slots.iter_mut().filter(|(key, _)| last.contains(key)) {
        slot.phase = if is_blocked { DrainPhase::Stuck } else { DrainPhase::Moving };
        slot.message = "cannot move; it stops after the other tasks have left".into();
    }
}

/// A scheduled job needs no node between its runs, so the drain affects it only if its data is on the node.
fn idle_job(state: &State, node: &Node, job: &Service) -> Option<DrainSlot> {
    let slot = 1;
    let mut volumes = job.volumes_of(job.version, slot);
    volumes.retain(|name| state.volume_for(job, slot, name).is_some_and(|volume| volume.node == node.id));
    (!volumes.is_empty() && state.step_owner(job).is_none()).then(|| DrainSlot {
        service: job.id,
        service_name: job.spec.name.clone(),
        slot,
        phase: DrainPhase::Done,
        message: "idle until its next run".into(),
        is_on_node: false,
        volumes,
        leaves_volumes: job.spec.leaves_volumes,
        left_behind: Vec::new(),
        stays_with_linked: false,
    })
}

/// Describes a drain's effect on a task. It ignores free resources and ports, because the moving tasks compete for them.
fn forecast(state: &State, service: &Service, task: &Task) -> &'static str {
    let spec = &service.spec;
    let is_alternative = |node: &Node| {
        node.id != task.node && unavailability(node).is_none() && mismatch(state, spec, node).is_none()
    };
    if spec.mode.is_job() && task.status.has_running_container() {
        "would be left to finish"
    } else if spec.mode.is_global() {
        "would stop"
    } else if !spec.leaves_volumes && !service.volumes_of(task.version, task.slot).is_empty() {
        "would stop: its data is on this node"
    } else if stays_with_linked(state, service, task) {
        "would stop: it has to run beside linked services that cannot move"
    } else if state.nodes().any(is_alternative) {
        "would move, if another node has room"
    } else {
        "would stop: no other available node matches its placement rules"
    }
}

/// A drain takes a service from its files, but not from its volumes or its only node.
fn stays_with_linked(state: &State, service: &Service, task: &Task) -> bool {
    task.volumes.is_empty() && holding_tie(state, service, task) >= Some(Tie::Constraints)
}

/// The progress of a task that has not left the node yet.
fn stop_progress(state: &State, node: &Node, task: &Task, now_ms: u64) -> Progress {
    if Presence::of(state, node, now_ms).is_lost() {
        (DrainPhase::Stuck, format!("may still run: {} or its Docker engine is down", node.hostname))
    } else if !task.wanted {
        (DrainPhase::Moving, "stopping".into())
    } else if state.is_scheduling_paused() {
        scheduling_paused()
    } else if let Some(service) = state.service(&task.service).filter(|_| !node.is_vacated()) {
        (DrainPhase::Moving, forecast(state, service, task).into())
    } else if state.service(&task.service).is_some_and(|service| service.spec.mode.is_job()) {
        (DrainPhase::Moving, "waiting for the job to finish".into())
    } else {
        (DrainPhase::Moving, "waiting for its turn".into())
    }
}

fn scheduling_paused() -> Progress {
    (DrainPhase::Stuck, "scheduling is paused; `swarmctl update --scheduling resume` resumes it".into())
}

struct ServiceDrain<'a> {
    view: ServiceView<'a>,
    node: &'a Node,
    waiting: BTreeMap<SlotId, Waiting>,
    awaited: BTreeSet<ServiceId>,
}

impl<'a> ServiceDrain<'a> {
    fn new(view: ServiceView<'a>, node: &'a Node) -> Self {
        let Steps { waiting, awaited, .. } = single_pass(&view, &mut || [0; 16]);
        let waiting = waiting.into_iter().filter_map(|entry| Some((entry.slot?, entry))).collect();
        Self { view, node, waiting, awaited }
    }

    /// `None` if the drain does not affect the slot.
    fn report(&self, slot: &SlotView<'a>, is_followed: bool) -> Option<DrainSlot> {
        let (state, service, number) = (self.view.state, self.view.service, slot.id.number());
        let old = slot.tasks.iter().copied().find(|task| task.node == self.node.id);
        let (phase, message) = self.progress(slot, old);
        let mut volumes = service.volumes_of(service.version, number);
        volumes.retain(|name| match state.volume_for(service, number, name) {
            Some(volume) => volume.node == self.node.id,
            // A cluster below `SLOTS_LEVEL` has no records.
            None => old.is_some(),
        });
        let has_been_here = !volumes.is_empty() || self.has_last_run_here(slot);
        (is_followed || old.is_some() || (has_been_here && phase != DrainPhase::Done)).then(|| DrainSlot {
            service: service.id,
            service_name: service.spec.name.clone(),
            slot: number,
            phase,
            message,
            is_on_node: old.is_some(),
            volumes,
            leaves_volumes: service.spec.leaves_volumes,
            left_behind: old
                .filter(|_| !service.spec.mode.is_job())
                .map(|old| data_left_behind(service, old))
                .unwrap_or_default(),
            stays_with_linked: old.is_some_and(|old| stays_with_linked(state, service, old)),
        })
    }

    /// Lets a repeated command find the replicas that the first one left without a node.
    fn has_last_run_here(&self, slot: &SlotView<'a>) -> bool {
        let tasks = self.view.state.tasks_in(&self.view.service.id, slot.id);
        let last = tasks
            .filter(|task| task.was_good || task.status.state.is_final())
            .max_by_key(|task| task.created_ms);
        last.is_some_and(|task| task.node == self.node.id && !task.wanted)
    }

    fn progress(&self, slot: &SlotView<'a>, old: Option<&Task>) -> Progress {
        let elsewhere = slot.live().filter(|task| task.node != self.node.id && !self.view.is_lost(task));
        let new = elsewhere.max_by_key(|task| (task.is_running(), task.created_ms));
        match (old, new.map(|new| self.start_progress(slot, new))) {
            (None, None) => self.placement_progress(slot),
            (Some(old), None) if old.wanted && self.node.is_vacated() && self.has_given_up(slot) => (
                DrainPhase::Stuck,
                "keeps running, because its replacement has failed and is not restarted".into(),
            ),
            (Some(old), Some(start))
                if start.0 != DrainPhase::Done
                    && (old.wanted || self.view.is_lost(old) || new.is_some_and(Task::is_running)) =>
            {
                start
            }
            (Some(old), _) => self
                .obstacle(slot)
                .filter(|_| old.wanted && self.is_stop_delayed(slot))
                .unwrap_or_else(|| stop_progress(self.view.state, self.node, old, self.view.now_ms)),
            (None, Some(start)) => start,
        }
    }

    fn is_stop_delayed(&self, slot: &SlotView<'a>) -> bool {
        let waiting = self.waiting.get(&slot.id).filter(|_| self.node.is_vacated());
        let is_delay = |waiting: &Waiting| waiting.cause.is_delay() && waiting.prospect == Prospect::Soon;
        self.node.keeps_unreplaced_tasks()
            || waiting.is_some_and(|waiting| waiting.task.is_some() || is_delay(waiting))
    }

    fn has_given_up(&self, slot: &SlotView<'a>) -> bool {
        slot.result(self.view.service, self.view.service.version) == Some(SlotResult::GaveUp)
    }

    /// The progress of a slot without a task.
    fn placement_progress(&self, slot: &SlotView<'a>) -> Progress {
        match slot.result(self.view.service, self.view.service.version) {
            Some(SlotResult::Completed) => (DrainPhase::Done, "completed".into()),
            Some(SlotResult::GaveUp) => {
                (DrainPhase::Stuck, "failed, and its restart policy allows no further attempt".into())
            }
            None => {
                self.obstacle(slot).unwrap_or_else(|| (DrainPhase::Moving, "waiting to be scheduled".into()))
            }
        }
    }

    fn start_progress(&self, slot: &SlotView<'a>, new: &Task) -> Progress {
        let host = self.view.state.node(&new.node).map_or("another node", |node| node.hostname.as_str());
        match task_result(self.view.service, new, MANY_FAILURES, self.view.now_ms) {
            TaskResult::Stable => (DrainPhase::Done, format!("running on {host}")),
            TaskResult::LacksData(why) => (DrainPhase::Stuck, format!("waiting on {host}: {why}")),
            TaskResult::Failing(why) => (DrainPhase::Moving, format!("failing on {host}: {why}")),
            TaskResult::Failed(why) => (DrainPhase::Stuck, format!("failing on {host}: {why}")),
            TaskResult::Starting => self
                .obstacle(slot)
                .filter(|_| !new.is_running())
                .unwrap_or_else(|| (DrainPhase::Moving, format!("starting on {host}"))),
        }
    }

    fn obstacle(&self, slot: &SlotView<'a>) -> Option<Progress> {
        if self.view.state.is_scheduling_paused() {
            return Some(scheduling_paused());
        }
        let waiting = self.waiting.get(&slot.id)?;
        let phase = if is_stuck(waiting) { DrainPhase::Stuck } else { DrainPhase::Moving };
        Some((phase, waiting.reason.clone()))
    }
}
