//! Decides which slots a service should have. Slot numbers are stable: a slot stays until the service is scaled down.

use crate::linked::ties_of_needed;
use crate::obstacle::{Prospect, Waiting, mismatch};
use crate::presence::{Presence, grace_end_ms};
use alloc::borrow::Cow;
use alloc::collections::{BTreeMap, BTreeSet, BinaryHeap};
use alloc::vec::Vec;
use core::cell::OnceCell;
use core::cmp::Reverse;
use swarm_model::{
    Availability, Node, NodeId, NodeState, Revision, Service, ServiceMode, Slot, SlotId, SlotResult, Task,
    TaskId, Volume,
};
use swarm_services::moves_stop_first;
use swarm_state::State;

/// A slot with its tasks.
pub struct SlotView<'a> {
    pub id: SlotId,
    /// `None` until it has had a task.
    pub record: Option<Cow<'a, Slot>>,
    /// The tasks that have not ended.
    pub tasks: Vec<&'a Task>,
    /// When its last task ended; 0 if the history has none.
    pub ended_ms: u64,
}

impl<'a> SlotView<'a> {
    fn new(id: SlotId) -> Self {
        Self { id, record: None, tasks: Vec::new(), ended_ms: 0 }
    }

    pub fn live(&self) -> impl Iterator<Item = &'a Task> {
        self.tasks.iter().copied().filter(|task| task.wanted)
    }

    /// Set if the slot gets no further task of this version.
    pub fn result(&self, service: &Service, version: Revision) -> Option<SlotResult> {
        self.record.as_ref()?.runs_of(service.container_of(version)).result
    }

    pub fn has_failed_rollout(&self) -> bool {
        self.record.as_ref().is_some_and(|record| record.failure.is_some())
    }
}

type SlotMap<'a> = BTreeMap<SlotId, SlotView<'a>>;

/// A service as one plan sees it.
pub struct ServiceView<'a> {
    pub state: &'a State,
    pub service: &'a Service,
    pub now_ms: u64,
    /// The slots that should have a task, in the order of their ids.
    pub wanted: Vec<SlotView<'a>>,
    /// The other slots that have a record or a task.
    pub surplus: Vec<SlotView<'a>>,
    /// The service's own records, sorted by slot and name.
    pub volumes: Vec<Cow<'a, Volume>>,
    /// Read from the service's document on first use.
    moves_stop_first: OnceCell<bool>,
    /// References in a cell would make the view's lifetime invariant.
    last_started: OnceCell<BTreeMap<SlotId, TaskId>>,
}

