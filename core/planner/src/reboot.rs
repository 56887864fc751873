//! Decides which tasks leave a node before its reboot, and in which order the others stop.
//!
//! Unlike a drain, a reboot takes no task from its data, and tells none to stop without a replacement. The tasks that stay remain wanted,
//! so their node starts them again by itself, even if the client or the managers are gone by then.

use crate::linked::holding_tie;
use crate::obstacle::{mismatch, unavailability};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{DnsName, Node, NodeId, Service, ServiceId, Task};
use swarm_services::{LocalFiles, RestartCondition, TaskTemplate, has_writable_data, is_database};
use swarm_state::State;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RebootTask {
    pub service: ServiceId,
    pub service_name: DnsName,
    pub slot: u32,
    pub fate: RebootFate,
    /// Why it does not move. It follows "because".
    pub reason: &'static str,
    /// A task stops once those of lower ranks have exited.
    pub stop_rank: u32,
    pub is_running: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RebootFate {
    /// It is down until the host is back.
    Stays,
    Moves,
    /// It stays, and the tasks of its global service on other nodes take its requests.
    IsCovered,
    /// It stays, and its restart policy does not start it again.
    Ends,
}

/// True if the task's node prepares a reboot, and another node should take the task.
pub fn leaves_for_reboot(state: &State, service: &Service, task: &Task) -> bool {
    state.node(&task.node).is_some_and(Node::prepares_reboot)
        && reason_to_stay(state, service, task).is_none()
}

fn reason_to_stay(state: &State, service: &Service, task: &Task) -> Option<&'static str> {
    let spec = &service.spec;
    let has_volumes = !spec.leaves_volumes && !service.volumes_of(task.version, task.slot).is_empty();
    let is_alternative = |node: &Node| {
        node.id != task.node && unavailability(node).is_none() && mismatch(state, spec, node).is_none()
    };
    if has_volumes || !LocalFiles::of(service, task).is_empty() {
        Some("its data is there")
    } else if spec.mode.is_global() {
        Some("its service has a task on each node")
    } else if !state.nodes().any(is_alternative) {
        Some("no other node can run it")
    } else {
        holding_tie(state, service, task).map(|_| "it has to run beside services that stay")
    }
}

/// The tasks on the node, except those of jobs, which are left to finish.
pub fn reboot_tasks(state: &State, node: &Node) -> Vec<RebootTask> {
    let live = state.tasks_on(&node.id).filter(|task| task.is_live());
    let with_service = live.filter_map(|task| Some((task, state.service(&task.service)?)));
    let tasks: Vec<(&Task, &Service)> =
        with_service.filter(|(_, service)| !service.spec.mode.is_job()).collect();
    let needed: Vec<Vec<&Service>> =
        tasks.iter().map(|(_, service)| state.all_dependencies_of(service)).collect();
    let order_of = |service: &Service| {
        let dependents = needed.iter().filter(|all| all.iter().any(|one| one.id == service.id)).count();
        (is_database(&template(service).container), dependents, has_writable_data(&service.spec))
    };
    let orders: BTreeSet<_> = tasks.iter().map(|(_, service)| order_of(service)).collect();
    let rank_of = |service| u32::try_from(orders.range(..order_of(service)).count()).unwrap_or(u32::MAX);
    tasks.iter().map(|(task, service)| describe(state, service, task, rank_of(service))).collect()
}

fn describe(state: &State, service: &Service, task: &Task, stop_rank: u32) -> RebootTask {
    let reason = reason_to_stay(state, service, task);
    let runs_elsewhere = |other: &Task| other.node != task.node && other.is_live() && other.is_running();
    let fate = match reason {
        None => RebootFate::Moves,
        Some(_) if template(service).restart_policy.condition == RestartCondition::None => RebootFate::Ends,
        Some(_) if service.spec.mode.is_global() && state.tasks_of(&service.id).any(runs_elsewhere) => {
            RebootFate::IsCovered
        }
        Some(_) => RebootFate::Stays,
    };
    RebootTask {
        service: service.id,
        service_name: service.spec.name.clone(),
        slot: task.slot,
        fate,
        reason: reason.unwrap_or_default(),
        stop_rank,
        is_running: task.is_running() || task.status.is_periodic(),
    }
}

fn template(service: &Service) -> TaskTemplate {
    TaskTemplate::parse(&service.spec.template).unwrap_or_default()
}

/// The services that may be down while these nodes reboot: those without a task elsewhere, the rest of their stacks,
/// and the sites that may call them.
pub fn down_during_reboot<'s>(state: &'s State, nodes: &BTreeSet<NodeId>) -> Vec<&'s Service> {
    if nodes.is_empty() {
        return Vec::new();
    }
    let is_there = |task: &Task| task.wanted && nodes.contains(&task.node);
    let has_data_there = |service: &Service| {
        state.volumes().any(|volume| volume.service == service.spec.name && nodes.contains(&volume.node))
    };
    let stays = |service: &&Service| {
        let mut running = state.tasks_of(&service.id).filter(|task| task.is_live() && task.is_running());
        has_data_there(service) || (state.tasks_of(&service.id).any(is_there) && running.all(is_there))
    };
    let staying: Vec<&Service> = state.services().filter(stays).collect();
    let loses_edge = state.edge_nodes().all(|node| nodes.contains(&node.id));
    let is_affected = |service: &&Service| {
        let needs = |other: &&Service| {
            other.id == service.id
                || (service.stack.is_some() && other.stack == service.stack)
                || state.may_site_call(service, other)
        };
        staying.iter().any(needs) || (loses_edge && !service.spec.routes.is_empty())
    };
    state.services().filter(is_affected).collect()
}

/// The work that a reboot could make fail. It counts wherever it runs, because a migration on one node needs the database on another.
pub fn work_before_reboot(state: &State) -> Vec<String> {
    let running = state.histories().filter_map(|history| Some((&history.stack, history.running()?)));
    let releases = running
        .filter(|(_, (_, run))| run.wait.is_none())
        .map(|(stack, (release, _))| format!("release {} of stack \"{stack}\"", release.number));
    let moves = state.active_moves().next().map(|_| String::from("a volume move"));
    let restores = state.active_restores().next().map(|_| String::from("a restore"));
    releases.chain(moves).chain(restores).collect()
}
