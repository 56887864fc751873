//! Decides which tasks a service should have, and the next step for each slot or node.

use crate::lost::{awaited_until, is_node_lost, is_task_lost};
use crate::obstacle::cannot_stay;
use crate::outcome::{Outcome, outcome};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use swarm_model::{
    Availability, FailureAction, Node, NodeId, NodeState, Revision, Service, ServiceMode, Task, TaskId,
    TaskState, UpdateOrder, UpdatePhase,
};
use swarm_state::State;

/// Where one task of a service should be: in a slot, or on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// 0 if the service has one task on every node.
    pub slot: u32,
    pub node: Option<NodeId>,
}

impl Place {
    fn of(task: &Task) -> Self {
        Self { slot: task.slot, node: (task.slot == 0).then_some(task.node) }
    }

    fn on(node: &Node) -> Self {
        Self { slot: 0, node: Some(node.id) }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    Nothing,
    Stop(Vec<TaskId>),
    /// A new task is missing.
    Start,
    /// A new task takes over from these. If no node can run it, they must stop all the same.
    Move(Vec<TaskId>),
    /// A new task takes over from these. If it needs their ports or resources, they stop first.
    Replace(Vec<TaskId>),
    /// This task keeps failing. A new one takes over on a node without such failures; if there is none, this one stays.
    LeaveFailingNode(TaskId),
}

/// A volume that exists on one node only.
#[derive(Clone, Copy)]
pub struct LocalVolume<'a> {
    pub node: &'a Node,
    pub name: &'a str,
}

/// After this many failures of a task, another node is tried.
pub const MANY_FAILURES: u32 = 5;

/// A service with all its tasks, also those that have ended.
pub struct Places<'a> {
    pub state: &'a State,
    pub service: &'a Service,
    pub now_ms: u64,
    tasks: BTreeMap<Place, Vec<&'a Task>>,
    /// The places that should have a task. Those without one come first.
    pub wanted: Vec<Place>,
    /// How many places are being updated.
    in_update: usize,
}

impl<'a> Places<'a> {
    pub fn new(state: &'a State, service: &'a Service, now_ms: u64) -> Self {
        let (tasks, wanted) = (BTreeMap::new(), Vec::new());
        let mut places = Self { state, service, now_ms, tasks, wanted, in_update: 0 };
        for task in state.tasks_of(&service.id) {
            places.tasks.entry(Place::of(task)).or_default().push(task);
        }
        places.wanted = places.find_wanted();
        let has_live = |place: &Place| places.tasks_in(place).iter().any(|task| task.is_live());
        let (without, with): (Vec<Place>, Vec<Place>) =
            places.wanted.iter().partition(|place| !has_live(place));
        places.wanted = without.into_iter().chain(with).collect();
        places.in_update = places.wanted.iter().filter(|place| places.is_in_update(place)).count();
        places
    }

    /// True if the tasks here are being replaced. The replacement ends when exactly one task is left and the update need not wait
    /// for it.
    fn is_in_update(&self, place: &Place) -> bool {
        let here = self.tasks_in(place);
        let mut open = here.iter().filter(|task| self.is_open(task));
        match (open.next(), open.next()) {
            _ if self.is_done(place) => false,
            // The earlier task has stopped, and the next one has not started. Without an earlier one the place waits for a node.
            (None, _) => here.iter().any(|task| task.version != self.service.version),
            (Some(task), None) => {
                let is_old_and_running =
                    task.version != self.service.version && task.status.state == TaskState::Running;
                let awaits_its_turn = task.is_live() && is_old_and_running;
                !self.is_settled(task) && !awaits_its_turn
            }
            (Some(_), Some(_)) => true,
        }
    }

    /// Lets the update continue with other places, because this one gets no task now.
    pub fn skip_in_update(&mut self, place: &Place) {
        if self.is_in_update(place) {
            self.in_update = self.in_update.saturating_sub(1);
        }
    }

