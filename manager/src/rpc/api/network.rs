//! Creates, lists, shows, extends, removes and prunes networks.

use super::records::Records;
use crate::access::Authorized;
use crate::audit::AuditObject;
use crate::rpc::failure::{refusal, unexpected};
use crate::rpc::{ManagerContext, request_id};
use ipnet::{IpNet, Ipv4Net};
use swarm_deployer::StackScope;
use swarm_identity::random;
use swarm_model::{Endpoint, HOST_NETWORKS, HostRoutes, NetworkId, NetworkSpec, Purpose, check_network_name};
use swarm_proto::{parse, required, v1};
use swarm_state::{AddSubnet, Command, CreateNetwork, Refusal, Reply, State, Verb, routes_to_avoid};
use tonic::Status;

pub async fn create(
    ctx: &ManagerContext,
    permit: Authorized<v1::CreateNetworkRequest>,
) -> Result<v1::CreateNetworkResponse, Status> {
    let request = request_id(&permit.request().request_id)?;
    let routes = (ctx.host_routes)();
    let command = permit
        .try_map(|params| create_command(&*ctx.replica, &routes, params).map(Command::CreateNetwork))?;
    match ctx.proposer.propose(command, request).await?.reply {
        Reply::Network(network) => {
            let no_config = ctx.replica.read(|state| missing_config_warning(state, &network.spec));
            let warnings = routes.warnings(network.spec.given_subnets()).chain(no_config).collect();
            Ok(v1::CreateNetworkResponse { warnings, network: Some(network.as_ref().into()) })
        }
        other => Err(unexpected(&other)),
    }
}

fn missing_config_warning(state: &State, spec: &NetworkSpec) -> Option<String> {
    let name = spec.config_from.as_ref()?;
    let mut engines = state.nodes().filter_map(|node| node.engine.as_ref());
    (!engines.any(|engine| engine.config_networks.contains(name))).then(|| {
        format!(
            "no node has reported a config-only network \"{name}\" yet; create it with `docker network create --config-only` on each \
             node that should run tasks on this network"
        )
    })
}

pub fn create_command(
    records: &impl Records,
    routes: &HostRoutes,
    params: v1::CreateNetworkRequest,
) -> Result<CreateNetwork, Status> {
    let is_ingress = params.is_ingress;
    let spec: NetworkSpec = required("spec", params.spec)?.try_into()?;
    check_network_name(spec.name.as_str()).map_err(|e| Status::invalid_argument(e.to_string()))?;
    if is_ingress && spec.attachable {
        // Containers could attach, but would reach nothing. The message is Docker's.
        return Err(Status::invalid_argument("ingress network cannot be attachable"));
    }
    let given: Vec<IpNet> = spec.given_subnets().collect();
    let settings = records.read(|state| state.cluster().map(|cluster| cluster.settings.clone()));
    let avoid = settings.map(|settings| routes_to_avoid(routes, &given, &settings)).unwrap_or_default();
    Ok(CreateNetwork { id: random::new_id(), spec, avoid, is_ingress })
}

/// Adds a subnet. The caller must have waited for current records, because the reference is resolved in them.
pub async fn update(
    ctx: &ManagerContext,
    permit: Authorized<v1::UpdateNetworkRequest>,
    object: &AuditObject,
) -> Result<v1::UpdateNetworkResponse, Status> {
    let (params, routes) = (permit.request(), (ctx.host_routes)());
    let request = request_id(&params.request_id)?;
    let subnet: Ipv4Net = parse("added_subnet", &params.added_subnet, "an IPv4 subnet")?;
    let given: Vec<IpNet> = (!subnet.addr().is_unspecified()).then_some(subnet.into()).into_iter().collect();
    let warnings: Vec<String> = routes.warnings(given.iter().copied()).collect();
    let add = ctx.replica.read(|state| {
        let network =
            permit.scope().network(state, &params.reference, Purpose::Change).map_err(|e| refusal(&e))?;
        object.set(network.name().as_str(), network.id.as_str());
        // A subnet cannot be removed again, so unlike at creation a warning would come too late.
        let is_new = network.subnets.iter().all(|known| !given.contains(&known.cidr));
        let overlap = given.first().and_then(|subnet| routes.overlap(*subnet));
        if let Some(overlap) = overlap.filter(|_| is_new && !params.force) {
            return Err(Status::failed_precondition(format!(
                "{}, so {}; choose another subnet, or use `--force`",
                overlap.cause, overlap.effect
            )));
        }
        let avoid = state.cluster().map(|cluster| routes_to_avoid(&routes, &given, &cluster.settings));
        Ok::<_, Status>(AddSubnet { network: network.id, subnet, avoid: avoid.unwrap_or_default() })
    })?;
    match ctx.proposer.propose(permit.map(|_| Command::AddSubnet(add)), request).await?.reply {
        Reply::Network(network) => {
            Ok(v1::UpdateNetworkResponse { warnings, network: Some(network.as_ref().into()) })
        }
        other => Err(unexpected(&other)),
    }
}

