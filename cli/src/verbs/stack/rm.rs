//! `stack rm`: removes all objects of a stack, and waits until nothing is left of them.

use super::cluster::{Cluster, stack_of};
use crate::args::stack::StackRmArgs;
use crate::client::{Client, Target, call, request_id};
use crate::error::CliError;
use crate::stdio::{ErrorReport, print};
use crate::verbs::service::data::warn_of_anonymous_volumes;
use crate::verbs::service::stopping::{DownNodes, wait_until_removed};
use swarm_model::STACK_LABEL;
use swarm_proto::v1;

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
    super::scope::check_stack(client, stack).await?;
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
        call(client.control().remove_service(request)).await?;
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
