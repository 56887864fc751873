//! Decides the next step in one slot. Every replacement follows the same path, whether for an update, a drain, a rebalance or a
//! failing node:
//!
//! - start-first: place the new task → it is healthy → stop the old one.
//! - stop-first: place the new task, held → its node has the image → stop the old one → it has exited → release the new one.
//! - side by side: start-first in all slots at once, as `side_by_side` describes. A slot without room for that stops first.
//!
//! So no running task is stopped for a replacement that has no node or no image. Nodes and managers below `SLOTS_LEVEL` cannot hold a
//! task; with them, the old task stops once a node is known, and the new one is placed after it has exited.

use crate::absent::{AbsentNodes, Successor};
use crate::backend_wait::check_backends;
use crate::budget::{Budget, Stage};
use crate::callers::{paused_hand_overs, wait_for_caller};
use crate::classify::{Replacement, SlotTasks, keeps_failing};
use crate::departure::Departures;
use crate::lost::{is_confirmed, is_kept, returning_for_ms};
use crate::memory::MemoryReports;
use crate::obstacle::{Blocked, Prospect, WaitCause, Waiting, unavailability};
use crate::pace::Pace;
use crate::patience::{Patience, Wait};
use crate::place::{Placer, can_hold};
use crate::prerequisites::check_prerequisites;
use crate::rebalance::FailingNodes;
use crate::reunion::is_off_course;
use crate::side_by_side::{Fit, SideBySide, is_any_on_trial, is_only_running, is_room_borrowed, may_any_fit};
use crate::site_findings::SiteFindings;
use crate::slots::ServiceView;
use crate::steps::Steps;
use crate::target::Target;
use crate::timers::Timers;
use crate::unstable::UnstableSlots;
use crate::volumes;
use alloc::vec::Vec;
use core::cell::OnceCell;
use swarm_model::{Node, SlotResult, Task, UpdateOrder};
use swarm_state::TaskChange;

pub struct Replacer<'v, 'a> {
    view: &'v ServiceView<'a>,
    pub pace: Pace<'v>,
    pub budget: Budget,
    pub placer: Placer<'v, 'a>,
    pub steps: Steps<'a>,
    pub patience: Patience<'v>,
    pub departures: Departures<'v, 'a>,
    failing_nodes: OnceCell<FailingNodes>,
    /// The result is the same for all slots.
    backends: OnceCell<Result<(), Blocked>>,
    absent_nodes: AbsentNodes<'v, 'a>,
    /// Found when a drain or a rebalance first wants to stop a running task.
    unstable: Option<UnstableSlots>,
    is_any_stopping: bool,
    side_by_side: SideBySide<'a>,
    memory: &'v MemoryReports,
    sites: &'v SiteFindings,
}

impl<'v, 'a> Replacer<'v, 'a> {
    pub fn new(view: &'v ServiceView<'a>, timers: &'v Timers, placer: Placer<'v, 'a>) -> Self {
        let pace = Pace::new(view, timers);
        Self {
            view,
            budget: Budget::new(if view.service.spec.mode.is_job() { 0 } else { pace.rules.parallelism }),
            side_by_side: SideBySide::new(timers.memory.task_bytes),
            memory: &timers.memory,
            sites: timers.site_findings(),
            pace,
            placer,
            steps: Steps::default(),
            patience: Patience::new(&timers.copies),
            departures: Departures::new(view),
            failing_nodes: OnceCell::new(),
            backends: OnceCell::new(),
            absent_nodes: AbsentNodes::of(view),
            unstable: None,
            is_any_stopping: view.is_any_stopping(),
        }
    }

