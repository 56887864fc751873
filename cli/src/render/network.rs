//! The printed form of networks, for `network ls` and `network inspect`.

use super::pretty::Lines;
use super::time::Time;
use super::words::{self, short};
use super::{Object, Row, View};
use serde::Serialize;
use std::collections::BTreeMap;
use swarm_model::rfc3339;
use swarm_proto::v1;

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct NetworkRow {
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    pub driver: String,
    pub scope: String,
    #[serde(rename = "IPv6")]
    pub ipv6: bool,
    pub internal: bool,
    pub attachable: bool,
    pub created_at: String,
    pub labels: BTreeMap<String, String>,
}

impl NetworkRow {
    pub fn new(network: v1::LocalNetwork) -> Self {
        let shared = network.network.unwrap_or_default();
        let spec = shared.spec.unwrap_or_default();
        Self {
            id: network.id,
            name: network.name,
            driver: network.driver,
            scope: network.scope,
            ipv6: spec.ipv6,
            internal: spec.internal,
            attachable: spec.attachable,
            created_at: rfc3339(shared.created_ms),
            labels: spec.labels,
        }
    }
}

impl View for NetworkRow {
    fn example() -> Self {
        Self::default()
    }
}

impl Row for NetworkRow {
    const HEADERS: &'static [&'static str] = &["NETWORK ID", "NAME", "DRIVER", "SCOPE"];

    fn cells(&self, full_ids: bool) -> Vec<String> {
        vec![self.id(full_ids).to_owned(), self.name.clone(), self.driver.clone(), self.scope.clone()]
    }

    fn id(&self, full_ids: bool) -> &str {
        if full_ids { &self.id } else { short(&self.id) }
    }
}

