//! `network inspect`: shows the cluster's networks as a manager knows them, and this host's own networks.

use crate::args::network::NetworkInspectArgs;
use crate::client::{Client, Target, allowing_stale, call, call_allowing_stale};
use crate::error::{CliError, exit, list_help};
use crate::render::{Printer, network::NetworkObject};
use crate::stdio::{ErrorReport, print};
use swarm_proto::v1;

pub async fn run(target: &Target, args: NetworkInspectArgs) -> Result<(), CliError> {
    let pretty = false;
    let printer = Printer::<NetworkObject>::inspect(&args.output, pretty)?;
    let client = Client::connect(target).await?;
    let (mut found, mut errors) = (Vec::new(), ErrorReport::with_not_found_help(list_help::NETWORKS));
    for reference in args.networks {
        if errors.should_stop() {
            break;
        }
        found.extend(errors.ok(get(&client, reference, args.verbose).await));
    }
    print(&printer.objects(&found)?)?;
    errors.finish()
}

async fn get(client: &Client, reference: String, verbose: bool) -> Result<NetworkObject, CliError> {
    let mut control = client.control();
    let request = v1::GetNetworkRequest { reference: reference.clone() };
    if client.manager().is_some() {
        let response = call_allowing_stale(control.get_network(allowing_stale(request))).await?;
        return Ok(NetworkObject::of_cluster(response, None));
    }
    let mut local = client.local()?;
    // A network of this host takes precedence over one of the cluster with the same name.
    let only_own = v1::ListLocalNetworksRequest { own: true };
    let host_networks = known_networks(client, only_own).await;
    if let Some(own) = host_networks.into_iter().find(|n| is_exactly(&n.id, &n.name, &reference)) {
        return host_network(client, own).await;
    }
    let (network, info) = tokio::join!(
        call_allowing_stale(control.get_network(allowing_stale(request))),
        call(local.info(v1::InfoRequest {}))
    );
    // Without an exact match from a manager, the reference may be an id prefix of a network of this host. If no manager is
    // reachable, this host's last assignment may still describe the network.
    if may_be_host_network(&network, &reference) {
        let is_unavailable = network.as_ref().is_err_and(|error| error.exit_code() == exit::UNAVAILABLE);
        let all = v1::ListLocalNetworksRequest { own: false };
        match match_network(known_networks(client, all).await, &reference) {
            Match::Host(own) => return host_network(client, *own).await,
            Match::Cluster(known) if is_unavailable => {
                return last_known_network(client, *known, &info?).await;
            }
            Match::Ambiguous(matches) => return Err(ambiguous(&reference, matches)),
            Match::Cluster(_) | Match::None => {}
        }
    }
    let tunnels = info.as_ref().map(|info| info.tunnels.clone()).unwrap_or_default();
    let only_on_node = if verbose { None } else { Some(info?.node) };
    Ok(NetworkObject::of_cluster(network?, only_on_node.as_deref()).with_tunnels(&tunnels))
}

/// Reads the network from this host's last assignment, with the local endpoints. Used while no manager is reachable.
async fn last_known_network(
    client: &Client,
    known: v1::LocalNetwork,
    info: &v1::InfoResponse,
) -> Result<NetworkObject, CliError> {
    let endpoints = endpoints_on_host(client, &known.id, &info.node).await?;
    let response = v1::GetNetworkResponse { network: known.network, endpoints, ..Default::default() };
    Ok(NetworkObject::of_cluster(response, None).with_hostname(&info.hostname))
}

/// Whether the reference may mean a network of this host, which managers do not know. False if the cluster has a network with exactly
/// this id or name.
fn may_be_host_network(response: &Result<v1::GetNetworkResponse, CliError>, reference: &str) -> bool {
    match response {
        Ok(response) => {
            let network = response.network.as_ref();
            let name = network.and_then(|n| n.spec.as_ref()).map(|spec| spec.name.as_str());
            !is_exactly(network.map_or("", |n| &n.id), name.unwrap_or_default(), reference)
        }
        Err(error) => matches!(error.exit_code(), exit::NOT_FOUND | exit::UNAVAILABLE),
    }
}

fn is_exactly(id: &str, name: &str, reference: &str) -> bool {
    id == reference || name.eq_ignore_ascii_case(reference)
}

