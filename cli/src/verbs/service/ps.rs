//! `service ps`: lists the containers of services.

use crate::args::output::ListOutput;
use crate::args::service::ServicePsArgs;
use crate::client::{Client, Target, call};
use crate::error::CliError;
use crate::render::service::TaskRow;
use crate::render::{Printer, sort::natural};
use crate::stdio::print;
use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};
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
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
    let mut rows = Vec::new();
    for service in services {
        let tasks = client.tasks(service).await?;
        let listed = tasks.into_iter().filter(|task| all || is_listed_by_default(task));
        rows.extend(listed.map(|task| {
            let host = hosts.get(&task.node).cloned().unwrap_or_default();
            TaskRow::new(task, &host, now_ms)
        }));
    }
    rows.sort_by(|one, other| natural(&one.name, &other.name));
    print(&printer.rows(&rows, false)?)
}

/// True if the task runs, will run, or has done its work.
fn is_listed_by_default(task: &v1::Task) -> bool {
    let state = task.status.as_ref().map(v1::TaskStatus::state).unwrap_or_default();
    task.wanted || matches!(state, v1::TaskState::Running | v1::TaskState::Starting)
}

/// The names of the nodes by their ids.
pub async fn hosts(client: &Client) -> Result<BTreeMap<String, String>, CliError> {
    let nodes = call(client.control().list_nodes(v1::ListNodesRequest {})).await?.nodes;
    Ok(nodes.into_iter().map(|node| (node.id, node.hostname)).collect())
}
