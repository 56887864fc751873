//! Tasks as Docker shows them.

use crate::attachments::{NetworkObjects, attachments};
use crate::body::set;
use crate::error::ApiError;
use crate::filter::Filters;
use crate::scheduled_jobs::Placeholders;
use crate::services::{document, published, spec_of};
use crate::timestamp;
use crate::wording::no_suitable_node;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use swarm_proto::v1::{self as pb, PublishMode, RolloutPhase, TaskState};

pub const FILTERS: [&str; 8] =
    ["id", "name", "label", "service", "node", "desired-state", "runtime", "_up-to-date"];
/// The valid values of the filter `desired-state`.
const DESIRED_STATES: [&str; 6] = ["ready", "running", "complete", "shutdown", "remove", "accepted"];

/// The services, templates and networks that are needed to show tasks.
pub struct TaskContext<'a> {
    services: BTreeMap<&'a str, &'a ServiceSummary>,
    templates: BTreeMap<(&'a str, u64), Value>,
    networks: NetworkObjects<'a>,
}

/// Holds the fields of a service that the task list reads.
pub struct ServiceSummary {
    pub id: String,
    pub name: String,
    pub is_rolling_out: bool,
    pub placeholders: Option<Placeholders>,
    /// The rollout's message, while it waits for a promotion.
    gate_message: Option<String>,
    version: u64,
    is_job: bool,
    /// The task filter `label` applies to the service's labels, because clients use it to find the tasks of a stack.
    passes_label_filter: bool,
}

impl ServiceSummary {
    pub fn new(service: &pb::Service, filters: &Filters) -> Self {
        let (spec, phase) = (spec_of(service), service.update.as_ref().map(pb::ServiceUpdate::rollout_phase));
        let is_promotable = service.gates.as_ref().is_some_and(|gates| gates.promotable_since_ms > 0);
        Self {
            id: service.id.clone(),
            name: service.name.clone(),
            is_rolling_out: matches!(phase, Some(RolloutPhase::Updating | RolloutPhase::RollingBack)),
            placeholders: Placeholders::of(service, &spec),
            gate_message: service
                .update
                .as_ref()
                .filter(|_| is_promotable)
                .map(|update| update.message.clone()),
            version: service.version,
            is_job: spec.mode.is_job(),
            passes_label_filter: filters.allows_labels("label", &json!(spec.labels)),
        }
    }
}

impl<'a> TaskContext<'a> {
    pub fn new(
        services: &'a [ServiceSummary],
        templates: &'a [pb::TaskTemplate],
        networks: &'a [pb::Network],
    ) -> Self {
        let keyed_template = |template: &'a pb::TaskTemplate| {
            ((template.service.as_str(), template.version), document(&template.document))
        };
        Self {
            services: services.iter().map(|service| (service.id.as_str(), service)).collect(),
            templates: templates.iter().map(keyed_template).collect(),
            networks: NetworkObjects::new(networks),
        }
    }

    /// `None` once the service has been removed.
    fn service(&self, task: &pb::Task) -> Option<&ServiceSummary> {
        self.services.get(task.service.as_str()).copied()
    }

    pub fn show(&self, task: &pb::Task) -> Value {
        let is_job = self.service(task).is_some_and(|service| service.is_job);
        let mut status = task.status.clone().unwrap_or_default();
        if let Some(nodes) = &task.unsuitable_nodes
            && let Some(message) = no_suitable_node(nodes, &status.message)
        {
            status.message = message;
        }
        let template = self.templates.get(&(task.service.as_str(), task.version)).cloned();
        // Docker's client reads the image without checking that there is one. The service may be gone already.
        let template = template.unwrap_or_else(|| json!({ "ContainerSpec": { "Image": "" } }));
        let mut shown = json!({
            "ID": task.id,
            "Version": { "Index": task.revision },
            "CreatedAt": timestamp::show(task.created_ms),
            "UpdatedAt": timestamp::show(status.since_ms.max(task.created_ms)),
            "Labels": {},
            "ServiceID": task.service,
            "DesiredState": desired_state(task, status.state(), is_job),
        });
        // `json!` would copy the template once more.
        set(&mut shown, "Spec", template);
        // Docker's client waits forever if no task of a job has slot 0. Docker leaves the field out for that slot.
        let slot = docker_slot(task, is_job);
        if slot > 0 {
            set(&mut shown, "Slot", slot);
        }
        if !task.node.is_empty() {
            set(&mut shown, "NodeID", task.node.as_str());
        }
        if is_job {
            set(&mut shown, "JobIteration", json!({ "Index": task.version }));
        }
        if !task.addresses.is_empty() {
            set(&mut shown, "NetworksAttachments", attachments(&task.addresses, &self.networks));
        }
        set(&mut shown, "Status", status_object(&status));
        shown
    }

    fn is_up_to_date(&self, task: &pb::Task) -> bool {
        self.service(task).is_some_and(|service| service.version == task.version)
    }

    /// Applies all filters except `service` and `node`, whose values have to be resolved first.
    pub fn is_listed(&self, task: &pb::Task, filters: &Filters) -> bool {
        let (service, state) = (self.service(task), task.status.as_ref().map(pb::TaskStatus::state));
        let is_job = service.is_some_and(|service| service.is_job);
        let desired = desired_state(task, state.unwrap_or_default(), is_job);
        let passes_label_filter = match service {
            Some(service) => service.passes_label_filter,
            // A removed service has no labels that could match.
            None => filters.values("label").is_empty(),
        };
        let up_to_date = if self.is_up_to_date(task) { "true" } else { "false" };
        filters.allows("id", |value| task.id.starts_with(value))
            && filters.allows("name", |value| container_name(task, is_job).starts_with(value))
            && filters.allows("desired-state", |value| desired == value)
            && filters.allows("runtime", |value| value == "container")
            && filters.allows("_up-to-date", |value| value == up_to_date)
            && passes_label_filter
    }
}

