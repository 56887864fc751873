//! Orders the replacements of a linked group that leaves its node, so that it keeps working meanwhile:
//!
//! the services start on the new node → their proxy starts there → the old proxy exits → the other old tasks stop.
//!
//! A proxy gets visitors for as long as it runs, and sees only the containers of its own node. A service that has to stop first does so
//! once the others have started or have their images.

use crate::classify::{MANY_FAILURES, Replacement, is_evicted};
use crate::linked::{Group, Tie, has_moving_volume, holding_tie, is_displaced};
use crate::obstacle::{Blocked, Prospect, WaitCause};
use crate::place::can_hold;
use crate::reunion::{node_for_successor, tasks_that_follow};
use crate::slots::{ServiceView, running};
use crate::task_result::{TaskResult, task_result};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::vec::Vec;
use core::cell::LazyCell;
use swarm_model::{Node, NodeId, Service, ServiceId, StoredSpec, Task, TaskId};
use swarm_services::declares_site;

/// How far a service has come in leaving a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Progress {
    Failed,
    /// An update takes it to another node, but its release starts it only after other steps. Those may be waiting here.
    Postponed,
    /// A replacement is about to be placed, gets its image, or is not ready yet.
    Starting,
    /// A replacement has its image, and is held.
    Prepared,
    /// It runs on the new node.
    Arrived,
    /// It need not leave, or no other node can take it.
    Stays,
}

#[derive(Clone, Copy)]
struct Member<'a> {
    service: &'a Service,
    /// As the open release is going to leave it.
    spec: &'a StoredSpec,
    is_proxy: bool,
}

impl Member<'_> {
    fn serves(&self, other: &Self) -> bool {
        self.is_proxy && !other.is_proxy && declares_site(other.spec)
    }
}

/// The other members that run on one node.
type Neighbors<'a> = Vec<(Member<'a>, Progress)>;

pub struct Departures<'v, 'a> {
    view: &'v ServiceView<'a>,
    /// Found when a task first leaves its node. The planned service comes first.
    members: Option<Vec<Member<'a>>>,
    neighbors: BTreeMap<NodeId, Neighbors<'a>>,
}

impl<'v, 'a> Departures<'v, 'a> {
    pub fn new(view: &'v ServiceView<'a>) -> Self {
        Self { view, members: None, neighbors: BTreeMap::new() }
    }

    /// The services whose tasks this plan has depended on.
    pub fn awaited(&self) -> BTreeSet<ServiceId> {
        self.members.iter().flatten().skip(1).map(|member| member.service.id).collect()
    }

    /// True if a proxy's task leaves its peers for this node, so that its successor has to wait for them.
    pub fn leaves_peers(&mut self, old: &Task, node: NodeId) -> bool {
        old.is_running()
            && node != old.node
            && self.is_proxy()
            && self.neighbors(old).iter().any(|(member, _)| !member.is_proxy)
    }

