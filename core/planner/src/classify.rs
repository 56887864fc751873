//! Sorts the tasks of a slot into named sets. Each task is checked against the spec that it was made from, never against a newer one.

use crate::linked::proxy_nodes;
use crate::lost::{is_confirmed, is_kept, is_stranded};
use crate::obstacle::mismatch;
use crate::reboot::leaves_for_reboot;
use crate::slots::{ServiceView, SlotView};
use crate::volumes;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use swarm_model::{Availability, NodeId, Revision, Task, TaskId, TaskState};
use swarm_services::treats_success_differently;

/// After this many failures of a task, another node is tried.
pub const MANY_FAILURES: u32 = 5;

/// Why a task is to be replaced. Among several such tasks, the one with the earliest reason holds the slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Replacement {
    /// It has another version. It stays until a replacement is possible.
    Outdated,
    /// A rebalance moves it. It stays if its destination cannot run the replacement.
    Rebalanced,
    /// The node is drained, or no longer matches the task's own placement rules. The task stops even if no node can replace it.
    Evicted,
    /// It keeps failing on its node.
    Failing,
    /// Its volumes are moving to another node. The move stops it.
    Moving,
}

/// The unfinished tasks of one slot. Each is in exactly one set.
#[derive(Default)]
pub struct SlotTasks<'a> {
    /// Has the version that the slot should have, on a node where it can stay.
    pub current: Option<&'a Task>,
    /// Holds the slot until `current` takes over.
    pub old: Option<(&'a Task, Replacement)>,
    /// Left over from replacements that were not finished. They stop without being replaced.
    pub superseded: Vec<&'a Task>,
    /// On lost nodes, stranded, or beside a rival on a node that has not recovered yet. `lost` decides when they stop.
    pub lost: Vec<&'a Task>,
    /// Told to stop, with a container that may still run.
    pub stopping: Vec<&'a Task>,
}

impl<'a> SlotTasks<'a> {
    /// `version`: the one that the slot should have. `adopted`: tasks that get the service's current version in this plan.
    pub fn classify(
        view: &ServiceView<'a>,
        slot: &SlotView<'a>,
        version: Revision,
        adopted: &BTreeSet<TaskId>,
    ) -> Self {
        let (mut sets, mut current, mut old) = (Self::default(), Vec::new(), Vec::new());
        for task in slot.tasks.iter().copied() {
            let task_version = if adopted.contains(&task.id) { view.service.version } else { task.version };
            if !task.wanted {
                if !task.is_held && !view.is_lost(task) {
                    sets.stopping.push(task);
                }
            } else if view.is_lost(task) && !is_started_run(view, task) {
                sets.lost.push(task);
            } else if task.is_held && (task_version != version || !can_start(view, task, task_version)) {
                sets.superseded.push(task);
            } else if is_stranded(view, slot, task) {
                sets.lost.push(task);
            } else if !task.is_held && volumes::check_not_moving(view, task.node, &task.volumes).is_err() {
                old.push((task, Replacement::Moving));
            } else if is_evicted(view, task, task_version) {
                old.push((task, Replacement::Evicted));
            } else if task_version != version {
                old.push((task, Replacement::Outdated));
            } else if task.moves_to.is_some() {
                old.push((task, Replacement::Rebalanced));
            } else {
                current.push(task);
            }
        }
        sets.set_doubtful_aside(view, &mut current, |task| task);
        sets.set_doubtful_aside(view, &mut old, |(task, _)| task);
        let has_choice = current.len() > 1 || old.len() > 1;
        let served = if has_choice { proxy_nodes(view.state, view.service) } else { BTreeSet::new() };
        sets.choose_current(current, &mut old, &served);
        sets.choose_old(old, slot.record.as_ref().map(|record| record.version), &served);
        sets
    }

    /// A task whose record may be outdated must not displace a rival, so it still counts as lost. One candidate always remains.
    fn set_doubtful_aside<T>(
        &mut self,
        view: &ServiceView<'a>,
        rivals: &mut Vec<T>,
        task_of: impl Fn(&T) -> &'a Task,
    ) {
        let is_in_doubt = |rival: &T| !is_confirmed(view, task_of(rival)) && is_kept(view, task_of(rival));
        rivals.sort_by_key(|rival| {
            (is_in_doubt(rival), !task_of(rival).is_running(), task_of(rival).created_ms)
        });
        while rivals.len() > 1
            && let Some(rival) = rivals.pop_if(|rival| is_in_doubt(rival))
        {
            self.lost.push(task_of(&rival));
        }
    }