/// The JSON names are those of `docker network inspect`.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct NetworkObject {
    name: String,
    id: String,
    created: Time,
    scope: String,
    driver: String,
    #[serde(rename = "EnableIPv4")]
    enable_ipv4: bool,
    #[serde(rename = "EnableIPv6")]
    enable_ipv6: bool,
    #[serde(rename = "IPAM")]
    ipam: Ipam,
    internal: bool,
    attachable: bool,
    ingress: bool,
    encrypted: bool,
    #[serde(rename = "VNI")]
    vni: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    config_from: Option<ConfigFrom>,
    /// Endpoints by sandbox id: those of this host and those with published ports, or all with `-v`.
    containers: BTreeMap<String, Container>,
    /// The virtual IP of each alias that has one.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    virtual_addresses: BTreeMap<String, String>,
    options: BTreeMap<String, String>,
    labels: BTreeMap<String, String>,
    peers: Vec<Peer>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct ConfigFrom {
    network: String,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Ipam {
    driver: &'static str,
    options: BTreeMap<String, String>,
    config: Vec<IpamConfig>,
}

impl Default for Ipam {
    fn default() -> Self {
        Self { driver: "default", options: BTreeMap::new(), config: Vec::new() }
    }
}

#[derive(Debug, Default, Serialize)]
struct IpamConfig {
    #[serde(rename = "Subnet")]
    subnet: String,
    #[serde(rename = "IPRange", skip_serializing_if = "String::is_empty")]
    ip_range: String,
    #[serde(rename = "Gateway")]
    gateway: String,
    #[serde(rename = "AuxiliaryAddresses", skip_serializing_if = "BTreeMap::is_empty")]
    aux_addresses: BTreeMap<String, String>,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Container {
    name: String,
    #[serde(rename = "EndpointID")]
    endpoint_id: String,
    mac_address: String,
    #[serde(rename = "IPv4Address")]
    ipv4_address: String,
    #[serde(rename = "IPv6Address")]
    ipv6_address: String,
    aliases: Vec<String>,
    /// Published ports, on `ingress` only.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ports: Vec<String>,
    #[serde(rename = "NodeID")]
    node_id: String,
    node: String,
    /// ready, starting, unhealthy, paused or stopping.
    readiness: &'static str,
}

#[derive(Debug, Default, Serialize)]
struct Peer {
    #[serde(rename = "Name")]
    name: String,
    #[serde(rename = "IP")]
    ip: String,
    #[serde(rename = "NodeID")]
    node_id: String,
    /// State of encryption between this node and the peer, if the network is encrypted and this node is on it.
    #[serde(rename = "Encryption", skip_serializing_if = "String::is_empty")]
    encryption: String,
}

impl NetworkObject {
    /// A network of the cluster. If `only_on` names a node, the endpoints of other nodes are left out, unless they publish ports.
    pub fn of_cluster(response: v1::GetNetworkResponse, only_on: Option<&str>) -> Self {
        let network = response.network.unwrap_or_default();
        let spec = network.spec.unwrap_or_default();
        let driver = words::driver(spec.driver);
        let hostnames: BTreeMap<&str, &str> =
            response.peers.iter().map(|peer| (peer.node.as_str(), peer.hostname.as_str())).collect();
        let virtuals = response.endpoints.iter().flat_map(|endpoint| &endpoint.virtuals);
        let virtuals = virtuals.map(|vip| (vip.alias.to_lowercase(), vip.ip.clone())).collect();
        // Endpoints with published ports are always shown, because every node forwards connections to them.
        let is_shown = |endpoint: &v1::Endpoint| {
            only_on.is_none_or(|node| endpoint.node == node) || !endpoint.ports.is_empty()
        };
        let containers = response.endpoints.into_iter().filter(is_shown).map(|endpoint| {
            let host = hostnames.get(endpoint.node.as_str()).copied().unwrap_or_default().to_owned();
            (endpoint.sandbox.clone(), container(endpoint, host))
        });
        let config_from = (!spec.config_from.is_empty()).then_some(ConfigFrom { network: spec.config_from });
        Self {
            name: spec.name,
            id: network.id,
            created: Time(network.created_ms),
            scope: "swarm".into(),
            driver: driver.to_owned(),
            // A macvlan network can have only IPv6 subnets.
            enable_ipv4: config_from.is_some()
                || network.subnets.iter().any(|subnet| subnet.cidr.parse::<ipnet::Ipv4Net>().is_ok()),
            enable_ipv6: spec.ipv6,
            ipam: Ipam { config: network.subnets.into_iter().map(subnet).collect(), ..Ipam::default() },
            internal: spec.internal,
            attachable: spec.attachable,
            ingress: network.predefined,
            encrypted: spec.encrypted,
            vni: if config_from.is_some() { 0 } else { network.vni },
            config_from,
            containers: containers.collect(),
            virtual_addresses: virtuals,
            options: spec.options,
            labels: spec.labels,
            peers: response.peers.iter().map(peer).collect(),
        }
    }

    /// Adds the state of encryption with each peer.
    pub fn with_tunnels(mut self, tunnels: &[v1::Tunnel]) -> Self {
        if !self.encrypted {
            return self;
        }
        for peer in &mut self.peers {
            if let Some(tunnel) = tunnels.iter().find(|tunnel| tunnel.node == peer.node_id) {
                peer.encryption = words::encryption(&tunnel.state, &tunnel.reason);
            }
        }
        self
    }

    /// Sets the host name of all endpoints, for a list that has only endpoints of one host.
    pub fn with_hostname(mut self, hostname: &str) -> Self {
        for container in self.containers.values_mut() {
            hostname.clone_into(&mut container.node);
        }
        self
    }

    /// A network of this host only.
    pub fn of_host(network: v1::LocalNetwork, endpoints: Vec<v1::Endpoint>) -> Self {
        let v1::LocalNetwork { id, name, driver, scope, network: details } = network;
        match details {
            None => Self { id, name, driver, scope, ..Self::default() },
            Some(details) => {
                let response =
                    v1::GetNetworkResponse { network: Some(details), endpoints, ..Default::default() };
                // `of_cluster` takes a predefined network for `ingress`, which is wrong for a network of this host.
                Self { scope, ingress: false, ..Self::of_cluster(response, None) }
            }
        }
    }
}

fn subnet(subnet: v1::Subnet) -> IpamConfig {
    let v1::Subnet { cidr, gateway, ip_range, aux_addresses } = subnet;
    IpamConfig { subnet: cidr, ip_range, gateway, aux_addresses }
}

fn container(endpoint: v1::Endpoint, node: String) -> Container {
    let ipv4 = endpoint.addresses.iter().find(|address| !address.contains(':'));
    let ipv6 = endpoint.addresses.iter().find(|address| address.contains(':'));
    Container {
        ipv4_address: ipv4.cloned().unwrap_or_default(),
        ipv6_address: ipv6.cloned().unwrap_or_default(),
        ports: endpoint.ports.iter().map(words::port).collect(),
        name: endpoint.name,
        endpoint_id: endpoint.id,
        mac_address: endpoint.mac,
        aliases: endpoint.aliases,
        node_id: endpoint.node,
        node,
        readiness: words::readiness(endpoint.readiness),
    }
}

fn peer(peer: &v1::Peer) -> Peer {
    let (name, ip) = (peer.hostname.clone(), peer.data_path_addr.clone());
    Peer { name, ip, node_id: peer.node.clone(), encryption: String::new() }
}

impl View for NetworkObject {
    fn example() -> Self {
        Self::default()
    }
}

impl Object for NetworkObject {
    fn id(&self) -> &str {
        &self.id
    }

    fn pretty(&self) -> String {
        let mut lines = Lines::default();
        let flags = [
            (self.attachable, "attachable"),
            (self.internal, "internal"),
            (self.ingress, "predefined"),
            (self.enable_ipv6, "IPv6"),
            (self.encrypted, "encrypted"),
        ];
        let flags: Vec<_> = flags.iter().filter(|(set, _)| *set).map(|(_, word)| *word).collect();
        lines.put("ID", &self.id).put("Name", &self.name).put("Created", self.created.in_full());
        lines.put("Driver", &self.driver).put("Scope", &self.scope).put("Flags", flags.join(", "));
        lines.put("VNI", if self.vni == 0 { String::new() } else { self.vni.to_string() });
        lines.put("Config from", self.config_from.as_ref().map_or("", |from| &from.network));
        for config in &self.ipam.config {
            lines.put("Subnet", format!("{}, gateway {}", config.subnet, config.gateway));
        }
        lines.labels(&self.labels);
        if !self.containers.is_empty() {
            lines.heading("Endpoints");
        }
        for container in self.containers.values() {
            let host = if container.node.is_empty() { &container.node_id } else { &container.node };
            let ports = match container.ports.as_slice() {
                [] => String::new(),
                ports => format!(", publishes {}", ports.join(", ")),
            };
            let readiness = match container.readiness {
                words::READY => String::new(),
                other => format!(", {other}"),
            };
            let addresses = container.addresses();
            lines.indented(1, &container.name, format!("{addresses} on {host}{ports}{readiness}"));
        }
        if !self.virtual_addresses.is_empty() {
            lines.heading("Virtual IPs");
        }
        for (alias, ip) in &self.virtual_addresses {
            lines.indented(1, alias, ip);
        }
        if !self.peers.is_empty() {
            lines.heading("Nodes");
        }
        for peer in &self.peers {
            let encryption = match peer.encryption.as_str() {
                "" => String::new(),
                state => format!(", {state}"),
            };
            lines.indented(1, &peer.name, format!("{}{encryption}", peer.ip));
        }
        lines.finish()
    }
}

impl Container {
    fn addresses(&self) -> String {
        let both = [self.ipv4_address.as_str(), self.ipv6_address.as_str()];
        both.into_iter().filter(|a| !a.is_empty()).collect::<Vec<_>>().join(", ")
    }
}
