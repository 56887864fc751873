//! `network update`: adds a subnet to a network that may be in use.

use crate::args::network::NetworkUpdateArgs;
use crate::client::{Client, Target, call, request_id};
use crate::error::{CliError, list_help};
use crate::stdio::{print, print_warnings};
use swarm_proto::v1;

pub async fn run(target: &Target, args: NetworkUpdateArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let request = v1::UpdateNetworkRequest {
        reference: args.network,
        added_subnet: args.subnet_add.to_string(),
        force: args.force,
        request_id: request_id()?,
    };
    let response = call(client.control().update_network(request)).await;
    let response = response.map_err(|error| error.with_help_if_not_found(list_help::NETWORKS))?;
    print_warnings(&response.warnings);
    let subnets = response.network.into_iter().flat_map(|network| network.subnets);
    print(&subnets.map(|subnet| format!("{}\n", subnet.cidr)).collect::<String>())
}
