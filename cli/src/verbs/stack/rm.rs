//! `stack rm`: removes all objects of a stack, and waits until nothing is left of them.

use super::cluster::{Cluster, stack_of};
use super::deploy::check_changes;
use super::scope::check_stack;
use crate::args::stack::StackRmArgs;
use crate::client::{Client, Target, call, request_id};
use crate::error::{CliError, exit};
use crate::stdio::{ErrorReport, print, print_error, say};
use crate::verbs::service::data::warn_of_anonymous_volumes;
use crate::verbs::service::stopping::{DownNodes, wait_until_removed};
use swarm_model::STACK_LABEL;
use swarm_proto::v1::{self, planned_change::Request};
use tonic::Code;

pub async fn run(target: &Target, args: StackRmArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    for stack in &args.stacks {
        let is_deployer = check_stack(&client, stack).await?;
        if is_deployer {
            check_permitted(&client, stack).await?;
        }
    }
    let mut errors = ErrorReport::default();
    for stack in &args.stacks {
        if errors.should_stop() {
            break;
        }
        errors.ok(remove(&client, stack).await);
    }
    errors.finish()
}

/// Fails if a deployer may not remove one of the stack's services. It may remove all of the stack's networks, secrets and configs.
async fn check_permitted(client: &Client, stack: &str) -> Result<(), CliError> {
    let changes = Cluster::read(client).await?.services_of(stack).map(planned_removal).collect();
    let mut results = check_changes(client, changes).await?.unwrap_or_default().results;
    results.retain(|result| result.code == i32::from(Code::PermissionDenied));
    if results.is_empty() {
        return Ok(());
    }
    for result in &results {
        print_error(&CliError::from_message(CliError::NotPermitted, &result.error));
    }
    say("note: nothing was removed");
    Err(CliError::Reported(exit::NOT_PERMITTED))
}

fn planned_removal(service: &v1::Service) -> v1::PlannedChange {
    let request = v1::RemoveServiceRequest { reference: service.id.clone(), request_id: String::new() };
    v1::PlannedChange { request: Some(Request::RemoveService(request)), ..Default::default() }
}

async fn remove(client: &Client, stack: &str) -> Result<(), CliError> {
    let cluster = Cluster::read(client).await?;
    let services: Vec<&v1::Service> = cluster.services_of(stack).collect();
    let of_stack = |network: &&v1::Network| {
        network.spec.as_ref().and_then(|spec| spec.labels.get(STACK_LABEL)).is_some_and(|name| name == stack)
    };
    let networks: Vec<&v1::Network> = cluster.networks.values().filter(of_stack).collect();
    let files = cluster.files.iter().filter(|(_, file)| stack_of(&file.document).as_deref() == Some(stack));
    let files: Vec<_> = files.map(|((kind, _), file)| (*kind, file)).collect();
    for service in &services {
        warn_of_anonymous_volumes(client, &service.id).await;
        let request = v1::RemoveServiceRequest { reference: service.id.clone(), request_id: request_id()? };
        match call(client.control().remove_service(request)).await {
            // The job of a one-off container disappears when its command exits.
            Err(error) if error.exit_code() == exit::NOT_FOUND => continue,
            result => result?,
        };
        print(&format!("- service {}\n", service.name))?;
    }
    wait_until_removed(client, stack, &services, DownNodes::Wait).await?;
    if services.is_empty() && networks.is_empty() && files.is_empty() {
        return Err(super::not_found(stack));
    }
    for (kind, file) in files {
        let request = v1::RemoveFileRequest {
            kind: v1::SecretOrConfigKind::from(kind).into(),
            reference: file.id.clone(),
            request_id: request_id()?,
        };
        call(client.control().remove_file(request)).await?;
        print(&format!("- {kind} {}\n", file.name))?;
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
