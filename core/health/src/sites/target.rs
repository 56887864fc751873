//! Finds the problems between the edge nodes and the tasks of a route.

use super::MAX_NAMED;
use super::problem::{Cause, Problem, RouteState, sentence};
use crate::{NodeRef, name_some};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{EndpointId, HttpRoute};

const CHECK_TASKS: &str = "Check the service's tasks and their health check.";
const CHECK_PORT: &str = "The route's target port may be wrong, or the program listens only on localhost. Set the target to \
    the port in the container, and make the program listen on 0.0.0.0.";
const WAIT_OR_CHECK_PORT: &str = "Unless the program is still starting, set the route's target to the port in the container, and \
    make the program listen on 0.0.0.0.";
const CHECK_PATH: &str = "The task may be overloaded, or packets between the nodes are lost. Also check the route's target \
    port, and that the program does not listen only on localhost.";

/// A new service may take this long to listen on its port.
pub const FIRST_START_MS: u64 = 60_000;

#[derive(Debug, Clone)]
pub struct RoutedService {
    pub name: String,
    pub routes: Vec<HttpRoute>,
    /// How many tasks should run.
    pub wanted: usize,
    /// True during [`FIRST_START_MS`] and during its first release, unless it has run well or a task has failed.
    pub is_new: bool,
    pub ready: Vec<ReadyTask>,
    /// The tasks that are not ready yet, each with its node's explanation. Edge nodes try them only while no task is ready.
    pub starting: Vec<(ReadyTask, String)>,
    /// True if one of its networks is encrypted, and `ingress` is not.
    pub has_clear_text_hop: bool,
    /// True if its stack has recorded that all edge nodes have its logins, also those that are down now.
    pub has_confirmed_logins: bool,
    /// How long ago a server behind it, such as its database, has last started. Earlier errors say nothing about the site now.
    pub backend_age_ms: Option<u64>,
}

#[derive(Debug, Clone)]
pub struct ReadyTask {
    /// On `ingress`.
    pub endpoint: EndpointId,
    /// 0 if the service has one task on each node.
    pub slot: u32,
    pub node: NodeRef,
    /// The target ports to which an edge node could not connect.
    pub failures: BTreeMap<u16, ConnectFailure>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConnectFailure {
    Refused,
    /// With the names of the edge nodes that got no response.
    Silent(Vec<String>),
}

impl ReadyTask {
    /// A refusal proves that nothing listens, so it replaces another node's silence.
    pub fn add_failure(&mut self, port: u16, failure: ConnectFailure) {
        match (self.failures.get_mut(&port), failure) {
            (Some(ConnectFailure::Refused), _) => {}
            (Some(ConnectFailure::Silent(edges)), ConnectFailure::Silent(more)) => edges.extend(more),
            (_, failure) => drop(self.failures.insert(port, failure)),
        }
    }
}

impl ConnectFailure {
    /// False if one of the edge nodes that have tried got through.
    pub(super) fn affects_all(&self, callers: usize) -> bool {
        match self {
            Self::Refused => true,
            Self::Silent(edges) => edges.len() >= callers,
        }
    }
}

/// True if a task's `port` gets the requests for `target`. A task of an earlier version serves at a port that no route has any longer.
pub fn may_serve(routes: &[HttpRoute], port: u16, target: u16) -> bool {
    port == target || routes.iter().all(|route| route.target() != Some(port))
}

impl RoutedService {
    pub fn tasks_mut(&mut self) -> impl Iterator<Item = &mut ReadyTask> {
        self.ready.iter_mut().chain(self.starting.iter_mut().map(|(task, _)| task))
    }

    pub(super) fn problems(&self, route: &HttpRoute) -> Vec<Problem> {
        let Some(target) = route.target() else { return Vec::new() };
        if self.ready.is_empty() {
            return Vec::from([self.refused_while_starting(target).unwrap_or_else(|| self.without_tasks())]);
        }
        let mut problems = Vec::new();
        for task in &self.ready {
            let failures = task.failures.iter().filter(|(port, _)| may_serve(&self.routes, **port, target));
            problems.extend(failures.map(|(port, failure)| self.unreachable(task, *port, failure)));
        }
        problems
    }

    /// A task with a wrong target port never becomes ready.
    fn refused_while_starting(&self, port: u16) -> Option<Problem> {
        let refuses = |task: &ReadyTask| task.failures.get(&port) == Some(&ConnectFailure::Refused);
        let (task, explanation) = self.starting.iter().find(|(task, _)| refuses(task))?;
        let mut reason = self.unreachable(task, port, &ConnectFailure::Refused).reason;
        if !explanation.is_empty() {
            reason += &format!(" Its node reports: {}", sentence(explanation));
        }
        Some(Problem::new(Cause::StartingTargetRefuses, RouteState::Pending, reason, WAIT_OR_CHECK_PORT))
    }

    fn without_tasks(&self) -> Problem {
        let name = &self.name;
        if self.wanted == 0 {
            return Problem::warning(format!("Service \"{name}\" is scaled to zero, so requests get a 503."));
        }
        let reason = format!("Service \"{name}\" has no ready task.");
        let cause = (!self.is_new).then_some(Cause::NoReadyTask);
        Problem { cause, ..Problem::new(Cause::NoReadyTask, RouteState::Pending, reason, CHECK_TASKS) }
    }

    fn unreachable(&self, task: &ReadyTask, port: u16, failure: &ConnectFailure) -> Problem {
        let (service, host) = (&self.name, &task.node.hostname);
        let task = match task.slot {
            0 => format!("Task {service}@{host} on {host}"),
            slot => format!("Task {service}.{slot} on {host}"),
        };
        let (cause, reason, help) = match failure {
            ConnectFailure::Refused => {
                (Cause::TargetRefuses, format!("{task} refuses connections to port {port}."), CHECK_PORT)
            }
            ConnectFailure::Silent(edges) => {
                let edges = name_some(edges.iter().map(String::as_str), MAX_NAMED);
                let reason = format!("{task} does not respond to connections from {edges} to port {port}.");
                (Cause::TargetSilent, reason, CHECK_PATH)
            }
        };
        Problem::new(cause, RouteState::Unreachable, reason, help)
    }
}
