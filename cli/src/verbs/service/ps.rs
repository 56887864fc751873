//! `service ps`: lists the tasks of services.

use super::scale::find;
use crate::args::output::ListOutput;
use crate::args::service::ServicePsArgs;
use crate::client::{Client, Target, call};
use crate::error::CliError;
use crate::render::service::TaskRow;
use crate::render::{Printer, sort::natural};
use crate::stdio::print;
use std::collections::BTreeMap;
use swarm_proto::v1;

pub async fn run(target: &Target, args: ServicePsArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    print_tasks(&client, &args.services, args.all, &args.output).await
}

/// With `all`, tasks that have ended are listed too.
pub async fn print_tasks(
    client: &Client,
    services: &[String],
    all: bool,
    output: &ListOutput,
) -> Result<(), CliError> {
    let printer = Printer::<TaskRow>::list(output)?;
    let hosts = hosts(client).await?;
    let now_ms = swarm_os::now_ms();
    let mut rows = Vec::new();
    for service in services {
        let tasks = client.tasks(service).await?;
        // A failed task that is no longer wanted is listed only if it has paused a rollout. Finding that out takes another request.
        let has_hidden_failure =
            !all && tasks.iter().any(|task| !task.wanted && state(task) == v1::TaskState::Failed);
        let paused = if has_hidden_failure { paused_version(&find(client, service).await?) } else { None };
        let listed = tasks.into_iter().filter(|task| all || is_listed_by_default(task, paused));
        rows.extend(listed.map(|task| {
            let host = hosts.get(&task.node).cloned().unwrap_or_default();
            TaskRow::new(task, &host, now_ms)
        }));
    }
    sort(&mut rows);
    let full_ids = false;
    print(&printer.rows(&rows, full_ids)?)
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
    let nodes = call(client.control().list_nodes(v1::ListNodesRequest {})).await?.nodes;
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
