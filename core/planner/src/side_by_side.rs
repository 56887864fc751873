//! Keeps track of a rollout whose new tasks all start beside the old ones. `replace` takes the steps in each slot.
//!
//! place, held → its node has the image and the memory → release → all run, and the old tasks are the fallback → all are stable → stop the
//! old tasks. So a failure at any point before the last leaves the old version running.

use crate::presence::HICCUP_MS;
use crate::slots::{ServiceView, SlotView};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use swarm_model::{NodeId, Service, Task, TaskId};
use swarm_state::{State, TaskChange};

/// Whether a held task can run beside its predecessor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fit {
    Now,
    /// Once other tasks have exited.
    Later,
    Never,
}

#[derive(Default)]
pub struct SideBySide<'a> {
    /// Some new task has yet to become ready.
    is_any_starting: bool,
    is_any_watched: bool,
    /// The old tasks whose successors are ready.
    relieved: BTreeSet<TaskId>,
    /// Those whose successors are stable too.
    dispensable: Vec<&'a Task>,
    /// The memory that tasks beside their predecessors need on each node, including those that this plan releases.
    claimed_bytes: BTreeMap<NodeId, u64>,
    /// The most that a task of the service uses on any node.
    task_bytes: u64,
}

impl<'a> SideBySide<'a> {
    pub fn new(task_bytes: u64) -> Self {
        Self { task_bytes, ..Self::default() }
    }

    /// Call this for a new task that gets its image, or whose container is not ready.
    pub fn note_starting(&mut self) {
        self.is_any_starting = true;
    }

    /// Call this for a new task that is ready. `old` is the task that it replaces, if that still serves.
    pub fn note_ready(&mut self, old: Option<&'a Task>, is_stable: bool) {
        self.is_any_watched |= !is_stable;
        self.relieved.extend(old.map(|old| old.id));
    }

    /// Call this in a rollback. The version that it replaces then gets connections only while the stable one cannot take them.
    pub fn note_rollback(&mut self, view: &ServiceView<'a>) {
        self.relieved.extend(rejected_tasks(view).map(|task| task.id));
    }

    pub fn stop_with_the_others(&mut self, old: &'a Task) {
        self.dispensable.push(old);
    }

    /// Counts the task on its node if it fits now. A node that has not measured its memory has enough.
    pub fn claim_memory(&mut self, state: &State, held: &Task) -> Fit {
        let Some(headroom) = held.status.start.headroom else { return Fit::Now };
        let claimed = self.claimed_bytes.entry(held.node).or_insert_with(|| claimed_on(state, held.node));
        if claimed.saturating_add(self.task_bytes) <= headroom.free_bytes {
            *claimed += self.task_bytes;
            Fit::Now
        } else if self.task_bytes <= headroom.free_bytes {
            Fit::Later
        } else {
            Fit::Never
        }
    }

    /// Call this after all slots have been visited. `kept`: the tasks that the update scales away once it has succeeded.
    /// `is_withdrawn`: the new tasks are the fallback instead.
    pub fn finish(self, view: &ServiceView<'a>, kept: &[&'a Task], is_withdrawn: bool) -> Vec<TaskChange> {
        let is_settled = !self.is_any_starting && !self.is_any_watched;
        let stopped = BTreeSet::from_iter(self.dispensable.iter().filter(|_| is_settled).map(|task| task.id));
        let has_switched = !is_withdrawn && !self.is_any_starting && !self.relieved.is_empty();
        let tasks = view.wanted.iter().flat_map(SlotView::live).filter(|task| !stopped.contains(&task.id));
        let is_new = |task: &Task| task.version == view.service.version && task.is_running();
        let is_behind = |task: &Task| {
            (has_switched && self.relieved.contains(&task.id)) || (is_withdrawn && is_new(task))
        };
        let wanted = tasks.map(|task| (task, is_behind(task)));
        let surplus = kept.iter().map(|task| (*task, has_switched));
        let changed = wanted.chain(surplus).filter(|(task, is_fallback)| task.is_fallback != *is_fallback);
        let fallbacks = changed.map(|(task, is_fallback)| TaskChange::SetFallback(task.id, is_fallback));
        fallbacks.chain(stopped.iter().copied().map(TaskChange::Stop)).collect()
    }
}

/// True if a task of the current version runs or starts beside an old one. That tests the version without taking a replica down.
pub fn is_any_on_trial(view: &ServiceView<'_>) -> bool {
    let is_current = |task: &Task| task.version == view.service.version;
    view.wanted.iter().any(|slot| {
        slot.live().any(|task| is_current(task) && !task.is_held && !view.is_lost(task))
            && slot.live().any(|task| !is_current(task) && task.is_running())
    })
}