    /// Takes the slot's next step. The error says why there is none.
    pub fn advance(&mut self, target: &mut Target<'v, 'a>) -> Result<(), Blocked> {
        if let Some(result) = target.slot.result(self.view.service, target.version) {
            return self.finish(target, result);
        }
        let Some(new) = target.tasks.current else { return self.begin(target) };
        self.stop_superseded(&target.tasks);
        self.stop_lost(target, new);
        if self.is_on_trial(target) && !new.is_held {
            self.watch_beside(target, new);
        }
        match target.tasks.old {
            // The next plan places another new task, on another node.
            old if (old.is_some() || target.awaits_hook)
                && keeps_failing(new)
                && self.placer.node_without_failures(target, new).is_some() =>
            {
                self.stop([new])
            }
            Some((old, Replacement::Evicted)) if !old.is_running() => self.stop([old]),
            _ if target.awaits_hook => self.hold_for_hook(target, new)?,
            Some((old, _)) if new.is_held && self.goes_beside(target) => {
                self.start_beside(target, new, old)?
            }
            Some((old, _)) if new.is_held && self.was_held_only_for_others(target, new, old) => {
                self.departures.check_start(old, new)?;
                self.release(target, new)?
            }
            Some((old, _)) if new.is_held => self.make_way(target, new, old)?,
            None if new.is_held => {
                self.release(target, new).map_err(|blocked| self.with_lack_of_memory(blocked, new))?
            }
            Some((old, why)) if self.pace.has_run_for_monitor(new) => {
                self.absent_nodes.check_stop(old, Successor::Running)?;
                self.departures.check_stop((old, why), new)?;
                if self.goes_beside(target) && self.is_on_trial(target) {
                    self.side_by_side.stop_with_the_others(old);
                } else {
                    self.stop([old]);
                }
            }
            // It does not run, so replacing it takes nothing down.
            None if keeps_failing(new) && target.replaces().is_empty() => {
                self.steps.changes.extend(self.placer.place_elsewhere(target, new));
            }
            _ if !new.is_running() && new.status.has_running_container() => {
                self.absent_nodes.check_start(target)?
            }
            _ => {}
        }
        Ok(())
    }

    /// Stops the lost tasks that `new` makes unnecessary. One whose node is back gets its chance to keep the slot.
    fn stop_lost(&mut self, target: &Target<'v, 'a>, new: &Task) {
        let view = self.view;
        let has_taken_over = (new.is_running() || new.status.is_periodic()) && is_confirmed(view, new);
        for lost in target.tasks.lost.iter().copied() {
            let returning_ms = returning_for_ms(view, lost);
            if !is_kept(view, lost) || (has_taken_over && returning_ms.is_none()) {
                self.stop([lost]);
            } else if let Some(left_ms) = returning_ms.or_else(|| returning_for_ms(view, new)) {
                self.pace.wake_in(left_ms);
            }
        }
    }

    /// Fails while a node with a task of the slot has time left to return.
    fn check_patience(&mut self, target: &Target<'v, 'a>, destination: &Node) -> Result<(), Blocked> {
        let wait = self.patience.wait_in(self.view, target, destination);
        let Some(Wait { blocked, left_ms }) = wait else { return Ok(()) };
        if let Some(left_ms) = left_ms {
            self.pace.wake_in(left_ms);
        }
        Err(blocked)
    }

    /// True if the slot's old task serves, and its successor should start beside it whatever the other slots do.
    fn goes_beside(&self, target: &Target<'v, 'a>) -> bool {
        self.pace.is_side_by_side
            && target.version == self.view.service.version
            && target.old_if(Replacement::Outdated).is_some_and(Task::is_running)
    }

    /// True if the old tasks are kept until the slot's new one is stable. A rollback does not keep them.
    fn is_on_trial(&self, target: &Target<'v, 'a>) -> bool {
        let service = self.view.service;
        self.pace.is_side_by_side
            && target.version == service.version
            && service.update.as_ref().is_some_and(|update| !update.phase.is_rollback())
    }

