//! Decides whether a task may start or stop while another node is closed off. The containers there run, but the node cannot stop one, or
//! learn of new targets.

use crate::admission::{check_admission, is_likely_dependency, wait_for_service};
use crate::callers::{Callers, is_awaited, wait_for_caller};
use crate::obstacle::{Blocked, Prospect, WaitCause};
use crate::presence::Presence;
use crate::slots::{ServiceView, running};
use crate::target::Target;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::vec::Vec;
use core::cell::OnceCell;
use swarm_model::{Node, Service, Task};

/// What takes the place of a task that stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Successor {
    None,
    Running,
    /// It starts after the exit.
    Waiting,
}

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

    /// Fails if the slot's new task would take requests without reaching everything that the running tasks reach. In a slot in which
    /// nothing serves, waiting costs a replica, so it takes a sign of a dependency.
    pub fn check_start(&self, target: &Target<'v, 'a>) -> Result<(), Blocked> {
        let view = self.view;
        match target.tasks.current.filter(|new| !new.is_held) {
            Some(new) if self.has_closed_off_neighbor() => check_admission(view.state, new, view.now_ms),
            Some(_) => Ok(()),
            None if target.tasks.is_old_serving() || target.awaits_hook => self.check_dependencies(|_| true),
            None => self.check_dependencies(|other| is_likely_dependency(&view.service.spec, &other.spec)),
        }
    }

    /// Fails if the stop would cost requests: no daemon is there to carry it out, the successor lacks a dependency, or a node would keep
    /// sending connections to the task.
    pub fn check_stop(&self, old: &Task, successor: Successor) -> Result<(), Blocked> {
        let ServiceView { state, service, now_ms, .. } = *self.view;
        let presence = self.view.presence(old);
        if !old.is_running() || presence.is_lost() {
            return Ok(());
        }
        if successor == Successor::Waiting && presence.awaits_daemon() {
            return Err(wait_for(&state.hostname(old.node), "it has to stop the previous task"));
        }
        if successor != Successor::None {
            self.check_dependencies(|_| true)?;
        }
        let is_absent = |node: &Node| is_awaited(state, node, now_ms);
        let callers =
            self.callers.get_or_init(|| Callers::find(state, state.tasks_of(&service.id), is_absent));
        callers.of(state, old).map_or(Ok(()), |node| Err(wait_for_caller(state, node)))
    }

    fn check_dependencies(&self, is_needed: impl Fn(&Service) -> bool) -> Result<(), Blocked> {
        let closed_off = self.closed_off.get_or_init(|| closed_off_services(self.view));
        let needed = closed_off.iter().find(|(service, _)| is_needed(service));
        needed.map_or(Ok(()), |(service, node)| Err(wait_for_service(service, node)))
    }

    fn has_closed_off_neighbor(&self) -> bool {
        let tasks = self.view.state.tasks_of(&self.view.service.id);
        *self.has_closed_off_neighbor.get_or_init(|| closed_off_neighbors(self.view, tasks).next().is_some())
    }
}

/// The closed-off nodes on the networks of these tasks. A node appears once for each network.
fn closed_off_neighbors<'a>(
    view: &ServiceView<'a>,
    tasks: impl IntoIterator<Item = &'a Task>,
) -> impl Iterator<Item = &'a Node> {
    let networks: BTreeSet<_> = tasks.into_iter().flat_map(|task| view.state.user_networks(task)).collect();
    let nodes = networks.into_iter().flat_map(|network| view.state.callers_on(&network));
    nodes.filter(|node| Presence::of(view.state, node, view.now_ms).is_closed_off())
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

/// A closed-off node on which `caller` reaches the service, unless another node with a daemon runs it too.
fn closed_off_home<'a>(view: &ServiceView<'a>, service: &Service, caller: &Task) -> Option<&'a Node> {
    let state = view.state;
    let has_daemon = |task: &&Task| !view.is_lost(task) && !view.presence(task).lacks_daemon();
    let mut reachable = running(state, service).filter(has_daemon);
    // This node may still await its probe.
    let only = reachable.next().map(|task| task.node);
    if reachable.any(|task| Some(task.node) != only) {
        return None;
    }
    running(state, service)
        .filter(|task| only.is_none_or(|node| node == task.node) && state.share_network(task, caller))
        .find(|task| view.presence(task).is_closed_off())
        .and_then(|task| state.node(&task.node))
}

pub fn wait_for(host: &str, why: &str) -> Blocked {
    let reason = format!("waiting up to two minutes for swarmd on {host} to return: {why}");
    Blocked::new(WaitCause::Daemon, Prospect::Soon, reason)
}