/// `Some` if the last task that served was lost with its node during the update: the time that is left for the node to return, or for a
/// new task to become ready. After that, the stable version is the surer way back to a working site, unless the update has changed
/// where it may run.
pub fn trial_left_ms(view: &ServiceView<'_>) -> Option<u64> {
    let service = view.service;
    let is_new = |task: &Task| task.version == service.version;
    let mut live = view.wanted.iter().chain(&view.surplus).flat_map(SlotView::live);
    if live.any(|task| task.is_running() && (is_new(task) || !view.is_lost(task)))
        || service.previous.as_ref()?.spec.placement != service.spec.placement
    {
        return None;
    }
    let since_ms = view.wanted.iter().filter_map(|slot| unproven_since_ms(view, slot)).min()?;
    Some(HICCUP_MS.saturating_sub(view.now_ms.abs_diff(since_ms)))
}

/// Since when the slot has had a new container, and an old task that was lost during the update.
fn unproven_since_ms(view: &ServiceView<'_>, slot: &SlotView<'_>) -> Option<u64> {
    let (new, old): (Vec<&Task>, _) = slot.live().partition(|task| task.version == view.service.version);
    let started = new.iter().filter(|task| task.status.has_had_container());
    let started_ms = started.map(|task| task.status.since_ms).min()?;
    let old = old.iter().filter(|task| task.is_running());
    let lost_ms = old.filter_map(|task| Some(view.state.node(&task.node)?.last_absence?.began_ms)).max()?;
    (lost_ms >= view.service.update.as_ref()?.started_ms).then_some(lost_ms.max(started_ms))
}

/// The tasks that a rollback replaces, in the slots whose stable task serves.
fn rejected_tasks<'a>(view: &ServiceView<'a>) -> impl Iterator<Item = &'a Task> {
    let is_stable = |task: &Task| task.version == view.service.version;
    let serves = move |task: &Task| is_stable(task) && task.is_running() && !view.is_lost(task);
    let slots = view.wanted.iter().filter(move |slot| slot.live().any(serves));
    slots.flat_map(SlotView::live).filter(move |task| !is_stable(task))
}

/// True if the site is down once this task stops.
pub fn is_only_running(view: &ServiceView<'_>, old: &Task) -> bool {
    let mut live = view.wanted.iter().chain(&view.surplus).flat_map(SlotView::live);
    !live.any(|task| task.id != old.id && task.is_running() && !view.is_lost(task))
}

/// True if a held task of another slot may yet start beside its predecessor.
pub fn may_any_fit(view: &ServiceView<'_>, short: &Task) -> bool {
    let needed = view.wanted.iter().flat_map(SlotView::live).map(task_bytes).max().unwrap_or_default();
    let may_fit =
        |task: &Task| task.status.start.headroom.is_none_or(|headroom| needed <= headroom.free_bytes);
    view.wanted.iter().filter(|slot| slot.id != short.slot_id()).any(|slot| {
        slot.live()
            .any(|task| task.is_held && task.version == short.version && !view.is_lost(task) && may_fit(task))
            && slot.live().any(Task::is_running)
    })
}

/// True if another service has a second task with reservations in some slot, and will soon give that room back.
pub fn is_room_borrowed(view: &ServiceView<'_>) -> bool {
    let state = view.state;
    let is_borrower = |service: &&Service| {
        service.id != view.service.id && service.has_safe_defaults && !service.spec.reserved.is_none()
    };
    let borrows = |service: &Service, task: &Task| {
        let is_under_way =
            service.is_in_update() && !service.is_gated() && !(task.is_held && task.status.is_prepared);
        (task.is_stopping() || (is_under_way && task.is_live() && has_predecessor(state, task)))
            && !view.is_lost(task)
    };
    !view.service.spec.reserved.is_none()
        && state
            .services()
            .filter(is_borrower)
            .any(|service| state.tasks_of(&service.id).any(|task| borrows(service, task)))
}

fn has_predecessor(state: &State, task: &Task) -> bool {
    let mut others = state.tasks_in(&task.service, task.slot_id());
    others.any(|other| other.created_ms < task.created_ms && other.status.has_running_container())
}

fn task_bytes(task: &Task) -> u64 {
    task.status.start.headroom.map_or(0, |headroom| headroom.task_bytes)
}

/// A task of any service counts until its predecessor has exited.
fn claimed_on(state: &State, node: NodeId) -> u64 {
    let started =
        state.tasks_on(&node).filter(|task| task.is_live() && !task.is_held && task_bytes(task) > 0);
    started.filter(|task| has_predecessor(state, task)).map(task_bytes).fold(0, u64::saturating_add)
}
