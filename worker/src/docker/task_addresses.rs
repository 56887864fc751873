//! Keeps the addresses of tasks from containers that users start.
//!
//! The engine's requests to the plugin name no container. As in `restarts`, the engine is asked only what it serves without its locks.

use super::api::{ContainerSummary, EngineNetwork};
use crate::WorkerError;
use crate::context::WorkerContext;
use crate::sandbox;
use serde_json::Value;
use std::net::IpAddr;
use std::time::Duration;
use swarm_model::TaskId;
use tokio::time::timeout;

/// Short, because the engine waits for the plugin in the meantime.
const ANSWER_DEADLINE: Duration = Duration::from_secs(2);

/// Rejects a container that got a task's address while the task's own container was starting. The engine then releases the address, and the
/// task's container gets it. Without a response the container is accepted, because a slow engine must not fail a task.
pub(super) async fn check_join(
    host: &WorkerContext,
    network: &str,
    endpoint: &str,
) -> Result<(), WorkerError> {
    let Some((task, address)) = sandbox::task_address(host, endpoint) else { return Ok(()) };
    let Some(docker) = host.task_board.engine_client() else { return Ok(()) };
    let Ok(Ok(found)) = timeout(ANSWER_DEADLINE, docker.inspect_network(network)).await else {
        return Ok(());
    };
    let expected = host.task_board.with(task, |known| known.container_name.clone());
    match is_of_other_container(&found, endpoint, &expected) {
        true => Err(sandbox::reserved_for_task(host, task, address)),
        false => Ok(()),
    }
}

/// The engine names an endpoint after its container.
fn is_of_other_container(network: &EngineNetwork, endpoint: &str, container_name: &str) -> bool {
    network.containers.values().any(|found| found.endpoint_id == endpoint && found.name != container_name)
}

/// Replaces the managers' reason for rejecting an address if a user has started the container of a task that has ended. That task has no
/// endpoint anymore, so the managers take the container for a new one.
pub(super) async fn explain_rejection(
    host: &WorkerContext,
    address: Option<IpAddr>,
    error: WorkerError,
) -> WorkerError {
    let Some(address) = address.filter(|_| matches!(error, WorkerError::Refused(_))) else { return error };
    let Some(docker) = host.task_board.engine_client() else { return error };
    let listing = docker.all_containers("status", &["created", "exited"]);
    let Ok(Ok(stopped)) = timeout(ANSWER_DEADLINE, listing).await else { return error };
    let asking = stopped.iter().filter(|container| asks_for(container, address));
    // `None` if the request may be for a user's container.
    let tasks: Option<Vec<TaskId>> =
        asking.map(|container| host.task_board.containers.task_of(&container.id)).collect();
    // The engine lists the newest container first.
    match tasks.unwrap_or_default().first() {
        Some(task) => sandbox::reserved_for_task(host, *task, address),
        None => error,
    }
}

fn asks_for(container: &ContainerSummary, address: IpAddr) -> bool {
    let networks = container.network_settings.networks.values();
    let mut chosen =
        networks.filter_map(|settings| settings.options.addresses.get("IPv4Address").and_then(Value::as_str));
    chosen.any(|text| text.parse::<IpAddr>() == Ok(address))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn endpoint_is_rejected_only_if_the_engine_names_another_container() {
        let containers = json!({
            "ep-1": { "EndpointID": "1", "Name": "web.1.t" }, "ep-2": { "EndpointID": "2", "Name": "web.1.t.previous" }
        });
        let network: EngineNetwork = from_value(json!({ "Containers": containers })).unwrap();
        let rejected = ["1", "2", "3"].map(|endpoint| is_of_other_container(&network, endpoint, "web.1.t"));
        assert_eq!(rejected, [false, true, false]);
    }
}
