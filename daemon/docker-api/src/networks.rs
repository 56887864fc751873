//! One list of the cluster's networks and the engine's.
//!
//! An engine has each attachable cluster network under an ID of its own, with our driver. Clients see it once, with the cluster's ID.

use crate::body::{at, set};
use crate::error::ApiError;
use crate::filter::{Filters, resolve};
use crate::timestamp;
use hyper::StatusCode;
use ipnet::IpNet;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::str::FromStr;
use swarm_engine::api::cluster_id_holder;
use swarm_engine::{MACVLAN_DRIVER, NETWORK_OPTION};
use swarm_model::{Driver, IpamConfig, NetworkSpec};
use swarm_proto::v1 as pb;

pub const FILTERS: [&str; 7] = ["id", "name", "driver", "scope", "type", "label", "dangling"];
const PREDEFINED: [&str; 4] = ["bridge", "host", "none", "ingress"];
const SWARM: &str = "swarm";

/// A network as clients see it.
#[derive(Debug, Clone)]
pub struct Listed {
    pub shown: Value,
    /// The engine's ID, if the engine has the network.
    pub engine_id: Option<String>,
}

impl Listed {
    pub fn id(&self) -> &str {
        text(&self.shown, "Id")
    }

    pub fn name(&self) -> &str {
        text(&self.shown, "Name")
    }

    pub fn is_swarm_scoped(&self) -> bool {
        text(&self.shown, "Scope") == SWARM
    }

    pub fn is_attachable(&self) -> bool {
        *at(&self.shown, "/Attachable") == true
    }

    pub fn is_config_only(&self) -> bool {
        *at(&self.shown, "/ConfigOnly") == true
    }

    /// True if it may be needed although nothing is known to use it: a config-only network by later tasks, and a macvlan network of the
    /// cluster by standalone containers.
    pub fn has_unknown_users(&self) -> bool {
        self.is_config_only()
            || (self.is_swarm_scoped() && self.is_attachable() && self.config_from().is_some())
    }

    /// The name of the config-only network from which it takes its settings.
    pub fn config_from(&self) -> Option<&str> {
        at(&self.shown, "/ConfigFrom/Network").as_str().filter(|name| !name.is_empty())
    }
}

fn text<'a>(object: &'a Value, key: &str) -> &'a str {
    object.get(key).and_then(Value::as_str).unwrap_or_default()
}

/// The ID that the cluster uses for this network of the engine.
fn cluster_id(engine: &Value) -> Option<&str> {
    let holder = cluster_id_holder(text(engine, "Driver"), "Options", "Labels")?;
    engine.get(holder)?.get(NETWORK_OPTION)?.as_str()
}

/// Lists the networks of the cluster and of the engine, each once.
///
/// `is_complete`: `cluster` has all cluster networks, as on managers. Any other network with our driver is then about to be
/// removed, and is left out.
pub fn merge(cluster: &[pb::Network], engine: Vec<Value>, is_complete: bool) -> Vec<Listed> {
    let engine_id_of = |id: &str| {
        engine
            .iter()
            .find(|network| cluster_id(network) == Some(id))
            .map(|network| text(network, "Id").to_owned())
    };
    let mut all: Vec<Listed> = cluster
        .iter()
        .map(|network| Listed { engine_id: engine_id_of(&network.id), shown: of_cluster(network) })
        .collect();
    for network in engine {
        let engine_id = Some(text(&network, "Id").to_owned());
        let Some(id) = cluster_id(&network) else {
            all.push(Listed { engine_id, shown: network });
            continue;
        };
        if !is_complete && !all.iter().any(|listed| listed.id() == id) {
            all.push(Listed { engine_id, shown: engine_network_as_swarm(&network, id) });
        }
    }
    all
}

