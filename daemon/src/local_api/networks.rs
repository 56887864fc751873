//! `network ls` on any host: lists the host's own networks and those of the cluster.
//!
//! A manager lists all networks of the cluster. A worker, and a manager that has just started, lists only `ingress` and the networks
//! that its endpoints are on.

use crate::daemon::Daemon;
use swarm_proto::v1::control_server::Control;
use swarm_proto::{ACCEPT_STALE, STALE, v1 as pb};
use tonic::metadata::MetadataMap;
use tonic::{Code, Extensions, Request, Response, Status};

/// # Errors
/// This host is outside any cluster, or the manager on it rejects the request.
pub async fn list(
    daemon: &Daemon,
    request: Request<pb::ListLocalNetworksRequest>,
) -> Result<Response<pb::ListLocalNetworksResponse>, Status> {
    let local_only = request.get_ref().own;
    let worker = if local_only { daemon.local_worker()? } else { daemon.worker()? };
    let mut networks = worker.networks();
    if local_only {
        networks.retain(|network| network.scope == "local");
        return Ok(Response::new(pb::ListLocalNetworksResponse { networks }));
    }
    let mut metadata = MetadataMap::new();
    if let Ok(control) = daemon.control() {
        // The caller says whether it accepts an outdated response. The manager says whether its response may be outdated.
        let mut control_request = Request::new(pb::ListNetworksRequest {});
        copy_key(ACCEPT_STALE, request.metadata(), control_request.metadata_mut());
        match control.list_networks(control_request).await {
            Ok(response) => {
                copy_key(STALE, response.metadata(), &mut metadata);
                networks.retain(|n| n.scope == "local");
                networks.extend(response.into_inner().networks.into_iter().map(to_local_network));
            }
            Err(status) if status.code() == Code::Unavailable => {
                tracing::warn!(reason = status.message(), "listing networks from this node's assignment");
            }
            Err(status) => return Err(status),
        }
    }
    networks.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(Response::from_parts(metadata, pb::ListLocalNetworksResponse { networks }, Extensions::default()))
}

fn copy_key(key: &'static str, from: &MetadataMap, to: &mut MetadataMap) {
    if let Some(value) = from.get(key) {
        to.insert(key, value.clone());
    }
}

fn to_local_network(network: pb::Network) -> pb::LocalNetwork {
    let spec = network.spec.clone().unwrap_or_default();
    let driver = swarm_model::Driver::try_from(spec.driver()).map_or("overlay", swarm_model::Driver::as_str);
    pb::LocalNetwork {
        id: network.id.clone(),
        name: spec.name,
        driver: driver.into(),
        scope: "swarm".into(),
        network: Some(network),
    }
}