    /// Fails while the successor of a proxy would miss a peer that `old` serves.
    pub fn check_start(&mut self, old: &Task, new: &Task) -> Result<(), Blocked> {
        if !self.leaves_peers(old, new.node) {
            return Ok(());
        }
        self.check_neighbors(old, new)?;
        let is_awaited = |(peer, progress): &(Member<'_>, _)| !peer.is_proxy && *progress < Progress::Arrived;
        if self.neighbors(old).iter().any(is_awaited) { Err(wait_for_starts()) } else { Ok(()) }
    }

    /// Fails while a linked service on the node of `old` still needs it.
    pub fn check_stop(&mut self, (old, why): (&Task, Replacement), new: &Task) -> Result<(), Blocked> {
        if !old.is_running() || new.node == old.node {
            return Ok(());
        }
        self.check_neighbors(old, new)?;
        let ServiceView { state, service, .. } = *self.view;
        // Otherwise the next proxy is waiting for this very stop.
        let has_arrived = running(state, service).any(|task| task.node == new.node);
        // A proxy's new version is on trial until the old versions behind it have stopped.
        let has_visitors =
            |proxy: &&Task| proxy.is_running() && !(proxy.is_fallback && why == Replacement::Outdated);
        let mut proxies = self.proxies_beside(old).into_iter().filter(has_visitors);
        if has_arrived && proxies.any(|proxy| self.is_leaving(proxy)) {
            return Err(wait_for("its proxy has left the node"));
        }
        if has_arrived && old.moves_to.is_some() && self.may_proxy_return_from(new.node) {
            return Err(wait_for("its proxy runs on the new node"));
        }
        Ok(())
    }

    /// True while a proxy that moves with its volume has not started on the node. If others have volumes too, their copy may take hours,
    /// which is too long to run everything twice.
    fn may_proxy_return_from(&mut self, node: NodeId) -> bool {
        let state = self.view.state;
        let has_volumes = |member: &&Member<'_>| !member.service.spec.local_volumes.is_empty();
        let is_starting = |task: &Task| task.is_live() && task.node == node && !task.is_running();
        let mut owners = self.members().iter().filter(has_volumes);
        owners.clone().all(|owner| owner.is_proxy)
            && owners.any(|proxy| state.tasks_of(&proxy.service.id).any(is_starting))
    }

    fn is_leaving(&mut self, other: &Task) -> bool {
        let own = self.neighbors(other).iter().find(|(member, _)| member.service.id == other.service);
        !other.wanted || matches!(own, Some((_, Progress::Prepared | Progress::Arrived)))
    }

    /// True for a task that an undone move has made redundant, while the proxy beside it has yet to exit for the same reason.
    pub fn is_behind_redundant_proxy(&mut self, task: &Task) -> bool {
        let state = self.view.state;
        let is_redundant = |task: &Task| !task.wanted || state.rivals_of(task).next().is_some();
        task.is_running() && is_redundant(task) && self.proxies_beside(task).into_iter().any(is_redundant)
    }

    /// Fails while a replacement of a linked service is starting, or if a move that can be given up would take a site down.
    fn check_neighbors(&mut self, old: &Task, new: &Task) -> Result<(), Blocked> {
        self.check_sites(old, new)?;
        let is_proxy = self.is_proxy();
        let node = self.view.state.node(&old.node);
        let keeps_stuck_tasks = node.is_some_and(Node::keeps_unreplaced_tasks);
        let neighbors = self.neighbors(old);
        let has_proxy = is_proxy || neighbors.iter().any(|(member, _)| member.is_proxy);
        let cannot_leave = |(member, progress): &&(Member<'_>, Progress)| match progress {
            Progress::Stays if old.moves_to.is_some() => member.is_proxy != is_proxy,
            Progress::Stays => keeps_stuck_tasks && has_proxy,
            progress => *progress == Progress::Failed,
        };
        if neighbors.iter().any(|neighbor| cannot_leave(&neighbor)) {
            let reason =
                "a linked service does not start on another node, so its group keeps running on this one";
            return Err(no_node(reason));
        }
        let is_any = |wanted: Progress| neighbors.iter().any(|(_, progress)| *progress == wanted);
        let is_postponed = has_proxy && is_any(Progress::Postponed);
        if is_postponed && old.moves_to.is_none() {
            let reason = "a linked service starts on the new node only later in this release; \
                          first deploy the new constraints of the proxy alone, and the others follow it";
            return Err(no_node(reason));
        }
        if is_postponed || is_any(Progress::Starting) { Err(wait_for_starts()) } else { Ok(()) }
    }

    /// Fails if placement rules would part a site from its proxy. Only a drain has to empty the node at that price.
    fn check_sites(&mut self, old: &Task, new: &Task) -> Result<(), Blocked> {
        let state = self.view.state;
        let Some(own) = self.members().first().copied() else { return Ok(()) };
        let Some(node) = state.node(&old.node).filter(|node| !node.is_vacated()) else { return Ok(()) };
        let is_pair = |other: &Member<'a>| own.serves(other) || other.serves(&own);
        let is_missing_there =
            |other: &Member<'a>| running(state, other.service).all(|task| task.node != new.node);
        let staying = self.neighbors(old).iter().filter(|(_, progress)| *progress == Progress::Stays);
        let mut staying = staying.map(|(other, _)| other);
        let Some(partner) = staying.clone().find(|other| is_pair(other) && is_missing_there(other)) else {
            return Ok(());
        };
        // One with a volume keeps the others there.
        let other = staying.find(|other| !other.service.spec.local_volumes.is_empty()).unwrap_or(partner);
        let reason = format!(
            "a site and its proxy need one node, and service \"{}\" cannot leave {}; first allow the services on both nodes, and \
             move their volumes",
            other.service.spec.name, node.hostname
        );
        Err(no_node(&reason))
    }

    fn members(&mut self) -> &[Member<'a>] {
        self.members.get_or_insert_with(|| members_of(self.view))
    }

    pub fn is_proxy(&mut self) -> bool {
        self.members().first().is_some_and(|own| own.is_proxy)
    }

    /// Includes the proxies that are starting or stopping.
    fn proxies_beside(&mut self, task: &Task) -> Vec<&'a Task> {
        let view = self.view;
        if self.is_proxy() || view.is_lost(task) {
            return Vec::new();
        }
        let proxies = self.members().iter().filter(|member| member.is_proxy);
        let tasks = proxies.flat_map(|proxy| view.state.tasks_of(&proxy.service.id));
        tasks
            .filter(|proxy| proxy.node == task.node && !proxy.is_held && !proxy.status.state.is_final())
            .collect()
    }

    fn neighbors(&mut self, old: &Task) -> &Neighbors<'a> {
        let view = self.view;
        let members = self.members.get_or_insert_with(|| members_of(view));
        self.neighbors.entry(old.node).or_insert_with(|| neighbors_on(view, members, old.node))
    }
}

fn wait_for(condition: &str) -> Blocked {
    Blocked::new(WaitCause::Linked, Prospect::Soon, format!("waiting until {condition}"))
}

fn wait_for_starts() -> Blocked {
    wait_for("its linked services have started on their new node")
}

