//! Recreates the endpoints that run on nodes when the replicated state is older than the nodes' assignments.
//!
//! The state is older if the cluster was restored from a backup or recovered by force, or if the disk of its only manager was
//! restored from a snapshot. What runs on the nodes keeps its addresses: each node lists its endpoints before it gets an
//! assignment, and they are created again as they were. An endpoint whose address, name or network is taken or gone is left
//! out; the node then requests it again with another address, or names it as lost (`worker: sandbox/restore.rs`).

use super::registration::Registration;
use crate::access::Authorized;
use crate::consensus::ProposeFailed;
use crate::rpc::ManagerContext;
use swarm_identity::random;
use swarm_model::{Endpoint, NodeId, POLICY_LEVEL, READINESS_LEVEL, RESTARTS_LEVEL, ROUTES_LEVEL, Readiness};
use swarm_proto::REPORT_ENDPOINTS;
use swarm_state::{Command, CreateEndpoints, MAX_ENDPOINTS_PER_COMMAND, NewEndpoint, State};
use tonic::Status;
use tonic::metadata::MetadataValue;

/// Rejects the registration of a node that has to list its endpoints. The node then registers again with the list.
pub fn ask_for_endpoints(ctx: &ManagerContext, registration: &Registration) -> Result<(), Status> {
    let last_sure = ctx.address_hold.last_sure_revision(ctx);
    if !ctx.replica.read(|state| registration.must_report_endpoints(state, last_sure)) {
        return Ok(());
    }
    let mut status = Status::failed_precondition("this manager's state is older than the node's assignment");
    status.metadata_mut().insert(REPORT_ENDPOINTS, MetadataValue::from_static("1"));
    Err(status)
}

/// Creates the listed endpoints that the state has lost.
pub async fn take_over_endpoints(
    ctx: &ManagerContext,
    permit: &Authorized<()>,
    registration: &Registration,
) -> Result<(), Status> {
    let (node, listed) = (registration.node, registration.endpoints.as_deref().unwrap_or_default());
    let lost = ctx.replica.read(|state| lost_endpoints(state, listed));
    for endpoints in lost.chunks(MAX_ENDPOINTS_PER_COMMAND) {
        match create(ctx, permit, node, endpoints).await {
            Ok(()) => {
                tracing::info!(%node, count = endpoints.len(), "took over endpoints that this state had lost")
            }
            // A command creates all of its endpoints or none. One conflict must not cost the others their addresses.
            Err(ProposeFailed::Refused(_)) => take_over_one_by_one(ctx, permit, node, endpoints).await?,
            Err(failed) => return Err(failed.into()),
        }
    }
    Ok(())
}

async fn take_over_one_by_one(
    ctx: &ManagerContext,
    permit: &Authorized<()>,
    node: NodeId,
    endpoints: &[NewEndpoint],
) -> Result<(), Status> {
    for endpoint in endpoints {
        match create(ctx, permit, node, std::slice::from_ref(endpoint)).await {
            Ok(()) => {}
            Err(ProposeFailed::Refused(reason)) => {
                tracing::warn!(%node, endpoint = %endpoint.name, %reason, "could not take over a running endpoint");
            }
            Err(failed) => return Err(failed.into()),
        }
    }
    Ok(())
}

async fn create(
    ctx: &ManagerContext,
    permit: &Authorized<()>,
    node: NodeId,
    endpoints: &[NewEndpoint],
) -> Result<(), ProposeFailed> {
    let endpoints = endpoints.to_vec();
    let command = permit.clone().map(|()| Command::CreateEndpoints(CreateEndpoints { node, endpoints }));
    ctx.proposer.propose(command, random::new_id()).await.map(drop)
}

/// The listed endpoints that are not in the state, as requests to create them as they were. Endpoints on lost networks are left
/// out. `is_ipv6_disabled` is not copied: the node reports it again when its assignment lacks it.
fn lost_endpoints(state: &State, listed: &[Endpoint]) -> Vec<NewEndpoint> {
    let level = state.feature_level();
    let to_new = |endpoint: &Endpoint| {
        if state.endpoint(&endpoint.id).is_some() {
            return None;
        }
        let network = state.network(&endpoint.network)?;
        let mut ips = endpoint.ips();
        Some(NewEndpoint {
            id: endpoint.id,
            network: endpoint.network,
            sandbox: endpoint.sandbox,
            name: endpoint.name.clone(),
            aliases: endpoint.aliases.clone(),
            ip: ips.next(),
            second_ip: ips.next(),
            mac: Some(endpoint.mac),
            ports: endpoint.ports.clone(),
            // On `ingress`, the only predefined network, an endpoint that is no target is the node's router.
            is_router: network.predefined && !endpoint.is_ingress_target(),
            // Managers of an older release cannot read the next five fields, so each keeps its default below its feature level.
            existed: level >= RESTARTS_LEVEL,
            readiness: if level >= READINESS_LEVEL { endpoint.readiness } else { Readiness::Ready },
            virtuals: if level >= READINESS_LEVEL { endpoint.virtuals.clone() } else { Vec::new() },
            labels: endpoint.labels.clone().filter(|_| level >= POLICY_LEVEL),
            route_target: endpoint.route_target.clone().filter(|_| level >= ROUTES_LEVEL),
        })
    };
    listed.iter().filter_map(to_new).collect()
}
