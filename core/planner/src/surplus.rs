//! Stops the tasks in slots that a service should not have.

use crate::budget::Budget;
use crate::classify::is_evicted;
use crate::slots::{ServiceView, SlotView};
use alloc::vec::Vec;
use swarm_model::{ServiceMode, Task};
use swarm_state::TaskChange;

pub fn remove(view: &ServiceView<'_>, budget: &mut Budget) -> Vec<TaskChange> {
    let (service, slots) = (view.service, view.surplus.iter());
    let stop = |task: &Task| TaskChange::Stop(task.id);
    let remove = |slot: &SlotView<'_>| TaskChange::RemoveSlot(slot.id.number());
    match service.spec.mode {
        ServiceMode::Replicated { .. } => slots.filter(|slot| slot.record.is_some()).map(remove).collect(),
        // A run that has begun continues.
        ServiceMode::ReplicatedJob { .. } | ServiceMode::GlobalJob => {
            let has_to_stop = |task: &&Task| task.version != service.version || cannot_stay(view, task);
            let is_scaled_away = |slot: &&SlotView<'_>| {
                matches!(service.spec.mode, ServiceMode::ReplicatedJob { completions, .. } if slot.id.number() > completions)
                    && slot.record.is_some()
                    && slot.tasks.is_empty()
            };
            let removed = slots.clone().filter(is_scaled_away).map(remove);
            slots.flat_map(SlotView::live).filter(has_to_stop).map(stop).chain(removed).collect()
        }
        ServiceMode::Global => on_excluded_nodes(view, budget).into_iter().map(stop).collect(),
    }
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
