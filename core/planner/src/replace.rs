//! Takes the next step in each slot. Every replacement follows the same path, whether for an update, a drain, a rebalance or a
//! failing node:
//!
//! - start-first: place the new task → it is healthy → stop the old one.
//! - stop-first: place the new task, held → its node has the image → stop the old one → it has exited → release the new one.
//!
//! So no running task is stopped for a replacement that has no node or no image. Nodes and managers below `SLOTS_LEVEL` cannot hold a
//! task; with them, the old task stops once a node is known, and the new one is placed after it has exited.

use crate::adopt::adoptable;
use crate::budget::{Budget, Stage};
use crate::choose::{Candidates, Request};
use crate::classify::{Replacement, SlotTasks, is_replaced_server, keeps_failing};
use crate::load::Loads;
use crate::obstacle::{Blocked, Prospect, WaitCause, Waiting, unavailability};
use crate::pace::Pace;
use crate::rebalance::FailingNodes;
use crate::room::{ForTask, Room};
use crate::slot_version;
use crate::slots::{ServiceView, SlotView};
use crate::status::{SlotStatus, has_usable_node};
use crate::steps::Steps;
use crate::surplus;
use crate::timers::Timers;
use crate::unstable::UnstableSlots;
use crate::volumes::{self, former_writer};
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::cell::OnceCell;
use swarm_model::{
    EndpointId, Id, Node, Revision, SLOTS_LEVEL, ServiceSpec, SlotResult, Task, TaskId, UpdateOrder,
};
use swarm_services::moves_stop_first;
use swarm_state::{NewTask, TaskChange, endpoints_of_task};

/// A plan places at most this many tasks, so that other services get their turn.
const MAX_PLACED: usize = 1024;

/// A slot on its way to a version.
struct Target<'v, 'a> {
    slot: &'v SlotView<'a>,
    version: Revision,
    spec: &'a ServiceSpec,
    tasks: SlotTasks<'a>,
    stage: Stage,
}

pub struct Pass<'v, 'a> {
    view: &'v ServiceView<'a>,
    random: &'v mut dyn FnMut() -> [u8; 16],
    pace: Pace<'v>,
    budget: Budget,
    candidates: Candidates<'v, 'a>,
    room: Room<'a>,
    adopted: BTreeSet<TaskId>,
    /// Read from the service's document when a drain first needs it.
    moves_stop_first: OnceCell<bool>,
    former_writer: OnceCell<Option<&'a Task>>,
    failing_nodes: OnceCell<FailingNodes>,
    /// Found when a drain or a rebalance first wants to stop a running task.
    unstable: Option<UnstableSlots>,
    is_any_stopping: bool,
    placed: usize,
    steps: Steps<'a>,
}

