//! Chooses the slots that may have a container before it has passed its gates: one that holds a task for the hook, and the canaries.
//!
//! No record names them. The choice follows from the slots' tasks, and prefers those that have been chosen before.

use crate::classify::is_evicted;
use crate::obstacle::unavailability;
use crate::slots::{ServiceView, SlotView};
use crate::volumes;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use swarm_model::{SlotId, Task};

/// How well a slot suits as a canary, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    IsCanary,
    /// It has a held task, so its old one may have stopped already.
    Holds,
    /// The slot's canary has failed or ended.
    WasCanary,
    Serves,
    /// The slot's task is down, or its node takes no new one.
    IsDown,
    IsNew,
    /// The node that holds its volume takes no task.
    IsStranded,
}

impl Claim {
    fn of(view: &ServiceView<'_>, slot: &SlotView<'_>) -> Self {
        let service = view.service;
        let is_gated = |version| !service.gates.has_passed(service.container_of(version));
        let is_available =
            |task: &Task| view.state.node(&task.node).is_some_and(|node| unavailability(node).is_none());
        match &slot.record {
            _ if slot.live().any(|task| service.is_canary(task)) => Self::IsCanary,
            _ if slot.live().any(|task| is_gated(task.version) && !view.is_lost(task)) => Self::Holds,
            Some(record) if is_gated(record.version) || record.failure.is_some() => Self::WasCanary,
            Some(_) if slot.live().any(|task| task.is_running() && is_available(task)) => Self::Serves,
            _ if is_stranded(view, slot) => Self::IsStranded,
            Some(_) => Self::IsDown,
            None => Self::IsNew,
        }
    }
}

fn is_stranded(view: &ServiceView<'_>, slot: &SlotView<'_>) -> bool {
    let home = volumes::home(view, slot.id, view.service.version);
    !home.is_ok_and(|home| home.is_none_or(|home| !home.is_binding || unavailability(home.node).is_none()))
}

/// The slots that may run an unpromoted container. A canary remains one even beyond the limit, so that it is not replaced twice.
pub fn canaries(view: &ServiceView<'_>) -> BTreeSet<SlotId> {
    let service = view.service;
    if service.gates.awaiting_promotion.is_empty() {
        return BTreeSet::new();
    }
    // One slot keeps the stable version. A canary of a global service counts while its node is lost.
    let limit = (service.spec.canaries as usize).min(view.wanted.len().saturating_sub(1));
    let elsewhere = view.surplus.iter().filter(|slot| Claim::of(view, slot) == Claim::IsCanary).count();
    let room = if service.awaits_promotion() { limit.saturating_sub(elsewhere) } else { 0 };
    let mut claims: Vec<_> = view.wanted.iter().map(|slot| (Claim::of(view, slot), slot.id)).collect();
    claims.sort_unstable();
    let chosen =
        claims.into_iter().enumerate().filter(|(rank, (claim, _))| *rank < room || *claim == Claim::IsCanary);
    chosen.map(|(_, (_, id))| id).collect()
}

/// The slot that holds a task of the current version while its hook is due. `has_other_version` is true for a slot that could get a task
/// of another version.
pub fn hook_slot<'v, 'a>(
    view: &'v ServiceView<'a>,
    has_other_version: impl Fn(&SlotView<'a>) -> bool,
) -> Option<SlotId> {
    let service = view.service;
    if !service.awaits_hook() {
        return None;
    }
    let rank = |slot: &'v SlotView<'a>| {
        let needs_task = !slot.live().any(|task| can_stay(view, task)) && has_other_version(slot);
        let holds_task = slot.live().any(|task| task.version == service.version && !view.is_lost(task));
        (needs_task, !holds_task, Claim::of(view, slot), slot.id)
    };
    let (needs_task, _, _, slot) = view.wanted.iter().map(rank).min()?;
    // A step needs the held task only to begin, so a slot that has lost its old task does not wait for a running one.
    let is_needed = !is_step_running(view) && service.hook_failure().is_none() && !service.awaits_start();
    (is_needed || !needs_task).then_some(slot)
}

/// True for a live task that has been started, and need not leave its node.
pub fn can_stay(view: &ServiceView<'_>, task: &Task) -> bool {
    !task.is_held && !view.is_lost(task) && !is_evicted(view, task, task.version)
}

/// True while the current hook waits for a step, or a step of an earlier one has not exited.
pub fn is_step_running(view: &ServiceView<'_>) -> bool {
    let (state, service) = (view.state, view.service);
    let hook = service.current_hook().filter(|_| service.hook_failure().is_none());
    let job = hook.and_then(|hook| state.service(hook.jobs.last()?));
    job.is_some_and(|job| job.runs.open().is_some())
        || state.step_tasks(service).any(|task| !view.is_lost(task))
}