    /// The task that has come furthest keeps the slot, and the others are superseded. Exception: while that task is held, a task that
    /// keeps failing goes to `old`, so that it stops only when its successor is ready. `served`: the nodes of the service's proxy.
    fn choose_current(
        &mut self,
        mut tasks: Vec<&'a Task>,
        old: &mut Vec<(&'a Task, Replacement)>,
        served: &BTreeSet<NodeId>,
    ) {
        tasks.sort_by_key(|task| {
            let is_unserved = !served.contains(&task.node);
            (
                !task.is_running(),
                keeps_failing(task),
                task.is_held,
                is_unserved,
                task.status.since_ms,
                task.id,
            )
        });
        let mut tasks = tasks.into_iter();
        let Some(kept) = tasks.next() else { return };
        self.current = Some(kept);
        for task in tasks {
            if kept.is_held && keeps_failing(task) {
                old.push((task, Replacement::Failing));
            } else {
                self.superseded.push(task);
            }
        }
    }

    /// One task holds the slot, a running one if possible, and the others are superseded.
    fn choose_old(
        &mut self,
        mut tasks: Vec<(&'a Task, Replacement)>,
        slot_version: Option<Revision>,
        served: &BTreeSet<NodeId>,
    ) {
        tasks.sort_by_key(|(task, why)| {
            let has_other_version = Some(task.version) != slot_version;
            (
                !task.is_running(),
                !served.contains(&task.node),
                *why,
                has_other_version,
                task.status.since_ms,
                task.id,
            )
        });
        let mut tasks = tasks.into_iter();
        self.old = tasks.next();
        self.superseded.extend(tasks.map(|(task, _)| task));
    }

    /// True if the old task runs, so that stopping it takes a replica down.
    pub fn is_old_serving(&self) -> bool {
        self.old.is_some_and(|(task, _)| task.is_running())
    }
}

/// A started task of a scheduled job is not replaced when its node is lost: it may still be running, and runs must not overlap.
fn is_started_run(view: &ServiceView<'_>, task: &Task) -> bool {
    view.service.runs.open().is_some() && task.status.has_had_container()
}

/// True if the task has to leave its node. A run of a job is not interrupted.
pub fn is_evicted(view: &ServiceView<'_>, task: &Task, version: Revision) -> bool {
    let (Some(node), Some(spec)) = (view.state.node(&task.node), view.service.spec_of(version)) else {
        return true;
    };
    let is_running_job = spec.mode.is_job() && task.status.has_running_container();
    let is_node_unsuitable = node.is_drained()
        || leaves_for_reboot(view.state, view.service, task)
        || mismatch(view.state, spec, node).is_some();
    !is_running_job && is_node_unsuitable
}

/// False if a held task will never be allowed to start on its node.
fn can_start(view: &ServiceView<'_>, task: &Task, version: Revision) -> bool {
    let is_active = view.state.node(&task.node).is_some_and(|node| node.availability == Availability::Active);
    let is_at_home = match volumes::home(view, task.slot_id(), version) {
        Ok(Some(home)) if home.is_binding => home.node.id == task.node,
        Ok(_) => true,
        Err(_) => false,
    };
    is_active && is_at_home && !is_evicted(view, task, version)
}

/// True if `old` is a server, so that a task of `version` fails if it exits with 0 instead of serving. A program that has exited with 0
/// before, or has only just started, does not count as a server. A changed restart policy says that the exit is intended.
pub fn is_replaced_server(view: &ServiceView<'_>, old: &Task, version: Revision) -> bool {
    let service = view.service;
    let (Some(old_spec), Some(spec)) = (service.spec_of(old.version), service.spec_of(version)) else {
        return false;
    };
    let has_exited_successfully = old.status.exit_code == Some(0) && old.status.failure().is_none();
    old.is_running()
        && (old.was_good || old.has_recorded_monitor_run(old_spec, view.now_ms))
        && !has_exited_successfully
        && service.container_of(old.version) != service.container_of(version)
        && !treats_success_differently(old_spec, spec)
}

/// True if another node should be tried.
pub fn keeps_failing(task: &Task) -> bool {
    task.status.failures >= MANY_FAILURES && task.status.state == TaskState::Starting
}
