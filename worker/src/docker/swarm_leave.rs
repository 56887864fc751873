//! Keeps containers on the cluster's networks when their engine leaves its own swarm.
//!
//! An engine that leaves its swarm disconnects all containers from its attachable networks, whatever their driver is. So the cluster's
//! networks are not attachable for the engine, which requires that flag only on its own swarm networks. Earlier releases made them attachable,
//! and the engine cannot change a network that exists. Such a network is replaced while no container needs it. If the engine leaves its
//! swarm before that, its containers are connected again, with the settings that they had.

use super::api::{ConnectContainer, EndpointConfig, EndpointOptions, EndpointSettings, EngineNetwork};
use super::client::DockerClient;
use super::transport::DockerError;
use super::{DRIVER, MAC_OPTION, NETWORK_OPTION};
use serde_json::Value;
use std::time::Duration;
use swarm_model::mac_for_ip;
use tokio::time::Instant;

/// How long the engine may need to disconnect all containers after it has left its swarm.
const DISCONNECT_WINDOW: Duration = Duration::from_secs(15);

/// The containers on attachable networks of the cluster, as they were while the engine was in swarm mode.
#[derive(Default)]
pub(super) struct SwarmLeave {
    connections: Vec<Connection>,
    left_at: Option<Instant>,
}

struct Connection {
    container: String,
    name: String,
    /// The network's name.
    network: String,
    settings: EndpointSettings,
}

impl SwarmLeave {
    /// True if containers may be disconnected soon, or just have been.
    pub(super) fn is_expected(&self) -> bool {
        !self.connections.is_empty()
    }

    /// Call this while the engine is in swarm mode.
    pub(super) async fn remember(&mut self, docker: &DockerClient) -> Result<(), DockerError> {
        *self = Self::default();
        let networks = docker.list_our_networks().await?;
        let attachable: Vec<&EngineNetwork> = networks.iter().filter(|network| network.attachable).collect();
        if attachable.is_empty() {
            return Ok(());
        }
        for container in docker.running_containers().await? {
            let joined = &container.network_settings.networks;
            if !attachable.iter().any(|network| joined.contains_key(&network.name)) {
                continue;
            }
            // The list leaves out some settings.
            let mut found = docker.inspect_container(&container.id).await?;
            for network in &attachable {
                let Some(settings) = found.network_settings.networks.remove(&network.name) else { continue };
                self.connections.push(Connection {
                    container: found.id.clone(),
                    name: found.name.clone(),
                    network: network.name.clone(),
                    settings,
                });
            }
        }
        Ok(())
    }

    /// Connects the containers again that the engine has disconnected when it left its swarm.
    pub(super) async fn reconnect(&mut self, docker: &DockerClient) -> Result<(), DockerError> {
        if self.connections.is_empty() {
            return Ok(());
        }
        // This is called only outside swarm mode, so the first call marks when the engine left.
        let left_at = *self.left_at.get_or_insert_with(Instant::now);
        if left_at.elapsed() > DISCONNECT_WINDOW {
            self.connections.clear();
            return Ok(());
        }
        let (running, networks) = (docker.running_containers().await?, docker.list_our_networks().await?);
        for Connection { container, name, network, settings } in &self.connections {
            let is_disconnected = running.iter().any(|listed| {
                listed.id == *container && !listed.network_settings.networks.contains_key(network.as_str())
            });
            if !is_disconnected {
                continue;
            }
            let Some(engine_network) = networks.iter().find(|listed| listed.name == *network) else {
                continue;
            };
            match connect(docker, container, engine_network, settings).await {
                Ok(()) => tracing::info!("reconnected container \"{name}\" to network \"{network}\""),
                Err(e) => tracing::warn!("container \"{name}\" has lost network \"{network}\": {e}"),
            }
        }
        Ok(())
    }
}

/// Connects a container with the settings that it had before. If its address is taken, it gets another one.
pub(super) async fn connect(
    docker: &DockerClient,
    container: &str,
    network: &EngineNetwork,
    settings: &EndpointSettings,
) -> Result<(), DockerError> {
    let connect_with = |options: EndpointOptions| {
        let endpoint_config = EndpointConfig { aliases: settings.aliases.clone(), options };
        let joining = ConnectContainer { container: container.to_owned(), endpoint_config };
        async move { docker.connect_container(&network.id, &joining).await }
    };
    let options = with_chosen_mac(settings, docker.connects_with_mac());
    if let Err(e) = connect_with(options.clone()).await {
        tracing::info!("container {container} gets a new address on network \"{}\": {e}", network.name);
        connect_with(EndpointOptions { addresses: Value::Null, ..options }).await?;
    }
    Ok(())
}

