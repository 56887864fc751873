//! `service ps`: lists the tasks of services.

use super::scale::find;
use crate::args::output::ListOutput;
use crate::args::service::ServicePsArgs;
use crate::client::{Client, Target};
use crate::error::{CliError, exit, list_help};
use crate::render::gates::{GateStatus, is_canary};
use crate::render::service::TaskRow;
use crate::render::{Printer, sort::natural};
use crate::stdio::{print, say};
use crate::verbs::filter::{self, Filters};
use crate::verbs::node;
use std::collections::BTreeMap;
use swarm_proto::v1;

pub async fn run(target: &Target, args: ServicePsArgs) -> Result<(), CliError> {
    let client = Client::connect_for_display(target).await?;
    print_tasks(&client, &args.services, IfMissing::Fail, args.all, &args.output).await
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum IfMissing {
    Fail,
    /// For services from a list, which may be removed at any time, as the job of a one-off container is.
    Skip,
}

/// With `all`, tasks that have ended are listed too. A filter by ID or state also searches them.
pub async fn print_tasks(
    client: &Client,
    services: &[String],
    if_missing: IfMissing,
    all: bool,
    output: &ListOutput,
) -> Result<(), CliError> {
    let printer = Printer::<TaskRow>::list(output)?;
    let hosts = hosts(client).await?;
    let filters = with_node_ids(client, &hosts, &output.filters).await?;
    let all = all || filter::has_key(&filters, &["id", "state", "desired-state"]);
    let now_ms = swarm_os::now_ms();
    let mut rows = Vec::new();
    for service in services {
        let (service, listed) = match listed_tasks(client, service, all).await {
            Err(error) if if_missing == IfMissing::Skip && error.exit_code() == exit::NOT_FOUND => continue,
            listed => listed?,
        };
        note_gate(&service);
        for task in listed {
            let host = hosts.get(&task.node).cloned().unwrap_or_default();
            if filter::task(&task, &host, &filters) {
                let canary = is_canary(&service, &task);
                rows.push(TaskRow::new(task, &host, now_ms).with_canary(canary));
            }
        }
    }
    sort(&mut rows);
    print(&printer.rows(&rows)?)
}

/// Tells the user about a running or failed hook, or about canaries that wait for promotion.
pub fn note_gate(service: &v1::Service) {
    if let Some(gate) = GateStatus::of(service) {
        say(&format!("note: service \"{}\": {}", service.name, gate.line(swarm_os::now_ms())));
    }
}

async fn listed_tasks(
    client: &Client,
    service: &str,
    all: bool,
) -> Result<(v1::Service, Vec<v1::Task>), CliError> {
    let mut tasks = client.tasks(service).await?;
    let service = find(client, service).await?;
    let paused = paused_version(&service);
    tasks.retain(|task| all || is_listed_by_default(task, paused));
    Ok((service, tasks))
}

/// Replaces the hostname, ID prefix or `self` of each `node` filter with the IDs of the nodes that it names.
async fn with_node_ids(
    client: &Client,
    hosts: &BTreeMap<String, String>,
    filters: &Filters,
) -> Result<Vec<(String, String)>, CliError> {
    let mut resolved = Vec::new();
    for (key, value) in filters {
        if key != "node" {
            resolved.push((key.clone(), value.clone()));
            continue;
        }
        let ids = node_ids(hosts, &node::resolve(client, value).await?);
        if ids.is_empty() {
            return Err(CliError::NotFound(format!("node \"{value}\" not found")).with_help(list_help::NODES));
        }
        resolved.extend(ids.into_iter().map(|id| (key.clone(), id)));
    }
    Ok(resolved)
}

/// A hostname takes precedence, because a short one can also begin another node's ID.
fn node_ids(hosts: &BTreeMap<String, String>, reference: &str) -> Vec<String> {
    let named = hosts.iter().filter(|(_, hostname)| hostname.eq_ignore_ascii_case(reference));
    let named: Vec<String> = named.map(|(id, _)| id.clone()).collect();
    if !named.is_empty() || reference.is_empty() {
        return named;
    }
    hosts.keys().filter(|id| id.starts_with(reference)).cloned().collect()
}

/// By slot, and within a slot the newest task first.
fn sort(rows: &mut [TaskRow]) {
    rows.sort_by(|a, b| natural(&a.name, &b.name).then(b.created_ms.cmp(&a.created_ms)));
}

fn state(task: &v1::Task) -> v1::TaskState {
    task.status.as_ref().map(v1::TaskStatus::state).unwrap_or_default()
}

/// The version whose rollout is paused, if there is one.
fn paused_version(service: &v1::Service) -> Option<u64> {
    let phase = service.update.as_ref()?.rollout_phase();
    matches!(phase, v1::RolloutPhase::Paused | v1::RolloutPhase::RollbackPaused).then_some(service.version)
}

/// True if the task is wanted or still active, or if its failure explains a paused rollout. `paused` is the version of that rollout.
fn is_listed_by_default(task: &v1::Task, paused: Option<u64>) -> bool {
    match state(task) {
        v1::TaskState::Running | v1::TaskState::Starting => true,
        v1::TaskState::Failed => task.wanted || paused == Some(task.version),
        _ => task.wanted,
    }
}

/// The names of the nodes by their ids.
pub async fn hosts(client: &Client) -> Result<BTreeMap<String, String>, CliError> {
    let nodes = client.nodes().await?;
    Ok(nodes.into_iter().map(|node| (node.id, node.hostname)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newest_task_of_each_slot_comes_first() {
        let row =
            |(slot, created_ms)| TaskRow::new(v1::Task { slot, created_ms, ..Default::default() }, "h1", 0);
        let mut rows = [(10, 9), (2, 5), (2, 7), (2, 6)].map(row);
        sort(&mut rows);
        assert_eq!(rows.map(|row| row.created_ms), [7, 6, 5, 9]);
    }

    #[test]
    fn failed_task_is_listed_while_its_rollout_is_paused() {
        let status = v1::TaskStatus { state: v1::TaskState::Failed.into(), ..Default::default() };
        let task = v1::Task { version: 5, status: Some(status), ..Default::default() };
        assert_eq!(
            [Some(5), Some(6), None].map(|paused| is_listed_by_default(&task, paused)),
            [true, false, false]
        );
    }
}
