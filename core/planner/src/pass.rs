//! Visits all slots of a service in the order of their urgency, and collects their steps, statuses and obstacles.

use crate::adopt::adoptable;
use crate::budget::Stage;
use crate::classify::{Replacement, SlotTasks};
use crate::load::Loads;
use crate::obstacle::{Blocked, Prospect, WaitCause, Waiting};
use crate::place::Placer;
use crate::replace::Replacer;
use crate::slot_version::SlotVersions;
use crate::slots::{ServiceView, SlotView};
use crate::status::{SlotStatus, has_usable_node};
use crate::steps::Steps;
use crate::surplus;
use crate::target::Target;
use crate::timers::Timers;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use swarm_model::{Task, TaskId};
use swarm_state::TaskChange;

pub struct Pass<'v, 'a> {
    view: &'v ServiceView<'a>,
    versions: SlotVersions<'v, 'a>,
    adopted: BTreeSet<TaskId>,
    replacer: Replacer<'v, 'a>,
}

impl<'v, 'a> Pass<'v, 'a> {
    pub fn run(
        view: &'v ServiceView<'a>,
        timers: &'v Timers,
        random: &'v mut dyn FnMut() -> [u8; 16],
    ) -> Steps<'a> {
        let mut loads = Loads::new(view);
        let adopted = adoptable(view, &mut loads);
        let mut replacer = Replacer::new(view, timers, Placer::new(view, loads, &timers.copies, random));
        replacer.steps.changes.extend(adopted.iter().copied().map(TaskChange::Adopt));
        if view.service.is_in_update() {
            surplus::count_starting(view, &mut replacer.budget);
        }
        let versions = SlotVersions::of(view, replacer.pace.is_side_by_side);
        let mut pass = Self { view, versions, adopted, replacer };
        let mut targets: Vec<_> = view.wanted.iter().filter_map(|slot| pass.first_target(slot)).collect();
        // Slots that are down come first: they use up the budget before a running task is touched. Drains come before updates.
        targets.sort_by_key(|target| match target.tasks.old {
            Some((old, Replacement::Outdated | Replacement::Rebalanced)) if old.is_running() => 2,
            Some((old, _)) if old.is_running() => 1,
            _ => 0,
        });
        targets.into_iter().for_each(|target| pass.advance_slot(target));
        let kept = surplus::kept_as_fallback(view, &pass.replacer);
        pass.replacer.finish_side_by_side(&kept);
        surplus::remove(view, &mut pass.replacer, &kept);
        pass.replacer.keep_called_tasks();
        pass.replacer.note_paused_hand_overs();
        pass.note_missing_nodes();
        // A failure still counts when the node of a global slot is lost or drained afterward.
        let failed = view.surplus.iter().filter(|slot| slot.id.node().is_some() && has_failed(view, slot));
        let Replacer { mut steps, pace, patience, departures, .. } = pass.replacer;
        steps.statuses.extend(failed.map(|_| SlotStatus::Failed));
        Steps {
            due_in_ms: pace.due_in_ms,
            wanted_paths: patience.wanted_paths,
            awaited: departures.awaited(),
            ..steps
        }
    }

    fn first_target(&mut self, slot: &'v SlotView<'a>) -> Option<Target<'v, 'a>> {
        let Some(version) = self.versions.wanted(slot) else {
            self.wait_at_gate(slot);
            return None;
        };
        let mut target = Target::new(self.view, slot, version, &self.adopted)?;
        target.hosts_hook = self.versions.hosts_hook(slot);
        // A hook can take an hour, and a stable task may never recover. Neither must hold up the other slots.
        if !target.awaits_hook {
            let accepts_failure = has_failed(self.view, slot) || self.is_held_back(&target);
            let stage = Stage::of(&target.tasks, accepts_failure, &mut self.replacer.pace);
            self.replacer.budget.set(&mut target.stage, stage);
        }
        Some(target)
    }

    fn is_held_back(&self, target: &Target<'v, 'a>) -> bool {
        self.view.service.is_gated() && target.version != self.view.service.version
    }

    /// Handles a slot that may not have the current version, and has no other one.
    fn wait_at_gate(&mut self, slot: &SlotView<'a>) {
        let mut tasks = SlotTasks::classify(self.view, slot, self.view.service.version, &self.adopted);
        tasks.superseded.extend(tasks.current.take());
        self.replacer.stop_without_replacement(&tasks, Prospect::NoRoom);
        self.note_waiting(slot, None, Blocked::by_gate(self.view.service));
        self.replacer.steps.statuses.push(status_at_gate(self.view, slot));
    }

    fn advance_slot(&mut self, mut target: Target<'v, 'a>) {
        let (view, slot) = (self.view, target.slot);
        let blocked = if let Some(old) = target.old_if(Replacement::Rebalanced) {
            self.replacer.advance_move(&mut target, old);
            None
        } else {
            self.replacer.advance(&mut target).err()
        };
        let status = self.status(&target, blocked.as_ref());
        self.replacer.steps.statuses.push(status);
        let Some(blocked) = blocked else { return };
        let has_no_task = target.tasks.current.is_none();
        if has_no_task && blocked.cause != WaitCause::GaveUp && !blocked.cause.is_delay() {
            let earlier = self.versions.fallback(slot).filter(|version| *version != target.version);
            let earlier = earlier.and_then(|version| Target::new(view, slot, version, &self.adopted));
            self.replacer.fall_back(&target, blocked.prospect, earlier);
        }
        // Nothing is missing while a paused node keeps its task of a global service.
        let is_kept = slot.id.node().is_some()
            && target.tasks.is_old_serving()
            && !has_usable_node(view, &target.tasks);
        if !is_kept {
            self.note_waiting(slot, target.tasks.current, blocked);
        }
    }

    /// The status only matters while the current version has to prove that it is stable.
    fn status(&mut self, target: &Target<'v, 'a>, blocked: Option<&Blocked>) -> SlotStatus {
        let service = self.view.service;
        if self.is_held_back(target) {
            status_at_gate(self.view, target.slot)
        } else if target.version == service.version && (service.is_in_update() || !service.is_good) {
            SlotStatus::of(self.view, target.slot, &target.tasks, blocked, &mut self.replacer.pace)
        } else {
            SlotStatus::Open(0)
        }
    }

    /// Records why a global service or job is pending, if no node can run it and its version has never run.
    fn note_missing_nodes(&mut self) {
        let service = self.view.service;
        if self.view.wanted.is_empty()
            && service.spec.mode.is_global()
            && (!service.is_good || service.is_in_update())
        {
            let blocked = self.replacer.placer.why_none();
            self.replacer.steps.waiting.push(Waiting::new(blocked.clone(), service.updated_ms));
            self.replacer.steps.statuses.push(SlotStatus::Skipped(blocked));
        }
    }

    fn note_waiting(&mut self, slot: &SlotView<'_>, held: Option<&Task>, blocked: Blocked) {
        let waiting = Waiting::new(blocked, self.view.empty_since(slot));
        self.replacer.steps.waiting.push(Waiting {
            slot: Some(slot.id),
            task: held.map(|task| task.id),
            ..waiting
        });
    }
}

/// True if the slot has failed the open rollout.
fn has_failed(view: &ServiceView<'_>, slot: &SlotView<'_>) -> bool {
    view.service.is_in_update() && slot.has_failed_rollout()
}

fn status_at_gate(view: &ServiceView<'_>, slot: &SlotView<'_>) -> SlotStatus {
    if has_failed(view, slot) { SlotStatus::Failed } else { SlotStatus::HeldBack }
}
