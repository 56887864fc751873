//! Publishes ports of containers on all nodes.

use super::naming::ContainerNames;
use crate::WorkerError;
use crate::context::WorkerContext;
use crate::sandbox::connect::connect_link;
use crate::sandbox::publish::INGRESS;
use crate::sandbox::request::WantedEndpoint;
use std::sync::Arc;
use swarm_model::{PublishedPort, SandboxId};

/// The name of a container's interface on `ingress`. It must differ from the names that the engine gives (`eth0`, `eth1`, …).
pub(super) const CONTAINER_IFNAME: &str = "mesh0";

/// Publishes ports on all nodes for a container. The ports lead to the container through `ingress` only, also on its
/// own host, because the container's egress path belongs to its engine.
pub(crate) async fn publish_container(
    host: &Arc<WorkerContext>,
    id: SandboxId,
    names: ContainerNames,
    ports: Vec<PublishedPort>,
) -> Result<(), WorkerError> {
    let live = host.sandboxes.live.get(id).ok_or_else(WorkerError::sandbox_ended)?;
    let _busy = live.busy.lock().await;
    let sandbox = host.sandboxes.store.get(id).ok_or_else(WorkerError::sandbox_ended)?;
    if sandbox.links.iter().any(|link| link.ports == ports) {
        return Ok(());
    }
    let wanted = WantedEndpoint {
        network: INGRESS.into(),
        ifname: Some(CONTAINER_IFNAME.into()),
        aliases: [names.name].into_iter().chain(names.aliases).collect(),
        ports,
        ..WantedEndpoint::default()
    };
    connect_link(host, &live, &sandbox, wanted).await
}
