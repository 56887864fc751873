//! The netavark plugin. The first argument is a verb, the request is JSON on standard input, and the result
//! is JSON on standard output. (Specification: plugin-API.md in github.com/containers/netavark, since version
//! 1.6)

mod types;

use crate::daemon::{Daemon, DaemonError, SOCKET};
use crate::output::Answer;
use serde_json::{Map, Value, json};
use std::io;
use std::path::Path;
use swarm_model::{SEARCH_DOMAIN, name_server_for};
use swarm_proto::v1;
use types::{NetworkRequest, Options, Subnet};

pub async fn answer(verb: &str, netns: &str, input: impl FnOnce() -> io::Result<Vec<u8>>) -> Answer {
    let done = async {
        match verb {
            "info" => Ok(Some(json!({ "version": env!("CARGO_PKG_VERSION"), "api_version": "1.0.0" }))),
            "create" => create(read_json(input)?).await.map(Some),
            "setup" => setup(&read_json(input)?, Path::new(netns)).await.map(Some),
            "teardown" => teardown(&read_json(input)?, Path::new(netns)).await.map(|()| None),
            other => {
                Err(format!("unknown netavark command {other:?}: expected create, setup, teardown or info"))
            }
        }
    };
    done.await.map_err(error_json)
}

pub fn cannot_start(error: &io::Error) -> Value {
    error_json(format!("cannot start: {error}"))
}

fn error_json(message: String) -> Value {
    json!({ "error": message })
}

fn read_json<T: serde::de::DeserializeOwned>(
    input: impl FnOnce() -> io::Result<Vec<u8>>,
) -> Result<T, String> {
    let bytes = input().map_err(|e| format!("cannot read the request: {e}"))?;
    serde_json::from_slice(&bytes).map_err(|e| format!("cannot read the request: {e}"))
}

/// Returns the network as Podman will store it. The cluster assigns the addresses, so Podman's own assignment
/// is turned off. The subnets are included because Podman rejects an `--ip` outside them.
async fn create(mut network: Map<String, Value>) -> Result<Value, String> {
    let options: Options = parse_field(&network, "options")?;
    let subnets: Vec<Subnet> = parse_field(&network, "subnets")?;
    let name = network.get("name").and_then(Value::as_str).unwrap_or_default().to_owned();
    if !subnets.is_empty() {
        return Err("the cluster assigns the subnets of its networks; remove `--subnet`".into());
    }
    options.check()?;
    let wanted = options.network.as_deref().unwrap_or(&name);
    let socket = options.socket.as_deref().unwrap_or(Path::new(SOCKET));
    let cluster_network = find_network(socket, wanted).await?.unwrap_or_default();
    let subnets: Vec<Value> =
        cluster_network.subnets.iter().map(|subnet| json!({ "subnet": subnet.cidr })).collect();
    let is_v6 = cluster_network.subnets.iter().any(|subnet| subnet.cidr.contains(':'));
    network.insert("ipv6_enabled".into(), is_v6.into());
    network.insert("internal".into(), cluster_network.spec.is_some_and(|spec| spec.internal).into());
    network.insert("dns_enabled".into(), false.into());
    network.insert("ipam_options".into(), json!({ "driver": "none" }));
    network.insert("subnets".into(), subnets.into());
    Ok(Value::Object(network))
}

/// Finds an overlay network by name or ID. `None` if this host is a worker that does not know it yet.
async fn find_network(socket: &Path, wanted: &str) -> Result<Option<v1::Network>, String> {
    let lookup = async {
        let mut daemon = Daemon::connect(socket).await?;
        Ok((daemon.networks().await?, daemon.info().await?.role()))
    };
    let (known, role) = lookup.await.map_err(|error: DaemonError| error.to_string())?;
    let found = known.into_iter().find(|local| local.id == wanted || local.name.eq_ignore_ascii_case(wanted));
    match found {
        Some(local) if local.network.is_some() => Ok(local.network),
        Some(_) => Err(format!(
            "network \"{wanted}\" is local to this host, so containers cannot use it; use an overlay network"
        )),
        None if role == v1::Role::Manager => Err(format!(
            "network \"{wanted}\" not found in the cluster; create it with `swarmctl network create --attachable {wanted}`"
        )),
        // Workers only know the networks of their own endpoints.
        None => {
            crate::output::warn(&format!(
                "network \"{wanted}\" is unknown on this host; containers will fail to start if it does not exist in the cluster"
            ));
            Ok(None)
        }
    }
}