async fn host_network(client: &Client, own: v1::LocalNetwork) -> Result<NetworkObject, CliError> {
    let info = call(client.local()?.info(v1::InfoRequest {})).await?;
    let endpoints = endpoints_on_host(client, &own.id, &info.node).await?;
    Ok(NetworkObject::of_host(own, endpoints).with_hostname(&info.hostname))
}

/// The networks that this host knows; none if the daemon does not respond.
pub(super) async fn known_networks(
    client: &Client,
    request: v1::ListLocalNetworksRequest,
) -> Vec<v1::LocalNetwork> {
    let Ok(mut local) = client.local() else { return Vec::new() };
    let response = call(local.list_local_networks(request)).await;
    response.map(|response| response.networks).unwrap_or_default()
}

/// This host's endpoints on a network. A worker knows the other endpoints too, but does not list them.
async fn endpoints_on_host(
    client: &Client,
    network: &str,
    node: &str,
) -> Result<Vec<v1::Endpoint>, CliError> {
    let listed = call(client.local()?.list_sandboxes(v1::ListSandboxesRequest::default())).await?;
    let mut endpoints = Vec::new();
    for sandbox in listed.sandboxes {
        for local in sandbox.endpoints.into_iter().filter(|endpoint| endpoint.network == network) {
            endpoints.push(v1::Endpoint {
                id: local.id,
                network: local.network,
                node: node.to_owned(),
                sandbox: sandbox.id.clone(),
                name: sandbox.name.clone(),
                aliases: local.aliases,
                addresses: local.addresses,
                mac: local.mac,
                ..v1::Endpoint::default()
            });
        }
    }
    Ok(endpoints)
}

/// The network that a reference means on this host.
#[derive(Debug, PartialEq)]
pub(super) enum Match {
    /// A network that is local to this host.
    Host(Box<v1::LocalNetwork>),
    Ambiguous(usize),
    /// A network of the cluster that is in this host's last assignment.
    Cluster(Box<v1::LocalNetwork>),
    None,
}

/// Finds a network by full id or exact name, or else by a unique prefix of its id.
pub(super) fn match_network(networks: Vec<v1::LocalNetwork>, reference: &str) -> Match {
    let is_exact = |n: &v1::LocalNetwork| is_exactly(&n.id, &n.name, reference);
    let has_id_prefix = |n: &v1::LocalNetwork| n.id.starts_with(reference);
    let (exact, others): (Vec<_>, Vec<_>) = networks.into_iter().partition(is_exact);
    let matching = if exact.is_empty() { others.into_iter().filter(has_id_prefix).collect() } else { exact };
    if matching.len() > 1 {
        return Match::Ambiguous(matching.len());
    }
    match matching.into_iter().next() {
        None => Match::None,
        Some(own) if own.scope == "local" => Match::Host(Box::new(own)),
        Some(known) => Match::Cluster(Box::new(known)),
    }
}

pub(super) fn ambiguous(reference: &str, matches: usize) -> CliError {
    CliError::NotFound(format!("network \"{reference}\" is ambiguous ({matches} matches)"))
        .with_help("use the full ID")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn network(id: &str, name: &str, of_cluster: bool) -> v1::LocalNetwork {
        let scope = if of_cluster { "swarm" } else { "local" }.into();
        v1::LocalNetwork { id: id.into(), name: name.into(), scope, ..v1::LocalNetwork::default() }
    }

    #[test]
    fn host_networks_are_found_by_id_name_and_unique_prefix() {
        let all = || {
            vec![
                network("aa1", "bridge", false),
                network("ab1", "host", false),
                network("ab2", "web", true),
                network("none7", "db", true),
                network("ac1", "none", false),
            ]
        };
        for (reference, expected) in [
            ("ab1", Some("host")),
            ("bridge", Some("bridge")),
            ("aa", Some("bridge")),
            // An exact name takes precedence over the prefix of another id.
            ("none", Some("none")),
            ("ab2", None),
            ("web", None),
            ("nope", None),
        ] {
            let expected = expected.map(str::to_owned);
            let own = match match_network(all(), reference) {
                Match::Host(own) => Some(own.name),
                Match::Ambiguous(_) | Match::Cluster(_) | Match::None => None,
            };
            assert_eq!(own, expected, "{reference}");
        }
        assert_eq!(match_network(all(), "ab"), Match::Ambiguous(2));
        assert_eq!(match_network(all(), "a"), Match::Ambiguous(4));
    }
}
