//! Finds a container's endpoints, and releases them and their interfaces when the engine asks for that.

use crate::context::WorkerContext;
use crate::sandbox::end::end;
use crate::sandbox::links::unlink;
use crate::store::{Link, Stage};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{EndpointId, SandboxId};

/// How long an engine waits until managers have released an address, so that the address can be requested again at once.
const RELEASE_WAIT: Duration = Duration::from_secs(3);
/// How long an engine waits for the kernel before it moves an interface out of a container.
const STOP_RECONCILING_WAIT: Duration = Duration::from_secs(5);

/// How the engine refers to one endpoint of a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum EndpointRef {
    ById(String),
    ByAddress(IpAddr),
}

/// The interface's name in the daemon's own namespace: before the engine moves it into the container, and after the engine has moved it back.
pub(super) fn engine_ifname(endpoint: EndpointId) -> String {
    format!("sd-{}", endpoint.short())
}

pub(super) fn find_endpoint(
    host: &WorkerContext,
    reference: &EndpointRef,
) -> Option<(SandboxId, EndpointId)> {
    host.cluster.assignments.read(|assigned| {
        let is_referenced = |link: &&Link| match (reference, &link.engine) {
            (_, None) => false,
            (EndpointRef::ById(engine_id), Some(engine)) => !engine_id.is_empty() && engine.id == *engine_id,
            (EndpointRef::ByAddress(address), Some(_)) => {
                let endpoint = assigned.endpoints.get(&link.endpoint);
                endpoint.is_some_and(|endpoint| endpoint.ips().any(|ip| ip == *address))
            }
        };
        host.sandboxes.store.read(|contents| {
            let mut sandboxes = contents.sandboxes.values();
            sandboxes.find_map(|s| s.links.iter().find(is_referenced).map(|link| (s.id, link.endpoint)))
        })
    })
}

/// Stops reconciling an interface, because the engine is about to move it out of the container.
pub(crate) async fn release_interface(host: Arc<WorkerContext>, engine_id: String) {
    let Some((id, endpoint)) = find_endpoint(&host, &EndpointRef::ById(engine_id)) else { return };
    let live = host.sandboxes.live.get(id);
    let _busy = match &live {
        Some(live) => Some(live.busy.lock().await),
        None => None,
    };
    host.sandboxes.store.change(|contents| {
        let Some(sandbox) = contents.sandboxes.get_mut(&id) else { return };
        for link in sandbox.links.iter_mut().filter(|link| link.endpoint == endpoint) {
            link.ifname = engine_ifname(endpoint);
            if let Some(engine) = &mut link.engine {
                engine.stage = Stage::Returned;
            }
        }
    });
    let Some(submitted) = host.submit() else { return };
    match tokio::time::timeout(STOP_RECONCILING_WAIT, submitted.wait_for(id)).await {
        Ok(Ok(())) => {}
        Ok(Err(e)) => tracing::warn!("could not release an interface of container {}: {e}", id.short()),
        Err(_) => tracing::warn!(
            "releasing an interface of container {} is taking longer than expected",
            id.short()
        ),
    }
}

/// Releases an endpoint that the engine no longer needs. An unknown endpoint is not an error, because it was released
/// before.
pub(crate) async fn release_endpoint(host: Arc<WorkerContext>, reference: EndpointRef) {
    let Some((id, endpoint)) = find_endpoint(&host, &reference) else { return };
    let live = host.sandboxes.live.get(id);
    let busy = match &live {
        Some(live) => Some(live.busy.lock().await),
        None => None,
    };
    unlink(&host, id, endpoint);
    let remaining = host.sandboxes.store.get(id).map(|sandbox| sandbox.networks()).unwrap_or_default();
    if remaining.is_empty() {
        // `end` takes this lock itself.
        drop(busy);
        end(&host, id).await;
    } else {
        if let Some(live) = &live {
            live.names.set_networks(remaining);
        }
        host.apply_and_wait_removed(id).await;
    }
    host.sandboxes.released(&[endpoint], RELEASE_WAIT).await;
}
