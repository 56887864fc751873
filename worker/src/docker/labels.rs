//! Applies the network labels of standalone containers. A policy is in place before the container gets its interface.
//!
//! The engine's requests to the plugin name no container. As in `restarts`, the engine is asked only what it serves without its locks.

use super::api::ContainerDetails;
use super::client::DockerClient;
use super::restarts::{EngineApi, Restarts};
use super::transport::DockerError;
use crate::WorkerError;
use crate::context::WorkerContext;
use crate::sandbox;
use std::time::Duration;
use swarm_model::{ALLOW_FROM_LABEL, EndpointId, Labels, NetworkLabels, Policy, SandboxId};
use tokio::time::timeout;

/// Short, because the engine waits for the plugin in the meantime.
const ANSWER_DEADLINE: Duration = Duration::from_secs(2);

/// Gives a joining container its policy. If the engine cannot say which container it is, nobody may connect to it until it has been
/// inspected.
pub(super) async fn protect_joining(
    host: &WorkerContext,
    restarts: &Restarts,
    network: &str,
    endpoint: &str,
) -> Result<(), WorkerError> {
    if sandbox::task_address(host, endpoint).is_some() {
        return Ok(());
    }
    let marker = host.config.policy_marker();
    let found = match restarts.engine_api().await {
        EngineApi::Responding(docker) => {
            timeout(ANSWER_DEADLINE, protected_labels(&docker, network, endpoint)).await.ok()
        }
        // A starting engine starts only containers that have run before.
        EngineApi::Starting if !marker.exists() => return Ok(()),
        EngineApi::Starting | EngineApi::Failing => None,
    };
    let labels = match found {
        Some(Ok(None)) => return Ok(()),
        Some(Ok(Some(labels))) => {
            let labels = NetworkLabels::parse(&labels).map_err(|e| WorkerError::Invalid(e.to_string()))?;
            remember_policies(host).await?;
            labels
        }
        _ if !sandbox::supports_labels(host) => return Ok(()),
        _ => NetworkLabels { policy: Some(Policy::default()), ..NetworkLabels::default() },
    };
    let Some((id, endpoint)) = sandbox::find_container(host, endpoint) else { return Ok(()) };
    sandbox::label_container(host, id, endpoint, &labels).await
}

async fn remember_policies(host: &WorkerContext) -> Result<(), WorkerError> {
    let marker = host.config.policy_marker();
    let create = async { tokio::fs::File::create(&marker).await?.sync_all().await };
    if marker.exists() {
        return Ok(());
    }
    create.await.map_err(|e| WorkerError::Internal(format!("cannot create {}: {e}", marker.display())))
}

/// The labels of the endpoint's container, if it has a policy.
async fn protected_labels(
    docker: &DockerClient,
    network: &str,
    endpoint: &str,
) -> Result<Option<Labels>, DockerError> {
    let protected = docker.all_containers("label", &[ALLOW_FROM_LABEL]).await?;
    if protected.is_empty() {
        return Ok(None);
    }
    // The engine names an endpoint after its container.
    let joining = docker
        .inspect_network(network)
        .await?
        .containers
        .into_values()
        .find(|joined| joined.endpoint_id == endpoint);
    let Some(name) = joining.map(|joining| format!("/{}", joining.name)) else { return Ok(None) };
    let container = protected.into_iter().find(|container| container.names.contains(&name));
    Ok(container.map(|container| container.labels.into_iter().collect()))
}

/// Gives the endpoint all labels of its container.
pub(super) async fn apply(
    host: &WorkerContext,
    id: SandboxId,
    endpoint: EndpointId,
    container: &ContainerDetails,
) -> Result<(), WorkerError> {
    if sandbox::is_task_endpoint(host, id, endpoint) {
        return Ok(());
    }
    let labels: Labels = container.config.labels.clone().into_iter().collect();
    // The container already runs, so an invalid value can no longer be rejected.
    let labels = NetworkLabels::parse(&labels).unwrap_or_else(|e| {
        tracing::warn!("container {} has an invalid {e}", container.id);
        NetworkLabels::of_container(&labels)
    });
    if labels.policy.is_some() {
        remember_policies(host).await?;
    }
    sandbox::label_container(host, id, endpoint, &labels).await
}
