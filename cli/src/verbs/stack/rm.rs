//! `stack rm`: removes all objects of a stack, and waits until nothing is left of them.

use super::cluster::{Cluster, stack_of};
use super::deploy::check_changes;
use super::scope::check_stack;
use crate::args::stack::StackRmArgs;
use crate::client::{Client, Target, call, request_id};
use crate::error::{CliError, exit};
use crate::stdio::{ErrorReport, print, print_error, say};
use crate::verbs::service::data::warn_of_anonymous_volumes;
use crate::verbs::service::stopping::wait_until_removed;
use swarm_model::{STACK_LABEL, SecretOrConfigKind};
use swarm_proto::v1::{self, planned_change::Request};
use tonic::Code;

const IN_USE_HELP: &str =
    "ask an admin to remove its users outside the stack, or remove only services with `swarmctl service rm`";

pub async fn run(target: &Target, args: StackRmArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    for stack in &args.stacks {
        let is_deployer = check_stack(&client, stack).await?;
        if is_deployer {
            check_removable(&client, stack).await?;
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

/// The objects of a stack, in the order of their removal.
struct StackObjects<'c> {
    services: Vec<&'c v1::Service>,
    files: Vec<(SecretOrConfigKind, &'c v1::ServiceFile)>,
    networks: Vec<&'c v1::Network>,
}

impl<'c> StackObjects<'c> {
    fn of(cluster: &'c Cluster, stack: &'c str) -> Self {
        let of_stack = |network: &&v1::Network| {
            network
                .spec
                .as_ref()
                .and_then(|spec| spec.labels.get(STACK_LABEL))
                .is_some_and(|name| name == stack)
        };
        let files =
            cluster.files.iter().filter(|(_, file)| stack_of(&file.document).as_deref() == Some(stack));
        Self {
            services: cluster.services_of(stack).collect(),
            files: files.map(|((kind, _), file)| (*kind, file)).collect(),
            networks: cluster.networks.values().filter(of_stack).collect(),
        }
    }

    fn planned_removals(&self) -> Vec<v1::PlannedChange> {
        let services = self
            .services
            .iter()
            .map(|service| Request::RemoveService(service_removal(service, String::new())));
        let files = self
            .files
            .iter()
            .map(|(kind, file)| Request::RemoveFile(file_removal(*kind, file, String::new())));
        let networks = self
            .networks
            .iter()
            .map(|network| Request::RemoveNetwork(network_removal(network, String::new())));
        let change = |request| v1::PlannedChange { request: Some(request), ..Default::default() };
        services.chain(files).chain(networks).map(change).collect()
    }
}

fn service_removal(service: &v1::Service, request_id: String) -> v1::RemoveServiceRequest {
    v1::RemoveServiceRequest { reference: service.id.clone(), request_id }
}

fn file_removal(
    kind: SecretOrConfigKind,
    file: &v1::ServiceFile,
    request_id: String,
) -> v1::RemoveFileRequest {
    v1::RemoveFileRequest {
        kind: v1::SecretOrConfigKind::from(kind).into(),
        reference: file.id.clone(),
        request_id,
    }
}

fn network_removal(network: &v1::Network, request_id: String) -> v1::RemoveNetworkRequest {
    v1::RemoveNetworkRequest { reference: network.id.clone(), request_id, even_ingress: false }
}

/// Fails if a deployer's removal would stop halfway. Unlike an admin, it could not remove what is in the way.
async fn check_removable(client: &Client, stack: &str) -> Result<(), CliError> {
    let cluster = Cluster::read(client).await?;
    let changes = StackObjects::of(&cluster, stack).planned_removals();
    let results = check_changes(client, changes).await?.unwrap_or_default().results;
    let with_code = |code: Code| results.iter().filter(move |result| result.code == i32::from(code));
    let denied = with_code(Code::PermissionDenied);
    let mut errors: Vec<_> =
        denied.map(|result| CliError::from_message(CliError::NotPermitted, &result.error)).collect();
    // A service that stays keeps its networks and secrets in use, which is not worth reporting.
    if errors.is_empty() {
        let in_use = with_code(Code::FailedPrecondition);
        errors.extend(in_use.map(|result| CliError::Failed(result.error.clone()).with_help(IN_USE_HELP)));
    }
    let Some(code) = errors.first().map(CliError::exit_code) else { return Ok(()) };
    errors.iter().for_each(print_error);
    say("note: nothing was removed");
    Err(CliError::Reported(code))
}

async fn remove(client: &Client, stack: &str) -> Result<(), CliError> {
    let cluster = Cluster::read(client).await?;
    let StackObjects { services, files, networks } = StackObjects::of(&cluster, stack);
    for service in &services {
        warn_of_anonymous_volumes(client, &service.id).await;
        let request = service_removal(service, request_id()?);
        match call(client.control().remove_service(request)).await {
            // The job of a one-off container disappears when its command exits.
            Err(error) if error.exit_code() == exit::NOT_FOUND => continue,
            result => result?,
        };
        print(&format!("- service {}\n", service.name))?;
    }
    wait_until_removed(client, stack, &services).await?;
    if services.is_empty() && networks.is_empty() && files.is_empty() {
        return Err(super::not_found(stack));
    }
    for (kind, file) in files {
        call(client.control().remove_file(file_removal(kind, file, request_id()?))).await?;
        print(&format!("- {kind} {}\n", file.name))?;
    }
    for network in networks {
        call(client.control().remove_network(network_removal(network, request_id()?))).await?;
        let name = network.spec.as_ref().map_or("", |spec| spec.name.as_str());
        print(&format!("- network {name}\n"))?;
    }
    Ok(())
}