fn of_cluster(network: &pb::Network) -> Value {
    let spec = network.spec.clone().unwrap_or_default();
    let config = |subnet: &pb::Subnet| {
        let mut config = Map::from_iter([("Subnet".to_owned(), subnet.cidr.clone().into())]);
        config.insert("Gateway".into(), subnet.gateway.clone().into());
        if !subnet.ip_range.is_empty() {
            config.insert("IPRange".into(), subnet.ip_range.clone().into());
        }
        if !subnet.aux_addresses.is_empty() {
            config.insert("AuxiliaryAddresses".into(), json!(subnet.aux_addresses));
        }
        Value::Object(config)
    };
    let allocated: Vec<Value> = network.subnets.iter().map(config).collect();
    let mut ipam = json!({ "Driver": "default", "Options": null, "Config": allocated });
    let requested = spec.ipam.iter().filter_map(|config| config.subnet.parse::<IpNet>().ok());
    if requested.clone().any(|subnet| subnet.addr().is_unspecified()) {
        // Docker lacks this field. With it, `swarmctl stack export` writes the size instead of the allocated subnet.
        set(&mut ipam, "RequestedSubnets", requested.map(|subnet| subnet.to_string()).collect::<Vec<_>>());
    }
    let mut options = spec.options.clone();
    let driver = if spec.config_from.is_empty() { Driver::Overlay } else { Driver::Macvlan };
    if driver == Driver::Overlay {
        options.insert("com.docker.network.driver.overlay.vxlanid_list".into(), network.vni.to_string());
    }
    json!({
        "Name": spec.name,
        "Id": network.id,
        "Created": timestamp::show(network.created_ms),
        "Scope": SWARM,
        "Driver": driver.as_str(),
        "EnableIPv4": true,
        "EnableIPv6": spec.ipv6,
        "IPAM": ipam,
        "Internal": spec.internal,
        "Attachable": spec.attachable,
        "Ingress": network.predefined,
        "ConfigFrom": { "Network": spec.config_from },
        "ConfigOnly": false,
        "Containers": null,
        "Options": options,
        "Labels": spec.labels,
    })
}

/// One of the cluster's networks that only the engine lists, as on workers.
fn engine_network_as_swarm(engine: &Value, id: &str) -> Value {
    let mut shown = engine.clone();
    set(&mut shown, "Id", id);
    set(&mut shown, "Scope", SWARM);
    // The engine gets only attachable networks, but does not mark them as attachable.
    set(&mut shown, "Attachable", true);
    if text(engine, "Driver") == MACVLAN_DRIVER {
        return shown;
    }
    set(&mut shown, "Driver", "overlay");
    set(&mut shown, "EnableIPv4", true);
    if let Some(ipam) = shown.get_mut("IPAM") {
        set(ipam, "Driver", "default");
        set(ipam, "Options", Value::Null);
    }
    if let Some(options) = shown.get_mut("Options").and_then(Value::as_object_mut) {
        options.remove(NETWORK_OPTION);
    }
    shown
}

/// Finds a network by the engine's ID, by the ID that clients see, by its name, or by a prefix of the ID that clients see.
pub fn find<'a>(all: &'a [Listed], reference: &str) -> Result<&'a Listed, ApiError> {
    if let Some(network) = all.iter().find(|network| network.engine_id.as_deref() == Some(reference)) {
        return Ok(network);
    }
    resolve(all, "network", reference, |network| (network.id(), network.name()))
}

/// `dangling` has the engine's IDs of networks that match the filter of that name.
pub fn is_listed(network: &Listed, filters: &Filters, dangling: &[String]) -> bool {
    let network_type = if PREDEFINED.contains(&network.name()) { "builtin" } else { "custom" };
    let has_name = |value: &str| {
        if network.is_swarm_scoped() { network.name() == value } else { network.name().contains(value) }
    };
    filters.allows("id", |value| network.id().starts_with(value))
        && filters.allows("name", has_name)
        && filters.allows("driver", |value| text(&network.shown, "Driver") == value)
        && filters.allows("scope", |value| text(&network.shown, "Scope") == value)
        && filters.allows("type", |value| value == network_type)
        && filters.allows_labels("label", at(&network.shown, "/Labels"))
        && filters.allows("dangling", |_| network.engine_id.as_ref().is_some_and(|id| dangling.contains(id)))
}

/// Replaces the engine's IDs of the cluster's networks in a response of the engine. The IDs have 64 digits, so nothing else looks like them.
pub fn show_cluster_ids(response: &str, all: &[Listed]) -> String {
    let swarm_networks = all.iter().filter(|network| network.is_swarm_scoped());
    swarm_networks.fold(response.to_owned(), |response, network| match &network.engine_id {
        Some(engine) if response.contains(engine) => response.replace(engine, network.id()),
        _ => response,
    })
}