fn no_node(why: &str) -> Blocked {
    Blocked::new(WaitCause::NoSuitableNode, Prospect::NoMatch, format!("no suitable node ({why})"))
}

fn members_of<'a>(view: &ServiceView<'a>) -> Vec<Member<'a>> {
    let group = Group::inseparable(view.state, &view.service.spec);
    let mut members = Vec::new();
    for member in group.iter().flat_map(|group| &group.members) {
        let service = if members.is_empty() { Some(view.service) } else { member.replicated(view.state) };
        let spec = member.service.spec;
        members.extend(service.map(|service| Member { service, spec, is_proxy: member.service.is_proxy() }));
    }
    members
}

fn neighbors_on<'a>(view: &ServiceView<'a>, members: &[Member<'a>], node: NodeId) -> Neighbors<'a> {
    let following = LazyCell::new(|| tasks_that_follow(view));
    let follows = |task: TaskId| following.contains(&task);
    let others = members.iter().skip(1);
    others.filter_map(|member| Some((*member, progress(view, member.service, node, &follows)?))).collect()
}

/// True once a service without a volume has come so far that a move can stop the users of its volumes on the node. A proxy starts only
/// after that. `follows`: true for the tasks that are going to be moved.
pub fn is_ahead(
    view: &ServiceView<'_>,
    is_proxy: bool,
    node: NodeId,
    follows: &dyn Fn(TaskId) -> bool,
) -> bool {
    let enough = if is_proxy { Progress::Prepared } else { Progress::Arrived };
    progress(view, view.service, node, follows).is_none_or(|progress| progress >= enough)
}

/// `None` if the service does not run on the node. A replica that has no replacement may be waiting for its turn, so it counts only
/// while none has one.
fn progress(
    view: &ServiceView<'_>,
    service: &Service,
    node: NodeId,
    follows: &dyn Fn(TaskId) -> bool,
) -> Option<Progress> {
    let ServiceView { state, now_ms, .. } = *view;
    let here = Vec::from_iter(running(state, service).filter(|task| task.node == node));
    if here.is_empty() {
        return None;
    }
    if service.awaits_start() && here.iter().any(|task| is_displaced(state, service, task)) {
        return Some(Progress::Postponed);
    }
    let view = ServiceView::new(state, service, now_ms);
    let can_take_over = |new: &&Task| {
        let awaits_release = service.awaits_start() && new.version == service.version;
        !(awaits_release || view.is_lost(new) || is_evicted(&view, new, new.version))
    };
    let successors = here.iter().flat_map(|old| state.rivals_of(old)).filter(can_take_over);
    let of_successors = successors.map(|new| progress_of_successor(&view, new)).min();
    of_successors.or_else(|| here.iter().filter_map(|old| prospect_of(&view, old, follows)).min())
}

fn progress_of_successor(view: &ServiceView<'_>, new: &Task) -> Progress {
    let ServiceView { state, service, now_ms, .. } = *view;
    let is_prepared = new.is_held && new.status.is_prepared;
    let has_running_replica = || running(state, service).any(|task| task.node == new.node);
    match task_result(service, new, MANY_FAILURES, now_ms) {
        TaskResult::Failed(_) | TaskResult::LacksData(_) => Progress::Failed,
        _ if new.is_running() || new.status.is_periodic() => Progress::Arrived,
        _ if is_prepared && has_running_replica() => Progress::Arrived,
        _ if is_prepared => Progress::Prepared,
        _ => Progress::Starting,
    }
}

/// For a task without a successor. `None` if it gets one only after a linked service has left with its files.
fn prospect_of<'a>(
    view: &ServiceView<'a>,
    old: &'a Task,
    follows: &dyn Fn(TaskId) -> bool,
) -> Option<Progress> {
    let ServiceView { state, service, .. } = *view;
    if old.moves_to.is_some() || has_moving_volume(state, old) {
        return Some(Progress::Starting);
    }
    let is_updated_away = is_displaced(state, service, old) && service.is_in_update();
    let is_following = follows(old.id);
    if !(is_evicted(view, old, old.version) || is_updated_away || is_following) {
        return Some(Progress::Stays);
    }
    let has_failed =
        |new: &Task| new.node != old.node && new.created_ms > old.created_ms && new.status.failures > 0;
    let is_second_attempt = state.tasks_in(&service.id, old.slot_id()).any(has_failed);
    let expected = if is_second_attempt { Progress::Failed } else { Progress::Starting };
    let version = if is_updated_away { service.version } else { old.version };
    match node_for_successor(view, old, version, None) {
        _ if is_following => Some(expected),
        // Without a held task, the service cannot show that it is ready to stop first.
        Ok(node) => can_hold(state, node).then_some(expected),
        Err(blocked) if blocked.prospect == Prospect::Soon => Some(expected),
        Err(_) if matches!(holding_tie(state, service, old), Some(Tie::Files | Tie::EssentialFiles)) => None,
        Err(_) => Some(Progress::Stays),
    }
}
