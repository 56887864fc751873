//! Decides how replacements treat a node without its daemon. Its containers run, but it cannot start or stop one, or learn of new targets.

use crate::grace::is_watched;
use crate::lost::{is_daemon_away, is_in_grace, is_node_lost};
use crate::obstacle::{Blocked, Prospect, WaitCause};
use crate::slots::{ServiceView, SlotView};
use crate::{anonymous, volumes};
use alloc::format;
use alloc::vec::Vec;
use swarm_model::{DnsName, Node, NodeState, Service, StoredSpec, Task, TaskId, stack_name};
use swarm_services::{DataKind, data_left_behind, moves_stop_first};
use swarm_state::State;

pub struct AbsentNodes<'a> {
    /// The nodes whose targets have to keep running.
    callers: Vec<&'a Node>,
    /// The services that the running tasks may depend on, and that new tasks could not reach, with their nodes.
    closed_off: Vec<(&'a Service, &'a Node)>,
    pub is_any_closed_off: bool,
}

impl<'a> AbsentNodes<'a> {
    pub fn of(view: &ServiceView<'a>) -> Self {
        let mut callers: Vec<_> =
            view.state.nodes().filter(|node| is_closed_off(view.state, node, view.now_ms)).collect();
        let is_any_closed_off = !callers.is_empty();
        let with_services =
            |node| closed_off_services(view, node).into_iter().map(move |service| (service, node));
        let closed_off = callers.iter().copied().flat_map(with_services).collect();
        callers.retain(|node| !is_given_up(node, view.now_ms));
        Self { callers, closed_off, is_any_closed_off }
    }

    /// Fails if a new task would take requests from the running ones, without reaching everything that they reach. This lasts beyond
    /// the grace, for as long as the host lives.
    pub fn check_dependencies(&self) -> Result<(), Blocked> {
        self.closed_off.first().map_or(Ok(()), |(service, node)| Err(wait_for_service(service, node)))
    }

    /// The same for a slot in which nothing runs. Waiting costs a replica there, so after the grace it takes a sign of a dependency.
    pub fn check_likely_dependencies(&self, view: &ServiceView<'_>) -> Result<(), Blocked> {
        let is_awaited = |(service, node): &&(&Service, &Node)| {
            is_in_grace(node, view.now_ms) || is_likely_dependency(&view.service.spec, &service.spec)
        };
        self.closed_off
            .iter()
            .find(is_awaited)
            .map_or(Ok(()), |(service, node)| Err(wait_for_service(service, node)))
    }

    /// Fails if a node would keep sending connections to the task after it has stopped. This too lasts beyond the grace.
    pub fn check_callers(&self, view: &ServiceView<'_>, old: &Task) -> Result<(), Blocked> {
        if !old.is_running() || view.is_lost(old) {
            return Ok(());
        }
        let caller = self.callers.iter().find(|node| keeps_calling(view.state, node, old));
        caller.map_or(Ok(()), |node| Err(wait_for_caller(node)))
    }
}

/// True if a node that is expected back still sends connections to one of these stopping tasks.
pub fn has_absent_caller(state: &State, tasks: &[TaskId], now_ms: u64) -> bool {
    let calls =
        |node| tasks.iter().filter_map(|id| state.task(id)).any(|task| keeps_calling(state, node, task));
    state.nodes().filter(|node| is_in_grace(node, now_ms)).any(calls)
}

fn keeps_calling(state: &State, node: &Node, task: &Task) -> bool {
    let knows = node.status.state == NodeState::Ready || task.created_ms <= node.status.since_ms;
    knows && state.may_call(&node.id, task)
}

/// With a drain, the operator says that the cluster may continue without the node.
fn is_given_up(node: &Node, now_ms: u64) -> bool {
    node.is_drained() && is_node_lost(node, now_ms)
}

/// True if the node's containers may run without a daemon. Only probes tell a host that has failed from one that lacks its daemon.
pub fn is_closed_off(state: &State, node: &Node, now_ms: u64) -> bool {
    let awaits_probe = node.status.state == NodeState::Unknown && !node.announced_stop;
    is_in_grace(node, now_ms) || ((is_daemon_away(node) || awaits_probe) && is_watched(state, node))
}

/// True if the node is Down while its host responds. Its ports, routes and containers keep calling the tasks that it knew last.
pub fn has_outdated_targets(state: &State, node: &Node) -> bool {
    node.status.state == NodeState::Down && is_daemon_away(node) && is_watched(state, node)
}

/// The other services that share a network with this one's running tasks, and run on this node and on none that has a daemon.
fn closed_off_services<'a>(view: &ServiceView<'a>, node: &Node) -> Vec<&'a Service> {
    let state = view.state;
    let is_serving = |task: &&Task| task.wanted && task.is_running();
    let is_reachable =
        |task: &Task| task.node != node.id && !view.is_lost(task) && absent_node(view, task).is_none();
    let own = state.tasks_of(&view.service.id).filter(is_serving).find(|task| !view.is_lost(task));
    let Some(own) = own else { return Vec::new() };
    state
        .tasks_on(&node.id)
        .filter(is_serving)
        .filter(|task| task.service != own.service && state.share_network(task, own))
        .filter_map(|task| state.service(&task.service))
        .filter(|service| !service.spec.mode.is_job())
        .filter(|service| !state.tasks_of(&service.id).filter(is_serving).any(is_reachable))
        .collect()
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

fn wait_for_caller(node: &Node) -> Blocked {
    let reason = format!(
        "waiting for swarmd on {} to return: that node may still send connections to the previous task; start swarmd, or drain \
         the node to continue without it",
        node.hostname
    );
    Blocked::new(WaitCause::Daemon, Prospect::Soon, reason)
}

pub fn wait_for(node: &Node, why: &str) -> Blocked {
    let reason = format!("waiting up to two minutes for swarmd on {} to return: {why}", node.hostname);
    Blocked::new(WaitCause::Daemon, Prospect::Soon, reason)
}
