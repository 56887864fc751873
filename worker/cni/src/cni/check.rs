//! The command CHECK. It compares the result of ADD with the daemon's list and with the interface in the
//! container's namespace. It changes nothing, because the daemon repairs differences by itself.

use super::config::Config;
use super::environment::Environment;
use super::error::{CniError, Code};
use crate::daemon::{Daemon, DaemonError};
use ipnet::IpNet;
use nix::net::if_::InterfaceFlags;
use serde_json::{Map, Value};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;
use swarm_netns::NetNs;

pub async fn check(config: &Config, environment: &Environment) -> Result<(), CniError> {
    let previous = config.previous.as_ref().ok_or_else(|| {
        CniError::new(
            Code::Config,
            "CHECK needs \"prevResult\" (the result of ADD) in the configuration".into(),
        )
    })?;
    let (ifname, owner) = (&environment.ifname, environment.container(&Default::default()).owner);
    let mut daemon = Daemon::connect(&config.socket).await?;
    let sandbox = daemon.sandbox_of(&owner).await?;
    let endpoint =
        sandbox.iter().flat_map(|sandbox| &sandbox.endpoints).find(|endpoint| endpoint.ifname == *ifname);
    let endpoint = endpoint.filter(|endpoint| super::is_on(endpoint, &config.network)).ok_or_else(|| {
        changed(format!(
            "swarmd has no record of interface {ifname} of this container on network \"{}\"",
            config.network
        ))
    })?;
    let recorded: BTreeSet<IpAddr> = endpoint.addresses.iter().filter_map(|text| address(text)).collect();
    let expected = expected(previous, ifname);
    if let Some(lost) = expected.iter().find(|ip| !recorded.contains(ip)) {
        return Err(changed(format!(
            "ADD gave {ifname} the address {lost}, but the cluster has {recorded:?} for it"
        )));
    }
    let netns =
        NetNs::open(Path::new(&environment.netns)).map_err(|e| DaemonError::NoNamespace(e.to_string()))?;
    let in_namespace =
        netns.run(|| addresses_of(ifname)).map_err(|e| DaemonError::NoNamespace(e.to_string()))?;
    let Some(configured) = in_namespace else {
        return Err(changed(format!("interface {ifname} is missing or down")));
    };
    match recorded.iter().find(|ip| !configured.contains(ip)) {
        Some(lost) => Err(changed(format!("interface {ifname} has lost its address {lost}"))),
        None => Ok(()),
    }
}

fn changed(message: String) -> CniError {
    CniError::new(Code::Changed, message)
}

fn address(text: &str) -> Option<IpAddr> {
    text.parse::<IpNet>().ok().map(|net| net.addr())
}

/// Returns the addresses that a result gives to this interface of the container.
fn expected(result: &Map<String, Value>, ifname: &str) -> BTreeSet<IpAddr> {
    let list = |name: &str| result.get(name).and_then(Value::as_array).into_iter().flatten();
    // Entries without `sandbox` are interfaces of the host. An address refers to its interface by index.
    let is_interface = |entry: &Value| {
        entry.get("name").and_then(Value::as_str) == Some(ifname)
            && entry.get("sandbox").and_then(Value::as_str).is_some_and(|sandbox| !sandbox.is_empty())
    };
    let Some(index) = list("interfaces").position(is_interface) else { return BTreeSet::new() };
    let is_on_interface = |ip: &&Value| ip.get("interface").and_then(Value::as_u64) == Some(index as u64);
    list("ips").filter(is_on_interface).filter_map(|ip| address(ip.get("address")?.as_str()?)).collect()
}

/// Reads the interface in the calling thread's namespace. `None` if it does not exist or is down.
fn addresses_of(ifname: &str) -> Option<BTreeSet<IpAddr>> {
    let all = nix::ifaddrs::getifaddrs().ok()?;
    let entries: Vec<_> = all.filter(|entry| entry.interface_name == ifname).collect();
    let is_up = entries.iter().any(|entry| entry.flags.contains(InterfaceFlags::IFF_UP));
    if !is_up {
        return None;
    }
    let ip = |storage: &nix::sys::socket::SockaddrStorage| {
        let v4 = storage.as_sockaddr_in().map(|v4| IpAddr::from(v4.ip()));
        v4.or_else(|| storage.as_sockaddr_in6().map(|v6| IpAddr::from(v6.ip())))
    };
    Some(entries.iter().filter_map(|entry| ip(entry.address.as_ref()?)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_addresses_of_the_interface_are_expected() {
        let result = json!({
            "interfaces": [{ "name": "eth0" }, { "name": "eth0", "sandbox": "/x" }, { "name": "eth1", "sandbox": "/x" }],
            "ips": [{ "address": "10.0.0.1/24", "interface": 0 }, { "address": "10.0.0.2/24", "interface": 1 },
                    { "address": "10.0.0.3/24", "interface": 2 }, { "address": "nonsense", "interface": 1 }]
        });
        let Value::Object(result) = result else { panic!() };
        assert_eq!(expected(&result, "eth0"), [[10, 0, 0, 2].into()].into());
        assert_eq!(expected(&result, "eth2"), BTreeSet::new());
    }
}