/// Replaces the cluster's network IDs by the engine's in a request to the engine.
pub fn use_engine_ids(request: &str, all: &[Listed]) -> String {
    let swarm_networks = all.iter().filter(|network| network.is_swarm_scoped());
    swarm_networks.fold(request.to_owned(), |request, network| match &network.engine_id {
        Some(engine) if request.contains(network.id()) => request.replace(network.id(), engine),
        _ => request,
    })
}

/// The networks that a container is to be created on, without those that every engine has.
pub fn named_by_container(body: &Value) -> Vec<String> {
    let mode = body.pointer("/HostConfig/NetworkMode").and_then(Value::as_str).unwrap_or_default();
    let endpoints = body.pointer("/NetworkingConfig/EndpointsConfig").and_then(Value::as_object);
    let mut names: Vec<String> = endpoints.into_iter().flatten().map(|(name, _)| name.clone()).collect();
    names.push(mode.to_owned());
    names.retain(|name| {
        !matches!(name.as_str(), "" | "default" | "bridge" | "host" | "none")
            && !name.starts_with("container:")
    });
    names.sort();
    names.dedup();
    names
}

/// Replaces a network reference with the one that the engine uses.
pub fn rename_in_container(body: &mut Value, from: &str, to: &str) {
    if let Some(mode) = body.pointer_mut("/HostConfig/NetworkMode").filter(|mode| **mode == from) {
        *mode = to.into();
    }
    let endpoints = body.pointer_mut("/NetworkingConfig/EndpointsConfig").and_then(Value::as_object_mut);
    if let Some(endpoints) = endpoints
        && let Some(settings) = endpoints.remove(from)
    {
        endpoints.insert(to.to_owned(), settings);
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct CreateNetwork {
    #[serde(rename = "Name")]
    pub name: String,
    #[serde(rename = "Driver")]
    driver: String,
    #[serde(rename = "Scope")]
    scope: String,
    #[serde(rename = "Ingress")]
    pub ingress: bool,
    #[serde(rename = "Attachable")]
    attachable: bool,
    #[serde(rename = "Internal")]
    internal: bool,
    #[serde(rename = "EnableIPv4")]
    ipv4: Option<bool>,
    #[serde(rename = "EnableIPv6")]
    ipv6: Option<bool>,
    #[serde(rename = "ConfigOnly")]
    config_only: bool,
    #[serde(rename = "ConfigFrom")]
    config_from: Option<ConfigFrom>,
    #[serde(rename = "IPAM")]
    ipam: Option<Ipam>,
    #[serde(rename = "Options")]
    options: Option<BTreeMap<String, String>>,
    #[serde(rename = "Labels")]
    labels: Option<BTreeMap<String, String>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ConfigFrom {
    network: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Ipam {
    driver: String,
    config: Option<Vec<Subnet>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Subnet {
    #[serde(rename = "Subnet")]
    subnet: String,
    #[serde(rename = "IPRange")]
    ip_range: String,
    #[serde(rename = "Gateway")]
    gateway: String,
    #[serde(rename = "AuxiliaryAddresses", alias = "AuxAddress")]
    aux: Option<BTreeMap<String, IpAddr>>,
}

impl CreateNetwork {
    pub fn is_swarm_scoped(&self) -> bool {
        !self.config_only && (self.driver == "overlay" || self.scope == SWARM || self.ingress)
    }

    pub fn into_spec(self) -> Result<NetworkSpec, ApiError> {
        let reject = |why: &str| Err(ApiError::new(StatusCode::NOT_IMPLEMENTED, why));
        let config_from = self.config_from.map(|from| from.network).filter(|name| !name.is_empty());
        let driver = match self.driver.as_str() {
            "overlay" => Driver::Overlay,
            MACVLAN_DRIVER if config_from.is_some() => Driver::Macvlan,
            MACVLAN_DRIVER => {
                return reject(
                    "a swarm-scoped macvlan network needs `--config-from`; create its settings with `--config-only` on each node",
                );
            }
            _ => return reject("swarm-scoped networks must use the overlay or macvlan driver"),
        };
        if self.ipv4 == Some(false) {
            return Err(ApiError::bad_request(
                "IPv4 cannot be disabled in a swarm-scoped network; omit `--ipv4=false`",
            ));
        }
        let ipam = self.ipam.unwrap_or_default();
        if !matches!(ipam.driver.as_str(), "" | "default") {
            return reject("swarm-scoped networks do not support custom IPAM drivers; omit the IPAM driver");
        }
        let invalid = |e: &dyn ToString| ApiError::bad_request(e.to_string());
        let name = self.name.parse().map_err(|_| {
            ApiError::bad_request(format!(
                "network name {:?} must be valid as a DNS name component",
                self.name
            ))
        })?;
        let mut spec = NetworkSpec {
            attachable: self.attachable,
            internal: self.internal,
            ipv6: self.ipv6.unwrap_or_default(),
            labels: self.labels.unwrap_or_default(),
            ipam: ipam
                .config
                .unwrap_or_default()
                .into_iter()
                .map(Subnet::into_config)
                .collect::<Result<_, _>>()?,
            config_from,
            ..NetworkSpec::new(name, driver)
        };
        for (option, value) in self.options.unwrap_or_default() {
            spec.set_option(&option, &value).map_err(|e| invalid(&e))?;
        }
        spec.check().map_err(|e| invalid(&e))?;
        Ok(spec)
    }
}

fn parse_unless_empty<T: FromStr>(text: &str) -> Result<Option<T>, T::Err> {
    if text.is_empty() { Ok(None) } else { text.parse().map(Some) }
}

impl Subnet {
    fn into_config(self) -> Result<IpamConfig, ApiError> {
        let cidr = |given: &str| {
            parse_unless_empty::<IpNet>(given).map_err(|_| {
                ApiError::bad_request(format!(
                    "invalid CIDR address {given:?}: expected a subnet, such as 10.1.0.0/24"
                ))
            })
        };
        Ok(IpamConfig {
            subnet: cidr(&self.subnet)?,
            ip_range: cidr(&self.ip_range)?,
            gateway: parse_unless_empty(&self.gateway)
                .map_err(|_| ApiError::bad_request(format!("invalid gateway address {:?}", self.gateway)))?,
            aux_addresses: self.aux.unwrap_or_default(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "897irllpu5mgw0n0rzuljl36k";
    const OTHER: &str = "w2jk01zbs0n12op9tvct7wfe4";

    fn engine_id(digit: char) -> String {
        digit.to_string().repeat(64)
    }

    fn ours(digit: char, name: &str, id: &str) -> Value {
        json!({
            "Id": engine_id(digit), "Name": name, "Driver": "swarmd", "Scope": "global", "Attachable": false,
            "IPAM": { "Driver": "swarmd", "Config": [], "Options": { "swarm.network": id } },
            "Options": { "swarm.network": id }, "Labels": {}
        })
    }

    fn listed(is_complete: bool) -> Vec<Listed> {
        let spec = pb::NetworkSpec { name: "ov1".into(), attachable: true, ..Default::default() };
        let cluster = [pb::Network { id: ID.into(), spec: Some(spec), ..Default::default() }];
        let bridge = json!({ "Id": engine_id('b'), "Name": "bridge", "Driver": "bridge", "Scope": "local", "Labels": {} });
        merge(&cluster, vec![bridge, ours('a', "ov1", ID), ours('c', "ov2", OTHER)], is_complete)
    }

    #[test]
    fn network_of_both_sides_is_listed_once_with_the_clusters_id() {
        let names = |all: &[Listed]| all.iter().map(|one| one.name().to_owned()).collect::<Vec<_>>();
        assert_eq!(names(&listed(true)), ["ov1", "bridge"]);
        let all = listed(false);
        assert_eq!(names(&all), ["ov1", "bridge", "ov2"]);
        assert!(all[0].shown["EnableIPv4"] == true && all[2].shown["EnableIPv4"] == true);
        assert_eq!(all[0].engine_id, Some(engine_id('a')));
        let worker = &all[2].shown;
        assert_eq!(
            [text(worker, "Id"), text(worker, "Driver"), text(worker, "Scope")],
            [OTHER, "overlay", "swarm"]
        );
        assert!(!worker.to_string().contains("swarm.network") && all[2].is_attachable(), "{worker}");
    }

    #[test]
    fn networks_are_found_by_both_ids_and_by_name() {
        let all = listed(true);
        for reference in [ID, "897ir", "ov1", &engine_id('a')] {
            assert_eq!(find(&all, reference).unwrap().id(), ID, "{reference}");
        }
        assert_eq!(find(&all, "ov").unwrap_err().to_string(), "network ov not found");
    }

    #[test]
    fn ids_are_translated_in_both_directions() {
        let all = listed(true);
        let answer = format!(r#"{{"NetworkID":"{}"}},"{}""#, engine_id('a'), engine_id('b'));
        let shown = show_cluster_ids(&answer, &all);
        assert_eq!(shown, format!(r#"{{"NetworkID":"{ID}"}},"{}""#, engine_id('b')));
        assert_eq!(use_engine_ids(&shown, &all), answer);
    }

    #[test]
    fn filters_select_networks() {
        let all = listed(true);
        for (filters, expected) in [
            (r#"{"scope":["swarm"]}"#, vec!["ov1"]),
            (r#"{"name":["ov"]}"#, vec![]),
            (r#"{"name":["bri"]}"#, vec!["bridge"]),
            (r#"{"type":["custom"]}"#, vec!["ov1"]),
            (r#"{"dangling":["true"]}"#, vec!["ov1"]),
        ] {
            let parsed = Filters::parse(filters, &FILTERS).unwrap();
            let names = all.iter().filter(|one| is_listed(one, &parsed, &[engine_id('a')])).map(Listed::name);
            assert_eq!(names.collect::<Vec<_>>(), expected, "{filters}");
        }
    }

    #[test]
    fn containers_networks_are_named_as_the_engine_knows_them() {
        let mut body = json!({
            "HostConfig": { "NetworkMode": ID },
            "NetworkingConfig": { "EndpointsConfig": { ID: { "Aliases": ["a"] } } }
        });
        assert_eq!(named_by_container(&body), [ID]);
        rename_in_container(&mut body, ID, "ov1");
        assert_eq!(named_by_container(&body), ["ov1"]);
        assert_eq!(body["NetworkingConfig"]["EndpointsConfig"]["ov1"]["Aliases"], json!(["a"]));
        for mode in ["default", "", "host", "container:abc"] {
            assert!(
                named_by_container(&json!({ "HostConfig": { "NetworkMode": mode } })).is_empty(),
                "{mode}"
            );
        }
    }

    /// The request of `docker network create -d overlay --attachable ov1`, by the client 28.2.
    #[test]
    fn overlay_of_dockers_client_becomes_a_network_of_the_cluster() {
        let body = r#"{"Name":"ov1","Driver":"overlay","Scope":"","EnableIPv6":null,"IPAM":{"Driver":"default","Options":{},
            "Config":[{"Subnet":"10.9.0.0/24","Gateway":"10.9.0.1"}]},"Internal":false,"Attachable":true,"Ingress":false,
            "ConfigOnly":false,"ConfigFrom":null,"Options":{"encrypted":""},"Labels":{"a":"b"}}"#;
        let asked: CreateNetwork = serde_json::from_str(body).unwrap();
        assert!(asked.is_swarm_scoped());
        let spec = asked.into_spec().unwrap();
        assert!(spec.attachable && spec.encrypted && spec.labels["a"] == "b");
        assert_eq!(spec.ipam[0].gateway, Some("10.9.0.1".parse().unwrap()));
        let bridge: CreateNetwork = serde_json::from_str(r#"{"Name":"a","Driver":"bridge"}"#).unwrap();
        assert!(!bridge.is_swarm_scoped());
    }

    #[test]
    fn invalid_networks_are_rejected() {
        for (body, status) in [
            (r#"{"Name":"a b","Driver":"overlay"}"#, 400),
            (r#"{"Name":"a","Driver":"overlay","IPAM":{"Config":[{"Subnet":"10.1"}]}}"#, 400),
            (r#"{"Name":"a","Driver":"overlay","Options":{"speed":"fast"}}"#, 400),
            (r#"{"Name":"a","Driver":"overlay","EnableIPv4":false,"EnableIPv6":true}"#, 400),
            (r#"{"Name":"a","Driver":"overlay","IPAM":{"Driver":"own"}}"#, 501),
            (r#"{"Name":"a","Driver":"bridge","Scope":"swarm"}"#, 501),
            (r#"{"Name":"a","Driver":"macvlan","Scope":"swarm"}"#, 501),
            (r#"{"Name":"a","Driver":"overlay","ConfigFrom":{"Network":"c"}}"#, 400),
            (
                r#"{"Name":"a","Driver":"macvlan","Scope":"swarm","ConfigFrom":{"Network":"c"},"Options":{"parent":"eth0"}}"#,
                400,
            ),
        ] {
            let asked: CreateNetwork = serde_json::from_str(body).unwrap();
            assert_eq!(asked.into_spec().unwrap_err().status, status, "{body}");
        }
    }
}