    fn watch_beside(&mut self, target: &Target<'v, 'a>, new: &Task) {
        let is_stable = self.pace.is_stable(new);
        if new.is_running() || is_stable {
            let old = target.old_if(Replacement::Outdated).filter(|old| old.is_running() && new.is_running());
            self.side_by_side.note_ready(old, is_stable);
        } else {
            self.side_by_side.note_starting();
        }
    }

    fn start_beside(
        &mut self,
        target: &mut Target<'v, 'a>,
        held: &'a Task,
        old: &'a Task,
    ) -> Result<(), Blocked> {
        let has_room = self.placer.fits_beside_others(target, held);
        if !self.is_prepared(held) {
            if has_room {
                self.side_by_side.note_starting();
            }
            return Ok(());
        }
        self.absent_nodes.check_start(target)?;
        match if has_room { self.side_by_side.claim_memory(self.view.state, held) } else { Fit::Never } {
            Fit::Now => {
                self.check_prerequisites(target)?;
                self.departures.check_start(old, held).inspect_err(|_| self.side_by_side.note_starting())?;
                self.steps.changes.push(self.placer.release_beside(target, held)?);
                self.side_by_side.note_starting();
                Ok(())
            }
            Fit::Later => Err(Blocked::new(
                WaitCause::Predecessor,
                Prospect::Soon,
                "waiting for free memory on its node",
            )),
            // Slots that take no replica down go first, and an exit may make room.
            Fit::Never if is_any_on_trial(self.view) || (!has_room && self.is_any_stopping) => Ok(()),
            Fit::Never if has_room && may_any_fit(self.view, held) => Ok(()),
            Fit::Never if has_room && self.moves_for_memory(target, held, old) => Ok(()),
            Fit::Never => self.make_way(target, held, old),
        }
    }

    /// Returns true if another node gets the held task. Only a site that would go down is worth a search.
    fn moves_for_memory(&mut self, target: &Target<'v, 'a>, held: &'a Task, old: &Task) -> bool {
        let short = self.memory.short_nodes().filter(|_| is_only_running(self.view, old));
        let Some(placed) = self.placer.place_with_memory(target, held, short) else { return false };
        self.stop([held]);
        self.steps.changes.push(placed);
        true
    }

    /// No plan can foresee this reason for stopping first, so the wait names it.
    fn with_lack_of_memory(&self, mut blocked: Blocked, held: &Task) -> Blocked {
        if self.pace.is_side_by_side
            && held.status.start.headroom.is_some_and(|headroom| headroom.free_bytes < headroom.task_bytes)
        {
            blocked.reason.push_str(", because the node lacks the free memory for both");
        }
        blocked
    }

