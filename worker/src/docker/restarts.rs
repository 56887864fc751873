//! Distinguishes containers that start again from new ones. A paused or drained node takes no new containers, but its own may start again.
//!
//! The engine's requests to the plugin do not say which container they are for. So the engine is asked which containers have run before, and
//! which container has the endpoint. It answers this without the locks that it holds while it waits for the plugin.

use super::client::DockerClient;
use super::transport::DockerError;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

/// Short, because the engine waits for the plugin in the meantime.
const ANSWER_DEADLINE: Duration = Duration::from_secs(2);

/// Holds a client only while the engine's API answers. A starting engine starts its containers before that, so a paused or drained
/// node takes them all for new ones and refuses them. [`super::containers`] starts them right afterwards.
pub(super) struct Restarts {
    api: watch::Sender<EngineApi>,
    /// Until then, the daemon may only not have connected yet.
    connected_by: Instant,
}

#[derive(Clone)]
pub(super) enum EngineApi {
    /// The engine does not run, or has not responded yet.
    Starting,
    Responding(DockerClient),
    /// The engine still runs, but a request has failed.
    Failing,
}

impl Default for Restarts {
    fn default() -> Self {
        Self { api: watch::Sender::new(EngineApi::Starting), connected_by: Instant::now() + ANSWER_DEADLINE }
    }
}

impl Restarts {
    pub(super) fn set_engine_api(&self, api: EngineApi) {
        self.api.send_replace(api);
    }

    /// Waits for the first connection if the daemon has just started.
    pub(super) async fn engine_api(&self) -> EngineApi {
        let mut api = self.api.subscribe();
        let _ = timeout_at(self.connected_by, api.wait_for(|api| !matches!(api, EngineApi::Starting))).await;
        self.api.borrow().clone()
    }

    fn engine(&self) -> Option<DockerClient> {
        if let EngineApi::Responding(docker) = &*self.api.borrow() { Some(docker.clone()) } else { None }
    }

    /// True if a container that has run before may be starting now.
    pub(super) async fn are_possible(&self) -> bool {
        let Some(docker) = self.engine() else { return false };
        matches!(timeout(ANSWER_DEADLINE, stopped_containers(&docker)).await, Ok(Ok(names)) if !names.is_empty())
    }

    /// True if this endpoint on one of the engine's networks is for a container that has run before and starts again.
    pub(super) async fn include(&self, network: &str, endpoint: &str) -> bool {
        let Some(docker) = self.engine() else { return false };
        let result = timeout(ANSWER_DEADLINE, is_of_stopped_container(&docker, network, endpoint)).await;
        matches!(result, Ok(Ok(true)))
    }
}

async fn is_of_stopped_container(
    docker: &DockerClient,
    network: &str,
    endpoint: &str,
) -> Result<bool, DockerError> {
    let found = docker.inspect_network(network).await?;
    // The engine names an endpoint after its container.
    let starting = found.containers.into_values().find(|connected| connected.endpoint_id == endpoint);
    let Some(name) = starting.map(|connected| format!("/{}", connected.name)) else { return Ok(false) };
    Ok(stopped_containers(docker).await?.contains(&name))
}

/// The names of the containers that have run before and do not run now, each after a `/`. A container that has never run is not `exited`
/// but `created`.
async fn stopped_containers(docker: &DockerClient) -> Result<Vec<String>, DockerError> {
    let stopped = docker.all_containers("status", &["exited", "restarting"]).await?;
    Ok(stopped.into_iter().flat_map(|container| container.names).collect())
}

#[cfg(test)]
mod tests {
    use super::super::client_tests::{DEADLINE, MockEngine, whole};
    use super::*;
    use serde_json::json;

    async fn restarts_of(engine: &MockEngine) -> Restarts {
        let restarts = Restarts::default();
        restarts.set_engine_api(EngineApi::Responding(engine.client(DEADLINE).await));
        restarts
    }

    fn stopped(names: &[&str]) -> Vec<String> {
        let containers: Vec<_> = names.iter().map(|name| json!({ "Id": "a", "Names": [name] })).collect();
        whole("200 OK", &json!(containers).to_string())
    }

    #[tokio::test]
    async fn only_a_container_that_has_run_before_starts_again() {
        // Endpoint 2 belongs to a container that runs and joins one more network.
        let starting = |name: &str| {
            let there = json!({ "ep-1": { "EndpointID": "1", "Name": name }, "c": { "EndpointID": "2", "Name": "up" } });
            whole("200 OK", &json!({ "Id": "n", "Containers": there }).to_string())
        };
        for (name, endpoint, expected) in [("db", "1", true), ("new", "1", false), ("db", "2", false)] {
            let engine = MockEngine::start(vec![starting(name), stopped(&["/db"])]);
            let restarts = restarts_of(&engine).await;
            assert_eq!(restarts.include("n", endpoint).await, expected, "{name} {endpoint}");
            let asked = engine.requests.lock().clone();
            assert!(
                asked[1].starts_with("GET /v1.41/networks/n ") && asked[2].contains("exited"),
                "{asked:?}"
            );
        }
    }

    #[tokio::test]
    async fn nothing_starts_again_without_stopped_containers_or_an_engine() {
        for (names, expected) in [(&["/db"][..], true), (&[], false)] {
            let engine = MockEngine::start(vec![stopped(names)]);
            assert_eq!(restarts_of(&engine).await.are_possible().await, expected, "{names:?}");
        }
        let none = Restarts::default();
        assert!(!none.are_possible().await && !none.include("n", "1").await);
    }
}
