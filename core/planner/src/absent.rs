//! Decides how replacements treat a node without its daemon. Its containers run, but it cannot start or stop one, or learn of new targets.

use crate::callers::{Callers, is_awaited, wait_for_caller};
use crate::grace::{is_closed_off, is_watched};
use crate::lost::{is_daemon_away, is_in_grace};
use crate::obstacle::{Blocked, Prospect, WaitCause};
use crate::slots::{ServiceView, SlotView, running};
use crate::{anonymous, volumes};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::vec::Vec;
use core::cell::OnceCell;
use swarm_model::{DnsName, Node, NodeState, Service, StoredSpec, Task, stack_name};
use swarm_services::{DataKind, data_left_behind, moves_stop_first};
use swarm_state::State;

/// In an outage, every service asks this about thousands of nodes. So each part is found on first use, in one pass over the service's
/// own networks.
pub struct AbsentNodes<'v, 'a> {
    view: &'v ServiceView<'a>,
    callers: OnceCell<Callers<'a>>,
    closed_off: OnceCell<Vec<(&'a Service, &'a Node)>>,
    has_closed_off_neighbor: OnceCell<bool>,
}

impl<'v, 'a> AbsentNodes<'v, 'a> {
    pub fn of(view: &'v ServiceView<'a>) -> Self {
        Self {
            view,
            callers: OnceCell::new(),
            closed_off: OnceCell::new(),
            has_closed_off_neighbor: OnceCell::new(),
        }
    }

    pub fn has_closed_off_neighbor(&self) -> bool {
        let tasks = self.view.state.tasks_of(&self.view.service.id);
        *self.has_closed_off_neighbor.get_or_init(|| closed_off_neighbors(self.view, tasks).next().is_some())
    }

    /// Fails if a new task would take requests from the running ones, without reaching everything that they reach. This lasts beyond
    /// the grace, for as long as the host lives.
    pub fn check_dependencies(&self) -> Result<(), Blocked> {
        self.closed_off().first().map_or(Ok(()), |(service, node)| Err(wait_for_service(service, node)))
    }

    /// The same for a slot in which nothing runs. Waiting costs a replica there, so after the grace it takes a sign of a dependency.
    pub fn check_likely_dependencies(&self) -> Result<(), Blocked> {
        let view = self.view;
        let is_needed = |(service, node): &&(&Service, &Node)| {
            is_in_grace(node, view.now_ms) || is_likely_dependency(&view.service.spec, &service.spec)
        };
        self.closed_off()
            .iter()
            .find(is_needed)
            .map_or(Ok(()), |(service, node)| Err(wait_for_service(service, node)))
    }

    /// Fails if a node would keep sending connections to the task after it has stopped. This too lasts beyond the grace.
    pub fn check_callers(&self, old: &Task) -> Result<(), Blocked> {
        let ServiceView { state, service, now_ms, .. } = *self.view;
        if !old.is_running() || self.view.is_lost(old) {
            return Ok(());
        }
        let is_absent = |node: &Node| is_awaited(state, node, now_ms);
        let callers =
            self.callers.get_or_init(|| Callers::find(state, state.tasks_of(&service.id), is_absent));
        callers.of(state, old).map_or(Ok(()), |node| Err(wait_for_caller(state, node)))
    }

    fn closed_off(&self) -> &[(&'a Service, &'a Node)] {
        self.closed_off.get_or_init(|| closed_off_services(self.view))
    }
}

/// True if the node is Down while its host responds. Its ports, routes and containers keep calling the tasks that it knew last.
pub fn has_outdated_targets(state: &State, node: &Node) -> bool {
    node.status.state == NodeState::Down && is_daemon_away(node) && is_watched(state, node)
}

/// The closed-off nodes on the networks of these tasks. A node appears once for each network.
fn closed_off_neighbors<'a>(
    view: &ServiceView<'a>,
    tasks: impl IntoIterator<Item = &'a Task>,
) -> impl Iterator<Item = &'a Node> {
    let networks: BTreeSet<_> = tasks.into_iter().flat_map(|task| view.state.user_networks(task)).collect();
    let nodes = networks.into_iter().flat_map(|network| view.state.callers_on(&network));
    nodes.filter(|node| is_closed_off(view.state, node, view.now_ms))
}

/// The services that the running tasks may depend on, and that new tasks could not reach, each with one of its nodes.
fn closed_off_services<'a>(view: &ServiceView<'a>) -> Vec<(&'a Service, &'a Node)> {
    let state = view.state;
    let Some(own) = running(state, view.service).find(|task| !view.is_lost(task)) else { return Vec::new() };
    let tasks = closed_off_neighbors(view, [own]).flat_map(|node| state.tasks_on(&node.id));
    let others: BTreeSet<_> = tasks.map(|task| task.service).filter(|id| *id != own.service).collect();
    others
        .iter()
        .filter_map(|id| state.service(id))
        .filter(|service| !service.spec.mode.is_job())
        .filter_map(|service| Some((service, closed_off_home(view, service, own)?)))
        .collect()
}

