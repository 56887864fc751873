//! Reconnects stopped containers whose network was removed and recreated. An engine stores the network's id with a container, so such a
//! container could not start anymore.

use super::api::{ContainerDetails, ContainerSummary, EngineNetwork};
use super::client::DockerClient;
use super::containers::Containers;
use super::swarm_leave::connect;
use super::transport::DockerError;
use crate::context::WorkerContext;
use futures::future::OptionFuture;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

/// Reconnects such containers after each sync of the networks, and starts those that the plugin had to reject. Returns only an error.
pub(super) async fn revive_stopped(
    host: &WorkerContext,
    docker: &DockerClient,
    containers: &Containers,
    networks_synced: &Notify,
) -> Result<(), DockerError> {
    let mut refusals = host.engine.refusals.subscribe();
    // `None` if no container has failed to start.
    let mut start_at = Some(Instant::now());
    loop {
        tokio::select! {
            () = networks_synced.notified() => reconnect_stopped(docker).await?,
            Some(()) = OptionFuture::from(start_at.map(sleep_until)) => {
                start_at = containers.start_failed().await?.map(|pause| Instant::now() + pause);
            }
            Ok(()) = refusals.changed() => {
                let retry_at = Instant::now() + *refusals.borrow_and_update();
                start_at = Some(start_at.map_or(retry_at, |next| next.min(retry_at)));
            }
        }
    }
}

/// Connects each such container to the new network of the same name, and starts it if it should be running.
async fn reconnect_stopped(docker: &DockerClient) -> Result<(), DockerError> {
    let networks = docker.list_networks().await?;
    let stopped = docker.all_containers("status", &["created", "exited"]).await?;
    for (container, network) in outdated(&stopped, &networks) {
        let name = container.names.first().unwrap_or(&container.id);
        match reconnect_one(docker, &container.id, network).await {
            Ok(()) => tracing::info!("moved container \"{name}\" to the new network \"{}\"", network.name),
            Err(e) => {
                tracing::warn!(
                    "could not move container \"{name}\" to the new network \"{}\": {e}",
                    network.name
                )
            }
        }
    }
    Ok(())
}

/// Containers that refer to a network by an id that no longer exists, each with the cluster's network that now has the name.
fn outdated<'a>(
    stopped: &'a [ContainerSummary],
    networks: &'a [EngineNetwork],
) -> Vec<(&'a ContainerSummary, &'a EngineNetwork)> {
    let exists = |id: &str| networks.iter().any(|network| network.id == id);
    let mut outdated = Vec::new();
    for container in stopped {
        for network in networks.iter().filter(|network| network.is_of_cluster()) {
            let Some(stored) = container.network_settings.networks.get(&network.name) else { continue };
            if !stored.network_id.is_empty() && !exists(&stored.network_id) {
                outdated.push((container, network));
            }
        }
    }
    outdated
}

async fn reconnect_one(docker: &DockerClient, id: &str, network: &EngineNetwork) -> Result<(), DockerError> {
    let mut found = docker.inspect_with_chosen_mac(id).await?;
    let mut settings = found.network_settings.networks.remove(&network.name).unwrap_or_default();
    // The settings of a stopped container show no MAC address.
    if settings.options.mac_address.is_empty() && found.host_config.network_mode == network.name {
        settings.options.mac_address.clone_from(&found.config.mac_address);
    }
    // The engine replaces the settings for a network that it no longer has. Disconnecting first would leave a moment in which the container
    // can start without any network.
    connect(docker, id, network, &settings).await?;
    if should_run(&found) { docker.start_container(id).await } else { Ok(()) }
}

/// True if the container has a restart policy, and the engine has tried to start it and failed.
fn should_run(found: &ContainerDetails) -> bool {
    found.restarts() && !found.state.error.is_empty()
}

#[cfg(test)]
mod tests {
    use super::super::client_tests::{DEADLINE, MockEngine, whole};
    use super::*;
    use serde_json::json;

    #[tokio::test]
    async fn stopped_container_keeps_its_mac_address() {
        let found = json!({
            "Config": { "MacAddress": "02:00:00:00:00:07" }, "HostConfig": { "NetworkMode": "my_net" },
            "NetworkSettings": { "Networks": { "my_net": { "MacAddress": "" }, "second": {} } }
        });
        for (newest, name, versions, field, option) in [
            ("1.55", "my_net", ["1.51", "1.54"], true, false),
            ("1.47", "my_net", ["1.47", "1.47"], true, true),
            ("1.55", "second", ["1.51", "1.54"], false, false),
        ] {
            let answers = vec![whole("200 OK", &found.to_string()), whole("200 OK", "")];
            let engine = MockEngine::with_version(newest, answers);
            let network = EngineNetwork { id: "new".into(), name: name.into(), ..EngineNetwork::default() };
            reconnect_one(&engine.client(DEADLINE).await, "a1", &network).await.unwrap();
            let requests = engine.requests.lock().clone();
            let [_, inspected, connected] = requests.as_slice() else { panic!("{requests:?}") };
            assert!(inspected.starts_with(&format!("GET /v{}/", versions[0])), "{inspected}");
            assert!(connected.starts_with(&format!("POST /v{}/", versions[1])), "{connected}");
            let has = |key: &str| connected.contains(&format!(r#""{key}":"02:00:00:00:00:07""#));
            assert_eq!((has("MacAddress"), has("swarm.mac-address")), (field, option), "{connected}");
        }
    }

    #[tokio::test]
    async fn stopped_container_moves_to_the_new_network_and_starts() {
        let networks = json!([
            { "Id": "new", "Name": "my_net", "Driver": "swarmd" },
            { "Id": "other", "Name": "own", "Driver": "bridge" }
        ]);
        let on = |network: &str, id: &str| json!({ "Networks": { network: { "NetworkID": id } } });
        let stopped = json!([
            { "Id": "a1", "Names": ["/db"], "NetworkSettings": on("my_net", "old") },
            { "Id": "b2", "NetworkSettings": on("my_net", "new") },
            { "Id": "c3", "NetworkSettings": on("own", "gone") }
        ]);
        let settings =
            json!({ "NetworkID": "old", "Aliases": ["web"], "IPAMConfig": { "IPv4Address": "10.0.1.7" } });
        let found = json!({
            "Id": "a1", "HostConfig": { "RestartPolicy": { "Name": "always" } },
            "State": { "Error": "network old not found" }, "NetworkSettings": { "Networks": { "my_net": settings } }
        });
        let refused = whole("400 Bad Request", r#"{"message":"no subnet has 10.0.1.7"}"#);
        let done = || whole("200 OK", "");
        let lists = [networks, stopped, found].map(|answer| whole("200 OK", &answer.to_string()));
        let engine = MockEngine::start(lists.into_iter().chain([refused, done(), done()]).collect());
        reconnect_stopped(&engine.client(DEADLINE).await).await.unwrap();
        let requests = engine.requests.lock().clone();
        let [.., with_address, without, started] = requests.as_slice() else { panic!("{requests:?}") };
        let connected = r#"{"Container":"a1","EndpointConfig":{"Aliases":["web"]"#;
        assert!(with_address.contains(connected) && with_address.contains("10.0.1.7"), "{with_address}");
        assert!(without.contains(connected) && !without.contains("10.0.1.7"), "{without}");
        assert!(started.starts_with("POST /v1.41/containers/a1/start "), "{started}");
        assert_eq!(requests.len(), 7, "another container was changed, too: {requests:?}");
    }
}
