//! `service logs`: prints the logs of a service, a slot or a task from all nodes.

mod print;
pub mod step;

use super::scale::find;
use crate::args::service::{LogFlags, LogsArgs};
use crate::client::{Client, Target, call};
use crate::error::{CliError, exit};
use crate::logs::{Selection, read_failed};
use print::Printer;
use swarm_model::typed::number;
use swarm_proto::v1;

pub async fn run(target: &Target, args: LogsArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let selection = match (find(&client, &args.service).await, args.service.split_once('.')) {
        (Ok(service), _) => Selection::Service { id: service.id, slot: 0, node: String::new() },
        // A deployer is not told whether a service exists.
        (Err(error), _) if ![exit::NOT_FOUND, exit::NOT_PERMITTED].contains(&error.exit_code()) => {
            return Err(error);
        }
        (Err(_), Some((service, slot))) => find_slot(&client, service, slot).await?,
        (Err(error), None) => find_task(&client, &args.service).await?.ok_or(error)?,
    };
    print_logs(client, selection, &args.flags).await
}

/// `slot` is a number, or names a node.
async fn find_slot(client: &Client, service: &str, slot: &str) -> Result<Selection, CliError> {
    let id = find(client, service).await?.id;
    let (tasks, hosts) = tokio::try_join!(client.tasks(&id), super::ps::hosts(client))?;
    if let Some(task) = tasks.iter().find(|task| task.slot != 0 && number(slot) == Some(task.slot)) {
        return Ok(Selection::Service { id, slot: task.slot, node: String::new() });
    }
    let is_named =
        |task: &v1::Task| hosts.get(&task.node).is_some_and(|host| host == slot || task.node == slot);
    let task = tasks.into_iter().find(is_named).ok_or_else(|| {
        CliError::NotFound(format!("task \"{service}.{slot}\" not found"))
            .with_help(format!("`swarmctl service ps {service}` lists the slots and their nodes"))
    })?;
    Ok(Selection::Service { id, slot: 0, node: task.node })
}

async fn find_task(client: &Client, reference: &str) -> Result<Option<Selection>, CliError> {
    let request = v1::ListTasksRequest {
        reference: reference.to_owned(),
        with_failed_attempts: true,
        ..Default::default()
    };
    match call(client.control().list_tasks(request)).await {
        Ok(found) => Ok(found.tasks.into_iter().next().map(|task| Selection::Task {
            id: task.id,
            service: task.service,
            container: task.status.unwrap_or_default().container,
        })),
        Err(error) if error.exit_code() == exit::NOT_FOUND => Ok(None),
        Err(error) => Err(error),
    }
}

pub async fn print_logs(client: Client, selection: Selection, flags: &LogFlags) -> Result<(), CliError> {
    let options = v1::LogOptions {
        stdout: true,
        stderr: true,
        follow: flags.follow,
        details: false,
        tail: flags.tail,
        since_ns: flags.since.unwrap_or_default(),
    };
    let mut reader = selection.open(client, options).await?;
    let mut printer = Printer::new(flags);
    while let Some(batch) = reader.next().await.map_err(read_failed)? {
        let output = printer.format(&batch);
        // A pager may block the write for hours, and the connection has to keep responding to pings.
        let written = tokio::task::spawn_blocking(move || output.write()).await;
        match written.unwrap_or_else(|e| Err(e.into())) {
            Ok(()) => {}
            Err(e) if e.kind() == std::io::ErrorKind::BrokenPipe => return Ok(()),
            Err(e) => return Err(CliError::Failed(format!("cannot write the log: {e}"))),
        }
    }
    printer.finish()
}