/// A closed-off node on which `caller` reaches the service, unless another node with a daemon runs it too. One in its grace is preferred.
fn closed_off_home<'a>(view: &ServiceView<'a>, service: &Service, caller: &Task) -> Option<&'a Node> {
    let state = view.state;
    let mut reachable =
        running(state, service).filter(|task| !view.is_lost(task) && absent_node(view, task).is_none());
    // This node may still await its probe.
    let only = reachable.next().map(|task| task.node);
    if reachable.any(|task| Some(task.node) != only) {
        return None;
    }
    running(state, service)
        .filter(|task| only.is_none_or(|node| node == task.node) && state.share_network(task, caller))
        .filter_map(|task| state.node(&task.node))
        .filter(|node| is_closed_off(state, node, view.now_ms))
        .min_by_key(|node| (!is_in_grace(node, view.now_ms), node.id))
}

/// True if the caller's container names the other, as in `DATABASE_URL=postgres://db/shop`, or if the name may be where the planner
/// cannot read it: in a secret or config, or in the code of the same stack. A needless wait costs less than failed requests.
pub fn is_likely_dependency(caller: &StoredSpec, other: &StoredSpec) -> bool {
    let aliases = other.networks.iter().flat_map(|network| &network.aliases);
    let is_separator = |c: char| !c.is_ascii_alphanumeric() && !matches!(c, '-' | '_');
    let is_named = |name: &DnsName| {
        caller.template.split(is_separator).any(|word| word.eq_ignore_ascii_case(name.as_str()))
    };
    !caller.files.is_empty()
        || stack_name(&caller.labels) == stack_name(&other.labels)
        || aliases.chain([&other.name]).any(is_named)
}

/// Fails if the task runs, and no daemon is there to stop it. It would get no more traffic, while its successor waits for its exit.
pub fn check_can_stop(view: &ServiceView<'_>, old: &Task) -> Result<(), Blocked> {
    match absent_node(view, old).filter(|_| old.is_running()) {
        Some(node) => Err(wait_for(node, "it has to stop the previous task")),
        None => Ok(()),
    }
}

/// True if the grace has nothing to preserve for the task, so that another node should take its slot.
pub fn is_stranded(view: &ServiceView<'_>, slot: &SlotView<'_>, task: &Task) -> bool {
    let spec = &view.service.spec;
    // A task that is not held may have a container that its node has not reported.
    let may_run_twice = || !spec.mode.is_job() && !moves_stop_first(spec);
    let has_not_started = || !task.status.has_had_container() && (task.is_held || may_run_twice());
    let has_bind_mount =
        || data_left_behind(view.service, task).iter().any(|data| data.kind == DataKind::BindMount);
    absent_node(view, task).is_some_and(|node| node.status.state == NodeState::Down)
        && (has_not_started() || (task.status.has_exited_unattended && !has_bind_mount()))
        && !is_tied(view, slot, task)
}

/// True if the slot belongs to the task's node, has data, or has to wait for another task there anyway.
fn is_tied(view: &ServiceView<'_>, slot: &SlotView<'_>, task: &Task) -> bool {
    let may_run = |other: &Task| other.status.has_had_container() && !other.status.has_exited_unattended;
    slot.id.node().is_some()
        || slot.tasks.iter().any(|other| other.node == task.node && may_run(other))
        || !matches!(volumes::home(view, slot.id, task.version), Ok(None))
        || anonymous::homes(view).get(&slot.id).is_some_and(|home| home.has_data && home.node.id == task.node)
}

fn absent_node<'a>(view: &ServiceView<'a>, task: &Task) -> Option<&'a Node> {
    view.state.node(&task.node).filter(|node| is_in_grace(node, view.now_ms))
}

pub fn wait_for_service(service: &Service, node: &Node) -> Blocked {
    let reason = format!(
        "waiting for swarmd on {} to return: new tasks could not reach \"{}\" there; start swarmd, or remove the node",
        node.hostname, service.spec.name
    );
    Blocked::new(WaitCause::Daemon, Prospect::Soon, reason)
}

pub fn wait_for(node: &Node, why: &str) -> Blocked {
    let reason = format!("waiting up to two minutes for swarmd on {} to return: {why}", node.hostname);
    Blocked::new(WaitCause::Daemon, Prospect::Soon, reason)
}
