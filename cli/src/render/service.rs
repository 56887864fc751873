//! The printed form of services, their tasks, stacks, secrets and configs.

use super::gates::GateStatus;
use super::image::{listed_image, short_image};
use super::time::{Time, ago, span};
use super::words::short;
use super::{Row, View};
use serde::Serialize;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use swarm_model::PublishMode;
use swarm_model::rfc3339;
use swarm_proto::v1::{self, TaskState};
use swarm_spec::{Port, ServiceSpec};

/// The labels in the spec of a service, secret or config. All three have them in the same field.
pub fn labels(document: &str) -> BTreeMap<String, String> {
    ServiceSpec::parse(document).map(|spec| spec.labels).unwrap_or_default()
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServiceRow {
    #[serde(rename = "ID")]
    id: String,
    pub name: String,
    /// replicated, global, replicated-job or global-job.
    mode: String,
    running: u32,
    /// How many containers should run, or how many runs a job needs.
    wanted: u32,
    completed: u32,
    pub image: String,
    /// The last update, as in `completed` or `paused`; empty if there was none.
    update: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    gate: Option<GateStatus>,
    ports: Vec<String>,
    labels: BTreeMap<String, String>,
    #[serde(skip)]
    is_between_runs: bool,
    /// With its digest.
    #[serde(skip)]
    full_image: String,
    #[serde(skip)]
    urls: Vec<String>,
}

impl ServiceRow {
    pub fn new(service: v1::Service) -> Self {
        let spec = ServiceSpec::parse(&service.document).unwrap_or_default();
        let is_between_runs =
            service.schedule().is_some() && service.runs().iter().all(|run| run.ended_ms > 0);
        let gate = GateStatus::of(&service);
        let on_every_node = service.ports.into_iter().map(super::words::publication);
        let ports = on_every_node.chain(spec.endpoint.ports.iter().filter_map(host_port)).collect();
        Self {
            mode: spec.mode.name().to_owned(),
            image: listed_image(&spec.task.container.image),
            full_image: spec.task.container.image,
            urls: service.urls,
            labels: spec.labels,
            running: service.running,
            wanted: service.wanted,
            completed: service.completed,
            is_between_runs,
            update: service.update.map(|update| update.phase).unwrap_or_default(),
            gate,
            ports,
            id: service.id,
            name: service.name,
        }
    }

    pub fn is_job(&self) -> bool {
        matches!(self.mode.as_str(), "replicated-job" | "global-job")
    }

    /// As in `2/3`, or `1/1 completed` for a job.
    pub fn containers(&self) -> String {
        match self.is_job() {
            true if self.is_between_runs => "scheduled".to_owned(),
            true => format!("{}/{} completed", self.completed, self.wanted),
            false => format!("{}/{}", self.running, self.wanted),
        }
    }
}

/// As in `127.0.0.1:5432->5432/tcp`, with `any` as the first number if the engine chooses it. `None` for a port on every node.
fn host_port(port: &Port) -> Option<String> {
    if port.mode != Some(PublishMode::Host) {
        return None;
    }
    let address = match port.bound_ip().unwrap_or(Ipv4Addr::UNSPECIFIED.into()) {
        IpAddr::V4(ip) => ip.to_string(),
        IpAddr::V6(ip) => format!("[{ip}]"),
    };
    let published = if port.published == 0 { "any".to_owned() } else { port.published.to_string() };
    Some(format!("{address}:{published}->{}/{}", port.target, port.protocol.as_str()))
}

impl View for ServiceRow {
    fn example() -> Self {
        Self { gate: Some(GateStatus::default()), ..Self::default() }
    }
}

impl Row for ServiceRow {
    const HEADERS: &'static [&'static str] =
        &["ID", "NAME", "MODE", "CONTAINERS", "IMAGE", "UPDATE", "PORTS", "URLS"];

    fn cells(&self, no_trunc: bool) -> Vec<String> {
        vec![
            self.id(no_trunc).to_owned(),
            self.name.clone(),
            self.mode.clone(),
            self.containers(),
            if no_trunc { self.full_image.clone() } else { short_image(&self.image) },
            self.gate.as_ref().map_or_else(|| self.update.clone(), |gate| gate.cell(swarm_os::now_ms())),
            self.ports.join(", "),
            self.urls.join(", "),
        ]
    }

    fn id(&self, full_ids: bool) -> &str {
        if full_ids { &self.id } else { short(&self.id) }
    }
}

/// The last reported state, as lists show it and filters match it.
pub fn task_state(task: &v1::Task) -> &'static str {
    match task.status.as_ref().map(v1::TaskStatus::state).unwrap_or_default() {
        TaskState::Pending => "pending",
        TaskState::Starting | TaskState::Running if !task.wanted => "stopping",
        TaskState::Starting => "starting",
        TaskState::Running => "running",
        TaskState::Complete => "complete",
        TaskState::Failed => "failed",
        TaskState::Shutdown => "shutdown",
    }
}

pub fn task_name(task: &v1::Task, hostname: &str) -> String {
    slot_name(&task.service_name, task.slot, hostname)
}