    fn find_wanted(&self) -> Vec<Place> {
        match self.service.spec.mode {
            ServiceMode::Replicated { replicas } => {
                let count = replicas as usize;
                let kept = self.kept_slots(count);
                let free = (1..).filter(|slot| !kept.contains(slot)).take(count.saturating_sub(kept.len()));
                let slots: BTreeSet<u32> = kept.iter().copied().chain(free).collect();
                slots.into_iter().map(|slot| Place { slot, node: None }).collect()
            }
            ServiceMode::ReplicatedJob { concurrent, completions } => {
                let slots = (1..=completions).map(|slot| Place { slot, node: None });
                slots.filter(|place| !self.is_done(place)).take(concurrent as usize).collect()
            }
            ServiceMode::Global | ServiceMode::GlobalJob => {
                let nodes = self.state.nodes().filter(|node| self.wants_task_on(node));
                let places: Vec<Place> = nodes.map(Place::on).collect();
                if !places.is_empty() {
                    return places;
                }
                // A new version has to run somewhere before it counts as good. So if all nodes are lost, the service waits for them.
                let has_task = |place: &Place| self.tasks_in(place).iter().any(|task| task.is_live());
                self.state.nodes().filter(|node| self.suits(node)).map(Place::on).filter(has_task).collect()
            }
        }
    }

    /// True if a service with a task on every node should have one on this node now.
    fn wants_task_on(&self, node: &Node) -> bool {
        let here = self.tasks_in(&Place::on(node));
        if !self.suits(node) {
            false
        } else if is_node_lost(node, self.now_ms) {
            // An update does not wait for a lost node. A job waits for a run that has begun there.
            let is_current = |task: &&Task| task.wanted && task.version == self.service.version;
            self.service.spec.mode.is_job() && here.iter().any(is_current)
        } else {
            // A paused node keeps its task and gets no new one.
            node.availability == Availability::Active || here.iter().any(|task| task.is_live())
        }
    }

    /// True if the node may keep a task of the service, whether it is lost or not.
    fn suits(&self, node: &Node) -> bool {
        node.status.state != NodeState::Disconnected && cannot_stay(&self.service.spec, node).is_none()
    }

    pub fn tasks_in(&self, place: &Place) -> &[&'a Task] {
        self.tasks.get(place).map_or(&[], Vec::as_slice)
    }

    /// The slots that stay. A service that is scaled down first loses the slots whose task has ended, then those on the nodes with
    /// the most tasks, then those with the highest numbers.
    fn kept_slots(&self, replicas: usize) -> BTreeSet<u32> {
        let mut on_node: BTreeMap<NodeId, u32> = BTreeMap::new();
        // For each slot: whether its task has finished, and the task's node.
        let mut slots: BTreeMap<u32, (bool, NodeId)> = BTreeMap::new();
        for (place, here) in &self.tasks {
            if let Some(task) = here.iter().find(|task| task.is_live()) {
                slots.insert(place.slot, (false, task.node));
                *on_node.entry(task.node).or_default() += 1;
            } else if let Some(task) = here.iter().find(|task| task.has_finished(self.service.version)) {
                slots.insert(place.slot, (true, task.node));
            }
        }
        while slots.len() > replicas {
            let order = |slot: &u32, (is_done, node): &(bool, NodeId)| {
                (*is_done, on_node.get(node).copied().unwrap_or_default(), *slot)
            };
            let last = slots.iter().max_by_key(|(slot, held)| order(slot, held));
            let Some((slot, node)) = last.map(|(slot, (_, node))| (*slot, *node)) else { break };
            slots.remove(&slot);
            on_node.entry(node).and_modify(|count| *count = count.saturating_sub(1));
        }
        slots.into_keys().collect()
    }

    /// The tasks in places that should have none.
    pub fn surplus(&self) -> Vec<TaskId> {
        let wanted: BTreeSet<&Place> = self.wanted.iter().collect();
        // For a job, `wanted` lists only the next places. Tasks that have already started continue.
        let continues = |task: &Task| self.service.spec.mode.is_job() && task.version == self.service.version;
        // A service with a task on every node keeps that of a lost node for its return.
        let awaits_return = |place: &Place| {
            let node = place.node.and_then(|node| self.state.node(&node));
            node.is_some_and(|node| is_node_lost(node, self.now_ms) && self.suits(node))
        };
        let unwanted =
            self.tasks.iter().filter(|(place, _)| !wanted.contains(place) && !awaits_return(place));
        let tasks = unwanted.flat_map(|(_, here)| here).filter(|task| task.is_live() && !continues(task));
        tasks.map(|task| task.id).collect()
    }