    /// Call this after all slots have been visited. It also ends the fallbacks of a rollout that has failed.
    pub fn finish_side_by_side(&mut self, kept: &[&'a Task]) {
        let is_rollback = self.view.service.update.as_ref().is_some_and(|update| update.phase.is_rollback());
        if self.pace.is_side_by_side && is_rollback {
            self.side_by_side.note_rollback(self.view);
        }
        let changes =
            core::mem::take(&mut self.side_by_side).finish(self.view, kept, self.sites.is_withdrawn);
        self.steps.changes.extend(changes);
    }

    /// A move is optional, so it is canceled if it cannot proceed. The next plan then keeps the better task of the slot.
    pub fn advance_move(&mut self, target: &mut Target<'v, 'a>, old: &Task) {
        let view = self.view;
        let is_futile = !old.is_running()
            || target.slot.result(view.service, target.version).is_some()
            || old.moves_to.and_then(|node| view.state.node(&node)).is_none()
            || is_off_course(view, old)
            || self.failing_nodes.get_or_init(|| FailingNodes::of(view)).has_destination_of(old);
        if is_futile || self.advance(target).is_err_and(|blocked| blocked.prospect != Prospect::Soon) {
            self.steps.changes.push(TaskChange::CancelMove(old.id));
        }
    }

    /// Handles a slot whose new task cannot be placed. `earlier` is the slot with the version that it had, because such an update must
    /// not keep it from recovering.
    pub fn fall_back(
        &mut self,
        target: &Target<'v, 'a>,
        prospect: Prospect,
        earlier: Option<Target<'v, 'a>>,
    ) {
        let (view, slot) = (self.view, target.slot);
        if prospect == Prospect::NoMatch
            && let Some(volume) = volumes::own_reservation(view, slot.id, target.version)
        {
            // The volume is only reserved and has no data. Stopping the tasks that reserved it lets the next plan choose any node.
            self.stop(slot.live().filter(|task| !view.is_lost(task) && task.volumes.contains(volume)));
            return;
        }
        let Some(mut earlier) = earlier else {
            self.stop_without_replacement(&target.tasks, prospect);
            return;
        };
        earlier.stage = target.stage;
        if let Err(blocked) = self.advance(&mut earlier)
            && earlier.tasks.current.is_none()
        {
            self.stop_without_replacement(&earlier.tasks, blocked.prospect);
        }
    }

    /// Stops the superseded tasks, and an evicted one unless a node for its replacement is expected soon.
    pub fn stop_without_replacement(&mut self, tasks: &SlotTasks<'a>, prospect: Prospect) {
        self.stop_superseded(tasks);
        if let Some((old, Replacement::Evicted)) = tasks.old
            && prospect != Prospect::Soon
        {
            self.steps.unreplaced.push(old);
        }
    }

    /// Takes those tasks out of `Steps::unreplaced` that may not stop yet.
    pub fn keep_called_tasks(&mut self) {
        let mut unreplaced = core::mem::take(&mut self.steps.unreplaced);
        unreplaced.retain(|task| self.may_drop_unreplaced(task));
        self.steps.unreplaced = unreplaced;
    }

    /// A replica that its drained node keeps anyway is waiting for another node. A note about callers would hide that reason.
    fn may_drop_unreplaced(&mut self, task: &Task) -> bool {
        let node = self.view.state.node(&task.node);
        if node.is_some_and(|node| node.prepares_reboot()) {
            return false;
        }
        let is_kept = node.is_some_and(|node| node.keeps_unreplaced_tasks());
        if is_kept && !self.view.service.spec.mode.is_global() {
            return self.absent_nodes.check_stop(task, Successor::None).is_ok();
        }
        self.may_drop(task)
    }

    /// True if the task may stop without a replacement. Otherwise it is noted as waiting.
    pub fn may_drop(&mut self, task: &Task) -> bool {
        let Err(blocked) = self.absent_nodes.check_stop(task, Successor::None) else { return true };
        self.note_waiting(task, blocked);
        false
    }

    pub fn note_paused_hand_overs(&mut self) {
        let ServiceView { state, now_ms, wanted, surplus, .. } = self.view;
        let tasks = wanted.iter().chain(surplus).flat_map(|slot| &slot.tasks).filter(|task| task.hands_over);
        let ids: Vec<_> = tasks.clone().map(|task| task.id).collect();
        let paused = paused_hand_overs(state, &ids, *now_ms);
        for (task, node) in tasks.filter_map(|task| Some((task, paused.get(&task.id)?))) {
            self.note_waiting(task, wait_for_caller(state, node));
        }
    }

    fn note_waiting(&mut self, task: &Task, blocked: Blocked) {
        let waiting = Waiting::new(blocked, self.view.service.updated_ms);
        self.steps.waiting.push(Waiting { slot: Some(task.slot_id()), task: Some(task.id), ..waiting });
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
        let lost = tasks.lost.iter().filter(|_| result == SlotResult::Completed);
        self.stop(tasks.superseded.iter().chain(lost).copied().chain(old).chain(unstarted));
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
        if self.view.state.is_scheduling_paused() {
            let reason = "scheduling is paused; `swarmctl update --scheduling resume` resumes it";
            return Err(Blocked::new(WaitCause::SchedulingPaused, Prospect::Soon, reason));
        }
        self.check_prerequisites(target)?;
        let goes_beside = self.goes_beside(target);
        if !(goes_beside || self.has_turn(target)) || self.placer.is_exhausted() {
            return Ok(());
        }
        self.absent_nodes.check_start(target)?;
        // A task that has to leave its node and does not run stops at once, so that its attempts count for the next one.
        let idle_evicted = target.old_if(Replacement::Evicted).filter(|old| !old.is_running());
        let stops_first = idle_evicted.is_some() || self.stops_first(target);
        let spot = self.placer.find(target, stops_first)?;
        let is_old_serving = target.tasks.is_old_serving();
        if !is_old_serving {
            self.check_patience(target, spot.node)?;
        }
        let only_gets_image = target.awaits_hook && !target.hosts_hook;
        let awaits_exits = self.is_any_stopping || only_gets_image || !self.has_turn(target);
        if spot.needs_their_room && !stops_first && is_old_serving && awaits_exits {
            // The exit of another task may make room without taking this slot down.
            return Ok(());
        }
        if spot.needs_their_room && goes_beside && is_room_borrowed(self.view) {
            return Err(Blocked::new(
                WaitCause::Predecessor,
                Prospect::Soon,
                "waiting until another update has freed its room",
            ));
        }
        let replaces = target.replaces();
        let waits_for_exit = !replaces.is_empty() && (stops_first || spot.needs_their_room);
        if waits_for_exit && let Some((old, _)) = target.tasks.old {
            // The node is chosen later, so that the slot can stay with its anonymous volumes.
            self.absent_nodes.check_stop(old, Successor::Waiting)?;
        }
        let awaits_peers =
            target.tasks.old.is_some_and(|(old, _)| self.departures.leaves_peers(old, spot.node.id));
        // If it goes beside the old task, the held task's node says whether it has the memory for both.
        let prefers_to_wait = (goes_beside || awaits_peers) && can_hold(self.view.state, spot.node);
        let is_held = waits_for_exit || spot.awaits_volume || target.awaits_hook || prefers_to_wait;
        self.stop_superseded(&target.tasks);
        self.stop(idle_evicted);
        if is_held && !can_hold(self.view.state, spot.node) {
            // A later plan places the new task, after the old one has exited.
            return target.tasks.old.map_or(Ok(()), |(old, _)| self.take_down(target, old));
        }
        self.steps.changes.push(self.placer.place(target, spot.node, &replaces, is_held));
        let stage = match is_old_serving {
            true if !is_held && self.pace.may_overlap() => Stage::Idle,
            true => Stage::Preparing,
            false => Stage::Switching,
        };
        self.budget.set(&mut target.stage, stage);
        if self.is_on_trial(target) && !waits_for_exit {
            self.side_by_side.note_starting();
        }
        Ok(())
    }

    /// Only an idle slot whose old task serves has to wait for its turn, and only if that task may be stopped as a result.
    fn has_turn(&self, target: &Target<'v, 'a>) -> bool {
        target.stage != Stage::Idle
            || !target.tasks.is_old_serving()
            || target.old_if(Replacement::Moving).is_some()
            || target.awaits_hook
            || self.budget.may_begin()
    }

    /// The order of the update rules applies to new versions. A drain or a rebalance starts the new task first, unless the service
    /// says otherwise or both tasks could write to the same files.
    fn stops_first(&self, target: &Target<'v, 'a>) -> bool {
        let spec = &self.view.service.spec;
        match target.tasks.old {
            _ if self.goes_beside(target) => false,
            _ if spec.mode.is_job() || !target.volumes(self.view).is_empty() => true,
            Some((old, Replacement::Evicted | Replacement::Rebalanced)) if old.version == target.version => {
                self.view.moves_stop_first(target.version)
            }
            _ => self.pace.rules.order == UpdateOrder::StopFirst,
        }
    }

    /// The steps run on the held task's node, once the task could start there. So a version that cannot run migrates nothing.
    fn hold_for_hook(&mut self, target: &Target<'v, 'a>, held: &'a Task) -> Result<(), Blocked> {
        volumes::check_not_moving(self.view, held.node, &held.volumes)?;
        self.absent_nodes.check_start(target)?;
        check_prerequisites(self.view.state, self.view.service, self.view.now_ms)?;
        // A release does not wait for the exit of the version before the last, which the steps may not work with.
        let awaits_exits = self.view.service.has_safe_defaults && self.is_any_stopping;
        if self.is_prepared(held) && held.status.data.missing.is_none() && target.hosts_hook && !awaits_exits
        {
            self.steps.prepared_for_hook = Some(held);
        }
        if target.tasks.is_old_serving() { Ok(()) } else { Err(Blocked::by_gate(self.view.service)) }
    }

    /// True if the task would have started beside the old one, but for a hook or a proxy's peers. Those may have left by now.
    fn was_held_only_for_others(&mut self, target: &Target<'v, 'a>, held: &Task, old: &Task) -> bool {
        (target.spec.hook_steps > 0 || (held.node != old.node && self.departures.is_proxy()))
            && !self.stops_first(target)
            && self.placer.fits_beside_others(target, held)
    }

    fn is_prepared(&self, held: &Task) -> bool {
        held.status.is_prepared
            && !self.sites.awaits_report
            && self.view.state.node(&held.node).is_some_and(|node| unavailability(node).is_none())
    }

    /// Stops the old task once the held one could start at once.
    fn make_way(&mut self, target: &mut Target<'v, 'a>, new: &Task, old: &'a Task) -> Result<(), Blocked> {
        volumes::check_not_moving(self.view, new.node, &new.volumes)?;
        self.absent_nodes.check_stop(old, Successor::Waiting)?;
        if self.is_prepared(new) {
            self.placer.check_endpoints(target, &[old])?;
            target.tasks.old.map_or(Ok(()), |old| self.departures.check_stop(old, new))?;
            self.take_down(target, old)?;
        }
        Ok(())
    }

    fn take_down(&mut self, target: &mut Target<'v, 'a>, old: &'a Task) -> Result<(), Blocked> {
        self.absent_nodes.check_stop(old, Successor::Waiting)?;
        // The peers of a proxy that leaves their node finish their updates only after its exit.
        let is_awaited = target.tasks.current.is_some_and(|new| self.departures.leaves_peers(old, new.node));
        if old.is_running() && target.old_if(Replacement::Outdated).is_some() && !is_awaited {
            self.backends.get_or_init(|| check_backends(self.view, self.sites)).clone()?;
        }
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

    /// A task that is held for its hook only pulls its image, and an earlier container has no prerequisites.
    fn check_prerequisites(&self, target: &Target<'v, 'a>) -> Result<(), Blocked> {
        let service = self.view.service;
        if target.awaits_hook || service.container_of(target.version) != service.container() {
            return Ok(());
        }
        check_prerequisites(self.view.state, service, self.view.now_ms)
    }

    fn release(&mut self, target: &Target<'v, 'a>, held: &Task) -> Result<(), Blocked> {
        self.absent_nodes.check_start(target)?;
        self.check_prerequisites(target)?;
        self.steps.changes.push(self.placer.release(target, held)?);
        if self.is_on_trial(target) {
            self.side_by_side.note_starting();
        }
        Ok(())
    }

    fn stop_superseded(&mut self, tasks: &SlotTasks<'a>) {
        let mut unused = tasks.superseded.clone();
        unused.retain(|task| !self.departures.is_behind_redundant_proxy(task));
        self.stop(unused);
    }

    fn stop(&mut self, tasks: impl IntoIterator<Item = &'a Task>) {
        self.steps.changes.extend(tasks.into_iter().map(|task| TaskChange::Stop(task.id)));
    }
}
