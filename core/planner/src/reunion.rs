//! Moves tasks back to the services that they find, or are found by, through the Docker socket.
//!
//! Such a group comes apart if a drain is undone halfway, a lost node returns between two replacements, a volume moves, or the placement
//! rules of one member exclude its node. The moves are those of a rebalance, in the order of `departure`: the new task starts first, and
//! the old one stays if that fails. No task leaves a node on which its group has volumes, files or host ports, so nothing is left behind.

use crate::choose::{Candidates, Request};
use crate::linked::{Group, Tie, Ties, firmest, is_displaced};
use crate::load::Loads;
use crate::obstacle::{Blocked, mismatch, unavailability};
use crate::pace::has_been_tried;
use crate::presence::is_task_lost;
use crate::slots::ServiceView;
use crate::timers::AskedMoves;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use swarm_model::{MovePhase, Node, NodeId, REUNION_LEVEL, Revision, Service, ServiceId, Task, TaskId};
use swarm_state::{Command, MAX_MOVES_PER_COMMAND, MoveTasks, State};

/// The pause before a move that was canceled is tried again.
const RETRY_MS: u64 = 5 * 60_000;

/// A running task that is apart from its group.
pub struct Stray<'a> {
    pub service: &'a Service,
    pub task: &'a Task,
    pub home: &'a Node,
}

/// Covers the whole stack, because no event tells a service that the others have left it.
pub fn plan(view: &ServiceView<'_>, asked: &mut AskedMoves, steady_ms: u64) -> Vec<Command> {
    let mut recent = core::mem::take(asked);
    recent.retain(|_, asked_ms| steady_ms.saturating_sub(*asked_ms) < RETRY_MS);
    let mut commands = BTreeMap::new();
    for group in socket_groups(view.state, view.service) {
        let strays = strays(&group, view.now_ms);
        asked.extend(strays.iter().filter_map(|stray| recent.get_key_value(&stray.step())));
        if strays.is_empty() || !may_reunite(&group) {
            continue;
        }
        for stray in movable(&group, strays, view.now_ms).into_iter().filter(Stray::is_idle) {
            if !asked.contains_key(&stray.step()) && add_move(&mut commands, &stray) {
                asked.insert(stray.step(), steady_ms);
            }
        }
    }
    commands.into_values().map(Command::MoveTasks).collect()
}

/// Returns false if the service's command is full.
fn add_move(commands: &mut BTreeMap<ServiceId, MoveTasks>, stray: &Stray<'_>) -> bool {
    let empty =
        MoveTasks { service: stray.service.id, if_revision: stray.service.revision, moves: Vec::new() };
    let moves = &mut commands.entry(stray.service.id).or_insert(empty).moves;
    let has_room = moves.len() < MAX_MOVES_PER_COMMAND;
    moves.extend(has_room.then(|| stray.step()));
    has_room
}

/// The groups of the services in this one's stack that use the Docker socket.
fn socket_groups<'a>(state: &'a State, service: &'a Service) -> impl Iterator<Item = Group<'a>> {
    let finders = service.stack.iter().flat_map(|stack| state.peer_finders(stack));
    finders.filter_map(|finder| Group::of_finder(state, finder))
}

/// True if the task is moving, and would then be apart from its group, as when the volume that it follows has turned back.
pub fn is_off_course(view: &ServiceView<'_>, task: &Task) -> bool {
    let mut strays = socket_groups(view.state, view.service).flat_map(|group| strays(&group, view.now_ms));
    Group::of(view.state, &view.service.spec).is_some()
        && !strays.any(|stray| stray.task.id == task.id && Some(stray.home.id) == task.moves_to)
}

/// The tasks that are going to follow the service, if its placement rules take it away from them.
pub fn tasks_that_follow(view: &ServiceView<'_>) -> BTreeSet<TaskId> {
    let ServiceView { state, service, now_ms, .. } = *view;
    if state.feature_level() < REUNION_LEVEL || !has_displaced_task(state, service) {
        return BTreeSet::new();
    }
    let groups = socket_groups(state, service).filter(Group::is_of_proxy);
    groups
        .flat_map(|group| movable(&group, strays(&group, now_ms), now_ms))
        .map(|stray| stray.task.id)
        .collect()
}