    pub fn next_step(&mut self, place: &Place) -> Step {
        let here = self.tasks_in(place).to_vec();
        let version = self.version_of(place);
        let is_current = |task: &&Task| task.version == version && self.can_stay(task);
        let (mut current, others): (Vec<&Task>, Vec<&Task>) =
            here.iter().copied().filter(|task| task.is_live()).partition(is_current);
        // The first task is kept: a good one before one that keeps failing, then the oldest.
        current.sort_by_key(|task| (!self.is_good(task), keeps_failing(task), task.created_ms, task.id));
        if let Some((kept, duplicates)) = current.split_first() {
            let is_replaced = |task: &&&Task| self.is_good(kept) || self.is_lost(task);
            let stop = others.iter().filter(is_replaced).chain(duplicates);
            let stop: Vec<TaskId> = stop.map(|task| task.id).collect();
            return match stop.is_empty() {
                false => Step::Stop(stop),
                true if keeps_failing(kept) && others.is_empty() => Step::LeaveFailingNode(kept.id),
                true => Step::Nothing,
            };
        }
        let ids = || others.iter().map(|task| task.id).collect::<Vec<_>>();
        if others.is_empty() {
            let must_not_start = self.is_done(place) || self.waits_for_stop(&here);
            return if must_not_start { Step::Nothing } else { Step::Start };
        }
        if others.iter().all(|task| self.is_lost(task)) {
            // The lost tasks are not stopped yet: if no other node can run a new task, they continue when their node comes back.
            return Step::Start;
        }
        if !others.iter().all(|task| self.can_stay(task)) {
            // A task on another node takes over before these tasks stop.
            return Step::Move(ids());
        }
        if self.is_paused() {
            return Step::Nothing;
        }
        // Several old tasks are left if the service has changed again before an update was complete. The task that has run longest
        // stays until it is replaced; the others stop now.
        let mut others = others;
        others.sort_by_key(|task| (task.status.state != TaskState::Running, task.status.since_ms, task.id));
        if let [_, superseded @ ..] = others.as_slice()
            && !superseded.is_empty()
        {
            return Step::Stop(superseded.iter().map(|task| task.id).collect());
        }
        let ids = || others.iter().map(|task| task.id).collect::<Vec<_>>();
        let update = self.service.update_rules();
        // 0 means no limit.
        let parallelism = if self.service.spec.mode.is_job() { 0 } else { update.parallelism as usize };
        if self.is_in_update(place) {
            if here.iter().any(|task| self.is_stopping(task)) {
                return Step::Nothing;
            }
        } else if parallelism > 0 && self.in_update >= parallelism {
            return Step::Nothing;
        } else {
            self.in_update += 1;
        }
        match update.order {
            UpdateOrder::StartFirst if self.service.spec.exclusive_resource().is_none() => {
                Step::Replace(ids())
            }
            UpdateOrder::StartFirst | UpdateOrder::StopFirst => Step::Stop(ids()),
        }
    }

    /// True if the task can stay where it is.
    fn can_stay(&self, task: &Task) -> bool {
        let node = self.state.node(&task.node);
        !self.is_lost(task) && node.is_some_and(|node| cannot_stay(&self.service.spec, node).is_none())
    }

    fn is_lost(&self, task: &Task) -> bool {
        is_task_lost(self.state, task, self.now_ms)
    }

    /// When the next wait ends: for a restarting daemon, or for the delay of an update.
    pub fn due_ms(&self) -> Option<u64> {
        let tasks =
            || self.wanted.iter().flat_map(|place| self.tasks_in(place)).filter(|task| task.is_live());
        // The service may also wait for a task to stop, or for a node that has no task yet.
        let unfinished = self.tasks.values().flatten().filter(|task| !task.status.state.is_final());
        let nodes = unfinished.map(|task| task.node).chain(self.wanted.iter().filter_map(|place| place.node));
        let awaited = nodes.filter_map(|node| awaited_until(self.state.node(&node)?));
        let settled = tasks().filter(|_| self.service.is_in_update()).map(|task| self.settled_at(task));
        awaited.chain(settled).filter(|due| *due > self.now_ms).min()
    }

    /// True if the task can take over from the others in its place now.
    fn is_good(&self, task: &Task) -> bool {
        let runs = task.wanted && task.status.state == TaskState::Running;
        // Tasks of a new version first have to prove that they go on running.
        let is_proven =
            || !self.service.is_in_update() || outcome(task, self.service, self.now_ms) == Outcome::Good;
        runs && task.version == self.version_of(&Place::of(task)) && self.can_stay(task) && is_proven()
    }