/// As in `web.2`, or `agent@h1` if the service has one task on each node.
pub fn slot_name(service: &str, slot: u32, hostname: &str) -> String {
    match slot {
        0 => format!("{service}@{hostname}"),
        slot => format!("{service}.{slot}"),
    }
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct TaskRow {
    #[serde(rename = "ID")]
    id: String,
    pub name: String,
    /// Empty if the manager is too old to send it.
    pub image: String,
    /// Empty while no node can run it.
    node: String,
    /// pending, starting, running, complete, failed or shutdown.
    pub state: String,
    since: String,
    /// Why the task does not run, or did not run.
    message: String,
    /// The last output of the task's container before it failed.
    output: String,
    container: String,
    /// The number of container failures on this node. It is reset when a container has run for five minutes.
    failures: u32,
    /// Why the task's container last failed, even if it runs again. Empty if it never did.
    last_failure: String,
    /// Empty if the time is unknown.
    last_failure_at: String,
    /// True if the task's node is down, so that `state` is only the last known one.
    node_down: bool,
    /// True if the task runs a version that is not promoted yet.
    canary: bool,
    /// With its digest.
    #[serde(skip)]
    full_image: String,
    #[serde(skip)]
    last_failure_age_ms: Option<u64>,
    #[serde(skip)]
    age_ms: u64,
    #[serde(skip)]
    pub created_ms: u64,
}

impl TaskRow {
    pub fn new(task: v1::Task, hostname: &str, now_ms: u64) -> Self {
        let name = task_name(&task, hostname);
        let last_failure = last_failure(&task).to_owned();
        let state = task_state(&task);
        let status = task.status.unwrap_or_default();
        Self {
            id: task.id,
            name,
            image: listed_image(&task.image),
            full_image: task.image,
            created_ms: task.created_ms,
            node: hostname.to_owned(),
            state: state.to_owned(),
            since: rfc3339(status.since_ms),
            age_ms: now_ms.saturating_sub(status.since_ms),
            message: status.message,
            output: status.output,
            container: status.container,
            failures: status.failures,
            last_failure,
            last_failure_at: rfc3339(task.last_failure_ms),
            last_failure_age_ms: (task.last_failure_ms > 0)
                .then(|| now_ms.saturating_sub(task.last_failure_ms)),
            node_down: task.is_node_down,
            canary: false,
        }
    }

    pub fn with_canary(self, canary: bool) -> Self {
        Self { canary, ..self }
    }

    fn state_cell(&self) -> String {
        match (self.canary, self.node_down) {
            (false, false) => self.state.clone(),
            (false, true) => format!("{} (node down)", self.state),
            (true, false) => format!("{} (canary)", self.state),
            (true, true) => format!("{} (canary, node down)", self.state),
        }
    }

    /// Says why the task does not run, and why it last failed. Empty if nothing went wrong.
    fn problem(&self) -> String {
        let reason = self.last_failure.trim_start_matches("task: ");
        let output = self.output.as_str();
        if !self.message.is_empty() {
            let problem = join_with_colons(&[self.message.as_str(), output]);
            if self.message.contains(reason) {
                return problem;
            }
            return format!("{problem}; {}: {reason}", self.last_failed());
        }
        let summary = match (self.state.as_str(), self.failures) {
            ("running", 1) => "restarted after a failure".to_owned(),
            ("running", failures @ 2..) => format!("restarted after {failures} failures"),
            _ if reason.is_empty() => return String::new(),
            _ => self.last_failed(),
        };
        join_with_colons(&[summary.as_str(), reason, output])
    }

    fn last_failed(&self) -> String {
        match self.last_failure_age_ms {
            Some(age_ms) => format!("last failed {}", ago(age_ms)),
            None => "last failure".to_owned(),
        }
    }
}

/// An older manager sends only the last attempt, which may be a failure.
fn last_failure(task: &v1::Task) -> &str {
    let attempt = task.status.as_ref().and_then(|status| status.last_attempt.as_ref());
    let failed = attempt
        .filter(|end| !matches!(end.failure(), v1::FailureReason::None | v1::FailureReason::EngineStopped));
    failed.map_or(task.last_failure.as_str(), |end| end.message.as_str())
}

fn join_with_colons(parts: &[&str]) -> String {
    parts.iter().copied().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(": ")
}

impl View for TaskRow {
    fn example() -> Self {
        Self::default()
    }
}

impl Row for TaskRow {
    const HEADERS: &'static [&'static str] = &["ID", "NAME", "IMAGE", "NODE", "STATE", "FOR", "MESSAGE"];

    fn cells(&self, no_trunc: bool) -> Vec<String> {
        vec![
            self.id(no_trunc).to_owned(),
            self.name.clone(),
            if no_trunc { self.full_image.clone() } else { short_image(&self.image) },
            self.node.clone(),
            self.state_cell(),
            span(self.age_ms),
            self.problem(),
        ]
    }

    fn id(&self, full_ids: bool) -> &str {
        if full_ids { &self.id } else { short(&self.id) }
    }
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct StackRow {
    pub name: String,
    pub services: usize,
    /// The number of its routes. 0 for a deployer, who does not see their states.
    pub sites: usize,
    /// Each with its host and path.
    pub down_sites: Vec<String>,
}

impl View for StackRow {
    fn example() -> Self {
        Self::default()
    }
}

impl Row for StackRow {
    const HEADERS: &'static [&'static str] = &["NAME", "SERVICES", "SITES"];

    fn cells(&self, _: bool) -> Vec<String> {
        let sites = match self.sites {
            0 => String::new(),
            count if self.down_sites.is_empty() => count.to_string(),
            count => format!("{count}, down: {}", swarm_model::some_of(&self.down_sites)),
        };
        vec![self.name.clone(), self.services.to_string(), sites]
    }

    fn id(&self, _: bool) -> &str {
        &self.name
    }
}