/// The node of the proxy's group, for a task that keeps failing apart from it. Such a task has stopped first for a move that was given up.
pub fn way_home<'a>(view: &ServiceView<'a>, failing: &Task, version: Revision) -> Option<&'a Node> {
    let ServiceView { state, service, .. } = *view;
    let has_service = |group: &Group<'_>| group.specs().any(|spec| spec.name == service.spec.name);
    let group = socket_groups(state, service).filter(Group::is_of_proxy).find(has_service)?;
    let layout = Layout::of(&group);
    let home = layout
        .home()
        .filter(|home| layout.gives_way(failing.node, *home) && group.moves().next().is_none())?;
    node_for_successor(view, failing, version, Some(state.node(&home)?)).ok()
}

fn has_displaced_task(state: &State, service: &Service) -> bool {
    state.tasks_of(&service.id).any(|task| is_displaced(state, service, task))
}

/// The strays that can move now. A proxy moves only if all others can, because it would leave them without visitors.
fn movable<'a>(group: &Group<'a>, strays: Vec<Stray<'a>>, now_ms: u64) -> Vec<Stray<'a>> {
    let finder = group.specs().next().map(|spec| &spec.name);
    let moves_finder = strays.iter().any(|stray| Some(&stray.service.spec.name) == finder);
    let can_move = |stray: &Stray<'a>| stray.obstacle(group.state, now_ms).is_none();
    let (free, blocked): (Vec<_>, Vec<_>) = strays.into_iter().partition(can_move);
    if moves_finder && !blocked.is_empty() { Vec::new() } else { free }
}

/// An upgrade replaces no container, so a group that was apart before stays so until one of its tasks is replaced anyway. And a task
/// that starts before the others may fail for that reason alone. A displaced service and its release wait for these moves, and so does
/// a volume that is about to move.
fn may_reunite(group: &Group<'_>) -> bool {
    let state = group.state;
    let Some(cluster) = state.cluster().filter(|cluster| cluster.feature_level >= REUNION_LEVEL) else {
        return false;
    };
    let members = group.members.iter().filter_map(|member| member.replicated(state));
    let (displaced, services): (Vec<_>, Vec<_>) =
        members.partition(|service| has_displaced_task(state, service));
    let live =
        || services.iter().flat_map(|service| state.tasks_of(&service.id)).filter(|task| task.is_live());
    let mut slots = BTreeSet::new();
    let has_started = |task: &Task| task.is_running() || task.status.is_periodic() || has_been_tried(task);
    let is_changing =
        |service: &&Service| service.is_in_update() || state.release_involving(service).is_some();
    let is_at_rest = live().any(|task| task.created_ms >= cluster.reunites_since_ms)
        && live().all(|task| has_started(task) && task.moves_to.is_none())
        && live().all(|task| slots.insert((task.service, task.slot)))
        && !services.iter().any(is_changing);
    let phase = group.moves().next().map(|record| &record.phase);
    phase.map_or(is_at_rest || !displaced.is_empty(), |phase| *phase == MovePhase::Preparing)
}

/// `group`: from [`Group::of_finder`].
pub fn strays<'a>(group: &Group<'a>, now_ms: u64) -> Vec<Stray<'a>> {
    let state = group.state;
    let layout = Layout::of(group);
    let Some(home) = layout.home().and_then(|node| state.node(&node)) else { return Vec::new() };
    let is_leaving = |task: &Task| {
        state.node(&task.node).is_none_or(Node::is_vacated) || is_task_lost(state, task, now_ms)
    };
    let is_stray = |task: &&Task| {
        task.is_live() && task.is_running() && task.volumes.is_empty() && layout.gives_way(task.node, home.id)
    };
    // Only a proxy is needed by its peers.
    let movers = if layout.is_of_proxy { group.members.len() } else { 1 };
    let mut strays = Vec::new();
    for service in group.members.iter().take(movers).filter_map(|member| member.replicated(state)) {
        let tasks = state.tasks_of(&service.id).filter(is_stray).filter(|task| !is_leaving(task));
        let tasks = tasks.filter(|task| !is_displaced(state, service, task));
        strays.extend(tasks.map(|task| Stray { service, task, home }));
    }
    strays
}