/// The options that keep a MAC address that the user has chosen. One that was derived from the IP address must change with that address.
fn with_chosen_mac(settings: &EndpointSettings, connects_with_mac: bool) -> EndpointOptions {
    let mut options = settings.options.clone();
    if settings.ip_address.parse().is_ok_and(|ip| mac_for_ip(ip).to_string() == options.mac_address) {
        options.mac_address.clear();
    }
    if !options.mac_address.is_empty() && !connects_with_mac {
        let mut of_driver = options.driver_options.as_object().cloned().unwrap_or_default();
        of_driver.insert(MAC_OPTION.into(), options.mac_address.clone().into());
        options.driver_options = of_driver.into();
    }
    options
}

/// Removes attachable networks of the cluster that no container needs, not even a stopped one. The plan then recreates
/// them. Returns the networks that remain.
pub(super) async fn remove_attachable(
    docker: &DockerClient,
    existing: Vec<EngineNetwork>,
) -> Result<Vec<EngineNetwork>, DockerError> {
    let mut remaining = Vec::new();
    for network in existing {
        let is_old =
            network.driver == DRIVER && network.attachable && network.options.contains_key(NETWORK_OPTION);
        let is_replaceable = is_old && docker.all_containers("network", &[&network.id]).await?.is_empty();
        let is_removed = is_replaceable && docker.remove_network(&network.id).await.is_ok();
        if !is_removed {
            remaining.push(network);
        }
    }
    Ok(remaining)
}

#[cfg(test)]
mod tests {
    use super::super::client_tests::{DEADLINE, MockEngine, whole};
    use super::*;
    use serde_json::json;

    #[tokio::test]
    async fn container_is_connected_again_as_it_was() {
        let answer = |value: Value| whole("200 OK", &value.to_string());
        let networks = || {
            answer(json!([
                { "Id": "n1", "Name": "old", "Driver": DRIVER, "Attachable": true },
                { "Id": "n2", "Name": "new", "Driver": DRIVER, "Attachable": false }
            ]))
        };
        let running =
            |networks: Value| answer(json!([{ "Id": "c1", "NetworkSettings": { "Networks": networks } }]));
        let settings = json!({
            "NetworkID": "n1", "Aliases": ["db"], "IPAMConfig": { "IPv4Address": "10.0.1.7" },
            "IPAddress": "10.0.1.7", "MacAddress": "02:42:0a:00:01:07"
        });
        let found = json!({ "Id": "c1", "Name": "/web", "NetworkSettings": { "Networks": { "old": settings, "new": {} } } });
        let engine = MockEngine::start(vec![
            networks(),
            running(json!({ "old": {}, "new": {} })),
            answer(found),
            running(json!({ "new": {} })),
            networks(),
            whole("200 OK", ""),
        ]);
        let docker = engine.client(DEADLINE).await;
        let mut leave = SwarmLeave::default();
        leave.remember(&docker).await.unwrap();
        leave.reconnect(&docker).await.unwrap();
        let last = engine.requests.lock().last().cloned().unwrap();
        assert!(last.starts_with("POST /v1.41/networks/n1/connect "), "{last}");
        assert!(last.contains(r#""Aliases":["db"]"#) && last.contains("10.0.1.7"), "{last}");
        assert!(!last.contains("02:42"), "nobody has chosen this MAC address: {last}");
    }

    #[tokio::test]
    async fn attachable_network_is_replaced_once_no_container_needs_it() {
        let options = json!({ NETWORK_OPTION: "x" });
        let of = |id: &str, attachable: bool| {
            let network = json!({ "Id": id, "Name": id, "Driver": DRIVER, "Attachable": attachable, "Options": options });
            serde_json::from_value::<EngineNetwork>(network).unwrap()
        };
        let (used, unused) = (whole("200 OK", r#"[{"Id":"c1"}]"#), whole("200 OK", "[]"));
        let engine = MockEngine::start(vec![used, unused, whole("204 No Content", "")]);
        let docker = engine.client(DEADLINE).await;
        let left = remove_attachable(&docker, vec![of("used", true), of("new", false), of("unused", true)]);
        let left: Vec<String> = left.await.unwrap().into_iter().map(|network| network.id).collect();
        assert_eq!(left, ["used", "new"]);
        assert!(engine.requests.lock().last().unwrap().starts_with("DELETE /v1.41/networks/unused "));
    }
}
