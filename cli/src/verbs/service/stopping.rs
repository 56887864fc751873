//! Finds the containers that still have to exit, and waits for those of removed services.

use crate::client::Client;
use crate::error::CliError;
use crate::render::gates::last_hook;
use crate::render::words::some_of;
use crate::stdio::say;
use crate::verbs::poller::Poller;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use swarm_proto::v1::{self, NodeState, TaskState};
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// The list of nodes can be long, so it is read less often than tasks are.
const NODES_MAX_AGE: Duration = Duration::from_secs(2);
/// How often to report which containers are left.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);
/// How long containers may take to exit, on top of their `stop_grace_period`.
const STOP_TIMEOUT: Duration = Duration::from_secs(600);

/// The nodes by their IDs.
pub struct Nodes {
    by_id: BTreeMap<String, v1::Node>,
    read_at: Instant,
}

impl Nodes {
    pub async fn read(client: &Client) -> Result<Self, CliError> {
        Ok(Self::new(client.nodes().await?))
    }

    pub fn new(nodes: Vec<v1::Node>) -> Self {
        Self {
            by_id: nodes.into_iter().map(|node| (node.id.clone(), node)).collect(),
            read_at: Instant::now(),
        }
    }

    pub async fn refresh(&mut self, client: &Client) -> Result<(), CliError> {
        if self.read_at.elapsed() > NODES_MAX_AGE {
            *self = Self::read(client).await?;
        }
        Ok(())
    }

    pub fn hostname(&self, id: &str) -> String {
        self.by_id.get(id).map_or(id, |node| &node.hostname).to_owned()
    }

    /// False if the node will not report that a container has exited, until the node or its engine is back.
    pub fn can_report(&self, id: &str) -> bool {
        self.by_id.get(id).is_some_and(|node| {
            let state = node.status.as_ref().map(v1::NodeStatus::state);
            matches!(state, Some(NodeState::Ready | NodeState::Unknown))
                && node.engine.as_ref().is_some_and(|engine| !engine.is_away)
        })
    }

    /// As in `3 containers on h1, h2`.
    pub fn describe(&self, tasks: &[&v1::Task]) -> String {
        let names: BTreeSet<String> = tasks.iter().map(|task| self.hostname(&task.node)).collect();
        let plural = if tasks.len() == 1 { "" } else { "s" };
        format!("{} container{plural} on {}", tasks.len(), some_of(&Vec::from_iter(names)))
    }
}

/// True if the task has a container, or may get one.
pub fn is_active(task: &v1::Task) -> bool {
    let state = task.status.as_ref().map(v1::TaskStatus::state);
    matches!(state, Some(TaskState::Starting | TaskState::Running))
}

pub fn grace_period(service: &v1::Service) -> Duration {
    let nanos = super::spec_of(service).ok().and_then(|spec| spec.task.container.stop_grace_period);
    Duration::from_nanos(nanos.unwrap_or_default())
}

/// Recognizes the containers of a stack's removed services.
pub struct Leftovers {
    /// A task keeps its service's name, but not its labels.
    prefix: String,
    existing: BTreeSet<String>,
}

impl Leftovers {
    pub fn new(stack: &str, existing: &[v1::Service]) -> Self {
        Self {
            prefix: format!("{stack}_"),
            existing: existing.iter().map(|service| service.id.clone()).collect(),
        }
    }

    /// `existing` lacks services that were created later. The test of `wanted` keeps their tasks from counting.
    pub fn contains(&self, task: &v1::Task) -> bool {
        is_active(task)
            && !task.wanted
            && !self.existing.contains(&task.service)
            && task.service_name.starts_with(&self.prefix)
    }
}

/// Waits until the containers of a stack's removed services have exited: those of `services`, and those that an earlier command has left.
/// Leftover containers on nodes that are down cause a warning and no wait.
pub async fn wait_until_removed(
    client: &Client,
    stack: &str,
    services: &[&v1::Service],
) -> Result<(), CliError> {
    let leftovers = Leftovers::new(stack, &client.services("").await?);
    let hooks = services.iter().filter_map(|service| last_hook(service));
    let step_jobs = hooks.flat_map(|hook| &hook.jobs);
    let removed_ids: BTreeSet<&str> =
        services.iter().map(|service| &service.id).chain(step_jobs).map(String::as_str).collect();
    let is_removed_now = |task: &v1::Task| removed_ids.contains(task.service.as_str());
    let grace = services.iter().map(|service| grace_period(service)).max().unwrap_or_default();
    let timeout = STOP_TIMEOUT + grace;
    let (poller, mut next_report) = (Poller::every(POLL_INTERVAL), Duration::ZERO);
    let mut nodes = Nodes::read(client).await?;
    loop {
        let mut tasks = client.tasks("").await?;
        nodes.refresh(client).await?;
        tasks.retain(|task| is_removed_now(task) || leftovers.contains(task));
        let is_awaited = |task: &&v1::Task| nodes.can_report(&task.node) || is_removed_now(task);
        let (awaited, unconfirmable): (Vec<_>, Vec<_>) = tasks.iter().partition(is_awaited);
        if awaited.is_empty() {
            warn_unconfirmed(&nodes, &unconfirmable);
            return Ok(());
        }
        let remaining = nodes.describe(&awaited);
        if poller.waited() > timeout {
            let error = CliError::Unavailable(format!(
                "{remaining} did not exit within {} min",
                timeout.as_secs() / 60
            ));
            return Err(error.with_help(
                "containers exit when their node and its Docker engine are back; then run this command again",
            ));
        }
        if poller.waited() >= next_report {
            next_report += REPORT_INTERVAL;
            say(&format!("waiting for {remaining} to exit"));
        }
        poller.pause().await;
    }
}

pub fn warn_unconfirmed(nodes: &Nodes, tasks: &[&v1::Task]) {
    if !tasks.is_empty() {
        say(&format!("warning: {}", unconfirmed(nodes, tasks)));
    }
}

pub fn unconfirmed(nodes: &Nodes, tasks: &[&v1::Task]) -> String {
    format!("{} may still be running, because the node or its Docker engine is down", nodes.describe(tasks))
}