pub fn list(ctx: &ManagerContext, scope: &StackScope) -> v1::ListNetworksResponse {
    let networks = ctx.replica.read(|state| {
        state.open_networks().filter(|network| scope.includes_network(network)).map(Into::into).collect()
    });
    v1::ListNetworksResponse { networks }
}

pub fn get(
    ctx: &ManagerContext,
    scope: &StackScope,
    request: &v1::GetNetworkRequest,
) -> Result<v1::GetNetworkResponse, Status> {
    ctx.replica.read(|state| {
        let network = scope.network(state, &request.reference, Purpose::Show).map_err(|e| refusal(&e))?;
        let sees_all = scope.grants().is_none();
        let is_visible = |endpoint: &&Endpoint| {
            sees_all
                || state.task_with(endpoint).is_some_and(|task| scope.includes_service(state, &task.service))
        };
        Ok(v1::GetNetworkResponse {
            network: Some(network.into()),
            endpoints: state.endpoints_on(&network.id).filter(is_visible).map(Into::into).collect(),
            peers: state.peers_on(&network.id).filter(|_| sees_all).map(|peer| (&peer).into()).collect(),
        })
    })
}

/// Removes a network. The caller must have waited for current records, because the reference is resolved in them.
pub async fn remove(
    ctx: &ManagerContext,
    permit: Authorized<v1::RemoveNetworkRequest>,
    object: &AuditObject,
) -> Result<v1::RemoveNetworkResponse, Status> {
    let request = request_id(&permit.request().request_id)?;
    let reference = permit.request().reference.as_str();
    if HOST_NETWORKS.contains(&reference) {
        return Err(Status::failed_precondition(format!(
            "network {reference} is predefined and cannot be removed"
        )));
    }
    // The earlier response and the network are looked up under one lock: if this request repeats an earlier one, that
    // one may be removing the network at this moment.
    let removal = ctx.replica.read(|state| match state.answered(&request, Verb::RemoveNetwork) {
        Some(reply) => removed(&reply).map(Removal::AlreadyDone),
        None => find_removable(state, permit.scope(), permit.request(), object).map(Removal::Propose),
    });
    let network = match removal? {
        Removal::AlreadyDone(response) => return Ok(response),
        Removal::Propose(network) => network,
    };
    let command = permit.map(|_| Command::RemoveNetwork { network });
    removed(&ctx.proposer.propose(command, request).await?.reply)
}

enum Removal {
    /// The request repeats an earlier one, which got this response.
    AlreadyDone(v1::RemoveNetworkResponse),
    Propose(NetworkId),
}

/// Finds the network to remove, and passes it to the audit log.
pub fn find_removable(
    state: &State,
    scope: &StackScope,
    params: &v1::RemoveNetworkRequest,
    object: &AuditObject,
) -> Result<NetworkId, Status> {
    let network = scope.network(state, &params.reference, Purpose::Change).map_err(|e| refusal(&e))?;
    let is_ingress = network.predefined;
    if is_ingress && !params.even_ingress {
        return Err(refusal(&Refusal::NetworkPredefined(network.name().clone())));
    }
    object.set(network.name().as_str(), network.id.as_str());
    Ok(network.id)
}

fn removed(reply: &Reply) -> Result<v1::RemoveNetworkResponse, Status> {
    match reply {
        Reply::Removed { network, name } => {
            Ok(v1::RemoveNetworkResponse { id: network.to_string(), name: name.to_string() })
        }
        Reply::Refused(reason) => Err(refusal(reason)),
        other => Err(unexpected(other)),
    }
}

pub async fn prune(
    ctx: &ManagerContext,
    permit: Authorized<v1::PruneNetworksRequest>,
) -> Result<v1::PruneNetworksResponse, Status> {
    let request = request_id(&permit.request().request_id)?;
    let command = permit.map(|_| Command::PruneNetworks);
    match ctx.proposer.propose(command, request).await?.reply {
        Reply::Pruned(names) => {
            Ok(v1::PruneNetworksResponse { names: names.iter().map(ToString::to_string).collect() })
        }
        other => Err(unexpected(&other)),
    }
}
