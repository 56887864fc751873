//! `network ls`: lists the networks that this node knows. Works on workers too.

use crate::args::network::NetworkLsArgs;
use crate::client::{Client, Target, allowing_stale, call_allowing_stale};
use crate::error::CliError;
use crate::render::{Printer, network::NetworkRow, sort::natural, words};
use crate::stdio::print;
use crate::verbs::filter;
use swarm_proto::v1;

pub async fn run(target: &Target, args: NetworkLsArgs) -> Result<(), CliError> {
    let printer = Printer::<NetworkRow>::list(&args.output)?;
    let client = Client::connect(target).await?;
    let rows = networks(&client).await?.into_iter().map(NetworkRow::new);
    let mut rows: Vec<_> = rows.filter(|row| filter::network(row, &args.output.filters)).collect();
    rows.sort_by(|a, b| natural(&a.name, &b.name).then_with(|| a.id.cmp(&b.id)));
    print(&printer.rows(&rows)?)
}

/// The networks of the cluster. The local daemon also lists this host's own networks; a manager that is asked over the network does not.
pub async fn networks(client: &Client) -> Result<Vec<v1::LocalNetwork>, CliError> {
    if client.manager().is_none() {
        let request = allowing_stale(v1::ListLocalNetworksRequest::default());
        return Ok(call_allowing_stale(client.local()?.list_local_networks(request)).await?.networks);
    }
    let response =
        call_allowing_stale(client.control().list_networks(allowing_stale(v1::ListNetworksRequest {})))
            .await?;
    Ok(response.networks.into_iter().map(of_cluster).collect())
}

fn of_cluster(network: v1::Network) -> v1::LocalNetwork {
    let spec = network.spec.clone().unwrap_or_default();
    let driver = words::driver(spec.driver).to_owned();
    v1::LocalNetwork {
        id: network.id.clone(),
        name: spec.name,
        driver,
        scope: "swarm".into(),
        network: Some(network),
    }
}