/// A secret or config.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct SecretOrConfigRow {
    #[serde(rename = "ID")]
    id: String,
    pub name: String,
    created_at: Time,
    updated_at: Time,
    labels: BTreeMap<String, String>,
}

impl SecretOrConfigRow {
    pub fn new(file: v1::ServiceFile) -> Self {
        Self {
            labels: labels(&file.document),
            created_at: Time(file.created_ms),
            updated_at: Time(file.updated_ms),
            id: file.id,
            name: file.name,
        }
    }
}

impl View for SecretOrConfigRow {
    fn example() -> Self {
        Self::default()
    }
}

impl Row for SecretOrConfigRow {
    const HEADERS: &'static [&'static str] = &["ID", "NAME", "CREATED", "CHANGED"];

    fn cells(&self, no_trunc: bool) -> Vec<String> {
        vec![
            self.id(no_trunc).to_owned(),
            self.name.clone(),
            self.created_at.relative(),
            self.updated_at.relative(),
        ]
    }

    fn id(&self, full_ids: bool) -> &str {
        if full_ids { &self.id } else { short(&self.id) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trouble(state: TaskState, message: &str, failures: u32) -> String {
        let (state, message, output) = (state.into(), message.into(), "no licence".into());
        let status = v1::TaskStatus { state, message, failures, output, ..Default::default() };
        TaskRow::new(v1::Task { wanted: true, status: Some(status), ..Default::default() }, "h1", 0).problem()
    }

    fn killed_before(message: &str, failures: u32) -> v1::Task {
        let (state, message) = (TaskState::Running.into(), message.into());
        let status = Some(v1::TaskStatus { state, message, failures, ..Default::default() });
        v1::Task { wanted: true, status, last_failure: "task: OOM".into(), ..Default::default() }
    }

    #[test]
    fn urls_and_digest_are_only_in_the_table() {
        let document = r#"{"TaskTemplate": {"ContainerSpec": {"Image": "web:1@sha256:ab"}}}"#.to_owned();
        let row = ServiceRow::new(v1::Service {
            document,
            urls: vec!["https://shop.test".into()],
            ..Default::default()
        });
        assert!(row.cells(false).contains(&"https://shop.test".to_owned()));
        assert_eq!([false, true].map(|no_trunc| row.cells(no_trunc).remove(4)), ["web:1", "web:1@sha256:ab"]);
        let json = serde_json::to_string(&row).unwrap();
        assert!(!json.contains("shop.test") && !json.contains("sha256"), "{json}");
    }

    #[test]
    fn restarted_task_shows_why_it_last_failed() {
        let problem = |task| TaskRow::new(task, "h1", 61_000).problem();
        assert_eq!(problem(killed_before("", 1)), "restarted after a failure: OOM");
        assert_eq!(problem(killed_before("task: OOM", 1)), "task: OOM");
        assert_eq!(problem(killed_before("stopping", 1)), "stopping; last failure: OOM");
        let stable = v1::Task { last_failure_ms: 56_000, ..killed_before("", 0) };
        assert_eq!(problem(stable), "last failed 5 seconds ago: OOM");
    }

    #[test]
    fn task_on_a_down_node_is_marked_and_keeps_its_state() {
        let row = TaskRow::new(v1::Task { is_node_down: true, ..killed_before("", 0) }, "h1", 0);
        assert_eq!(row.state, "running");
        assert!(row.cells(false).iter().any(|cell| cell == "running (node down)"));
    }

    #[test]
    fn task_that_was_given_up_during_its_start_is_stopping() {
        let mut task = v1::Task { wanted: false, ..killed_before("", 0) };
        task.status.as_mut().unwrap().set_state(TaskState::Starting);
        assert_eq!(TaskRow::new(task, "h1", 0).state, "stopping");
    }

    #[test]
    fn running_task_shows_that_it_has_failed_before() {
        assert_eq!(trouble(TaskState::Running, "", 0), "");
        assert_eq!(trouble(TaskState::Running, "", 1), "restarted after a failure: no licence");
        assert_eq!(trouble(TaskState::Running, "", 3), "restarted after 3 failures: no licence");
        assert_eq!(trouble(TaskState::Starting, "unhealthy container", 3), "unhealthy container: no licence");
        assert_eq!(trouble(TaskState::Complete, "", 3), "");
    }
}