/// Where a service that uses the Docker socket is, and where its peers are.
struct Layout {
    is_of_proxy: bool,
    finder: Ties,
    peers: Ties,
    /// The nodes that the finder's placement rules exclude.
    excluded: BTreeSet<NodeId>,
    /// The nodes to which a volume has moved from one of the finder's, or on which a displaced task has its successor.
    moved_to: BTreeSet<NodeId>,
    /// The available nodes that a peer does not leave by itself.
    anchors: BTreeSet<NodeId>,
}

impl Layout {
    fn of(group: &Group<'_>) -> Self {
        let state = group.state;
        let finder = firmest(group.members.iter().take(1).flat_map(|member| member.settled_ties(state)));
        let peers = firmest(group.members.iter().skip(1).flat_map(|member| member.settled_ties(state)));
        let nodes = || finder.keys().chain(peers.keys()).filter_map(|node| state.node(node));
        let is_excluded =
            |node: &&Node| group.specs().take(1).any(|spec| mismatch(state, spec, node).is_some());
        let is_anchor =
            |node: &&Node| peers.get(&node.id) > Some(&Tie::Task) && unavailability(node).is_none();
        Self {
            is_of_proxy: group.is_of_proxy(),
            excluded: nodes().filter(is_excluded).map(|node| node.id).collect(),
            anchors: nodes().filter(is_anchor).map(|node| node.id).collect(),
            moved_to: destinations(group, &finder),
            finder,
            peers,
        }
    }

    /// The node on which the group gathers.
    fn home(&self) -> Option<NodeId> {
        let rank = |node: &NodeId| {
            let own = self.finder.get(node).copied();
            let attracts = (self.moved_to.contains(node), self.anchors.contains(node));
            (own > Some(Tie::Task), attracts, self.serves(*node), self.peers.get(node), own)
        };
        let nodes = self.finder.keys().chain(self.peers.keys()).copied();
        nodes.filter(|node| !self.excluded.contains(node)).max_by_key(rank)
    }

    /// True if the tasks on a node go to `home`. A proxy leaves those that it serves only for a peer that cannot come, and takes them along.
    fn gives_way(&self, node: NodeId, home: NodeId) -> bool {
        let is_loose = self.finder.get(&node).max(self.peers.get(&node)) == Some(&Tie::Task);
        let attracts = self.moved_to.contains(&home) || self.anchors.contains(&home);
        node != home && is_loose && (!self.serves(node) || attracts)
    }

    fn serves(&self, node: NodeId) -> bool {
        self.is_of_proxy && self.finder.contains_key(&node) && self.peers.contains_key(&node)
    }
}

/// See [`Layout::moved_to`].
fn destinations(group: &Group<'_>, finder: &Ties) -> BTreeSet<NodeId> {
    let state = group.state;
    let has_left_finder = |name: &str| finder.keys().any(|node| state.is_outdated_copy(*node, name));
    let volumes = group.members.iter().flat_map(|member| member.volumes(state));
    let mut nodes = BTreeSet::from_iter(
        volumes.filter(|(volume, _)| has_left_finder(&volume.name)).map(|(_, node)| node),
    );
    for service in group.members.iter().filter_map(|member| member.replicated(state)) {
        let displaced = state.tasks_of(&service.id).filter(|task| is_displaced(state, service, task));
        nodes.extend(displaced.flat_map(|task| state.rivals_of(task)).map(|task| task.node));
    }
    nodes
}

impl<'a> Stray<'a> {
    fn step(&self) -> (TaskId, NodeId) {
        (self.task.id, self.home.id)
    }

    /// True unless it is being replaced already.
    fn is_idle(&self) -> bool {
        self.task.moves_to.is_none() && !self.service.is_in_update()
    }

    /// Why its home cannot take it now.
    pub fn obstacle(&self, state: &'a State, now_ms: u64) -> Option<Blocked> {
        let view = ServiceView::new(state, self.service, now_ms);
        node_for_successor(&view, self.task, self.task.version, Some(self.home)).err()
    }
}

/// The node on which a task of this version would start beside `task`. `destination`: the only one to consider.
pub fn node_for_successor<'a>(
    view: &ServiceView<'a>,
    task: &Task,
    version: Revision,
    destination: Option<&'a Node>,
) -> Result<&'a Node, Blocked> {
    let spec = view.service.spec_of(version).unwrap_or(&view.service.spec);
    let request =
        Request { slot: task.slot_id(), version, spec, replaces: &[], stops_first: false, destination };
    Ok(Candidates::new(view, Loads::new(view)).choose(&request)?.node)
}
