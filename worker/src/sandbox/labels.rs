//! Checks the network labels of new sandboxes, and gives those of containers to their endpoints.

use super::links::await_revision;
use super::request::WantedEndpoint;
use crate::WorkerError;
use crate::context::WorkerContext;
use crate::store::find_network;
use std::sync::Arc;
use swarm_model::{EndpointId, NETWORK_LABELS_NEED_UPGRADE, NetworkLabels, POLICY_LEVEL, SandboxId};
use swarm_proto::v1;

/// An older manager would ignore the labels.
pub(crate) fn supports_labels(host: &WorkerContext) -> bool {
    host.cluster.assignments.read(|assigned| assigned.settings.feature_level >= POLICY_LEVEL)
}

/// The labels of a request for a sandbox with these endpoints.
pub(super) fn requested(
    host: &WorkerContext,
    given: Option<&v1::NetworkLabels>,
    wanted: &[WantedEndpoint],
) -> Result<Option<Arc<NetworkLabels>>, WorkerError> {
    let Some(labels) = swarm_proto::network_labels(given)? else { return Ok(None) };
    let is_of_cluster = |endpoint: &WantedEndpoint| {
        host.sandboxes.store.read(|contents| find_network(&contents.networks, &endpoint.network).is_none())
    };
    if !wanted.iter().any(is_of_cluster) {
        return Err(WorkerError::Invalid(
            "labels apply only to cluster networks, and the sandbox is on none".into(),
        ));
    }
    if !supports_labels(host) {
        return Err(WorkerError::Precondition(NETWORK_LABELS_NEED_UPGRADE.into()));
    }
    Ok(Some(labels))
}

/// Returns once this node's assignment has the labels. Does nothing for a task.
pub(crate) async fn label_container(
    host: &WorkerContext,
    id: SandboxId,
    endpoint: EndpointId,
    labels: &NetworkLabels,
) -> Result<(), WorkerError> {
    let Some(sandbox) = host.sandboxes.store.get(id) else { return Ok(()) };
    if sandbox.link(endpoint).is_none_or(|link| link.is_of_task) {
        return Ok(());
    }
    if !supports_labels(host) {
        let error = WorkerError::Precondition(NETWORK_LABELS_NEED_UPGRADE.into());
        return if labels.changes_traffic() { Err(error) } else { Ok(()) };
    }
    let stored = (*labels != NetworkLabels::default()).then(|| Arc::new(labels.clone()));
    if sandbox.labels != stored {
        host.sandboxes.store.update(id, |sandbox| sandbox.labels = stored);
    }
    let current = host.cluster.assignments.read(|assigned| assigned.endpoints.get(&endpoint)?.labels.clone());
    let is_ingress = false;
    if current == labels.on_network(is_ingress) {
        return Ok(());
    }
    await_revision(host, host.cluster.calls.label_endpoint(endpoint, labels).await?).await
}