    /// True if the update need not wait for this task any more.
    fn is_settled(&self, task: &Task) -> bool {
        let rules = self.service.update_rules();
        let accepts_failures = rules.on_failure == FailureAction::Continue || rules.accepted_failures > 0;
        let has_failed = || {
            task.is_live()
                && task.version == self.service.version
                && outcome(task, self.service, self.now_ms) == Outcome::Failed
        };
        let is_past_delay = self.is_good(task) && self.now_ms >= self.settled_at(task);
        is_past_delay || (accepts_failures && has_failed())
    }

    fn settled_at(&self, task: &Task) -> u64 {
        task.status.since_ms.saturating_add(self.service.update_rules().delay_ms)
    }

    /// True if tasks of earlier versions are left alone, because the new one has failed.
    fn is_paused(&self) -> bool {
        let phase = self.service.update.as_ref().map(|update| update.phase);
        matches!(phase, Some(UpdatePhase::Paused | UpdatePhase::RollbackPaused))
    }

    /// When the last task in this place has ended or was lost with its node, or the service was changed.
    pub fn empty_since(&self, place: &Place) -> u64 {
        let ended_ms = |task: &&Task| match self.state.node(&task.node) {
            Some(node) if !task.status.state.is_final() && node.status.state == NodeState::Down => {
                node.status.since_ms
            }
            _ => task.status.since_ms,
        };
        let ended = self.tasks_in(place).iter().map(ended_ms).max();
        ended.unwrap_or_default().max(self.service.updated_ms)
    }

    /// The version that the task in this place should have. While an update is paused, that is the earliest version among the
    /// place's live tasks.
    pub fn version_of(&self, place: &Place) -> Revision {
        let here = self.tasks_in(place).iter().filter(|task| task.is_live() && self.is_paused());
        here.map(|task| task.version).min().unwrap_or(self.service.version)
    }

    /// The failures that this task's replacement inherits, so that its restart delay keeps growing.
    pub fn earlier_failures(&self, task: TaskId) -> u32 {
        self.state.task(&task).map_or(0, |task| task.earlier_failures.saturating_add(task.status.failures))
    }

    /// A local volume that an earlier task in this place has used. New tasks must run on its node.
    pub fn local_volume(&self, place: &Place) -> Option<LocalVolume<'a>> {
        let spec = &self.service.spec;
        if place.slot == 0 || spec.leaves_volumes || spec.local_volumes.is_empty() {
            return None;
        }
        let used = |task: &&'a Task| {
            let made_from = self.service.spec_of(task.version)?;
            let volume =
                spec.local_volumes.iter().find(|volume| made_from.local_volumes.contains(*volume))?;
            let node =
                self.state.node(&task.node).filter(|node| node.status.state != NodeState::Disconnected)?;
            // The volume exists once there was a container.
            (!task.status.container.is_empty())
                .then_some((task.created_ms, LocalVolume { node, name: volume.as_str() }))
        };
        let tasks = self.tasks_in(place).iter().filter_map(used);
        tasks.max_by_key(|(created_ms, _)| *created_ms).map(|(_, volume)| volume)
    }

    fn is_done(&self, place: &Place) -> bool {
        self.tasks_in(place).iter().any(|task| task.has_finished(self.service.version))
    }

    /// True if a task that has to stop must have stopped before the next one starts.
    fn waits_for_stop(&self, here: &[&Task]) -> bool {
        let spec = &self.service.spec;
        let stops_first = self.service.update_rules().order == UpdateOrder::StopFirst
            || spec.exclusive_resource().is_some();
        stops_first && here.iter().any(|task| self.is_stopping(task))
    }

    /// True if the task has been told to stop, and its node can still report that it has.
    fn is_stopping(&self, task: &Task) -> bool {
        !task.wanted && self.is_open(task)
    }

    /// True if the task has not ended, and is worth waiting for.
    fn is_open(&self, task: &Task) -> bool {
        !task.status.state.is_final() && !self.is_lost(task)
    }
}

/// True if another node should be tried.
fn keeps_failing(task: &Task) -> bool {
    task.status.failures >= MANY_FAILURES && task.status.state == TaskState::Starting
}
