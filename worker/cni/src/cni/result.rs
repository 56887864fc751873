//! Formats the result of ADD for each version of CNI.
//!
//! A container also has a second interface, which is for egress. The result does not contain that
//! interface, because runtimes treat every address in the result as the container's own, and Kubernetes
//! rejects a pod with two addresses of the same family. If the other end of the first interface is in the
//! host's namespace, the result lists that end first, as the standard plugins do.

use super::version::Version;
use ipnet::IpNet;
use serde_json::{Map, Value, json};
use swarm_model::{SEARCH_DOMAIN, name_server_for};
use swarm_proto::v1;

/// Adds an interface to the result of the previous plugins. The result names no gateway, because the
/// cluster's networks have no router. Packets to other networks leave through the second interface.
pub fn add_endpoint(
    previous: Option<&Map<String, Value>>,
    endpoint: &v1::SandboxEndpoint,
    netns: &str,
    version: Version,
) -> Value {
    let mut result = previous.cloned().unwrap_or_default();
    result.insert("cniVersion".into(), version.text().into());
    let mut interface = json!({ "name": endpoint.ifname, "mac": endpoint.mac, "sandbox": netns });
    if version.has_mtu()
        && let Value::Object(fields) = &mut interface
    {
        fields.insert("mtu".into(), endpoint.mtu.into());
    }
    if !endpoint.host_ifname.is_empty() {
        push(&mut result, "interfaces", json!({ "name": endpoint.host_ifname }));
    }
    let index = push(&mut result, "interfaces", interface);
    for address in endpoint.addresses.iter().filter_map(|address| address.parse::<IpNet>().ok()) {
        let mut ip = json!({ "address": address, "interface": index });
        if version.has_family_of_ips()
            && let Value::Object(fields) = &mut ip
        {
            fields.insert("version".into(), if address.addr().is_ipv4() { "4" } else { "6" }.into());
        }
        push(&mut result, "ips", ip);
        push(&mut result, "routes", json!({ "dst": address.trunc() }));
    }
    let server = name_server_for(&endpoint.ifname);
    result.insert("dns".into(), json!({ "nameservers": [server], "search": [SEARCH_DOMAIN] }));
    Value::Object(result)
}

/// Appends to a list of the result and returns the index.
fn push(result: &mut Map<String, Value>, list: &str, value: Value) -> usize {
    let entry = result.entry(list).or_insert_with(|| json!([]));
    // Some plugins write `null` for an empty list.
    if !entry.is_array() {
        *entry = json!([]);
    }
    let Value::Array(items) = entry else { return 0 };
    items.push(value);
    items.len() - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endpoint() -> v1::SandboxEndpoint {
        v1::SandboxEndpoint {
            ifname: "eth0".into(),
            mac: "02:42:0a:00:01:05".into(),
            addresses: vec!["10.0.1.5/24".into(), "fd00:1::5/64".into()],
            mtu: 1450,
            ..Default::default()
        }
    }

    #[test]
    fn result_has_the_form_of_its_version() {
        let result =
            |version: &str| add_endpoint(None, &endpoint(), "/run/netns/a", Version::of(version).unwrap());
        assert_eq!(
            result("0.4.0"),
            json!({
                "cniVersion": "0.4.0",
                "interfaces": [{ "name": "eth0", "mac": "02:42:0a:00:01:05", "sandbox": "/run/netns/a" }],
                "ips": [
                    { "version": "4", "address": "10.0.1.5/24", "interface": 0 },
                    { "version": "6", "address": "fd00:1::5/64", "interface": 0 }
                ],
                "routes": [{ "dst": "10.0.1.0/24" }, { "dst": "fd00:1::/64" }],
                "dns": { "nameservers": ["127.0.0.11"], "search": ["swarmd.internal"] }
            })
        );
        assert_eq!(result("1.0.0")["ips"][0], json!({ "address": "10.0.1.5/24", "interface": 0 }));
        assert_eq!(result("1.1.0")["interfaces"][0]["mtu"], 1450);
    }

    #[test]
    fn exposed_end_comes_before_the_containers_interface() {
        let endpoint = v1::SandboxEndpoint { host_ifname: "sw-1".into(), ..endpoint() };
        let result = add_endpoint(None, &endpoint, "/x", Version::default());
        assert_eq!(result["interfaces"][0], json!({ "name": "sw-1" }));
        assert_eq!(
            (&result["interfaces"][1]["sandbox"], &result["ips"][0]["interface"]),
            (&json!("/x"), &json!(1))
        );
    }

    #[test]
    fn results_of_earlier_plugins_are_kept() {
        let previous = json!({
            "cniVersion": "1.0.0", "routes": null,
            "interfaces": [{ "name": "host0" }, { "name": "eth9", "sandbox": "/x" }],
            "ips": [{ "address": "192.0.2.1/24", "interface": 1 }]
        });
        let Value::Object(previous) = previous else { panic!() };
        let result = add_endpoint(Some(&previous), &endpoint(), "/x", Version::default());
        assert_eq!(result["interfaces"].as_array().unwrap().len(), 3);
        assert_eq!(result["ips"][0]["interface"], 1);
        assert_eq!(result["ips"][1], json!({ "address": "10.0.1.5/24", "interface": 2 }));
        assert_eq!(result["routes"].as_array().unwrap().len(), 2);
    }
}
