//! Chooses the moves that even out a service's replicas, and decides when a move is canceled.
//!
//! The moves are chosen once and stored with their tasks. So a dry run shows what will happen, a new leader continues, and a rebalance
//! always ends.

use crate::choose::{Candidates, Groups, groups};
use crate::linked::Group;
use crate::load::Loads;
use crate::obstacle::unavailability;
use crate::pace::has_been_tried;
use crate::slots::{ServiceView, SlotView};
use alloc::collections::{BTreeMap, BinaryHeap};
use alloc::vec::Vec;
use swarm_model::{NodeId, Revision, SLOTS_LEVEL, Service, ServiceMode, Task};
use swarm_services::{LocalFiles, moves_stop_first};
use swarm_state::{MAX_MOVES_PER_COMMAND, State};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TaskMove<'a> {
    pub task: &'a Task,
    pub to: NodeId,
}

/// Why a service cannot be rebalanced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unmovable {
    NotReplicated,
    LocalVolume,
    /// It has to run on the node of other services.
    Linked,
    /// A rollout is open or paused, or tasks are being replaced.
    Unsettled,
}

/// The moves that even out the service, or the remaining ones of a rebalance in progress.
pub fn rebalance<'a>(
    state: &'a State,
    service: &'a Service,
    now_ms: u64,
) -> Result<Vec<TaskMove<'a>>, Unmovable> {
    moves(state, service, now_ms, choose_moves)
}

/// The moves that take these slots back to the node that they have left for its reboot.
pub fn moves_back<'a>(
    state: &'a State,
    service: &'a Service,
    slots: &[u32],
    to: NodeId,
    now_ms: u64,
) -> Result<Vec<TaskMove<'a>>, Unmovable> {
    moves(state, service, now_ms, |view| choose_moves_back(view, slots, to))
}

fn moves<'a>(
    state: &'a State,
    service: &'a Service,
    now_ms: u64,
    choose: impl FnOnce(&ServiceView<'a>) -> Vec<TaskMove<'a>>,
) -> Result<Vec<TaskMove<'a>>, Unmovable> {
    if !matches!(service.spec.mode, ServiceMode::Replicated { .. }) {
        return Err(Unmovable::NotReplicated);
    }
    if !service.spec.local_volumes.is_empty() {
        return Err(Unmovable::LocalVolume);
    }
    let view = ServiceView::new(state, service, now_ms);
    let live = view.wanted.iter().flat_map(SlotView::live);
    let remaining: Vec<_> = live.filter_map(|task| Some(TaskMove { task, to: task.moves_to? })).collect();
    if !remaining.is_empty() {
        return Ok(remaining);
    }
    if Group::of(state, &service.spec).is_some() {
        return Err(Unmovable::Linked);
    }
    let has_open_rollout = service.is_in_update() || (service.is_paused() && !service.is_good);
    if has_open_rollout || view.wanted.iter().any(|slot| slot.live().count() > 1) {
        return Err(Unmovable::Unsettled);
    }
    Ok(choose(&view))
}

/// A task that has written files on its new node stays with them.
fn choose_moves_back<'a>(view: &ServiceView<'a>, slots: &[u32], to: NodeId) -> Vec<TaskMove<'a>> {
    let is_away = |task: &&Task| slots.contains(&task.slot) && task.node != to && task.is_running();
    let away = view.wanted.iter().flat_map(SlotView::live).filter(is_away);
    let movable = away.filter(|task| LocalFiles::of(view.service, task).is_empty());
    movable.map(|task| TaskMove { task, to }).take(MAX_MOVES_PER_COMMAND).collect()
}

/// Moves a task from the fullest node to the node that a new task would get, as long as that improves the spread.
fn choose_moves<'a>(view: &ServiceView<'a>) -> Vec<TaskMove<'a>> {
    let (state, service, loads) = (view.state, view.service, Loads::new(view));
    let mut movable: BTreeMap<NodeId, Vec<&'a Task>> = BTreeMap::new();
    let live = view.wanted.iter().flat_map(SlotView::live);
    for task in live.filter(|task| task.is_running() && task.version == service.version) {
        movable.entry(task.node).or_default().push(task);
    }
    // Among nodes of the same groups, only the fullest has to be considered.
    let mut sources: BTreeMap<Groups, BinaryHeap<(u32, NodeId)>> = BTreeMap::new();
    for node in movable.keys().filter_map(|id| state.node(id)).filter(|node| unavailability(node).is_none()) {
        sources
            .entry(groups(&service.spec, node))
            .or_default()
            .push((loads.tasks_of_service(node.id), node.id));
    }
    let (mut candidates, mut moves) = (Candidates::new(view, loads), Vec::new());
    if moves_stop_first(&service.spec) {
        // An older node cannot pull the image before the old task stops.
        candidates.avoid(state.nodes().filter(|node| node.features < SLOTS_LEVEL).map(|node| node.id));
    }
    while moves.len() < MAX_MOVES_PER_COMMAND
        && let Some(nodes) = sources.values_mut().max_by_key(|nodes| {
            nodes.peek().and_then(|(_, id)| state.node(id)).map(|node| candidates.crowding(node))
        })
        && let Some((count, from)) = nodes.pop()
    {
        let Some(task) = movable.get_mut(&from).and_then(Vec::pop) else { continue };
        if let Some(to) = candidates.move_if_better(task) {
            moves.push(TaskMove { task, to });
            nodes.push((count.saturating_sub(1), from));
        }
    }
    moves
}

/// The nodes on which a task of the service is down after an attempt. No further healthy task is given up for one there.
pub struct FailingNodes(BTreeMap<NodeId, Revision>);

impl FailingNodes {
    pub fn of(view: &ServiceView<'_>) -> Self {
        let mut nodes = BTreeMap::<NodeId, Revision>::new();
        let is_down = |task: &&Task| {
            task.wanted && !task.is_running() && !task.status.is_periodic() && has_been_tried(task)
        };
        for task in view.state.tasks_of(&view.service.id).filter(is_down) {
            // A task that has ended counts only against the moves that were requested before.
            let until = if task.is_live() { Revision::MAX } else { task.revision };
            nodes.entry(task.node).and_modify(|known| *known = until.max(*known)).or_insert(until);
        }
        Self(nodes)
    }

    pub fn has_destination_of(&self, task: &Task) -> bool {
        task.moves_to.and_then(|node| self.0.get(&node)).is_some_and(|until| *until > task.revision)
    }
}
