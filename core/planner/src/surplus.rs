//! Stops the tasks in slots that a service should not have.

use crate::budget::Budget;
use crate::classify::is_evicted;
use crate::obstacle::{Prospect, WaitCause, Waiting};
use crate::pace::has_been_tried;
use crate::replace::Replacer;
use crate::slots::{ServiceView, SlotView};
use crate::status::SlotStatus;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use swarm_model::{ServiceMode, Task};
use swarm_state::TaskChange;

/// One task of each slot that an update scales away. They stay until the new version is stable, unless it needs their room while
/// other tasks serve.
pub fn kept_as_fallback<'a>(view: &ServiceView<'a>, replacer: &Replacer<'_, 'a>) -> Vec<&'a Task> {
    let Replacer { pace, steps, .. } = replacer;
    if !pace.is_side_by_side || !view.is_scaled_down_by_update() {
        return Vec::new();
    }
    let is_stable = steps.statuses.iter().all(|status| matches!(status, SlotStatus::Stable));
    let serves = |task: &&Task| task.is_running() && !view.is_lost(task) && !cannot_stay(view, task);
    let needs_room =
        |waiting: &Waiting| waiting.prospect == Prospect::NoRoom && waiting.cause != WaitCause::NameOrPort;
    let makes_room = steps.waiting.iter().any(needs_room)
        && view.wanted.iter().flat_map(SlotView::live).any(|task| serves(&task));
    if is_stable || makes_room {
        return Vec::new();
    }
    let not_begun = view.surplus.iter().filter(|slot| !view.has_begun(slot));
    not_begun.filter_map(|slot| slot.live().filter(serves).min_by_key(|task| task.created_ms)).collect()
}

pub fn remove<'a>(view: &ServiceView<'a>, replacer: &mut Replacer<'_, 'a>, kept: &[&Task]) {
    let kept = BTreeMap::from_iter(kept.iter().map(|task| (task.slot_id(), task.id)));
    let is_extra = |task: &&Task| kept.get(&task.slot_id()).is_some_and(|id| *id != task.id);
    replacer.steps.changes.extend(view.surplus.iter().flat_map(SlotView::live).filter(is_extra).map(stop));
    let recorded = view.surplus.iter().filter(|slot| slot.record.is_some() && !kept.contains_key(&slot.id));
    let Replacer { budget, steps, .. } = replacer;
    match view.service.spec.mode {
        ServiceMode::Replicated { replicas: 0 } => steps.changes.extend(recorded.map(remove_slot)),
        ServiceMode::Replicated { .. } => {
            let unused = recorded.filter(|slot| slot.live().all(|task| replacer.may_drop(task)));
            let removals: Vec<_> = unused.map(remove_slot).collect();
            replacer.steps.changes.extend(removals);
        }
        ServiceMode::ReplicatedJob { completions, .. } => {
            let scaled_away = recorded.filter(|slot| slot.id.number() > completions && slot.tasks.is_empty());
            steps.changes.extend(stop_runs(view).into_iter().chain(scaled_away.map(remove_slot)));
        }
        ServiceMode::GlobalJob => steps.changes.extend(stop_runs(view)),
        ServiceMode::Global => steps.unreplaced.extend(on_excluded_nodes(view, budget)),
    }
}

/// Counts the tasks of a global service that are still starting on nodes that the current version excludes.
pub fn count_starting(view: &ServiceView<'_>, budget: &mut Budget) {
    let on_nodes = view.surplus.iter().filter(|slot| slot.id.node().is_some());
    let is_starting = |task: &&Task| !task.is_running() && !has_been_tried(task) && !view.is_lost(task);
    for _ in on_nodes.flat_map(SlotView::live).filter(is_starting).filter(|task| !cannot_stay(view, task)) {
        budget.count_stop();
    }
}

fn stop(task: &Task) -> TaskChange {
    TaskChange::Stop(task.id)
}

fn remove_slot(slot: &SlotView<'_>) -> TaskChange {
    TaskChange::RemoveSlot(slot.id.number())
}

/// Stops the surplus tasks of a job. A run of the current version that has begun continues.
fn stop_runs(view: &ServiceView<'_>) -> Vec<TaskChange> {
    let has_to_stop = |task: &&Task| task.version != view.service.version || cannot_stay(view, task);
    view.surplus.iter().flat_map(SlotView::live).filter(has_to_stop).map(stop).collect()
}

fn cannot_stay(view: &ServiceView<'_>, task: &Task) -> bool {
    task.is_held || is_evicted(view, task, task.version)
}

/// A lost node that suits a global service keeps its task for its return. Tasks on nodes that only the current version excludes stop
/// after that version's rollout has succeeded, within the budget.
fn on_excluded_nodes<'a>(view: &ServiceView<'a>, budget: &mut Budget) -> Vec<&'a Task> {
    let is_excluded = |slot: &&SlotView<'_>| {
        slot.id.node().and_then(|node| view.state.node(&node)).is_none_or(|node| !view.suits(node))
    };
    let tasks = || view.surplus.iter().filter(is_excluded).flat_map(|slot| slot.tasks.iter().copied());
    // Tasks that are stopping already use up the budget.
    for _ in tasks().filter(|task| !task.wanted && !view.is_lost(task)) {
        budget.count_stop();
    }
    let has_succeeded = !view.service.is_in_update() && !view.service.is_paused();
    let mut to_stop = Vec::new();
    for task in tasks().filter(|task| task.wanted) {
        if cannot_stay(view, task) || (has_succeeded && view.is_lost(task)) {
            to_stop.push(task);
        } else if has_succeeded && budget.may_take_down() {
            budget.count_stop();
            to_stop.push(task);
        }
    }
    to_stop
}
