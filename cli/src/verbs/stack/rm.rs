//! `stack rm`: removes all objects of a stack, and waits until nothing is left of them.

use super::cluster::{Cluster, stack_of};
use crate::args::stack::StackRmArgs;
use crate::client::{Client, Target, call, request_id};
use crate::error::CliError;
use crate::render::service::NAMESPACE;
use crate::render::words::some_of;
use crate::stdio::{ErrorReport, print, say};
use crate::verbs::service::ps::hosts;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use swarm_proto::v1;
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// How often to say which containers are left.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);
/// How long to wait for the containers to end before the command fails.
const STOP_TIMEOUT: Duration = Duration::from_secs(600);

pub async fn run(target: &Target, args: StackRmArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let mut errors = ErrorReport::default();
    for stack in &args.stacks {
        if errors.should_stop() {
            break;
        }
        errors.ok(remove(&client, stack).await);
    }
    errors.finish()
}

async fn remove(client: &Client, stack: &str) -> Result<(), CliError> {
    let cluster = Cluster::read(client).await?;
    let services: Vec<&v1::Service> = cluster.services_of(stack).collect();
    let of_stack = |network: &&v1::Network| {
        network.spec.as_ref().and_then(|spec| spec.labels.get(NAMESPACE)).is_some_and(|name| name == stack)
    };
    let networks: Vec<&v1::Network> = cluster.networks.values().filter(of_stack).collect();
    let files = cluster.files.iter().filter(|(_, file)| stack_of(&file.document).as_deref() == Some(stack));
    let files: Vec<(i32, &v1::ServiceFile)> = files.map(|((kind, _), file)| (*kind, file)).collect();
    if services.is_empty() && networks.is_empty() && files.is_empty() {
        return Err(CliError::NotFound(format!("there is no stack {stack}: `swarmctl stack ls` lists them")));
    }
    for service in &services {
        let request = v1::RemoveServiceRequest { reference: service.id.clone(), request_id: request_id()? };
        call(client.control().remove_service(request)).await?;
        print(&format!("- service {}\n", service.name))?;
    }
    wait_for_tasks(client, &services).await?;
    for (kind, file) in files {
        let request = v1::RemoveFileRequest { kind, reference: file.id.clone(), request_id: request_id()? };
        call(client.control().remove_file(request)).await?;
        let word = if kind == i32::from(v1::FileKind::Secret) { "secret" } else { "config" };
        print(&format!("- {word} {}\n", file.name))?;
    }
    for network in networks {
        let reference = network.id.clone();
        let request = v1::RemoveNetworkRequest { reference, request_id: request_id()?, even_ingress: false };
        call(client.control().remove_network(request)).await?;
        let name = network.spec.as_ref().map_or("", |spec| spec.name.as_str());
        print(&format!("- network {name}\n"))?;
    }
    Ok(())
}

/// Waits until the containers of removed services have ended.
async fn wait_for_tasks(client: &Client, services: &[&v1::Service]) -> Result<(), CliError> {
    let (begun, mut next_report) = (Instant::now(), Duration::ZERO);
    let hosts = hosts(client).await?;
    loop {
        let mut tasks = client.tasks("").await?;
        tasks.retain(|task| services.iter().any(|service| service.id == task.service));
        if tasks.is_empty() {
            return Ok(());
        }
        let left = describe(&tasks, &hosts);
        if begun.elapsed() > STOP_TIMEOUT {
            let minutes = STOP_TIMEOUT.as_secs() / 60;
            return Err(CliError::Unavailable(format!(
                "{left} did not end within {minutes} min. Containers end when their host and its Docker engine are back; then run this command again"
            )));
        }
        if begun.elapsed() >= next_report {
            next_report += REPORT_INTERVAL;
            say(&format!("waiting for {left} to end"));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// As in `3 containers on h1, h2`. `hosts`: the names of nodes by their ids.
fn describe(tasks: &[v1::Task], hosts: &BTreeMap<String, String>) -> String {
    let names: BTreeSet<String> =
        tasks.iter().map(|task| hosts.get(&task.node).unwrap_or(&task.node).clone()).collect();
    let places = some_of(&Vec::from_iter(names));
    format!("{} container{} on {places}", tasks.len(), if tasks.len() == 1 { "" } else { "s" })
}
