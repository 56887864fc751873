//! Decides which version a slot should have. That is the service's current one, unless a gate holds the slot back, a rollout is paused or
//! a volume is moving.

use crate::gate;
use crate::obstacle::mismatch;
use crate::slots::{ServiceView, SlotView};
use alloc::collections::BTreeSet;
use core::cell::OnceCell;
use swarm_model::{Revision, Service, SlotId, UpdatePhase};

pub struct SlotVersions<'v, 'a> {
    view: &'v ServiceView<'a>,
    canaries: BTreeSet<SlotId>,
    hook_slot: Option<SlotId>,
    /// While the hook runs, each slot that serves may hold a task, so that its node gets the image.
    is_side_by_side: bool,
    /// The versions that slots have. Collected when a slot is first held back.
    in_slots: OnceCell<BTreeSet<Revision>>,
}

impl<'v, 'a> SlotVersions<'v, 'a> {
    pub fn of(view: &'v ServiceView<'a>, is_side_by_side: bool) -> Self {
        let versions = Self {
            view,
            canaries: gate::canaries(view),
            hook_slot: None,
            is_side_by_side: false,
            in_slots: OnceCell::new(),
        };
        let can_get_task = |slot: &SlotView<'a>| {
            versions.held_back(slot).is_some_and(|version| slot.result(view.service, version).is_none())
        };
        Self { hook_slot: gate::hook_slot(view, can_get_task), is_side_by_side, ..versions }
    }

    pub fn hosts_hook(&self, slot: &SlotView<'_>) -> bool {
        self.hook_slot == Some(slot.id)
    }

    /// `None` if the slot may not have the current version, and there is no other.
    pub fn wanted(&self, slot: &SlotView<'a>) -> Option<Revision> {
        let version = without_gates(self.view, slot);
        if self.admits(slot, version) { Some(version) } else { self.held_back(slot) }
    }

    /// The version with which a slot recovers while the wanted one has no node.
    pub fn fallback(&self, slot: &SlotView<'a>) -> Option<Revision> {
        before_update(self.view, slot).filter(|version| self.admits(slot, *version))
    }

    /// The rule of both gates (O11, O12). `apply` checks it again.
    fn admits(&self, slot: &SlotView<'_>, version: Revision) -> bool {
        let (service, container) = (self.view.service, self.view.service.container_of(version));
        if service.gates.awaiting_hook.contains(&container) {
            let serves = || slot.live().any(|task| task.is_running() && gate::can_stay(self.view, task));
            version == service.version && (self.hosts_hook(slot) || (self.is_side_by_side && serves()))
        } else {
            !service.gates.awaiting_promotion.contains(&container) || self.canaries.contains(&slot.id)
        }
    }

    /// The slot's own version, else the stable one, else the latest one that other slots run.
    fn held_back(&self, slot: &SlotView<'a>) -> Option<Revision> {
        let (view, service) = (self.view, self.view.service);
        let node = slot.id.node().and_then(|node| view.state.node(&node));
        let suits_node = |version: &Revision| {
            node.zip(service.spec_of(*version))
                .is_none_or(|(node, spec)| mismatch(view.state, spec, node).is_none())
        };
        let in_slots = self.in_slots.get_or_init(|| {
            view.wanted.iter().filter_map(|slot| Some(slot.record.as_ref()?.version)).collect()
        });
        let in_slots = in_slots.iter().rev().copied().filter(|version| can_start(view, *version));
        let others = stable(view).into_iter().chain(in_slots).chain([service.version]);
        earlier(view, slot)
            .into_iter()
            .chain(others.filter(suits_node))
            .find(|version| self.admits(slot, *version))
    }
}

fn without_gates(view: &ServiceView<'_>, slot: &SlotView<'_>) -> Revision {
    let (service, earlier) = (view.service, earlier(view, slot));
    if let Some(version) = earlier.and_then(|earlier| during_move(view, slot, earlier)) {
        return version;
    }
    let kept = || earlier.or_else(|| stable(view).filter(|_| has_not_run(slot)));
    if service.is_paused() { kept().unwrap_or(service.version) } else { service.version }
}

/// `None` in a rollback, where the earlier version is the bad one.
fn before_update(view: &ServiceView<'_>, slot: &SlotView<'_>) -> Option<Revision> {
    let service = view.service;
    // A move that is aborted or returns leaves a slot with the placement rules that only its target met.
    let has_volumes = slot.record.is_some() && !service.spec.local_volumes.is_empty();
    let with_old_rules =
        || version_with_old_rules(service).filter(|version| has_volumes && can_start(view, *version));
    match service.update.as_ref()?.phase {
        UpdatePhase::Updating | UpdatePhase::Paused => earlier(view, slot).or_else(with_old_rules),
        _ => None,
    }
}

/// The stable version, while an unfinished update has changed nothing in its container.
pub fn version_with_old_rules(service: &Service) -> Option<Revision> {
    let is_update = service.update.as_ref().is_some_and(|update| !update.phase.is_rollback());
    service
        .stable_version()
        .filter(|stable| is_update && service.container_of(*stable) == service.container())
}

/// The earlier version that a slot has, if it can still run.
fn earlier(view: &ServiceView<'_>, slot: &SlotView<'_>) -> Option<Revision> {
    let version = slot.record.as_ref()?.version;
    let can_run = || slot.live().any(|task| task.version == version) || can_start(view, version);
    (version != view.service.version && can_run()).then_some(version)
}

fn stable(view: &ServiceView<'_>) -> Option<Revision> {
    view.service.stable_version().filter(|version| can_start(view, *version))
}

fn can_start(view: &ServiceView<'_>, version: Revision) -> bool {
    view.service.spec_of(version).is_some_and(|spec| view.state.has_attachments(spec))
}

/// True if the slot is new, or has failed the rollout without a container. The current version has not touched its data then.
fn has_not_run(slot: &SlotView<'_>) -> bool {
    let Some(record) = &slot.record else { return true };
    let failed = record.failure.as_ref().map(|failure| failure.task);
    slot.live().any(|task| Some(task.id) == failed && !task.status.has_had_container())
}

/// A rollout skips a slot until its move has ended, because no old task would be left to keep if the new version failed. The exception
/// is a new version whose placement rules ask for the move. `None` if the slot does not move.
fn during_move(view: &ServiceView<'_>, slot: &SlotView<'_>, earlier: Revision) -> Option<Revision> {
    let (state, service, number) = (view.state, view.service, slot.id.number());
    let volumes = service.volumes_of(earlier, number);
    let mut homes = volumes.iter().filter_map(|name| state.volume_for(service, number, name));
    let target = homes
        .find_map(|home| state.move_target(home.node, &home.name))
        .or_else(|| Some(state.move_watching(service.id, number)?.to))?;
    let can_run_there = mismatch(state, service.spec_of(earlier)?, state.node(&target)?).is_none();
    Some(if can_run_there { earlier } else { service.version })
}
