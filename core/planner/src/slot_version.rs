//! Decides which version a slot should have. That is the service's current one, unless a rollout is paused or a volume is moving.

use crate::obstacle::mismatch;
use crate::slots::{ServiceView, SlotView};
use swarm_model::{Revision, Service, UpdatePhase};

pub fn wanted(view: &ServiceView<'_>, slot: &SlotView<'_>) -> Revision {
    let (service, earlier) = (view.service, earlier(view, slot));
    if let Some(version) = earlier.and_then(|earlier| during_move(view, slot, earlier)) {
        return version;
    }
    let kept = || earlier.or_else(|| stable(view).filter(|_| has_not_run(slot)));
    if service.is_paused() { kept().unwrap_or(service.version) } else { service.version }
}

/// The version with which a slot recovers while the current one has no node. In a rollback, the earlier version is the bad one.
pub fn fallback(view: &ServiceView<'_>, slot: &SlotView<'_>) -> Option<Revision> {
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