/// Placeholders for the tasks that the ongoing rollout of a global service has not created yet.
///
/// Docker's client counts the nodes that have an up-to-date task, and reports success once all of these tasks run. Without the placeholders,
/// it would do so after the first node.
///
/// The client never prints the message of an open rollout. While canaries wait, the other slots of any service therefore get placeholders
/// that have the message as their error.
pub fn coming_tasks(service: &ServiceSummary, tasks: &[pb::Task]) -> Vec<pb::Task> {
    let is_active = |task: &&pb::Task| {
        let state = task.status.as_ref().map(pb::TaskStatus::state);
        matches!(state, Some(TaskState::Starting | TaskState::Running))
    };
    let needs_placeholder = |task: &&pb::Task| task.slot == 0 || service.gate_message.is_some();
    let own = tasks.iter().filter(|task| task.service == service.id).filter(needs_placeholder);
    let (current, earlier): (Vec<_>, Vec<_>) = own.partition(|task| task.version == service.version);
    let updated: BTreeSet<_> = current.into_iter().filter(|task| task.wanted).map(slot_key).collect();
    let message = service.gate_message.clone().unwrap_or_default();
    let status = pb::TaskStatus { state: TaskState::Pending.into(), message, ..Default::default() };
    let placeholder = |task: &pb::Task| pb::Task {
        version: service.version,
        wanted: true,
        status: Some(status.clone()),
        addresses: Vec::new(),
        ..task.clone()
    };
    earlier
        .into_iter()
        .filter(is_active)
        .filter(|task| !updated.contains(&slot_key(task)))
        .map(placeholder)
        .collect()
}

/// The slots of a global service are its nodes.
fn slot_key(task: &pb::Task) -> (u32, &str) {
    (task.slot, if task.slot == 0 { task.node.as_str() } else { "" })
}

/// The name of the task's container: `SERVICE.SLOT.TASK`, with the node's ID in place of slot 0.
pub fn container_name(task: &pb::Task, is_job: bool) -> String {
    match docker_slot(task, is_job) {
        0 => format!("{}.{}.{}", task.service_name, task.node, task.id),
        slot => format!("{}.{slot}.{}", task.service_name, task.id),
    }
}

/// Docker counts the slots of jobs from 0, and the cluster from 1.
fn docker_slot(task: &pb::Task, is_job: bool) -> u32 {
    if is_job { task.slot.saturating_sub(1) } else { task.slot }
}

pub fn read_filters(text: &str) -> Result<Filters, ApiError> {
    let filters = Filters::parse(text, &FILTERS)?;
    match filters.values("desired-state").iter().find(|state| !DESIRED_STATES.contains(&state.as_str())) {
        Some(state) => Err(ApiError::bad_request(format!("invalid desired state filter: '{state}'"))),
        None => Ok(filters),
    }
}

fn desired_state(task: &pb::Task, state: TaskState, is_job: bool) -> &'static str {
    match state {
        TaskState::Complete if is_job => "complete",
        TaskState::Complete | TaskState::Failed | TaskState::Shutdown => "shutdown",
        _ if !task.wanted => "shutdown",
        _ if task.is_held => "ready",
        _ if is_job => "complete",
        _ => "running",
    }
}

fn status_object(status: &pb::TaskStatus) -> Value {
    let (state, default_message) = docker_state(status);
    let is_error = match status.state() {
        TaskState::Pending | TaskState::Failed => true,
        // The node waits before it starts the container again.
        TaskState::Starting => status.failures > 0 || status.exit_code.is_some(),
        TaskState::Running | TaskState::Complete | TaskState::Shutdown => false,
    };
    // An error goes into `Err` instead.
    let message =
        if is_error || status.message.is_empty() { default_message } else { status.message.as_str() };
    let mut shown = json!({
        "Timestamp": timestamp::show(status.since_ms),
        "State": state,
        "Message": message,
        "PortStatus": {},
    });
    if is_error && !status.message.is_empty() {
        let separator = if status.output.is_empty() { "" } else { ": " };
        set(&mut shown, "Err", format!("{}{separator}{}", status.message, status.output));
    }
    if !status.container.is_empty() {
        let exit_code = status.exit_code.unwrap_or_default();
        let container = json!({ "ContainerID": status.container, "PID": 0, "ExitCode": exit_code });
        set(&mut shown, "ContainerStatus", container);
    }
    if !status.ports.is_empty() {
        let publication = |port: &pb::PublishedPort| {
            published(&pb::Publication {
                port: Some(*port),
                mode: PublishMode::Host.into(),
                ..Default::default()
            })
        };
        let ports: Vec<Value> = status.ports.iter().map(publication).collect();
        set(&mut shown, "PortStatus", json!({ "Ports": ports }));
    }
    shown
}

/// Docker's name for the state, and its usual message.
fn docker_state(status: &pb::TaskStatus) -> (&'static str, &'static str) {
    match status.state() {
        TaskState::Pending => ("pending", "pending task scheduling"),
        TaskState::Starting if status.is_prepared && status.container.is_empty() => ("ready", "prepared"),
        TaskState::Starting if !status.container.is_empty() => ("starting", "starting"),
        TaskState::Starting if !status.message.is_empty() => ("preparing", "preparing"),
        TaskState::Starting => ("assigned", "scheduler assigned task to node"),
        TaskState::Running => ("running", "started"),
        TaskState::Complete => ("complete", "finished"),
        TaskState::Failed => ("failed", "started"),
        TaskState::Shutdown => ("shutdown", "shutdown"),
    }
}

#[cfg(test)]
mod tests;