impl<'a> ServiceView<'a> {
    pub fn new(state: &'a State, service: &'a Service, now_ms: u64) -> Self {
        let with_record = |record: Cow<'a, Slot>| {
            (record.id, SlotView { record: Some(record.clone()), ..SlotView::new(record.id) })
        };
        let mut slots: SlotMap<'a> = state.slots_of(service).into_iter().map(with_record).collect();
        for task in state.tasks_of(&service.id) {
            let slot = slots.entry(task.slot_id()).or_insert_with(|| SlotView::new(task.slot_id()));
            if task.status.state.is_final() {
                slot.ended_ms = slot.ended_ms.max(task.status.since_ms);
            } else {
                slot.tasks.push(task);
            }
        }
        let volumes = state.volumes_of(service);
        let mut view = Self {
            state,
            service,
            now_ms,
            wanted: Vec::new(),
            surplus: Vec::new(),
            volumes,
            moves_stop_first: OnceCell::new(),
            last_started: OnceCell::new(),
        };
        let wanted = match service.spec.mode {
            ServiceMode::Replicated { replicas } => view.replicas(&slots, replicas as usize),
            ServiceMode::ReplicatedJob { concurrent, completions } => {
                view.job_slots(&slots, concurrent, completions)
            }
            ServiceMode::Global | ServiceMode::GlobalJob => view.node_slots(&slots),
        };
        view.wanted =
            wanted.into_iter().map(|id| slots.remove(&id).unwrap_or_else(|| SlotView::new(id))).collect();
        view.surplus = slots.into_values().collect();
        view
    }

    pub fn presence(&self, task: &Task) -> Presence {
        Presence::of_task(self.state, task, self.now_ms)
    }

    pub fn is_lost(&self, task: &Task) -> bool {
        self.presence(task).is_lost()
    }

    /// True if a task of the current version or of `version` must have exited before its successor on another node starts.
    pub fn moves_stop_first(&self, version: Revision) -> bool {
        let service = self.service;
        let earlier = service.spec_of(version).filter(|_| version != service.version);
        *self.moves_stop_first.get_or_init(|| moves_stop_first(&service.spec))
            || earlier.is_some_and(|spec| moves_stop_first(spec))
    }

    pub fn may_run_twice(&self, task: &Task) -> bool {
        !self.service.spec.mode.is_job() && !self.moves_stop_first(task.version)
    }

    /// The task with the slot's last container.
    pub fn last_started(&self, slot: SlotId) -> Option<&'a Task> {
        let id = self.last_started.get_or_init(|| last_started(self.state, self.service)).get(&slot)?;
        self.state.task(id).or_else(|| before_removal(self.state, self.service).find(|task| task.id == *id))
    }

    /// True if a task has been told to stop, and its node can still report that it has.
    pub fn is_any_stopping(&self) -> bool {
        self.wanted.iter().flat_map(|slot| &slot.tasks).any(|task| !task.wanted && !self.is_lost(task))
    }

    /// True if an open update with the safe defaults has fewer replicas than the stable version. Scaling changes the count of both.
    pub fn is_scaled_down_by_update(&self) -> bool {
        let stable = self.service.replaced_spec().filter(|_| self.service.is_in_update());
        matches!(
            (stable.map(|spec| spec.mode), self.service.spec.mode),
            (Some(ServiceMode::Replicated { replicas: before }), ServiceMode::Replicated { replicas }) if replicas < before
        )
    }

    /// True if the slot has a task of the current version.
    pub fn has_begun(&self, slot: &SlotView<'_>) -> bool {
        slot.live().any(|task| task.version == self.service.version)
    }

    /// The recorded slots, scaled up or down to `replicas`. New slots first take the numbers that still have a volume,
    /// those with the newest data first.
    fn replicas(&self, slots: &SlotMap<'a>, replicas: usize) -> BTreeSet<SlotId> {
        let recorded: Vec<&SlotView<'a>> = slots.values().filter(|slot| slot.record.is_some()).collect();
        let mut wanted: BTreeSet<SlotId> = recorded.iter().map(|slot| slot.id).collect();
        // The surplus may stay for the whole update, which must not move from one slot to another in that time.
        let prefers_begun = self.is_scaled_down_by_update() && self.service.spec.local_volumes.is_empty();
        let is_preferred = |slot: &&SlotView<'a>| prefers_begun && self.has_begun(slot);
        let (begun, others): (Vec<_>, Vec<_>) = recorded.into_iter().partition(is_preferred);
        for candidates in [others, begun] {
            for id in self.first_to_remove(&candidates, wanted.len().saturating_sub(replicas)) {
                wanted.remove(&id);
            }
        }
        if wanted.len() < replicas {
            let is_mounted = |volume: &&Cow<'_, Volume>| {
                self.service.volumes_of(self.service.version, volume.slot).contains(&volume.name)
            };
            let mut with_data: Vec<_> = self.volumes.iter().filter(is_mounted).collect();
            with_data.sort_by_key(|volume| (volume.scaled_down.map(Reverse), volume.slot));
            let mut numbers = with_data.into_iter().map(|volume| volume.slot).chain(1..);
            while wanted.len() < replicas
                && let Some(number) = numbers.next()
            {
                wanted.insert(SlotId::Replica(number));
            }
        }
        wanted
    }

    /// Scaling down first removes the slots without a running task, then those that are apart from the services that they need, then
    /// those on the nodes with the most tasks. Among equals, the highest number goes first. With local volumes only the number counts, because the lowest slots usually have the primary data.
    fn first_to_remove(&self, slots: &[&SlotView<'a>], count: usize) -> Vec<SlotId> {
        if count == 0 {
            return Vec::new();
        }
        // An idle slot has a flag that is true if it is failing or empty; such slots go first. Running slots are grouped by node, or
        // all under `None` if only the number counts.
        let mut idle: Vec<(bool, SlotId)> = Vec::new();
        let mut running: BTreeMap<Option<NodeId>, Vec<SlotId>> = BTreeMap::new();
        let evens_out = self.service.spec.local_volumes.is_empty();
        for slot in slots {
            let reachable = || slot.live().filter(|task| !self.is_lost(task));
            match reachable().find(|task| task.is_running()) {
                Some(task) => running.entry(evens_out.then_some(task.node)).or_default().push(slot.id),
                // A task that is only starting has better chances than one that fails, or none.
                None => idle.push((reachable().all(|task| task.status.failures > 0), slot.id)),
            }
        }
        idle.sort_unstable();
        let mut removed: Vec<SlotId> = idle.into_iter().rev().take(count).map(|(_, id)| id).collect();
        let ties = ties_of_needed(self.state, self.service);
        let tie = |node: Option<NodeId>| Reverse(node.and_then(|node| ties.get(&node)));
        let entry =
            |(node, slots): (_, Vec<SlotId>)| (tie(node), slots.len(), slots.last().copied(), node, slots);
        let mut nodes: BinaryHeap<_> = running.into_iter().map(entry).collect();
        while removed.len() < count
            && let Some((.., node, mut slots)) = nodes.pop()
        {
            removed.extend(slots.pop());
            if !slots.is_empty() {
                nodes.push(entry((node, slots)));
            }
        }
        removed
    }

    /// The next slots of a job: those that have begun, then as many others as may run beside them.
    fn job_slots(&self, slots: &SlotMap<'a>, concurrent: u32, completions: u32) -> BTreeSet<SlotId> {
        let version = self.service.version;
        let is_open =
            |id: &SlotId| slots.get(id).is_none_or(|slot| slot.result(self.service, version).is_none());
        let has_begun = |id: &SlotId| slots.get(id).is_some_and(|slot| self.has_begun(slot));
        let open = || (1..=completions).map(SlotId::Replica).filter(is_open);
        let mut wanted: BTreeSet<SlotId> = open().filter(has_begun).collect();
        let free = (concurrent as usize).saturating_sub(wanted.len());
        wanted.extend(open().filter(|id| !has_begun(id)).take(free));
        wanted
    }

    fn node_slots(&self, slots: &SlotMap<'a>) -> BTreeSet<SlotId> {
        let (service, is_job) = (self.service, self.service.spec.mode.is_job());
        let slot = |node: &Node| slots.get(&SlotId::Node(node.id));
        let live = |node: &Node| slot(node).into_iter().flat_map(SlotView::live);
        let wants_task = |node: &&Node| {
            let has_finished = slot(node).is_some_and(|slot| slot.result(service, service.version).is_some());
            if is_job && has_finished {
                // The slot stays, because it holds the result.
                true
            } else if !self.suits(node) {
                // A run of a job is not interrupted.
                is_job
                    && live(node)
                        .any(|task| task.version == service.version && task.status.has_running_container())
            } else if Presence::of(self.state, node, self.now_ms).is_lost() {
                // A rollout does not wait for a lost node. A job waits for a run that has begun there.
                is_job && live(node).any(|task| task.version == service.version)
            } else {
                // A paused node keeps its task and gets no new one.
                node.availability == Availability::Active || live(node).next().is_some()
            }
        };
        let mut nodes: Vec<&Node> = self.state.nodes().filter(wants_task).collect();
        if nodes.is_empty() {
            // If all nodes are lost, the service waits for them.
            nodes.extend(self.state.nodes().filter(|node| self.suits(node) && live(node).next().is_some()));
        }
        nodes.into_iter().map(|node| SlotId::Node(node.id)).collect()
    }

    /// True if the node may have a task of the current version, whether it is lost or not.
    pub fn suits(&self, node: &Node) -> bool {
        node.status.state != NodeState::Disconnected
            && !node.is_drained()
            && mismatch(self.state, &self.service.spec, node).is_none()
    }

    /// The time until a node counts as lost because its daemon has not come back from an announced restart. A slot that is
    /// `waiting` or being rebalanced may wait for any node.
    pub fn lost_in_ms(&self, waiting: &[Waiting]) -> Option<u64> {
        let is_rebalancing = self.wanted.iter().flat_map(SlotView::live).any(|task| task.moves_to.is_some());
        let is_any_awaited =
            is_rebalancing || waiting.iter().any(|waiting| waiting.prospect == Prospect::Soon);
        let others = is_any_awaited.then(|| self.state.nodes().map(|node| node.id)).into_iter().flatten();
        let with_tasks =
            self.wanted.iter().chain(&self.surplus).flat_map(|slot| &slot.tasks).map(|task| task.node);
        let nodes = with_tasks.chain(self.wanted.iter().filter_map(|slot| slot.id.node())).chain(others);
        let is_in_grace = |node: &&Node| Presence::of(self.state, node, self.now_ms) == Presence::InGrace;
        let in_grace = nodes.filter_map(|node| self.state.node(&node)).filter(is_in_grace);
        in_grace.map(|node| grace_end_ms(node).saturating_sub(self.now_ms)).min()
    }

    /// The latest of these times: a task of the slot ended, a task was lost with its node, the service was changed.
    pub fn empty_since(&self, slot: &SlotView<'_>) -> u64 {
        let nodes = slot.tasks.iter().filter_map(|task| self.state.node(&task.node));
        let lost = nodes.filter(|node| node.status.state == NodeState::Down).map(|node| node.status.since_ms);
        lost.fold(slot.ended_ms.max(self.service.updated_ms), u64::max)
    }
}

/// The service's tasks that run and are meant to.
pub fn running<'a>(state: &'a State, service: &Service) -> impl Iterator<Item = &'a Task> + use<'a> {
    state.tasks_of(&service.id).filter(|task| task.wanted && task.is_running())
}

fn last_started(state: &State, service: &Service) -> BTreeMap<SlotId, TaskId> {
    let tasks = state.tasks_of(&service.id).chain(before_removal(state, service));
    let mut started: Vec<&Task> = tasks.filter(|task| task.status.has_had_container()).collect();
    started.sort_by_key(|task| (task.wanted, task.revision));
    started.into_iter().map(|task| (task.slot_id(), task.id)).collect()
}

/// The former tasks of a service that its release has removed and created again.
fn before_removal<'a>(state: &'a State, service: &'a Service) -> impl Iterator<Item = &'a Task> {
    let replaced = state.stages().flat_map(|stage| stage.replaced.values());
    replaced.filter(|replaced| replaced.id == service.id).flat_map(|replaced| &replaced.tasks)
}