impl<'v, 'a> Pass<'v, 'a> {
    pub fn run(
        view: &'v ServiceView<'a>,
        timers: &'v Timers,
        random: &'v mut dyn FnMut() -> [u8; 16],
    ) -> Steps<'a> {
        let (pace, mut loads) = (Pace::new(view, timers), Loads::new(view));
        let adopted = adoptable(view, &mut loads);
        let mut pass = Self {
            view,
            random,
            budget: Budget::new(if view.service.spec.mode.is_job() { 0 } else { pace.rules.parallelism }),
            pace,
            candidates: Candidates::new(view, loads),
            room: Room::new(view),
            steps: Steps {
                changes: adopted.iter().copied().map(TaskChange::Adopt).collect(),
                ..Steps::default()
            },
            adopted,
            moves_stop_first: OnceCell::new(),
            former_writer: OnceCell::new(),
            failing_nodes: OnceCell::new(),
            unstable: None,
            is_any_stopping: view.is_any_stopping(),
            placed: 0,
        };
        if view.service.is_in_update() {
            surplus::count_starting(view, &mut pass.budget);
        }
        let mut targets: Vec<_> = view.wanted.iter().filter_map(|slot| pass.first_target(slot)).collect();
        // Slots that are down come first: they use up the budget before a running task is touched. Drains come before updates.
        targets.sort_by_key(|target| match target.tasks.old {
            Some((old, Replacement::Outdated | Replacement::Rebalanced)) if old.is_running() => 2,
            Some((old, _)) if old.is_running() => 1,
            _ => 0,
        });
        targets.into_iter().for_each(|target| pass.advance_slot(target));
        surplus::remove(view, &mut pass.budget, &mut pass.steps);
        pass.note_missing_nodes();
        // A failure still counts when the node of a global slot is lost or drained afterward.
        let failed = view.surplus.iter().filter(|slot| {
            view.service.is_in_update() && slot.id.node().is_some() && slot.has_failed_rollout()
        });
        pass.steps.statuses.extend(failed.map(|_| SlotStatus::Failed));
        Steps { due_in_ms: pass.pace.due_in_ms, ..pass.steps }
    }

    fn first_target(&mut self, slot: &'v SlotView<'a>) -> Option<Target<'v, 'a>> {
        let (service, version) = (self.view.service, slot_version::wanted(self.view, slot));
        let mut target = self.target(slot, version, Stage::Idle)?;
        let stage =
            Stage::of(&target.tasks, service.is_in_update() && slot.has_failed_rollout(), &mut self.pace);
        self.budget.set(&mut target.stage, stage);
        Some(target)
    }

    fn target(&self, slot: &'v SlotView<'a>, version: Revision, stage: Stage) -> Option<Target<'v, 'a>> {
        let tasks = SlotTasks::classify(self.view, slot, version, &self.adopted);
        Some(Target { slot, version, spec: self.view.service.spec_of(version)?, tasks, stage })
    }

    fn advance_slot(&mut self, mut target: Target<'v, 'a>) {
        let (service, slot) = (self.view.service, target.slot);
        let blocked = if let Some((old, Replacement::Rebalanced)) = target.tasks.old {
            self.advance_move(&mut target, old);
            None
        } else {
            self.advance(&mut target).err()
        };
        // The status only matters while the current version has to prove that it is stable.
        let is_judged = target.version == service.version && (service.is_in_update() || !service.is_good);
        let status = if is_judged {
            SlotStatus::of(self.view, slot, &target.tasks, blocked.as_ref(), &mut self.pace)
        } else {
            SlotStatus::Open(0)
        };
        self.steps.statuses.push(status);
        let Some(blocked) = blocked else { return };
        // Nothing is missing while a paused node keeps its task of a global service.
        let is_kept = slot.id.node().is_some()
            && target.tasks.is_old_serving()
            && !has_usable_node(self.view, &target.tasks);
        if !is_kept {
            self.note_waiting(slot, target.tasks.current, &blocked);
        }
        if target.tasks.current.is_some()
            || matches!(blocked.cause, WaitCause::GaveUp | WaitCause::Predecessor)
        {
            return;
        }
        self.fall_back(target, blocked.prospect);
    }

    /// A move is optional, so it is canceled if it cannot proceed. The next plan then keeps the better task of the slot.
    fn advance_move(&mut self, target: &mut Target<'v, 'a>, old: &Task) {
        let view = self.view;
        let is_futile = !old.is_running()
            || target.slot.result(view.service, target.version).is_some()
            || old.moves_to.and_then(|node| view.state.node(&node)).is_none()
            || self.failing_nodes.get_or_init(|| FailingNodes::of(view)).has_destination_of(old);
        if is_futile || self.advance(target).is_err_and(|blocked| blocked.prospect != Prospect::Soon) {
            self.steps.changes.push(TaskChange::CancelMove(old.id));
        }
    }

    /// Handles a slot whose new task cannot be placed.
    fn fall_back(&mut self, target: Target<'v, 'a>, prospect: Prospect) {
        let (view, slot) = (self.view, target.slot);
        if prospect == Prospect::NoMatch
            && let Some(volume) = volumes::own_reservation(view, slot.id, target.version)
        {
            // The volume is only reserved and has no data. Stopping the tasks that reserved it lets the next plan choose any node.
            self.stop(slot.live().filter(|task| !view.is_lost(task) && task.volumes.contains(volume)));
            return;
        }
        let Some(mut earlier) = self.target_before_update(&target) else {
            self.stop_without_replacement(&target.tasks, prospect);
            return;
        };
        if let Err(blocked) = self.advance(&mut earlier)
            && earlier.tasks.current.is_none()
        {
            self.stop_without_replacement(&earlier.tasks, blocked.prospect);
        }
    }

    /// An update that cannot be placed must not keep the slot from recovering with the version that it had.
    fn target_before_update(&self, target: &Target<'v, 'a>) -> Option<Target<'v, 'a>> {
        let version =
            slot_version::fallback(self.view, target.slot).filter(|version| *version != target.version)?;
        self.target(target.slot, version, target.stage)
    }

    /// Stops the superseded tasks, and an evicted one unless a node for its replacement is expected soon.
    fn stop_without_replacement(&mut self, tasks: &SlotTasks<'a>, prospect: Prospect) {
        self.stop(tasks.superseded.iter().copied());
        if let Some((old, Replacement::Evicted)) = tasks.old
            && prospect != Prospect::Soon
        {
            self.steps.unreplaced.push(old);
        }
    }

    fn advance(&mut self, target: &mut Target<'v, 'a>) -> Result<(), Blocked> {
        if let Some(result) = target.slot.result(self.view.service, target.version) {
            return self.finish(target, result);
        }
        let Some(new) = target.tasks.current else { return self.begin(target) };
        self.stop(target.tasks.superseded.iter().chain(&target.tasks.lost).copied());
        match target.tasks.old {
            // The next plan places another new task, on another node.
            Some(_) if keeps_failing(new) && self.node_without_failures(target, new).is_some() => {
                self.stop([new])
            }
            Some((old, Replacement::Evicted)) if !old.is_running() => self.stop([old]),
            Some((old, _)) if new.is_held => self.make_way(target, new, old)?,
            None if new.is_held => self.release(target, new)?,
            Some((old, _)) if self.pace.has_run_for_monitor(new) => self.stop([old]),
            None if keeps_failing(new) => self.leave_failing_node(target, new),
            _ => {}
        }
        Ok(())
    }

    /// A finished slot gets no new task. If a replacement has given up, the task that it should replace keeps running.
    fn finish(
        &mut self,
        Target { slot, tasks, .. }: &Target<'v, 'a>,
        result: SlotResult,
    ) -> Result<(), Blocked> {
        let old = match (result, tasks.old) {
            (SlotResult::GaveUp, Some((_, Replacement::Moving | Replacement::Outdated))) => None,
            (SlotResult::GaveUp, Some((old, Replacement::Evicted))) if old.is_running() => None,
            (_, old) => old.map(|(task, _)| task),
        };
        let unstarted = tasks.current.filter(|task| task.is_held);
        self.stop(tasks.superseded.iter().copied().chain(old).chain(unstarted));
        match result {
            // No task is left to show why the slot is empty, not even in the history.
            SlotResult::GaveUp if slot.tasks.is_empty() && slot.ended_ms == 0 => {
                let reason = "its last task has failed, and the restart policy allows no further attempt";
                Err(Blocked::new(WaitCause::GaveUp, Prospect::NoRoom, reason))
            }
            _ => Ok(()),
        }
    }

    /// Places the new task of a slot that has none.
    fn begin(&mut self, target: &mut Target<'v, 'a>) -> Result<(), Blocked> {
        let Target { slot, version, spec, ref tasks, stage } = *target;
        if self.view.state.is_scheduling_paused() {
            let reason = "scheduling is paused; `swarmctl update --scheduling resume` resumes it";
            return Err(Blocked::new(WaitCause::SchedulingPaused, Prospect::Soon, reason));
        }
        // Only an idle slot whose old task serves has to wait for its turn.
        let has_turn = stage != Stage::Idle || !tasks.is_old_serving() || self.budget.may_begin();
        let is_moving = matches!(tasks.old, Some((_, Replacement::Moving)));
        if !(has_turn || is_moving) || self.placed >= MAX_PLACED {
            return Ok(());
        }
        if slot.record.is_none()
            && let Some(writer) = self.former_writer.get_or_init(|| former_writer(self.view))
        {
            return Err(Blocked::by_predecessor(writer));
        }
        let old = tasks.old.map(|(task, _)| task);
        let replaces: Vec<&Task> =
            old.iter().chain(&tasks.stopping).chain(&tasks.superseded).copied().collect();
        let volumes = self.view.service.volumes_of(version, slot.id.number());
        // A task that has to leave its node and does not run stops at once, so that its attempts count for the next one.
        let idle_evicted = tasks.old.filter(|(old, why)| *why == Replacement::Evicted && !old.is_running());
        let stops_first = !volumes.is_empty() || idle_evicted.is_some() || self.orders_stop_first(target);
        let moved = tasks.old.filter(|(_, why)| *why == Replacement::Rebalanced);
        let state = self.view.state;
        let choice = self.candidates.choose(&Request {
            slot: slot.id,
            version,
            spec,
            replaces: &replaces,
            destination: moved.and_then(|(old, _)| state.node(&old.moves_to?)),
            stops_first,
        })?;
        self.room.check_tables(slot.record.is_none(), volumes.len())?;
        let needs_their_addresses = self.room.check_endpoints(version, spec, ForTask::New, &[]).is_err();
        self.room.check_endpoints(version, spec, ForTask::New, &replaces)?;

        let needs_room = choice.needs_their_room || needs_their_addresses;
        if needs_room && !stops_first && tasks.is_old_serving() && self.is_any_stopping {
            // That exit may make room without taking this slot down.
            return Ok(());
        }
        let waits_for_exit = !replaces.is_empty() && (stops_first || needs_room);
        let previous_volume_user = volumes
            .iter()
            .find_map(|name| self.view.state.closing_user(self.view.service, choice.node.id, name));
        let awaits_move = volumes::check_not_moving(self.view, choice.node.id, &volumes).is_err();
        let is_held = waits_for_exit || awaits_move || previous_volume_user.is_some();
        self.stop(tasks.superseded.iter().copied().chain(idle_evicted.map(|(old, _)| old)));
        if is_held && !self.can_hold(choice.node) {
            // A later plan places the new task, after the old one has exited.
            return old.map_or(Ok(()), |old| self.take_down(target, old));
        }
        self.candidates.place(spec, choice.node, &replaces);
        self.place(target, choice.node, is_held);
        let stage = if target.tasks.is_old_serving() { Stage::Preparing } else { Stage::Switching };
        self.budget.set(&mut target.stage, stage);
        Ok(())
    }

    /// The order of the update rules applies to new versions. A drain or a rebalance starts the new task first, unless the service
    /// says otherwise or both tasks could write to the same files.
    fn orders_stop_first(&self, target: &Target<'v, 'a>) -> bool {
        let spec = &self.view.service.spec;
        match target.tasks.old {
            _ if spec.mode.is_job() => true,
            Some((old, Replacement::Evicted | Replacement::Rebalanced)) if old.version == target.version => {
                let has_own_mounts = target.version != self.view.service.version;
                *self.moves_stop_first.get_or_init(|| moves_stop_first(spec))
                    || (has_own_mounts && moves_stop_first(target.spec))
            }
            _ => self.pace.rules.order == UpdateOrder::StopFirst,
        }
    }

    fn can_hold(&self, node: &Node) -> bool {
        self.view.state.has_slots() && node.features >= SLOTS_LEVEL
    }

    fn place(&mut self, target: &Target<'v, 'a>, node: &Node, is_held: bool) {
        let (service, record) = (self.view.service, target.slot.record.as_ref());
        let task = NewTask {
            id: Id::from_random((self.random)()),
            service: service.id,
            version: target.version,
            slot: target.slot.id.number(),
            node: node.id,
            endpoints: if is_held { Vec::new() } else { self.endpoint_ids(target.spec) },
            earlier_failures: record
                .map_or(0, |record| record.runs_of(service.container_of(target.version)).failures),
        };
        let after = record.map_or(0, |record| record.placed);
        let instead_of = target.tasks.lost.iter().map(|task| task.id).collect();
        let replaces_server =
            target.slot.live().any(|old| is_replaced_server(self.view, old, target.version));
        self.steps.changes.push(TaskChange::Place { task, is_held, after, instead_of, replaces_server });
        self.placed += 1;
    }

    fn endpoint_ids(&mut self, spec: &ServiceSpec) -> Vec<EndpointId> {
        (0..endpoints_of_task(spec)).map(|_| Id::from_random((self.random)())).collect()
    }

    /// Stops the old task once the held one could start at once.
    fn make_way(&mut self, target: &mut Target<'v, 'a>, new: &Task, old: &'a Task) -> Result<(), Blocked> {
        volumes::check_not_moving(self.view, new.node, &new.volumes)?;
        let is_reachable = self.view.state.node(&new.node).is_some_and(|node| unavailability(node).is_none());
        if new.status.is_prepared && is_reachable {
            self.room.check_endpoints(target.version, target.spec, ForTask::Held, &[old])?;
            self.take_down(target, old)?;
        }
        Ok(())
    }

    fn take_down(&mut self, target: &mut Target<'v, 'a>, old: &'a Task) -> Result<(), Blocked> {
        let is_moved = matches!(target.tasks.old, Some((_, Replacement::Evicted | Replacement::Rebalanced)));
        if old.is_running() && is_moved && self.budget.may_take_down() {
            let unstable = self.unstable.get_or_insert_with(|| UnstableSlots::of(self.view, &mut self.pace));
            unstable.check(&self.budget, target.slot.id)?;
        }
        if !old.is_running() || self.budget.may_take_down() {
            self.stop([old]);
            self.budget.set(&mut target.stage, Stage::Switching);
        }
        Ok(())
    }

    /// Lets a held task start once the tasks before it, and the previous users of its volumes, have exited.
    fn release(&mut self, target: &Target<'v, 'a>, new: &Task) -> Result<(), Blocked> {
        volumes::check_not_moving(self.view, new.node, &new.volumes)?;
        let (state, tasks) = (self.view.state, &target.tasks);
        let in_slot = tasks.stopping.iter().chain(&tasks.superseded).copied().filter(|task| !task.is_held);
        let mut predecessors = in_slot.chain(
            new.volumes.iter().filter_map(|name| state.closing_user(self.view.service, new.node, name)),
        );
        if let Some(task) = predecessors.next() {
            return Err(Blocked::by_predecessor(task));
        }
        self.room.check_endpoints(target.version, target.spec, ForTask::Held, &[])?;
        let endpoints = self.endpoint_ids(target.spec);
        self.steps.changes.push(TaskChange::Release { task: new.id, endpoints });
        Ok(())
    }

    /// Replaces a task that keeps failing. It does not run, so this takes nothing down.
    fn leave_failing_node(&mut self, target: &Target<'v, 'a>, failing: &'a Task) {
        let Target { slot, version, spec, .. } = *target;
        let has_room = self.room.check_task_limit().is_ok()
            && self.room.check_endpoints(version, spec, ForTask::New, &[failing]).is_ok();
        if let Some(node) = self.node_without_failures(target, failing)
            && has_room
            && slot.tasks.len() == 1
        {
            self.candidates.place(spec, node, &[failing]);
            self.place(target, node, self.can_hold(node));
        }
    }

    /// Another node for a task that keeps failing. `None` if the task is tied to its node, or tasks have kept failing on all others too.
    fn node_without_failures(&mut self, target: &Target<'v, 'a>, failing: &Task) -> Option<&'a Node> {
        let home = volumes::home(self.view, target.slot.id, target.version).ok()?;
        if target.slot.id.node().is_some() || home.is_some_and(|home| home.is_binding) {
            return None;
        }
        self.candidates
            .choose_without_failures(target.version, target.spec)
            .filter(|node| node.id != failing.node)
    }

    /// Records why a global service or job is pending, if no node can run it and its version has never run.
    fn note_missing_nodes(&mut self) {
        let service = self.view.service;
        if self.view.wanted.is_empty()
            && service.spec.mode.is_global()
            && (!service.is_good || service.is_in_update())
        {
            let blocked = self.candidates.why_none(service.version, &service.spec);
            let (cause, reason, since_ms) = (blocked.cause, blocked.reason.clone(), service.updated_ms);
            let (prospect, unsuitable) = (blocked.prospect, blocked.unsuitable);
            self.steps.waiting.push(Waiting {
                slot: None,
                task: None,
                cause,
                prospect,
                reason,
                unsuitable,
                since_ms,
            });
            self.steps.statuses.push(SlotStatus::Skipped(blocked));
        }
    }

    fn note_waiting(&mut self, slot: &SlotView<'_>, held: Option<&Task>, blocked: &Blocked) {
        let (cause, reason, since_ms) = (blocked.cause, blocked.reason.clone(), self.view.empty_since(slot));
        self.steps.waiting.push(Waiting {
            slot: Some(slot.id),
            task: held.map(|task| task.id),
            cause,
            prospect: blocked.prospect,
            reason,
            unsuitable: blocked.unsuitable,
            since_ms,
        });
    }

    fn stop(&mut self, tasks: impl IntoIterator<Item = &'a Task>) {
        self.steps.changes.extend(tasks.into_iter().map(|task| TaskChange::Stop(task.id)));
    }
}