fn parse_field<T: serde::de::DeserializeOwned + Default>(
    network: &Map<String, Value>,
    field: &str,
) -> Result<T, String> {
    match network.get(field) {
        None | Some(Value::Null) => Ok(T::default()),
        Some(value) => T::deserialize(value).map_err(|e| format!("invalid network field `{field}`: {e}")),
    }
}

async fn setup(request: &NetworkRequest, netns: &Path) -> Result<Value, String> {
    let wanted = request.attachment_request()?;
    let container = request.container();
    let attached = async { Daemon::connect(request.socket()).await?.attach(&container, wanted, netns).await };
    let endpoint = attached.await.map_err(|error| error.to_string())?;
    let resolv_conf = std::fs::read("/etc/resolv.conf").unwrap_or_default();
    Ok(status(&endpoint, &String::from_utf8_lossy(&resolv_conf)))
}

/// The cluster's search domain, followed by the host's. Some releases of Podman drop the host's search list if a network
/// brings its own, so the plugin has to return both.
fn search_domains(host_resolv_conf: &str) -> Vec<&str> {
    // Only the last `search` line counts.
    let mut lines = host_resolv_conf.lines().filter_map(|line| line.split_once([' ', '\t']));
    let (_, domains) = lines.rfind(|(keyword, _)| *keyword == "search").unwrap_or_default();
    let of_host = domains.split_whitespace().filter(|domain| *domain != ".");
    std::iter::once(SEARCH_DOMAIN).chain(of_host).collect()
}

fn status(endpoint: &v1::SandboxEndpoint, host_resolv_conf: &str) -> Value {
    let subnets: Vec<Value> = endpoint.addresses.iter().map(|address| json!({ "ipnet": address })).collect();
    let mut interfaces = Map::new();
    interfaces.insert(endpoint.ifname.clone(), json!({ "mac_address": endpoint.mac, "subnets": subnets }));
    let (search, server) = (search_domains(host_resolv_conf), name_server_for(&endpoint.ifname));
    json!({ "dns_search_domains": search, "dns_server_ips": [server], "interfaces": interfaces })
}

/// Like CNI's DEL, this succeeds without the daemon if the container's namespace is gone.
async fn teardown(request: &NetworkRequest, netns: &Path) -> Result<(), String> {
    let (owner, ifname) = (request.container().owner, &request.network_options.interface_name);
    let detached = async { Daemon::connect(request.socket()).await?.detach(&owner, ifname).await };
    match detached.await {
        Err(DaemonError::Unreachable(_)) if !netns.exists() => Ok(()),
        done => done.map_err(|error| error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_has_interface_addresses_and_name_server() {
        let endpoint = v1::SandboxEndpoint {
            ifname: "eth0".into(),
            mac: "02:42:0a:00:01:05".into(),
            addresses: vec!["10.0.1.5/24".into()],
            ..Default::default()
        };
        assert_eq!(
            status(&endpoint, "search old.example\nsearch a.example . b.example\nnameserver 192.0.2.53\n"),
            json!({
                "dns_search_domains": ["swarmd.internal", "a.example", "b.example"],
                "dns_server_ips": ["127.0.0.11"],
                "interfaces": { "eth0": { "mac_address": "02:42:0a:00:01:05", "subnets": [{ "ipnet": "10.0.1.5/24" }] } }
            })
        );
    }

    #[tokio::test]
    async fn errors_are_json_as_netavark_expects() {
        let nothing = || Ok(b"{".to_vec());
        for verb in ["create", "setup", "teardown", "remove"] {
            let message = answer(verb, "/x", nothing).await.unwrap_err();
            assert!(message["error"].as_str().is_some_and(|message| !message.is_empty()), "{verb}");
        }
        assert_eq!(answer("info", "", nothing).await.unwrap().unwrap()["api_version"], "1.0.0");
    }
}
