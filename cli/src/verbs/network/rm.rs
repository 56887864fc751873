//! `network rm`: removes networks.

use super::inspect::known_networks;
use crate::args::network::NetworkRmArgs;
use crate::client::{Client, Target, call, request_id};
use crate::error::{CliError, exit, list_help};
use crate::render::words::changed;
use crate::stdio::{ErrorReport, print};
use swarm_model::Purpose;
use swarm_proto::v1;

pub async fn run(target: &Target, args: NetworkRmArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let mut errors = ErrorReport::with_not_found_help(list_help::NETWORKS);
    for reference in &args.networks {
        if errors.should_stop() {
            break;
        }
        let result = remove(&client, reference).await;
        let is_missing = result.as_ref().is_err_and(|error| error.exit_code() == exit::NOT_FOUND);
        if is_missing && args.force {
            continue;
        }
        if let Some((name, id)) = errors.ok(result) {
            print(&format!("{}\n", changed(&name, &id, reference)))?;
        }
    }
    errors.finish()
}

/// Removes a network of this host or, if there is none of that name, one of the cluster. Returns its name and id.
async fn remove(client: &Client, reference: &str) -> Result<(String, String), CliError> {
    if client.manager().is_none() {
        let request = v1::RemoveLocalNetworkRequest { reference: reference.to_owned() };
        match call(client.local()?.remove_local_network(request)).await {
            Ok(removed) => return Ok((removed.name, removed.id)),
            Err(error) if error.exit_code() == exit::NOT_FOUND => {}
            Err(error) => return Err(error),
        }
    }
    let request = v1::RemoveNetworkRequest {
        reference: reference.to_owned(),
        request_id: request_id()?,
        even_ingress: false,
    };
    match call(client.control().remove_network(request)).await {
        Ok(removed) => Ok((removed.name, removed.id)),
        Err(error) => Err(short_id_of_host_network(client, reference).await.unwrap_or(error)),
    }
}

/// Returns an error if the reference is an ID prefix of a local network, but too short to be accepted for a removal.
async fn short_id_of_host_network(client: &Client, reference: &str) -> Option<CliError> {
    if reference.is_empty() {
        return None;
    }
    let too_short = Purpose::Change.check_prefix(reference).err()?;
    let own = known_networks(client, v1::ListLocalNetworksRequest { own: true }).await;
    let is_prefix = own.iter().any(|network| network.id.starts_with(reference));
    is_prefix.then(|| CliError::from_message(CliError::Failed, &too_short.to_string()))
}
