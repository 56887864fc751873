//! `node ps`: lists the endpoints on nodes.

use super::resolve;
use crate::args::node::NodePsArgs;
use crate::client::{Client, Target, allowing_stale, call_allowing_stale};
use crate::error::{CliError, exit, list_help};
use crate::render::{Printer, node::EndpointRow, sort::natural};
use crate::stdio::{ErrorReport, print};
use crate::verbs::filter;
use swarm_proto::v1;

pub async fn run(target: &Target, mut args: NodePsArgs) -> Result<(), CliError> {
    let printer = Printer::<EndpointRow>::list(&args.output)?;
    if args.nodes.is_empty() {
        if target.is_remote() {
            return Err(CliError::Usage("with a remote manager, `node ps` requires a node".into())
                .with_help(list_help::NODES));
        }
        args.nodes.push("self".into());
    }
    let client = Client::connect(target).await?;
    let networks =
        call_allowing_stale(client.control().list_networks(allowing_stale(v1::ListNetworksRequest {}))).await;
    let networks = networks.map_err(|error| with_ps_hint(error, &args.nodes))?.networks;
    let (mut rows, mut errors) = (Vec::new(), ErrorReport::with_not_found_help(list_help::NODES));
    for reference in &args.nodes {
        if errors.should_stop() {
            break;
        }
        if let Some(response) = errors.ok(get(&client, reference).await) {
            let host = response.node.map(|node| node.hostname).unwrap_or_default();
            let of_node = response.endpoints.into_iter();
            rows.extend(of_node.map(|endpoint| EndpointRow::new(endpoint, &host, &networks)));
        }
    }
    rows.retain(|row| filter::endpoint(row, &args.output.filters));
    rows.sort_by(|a, b| natural(&a.node, &b.node).then_with(|| natural(&a.name, &b.name)));
    rows.dedup_by(|a, b| a.id == b.id);
    print(&printer.rows(&rows)?)?;
    errors.finish()
}

/// Adds a hint about `swarmctl sandbox ps` if no manager is reachable and only this node was asked for.
fn with_ps_hint(error: CliError, nodes: &[String]) -> CliError {
    const HINT: &str = "`swarmctl sandbox ps` lists what runs on this host";
    let is_only_this_node = nodes.iter().all(|node| node == "self");
    if error.exit_code() == exit::UNAVAILABLE && is_only_this_node { error.with_help(HINT) } else { error }
}

async fn get(client: &Client, reference: &str) -> Result<v1::GetNodeResponse, CliError> {
    let reference = resolve(client, reference).await?;
    call_allowing_stale(client.control().get_node(allowing_stale(v1::GetNodeRequest { reference }))).await
}
