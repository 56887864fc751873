//! Counts the used and free addresses of a cluster network, for the field `Status`.

use ipnet::IpNet;
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use std::net::IpAddr;
use swarm_engine::client::Version;
use swarm_model::bounds;
use swarm_proto::v1 as pb;

/// The first API version with the field.
pub const STATUS_SINCE: Version = (1, 52);

/// An address that was released a moment ago counts as free.
pub fn network_status(found: &pb::GetNetworkResponse) -> Value {
    let mut held = BTreeSet::new();
    for endpoint in &found.endpoints {
        let addresses = endpoint.addresses.iter().filter_map(|address| address.parse::<IpNet>().ok());
        held.extend(addresses.map(|address| address.addr()));
        held.extend(endpoint.virtuals.iter().filter_map(|vip| vip.ip.parse::<IpAddr>().ok()));
    }
    let subnets = found.network.iter().flat_map(|network| &network.subnets);
    let by_cidr: Map<String, Value> =
        subnets.filter_map(|subnet| Some((subnet.cidr.clone(), subnet_status(subnet, &held)?))).collect();
    json!({ "IPAM": { "Subnets": by_cidr } })
}

fn subnet_status(subnet: &pb::Subnet, held: &BTreeSet<IpAddr>) -> Option<Value> {
    let cidr: IpNet = subnet.cidr.parse().ok()?;
    let range: IpNet = subnet.ip_range.parse().unwrap_or(cidr);
    let mut used: BTreeSet<IpAddr> = held.range(cidr.network()..=cidr.broadcast()).copied().collect();
    let reserved = subnet.aux_addresses.values().chain([&subnet.gateway]);
    used.extend(reserved.filter_map(|address| address.parse::<IpAddr>().ok()));
    used.insert(cidr.network());
    if cidr.addr().is_ipv4() {
        used.insert(cidr.broadcast());
    }
    let (first, last) = bounds(&range);
    let used_in_range = used.range(range.network()..=range.broadcast()).count();
    let free = (last - first).saturating_add(1).saturating_sub(u128::try_from(used_in_range).ok()?);
    Some(json!({ "IPsInUse": used.len(), "DynamicIPsAvailable": u64::try_from(free).unwrap_or(u64::MAX) }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_endpoint_and_virtual_addresses_count_as_used() {
        let subnet = |cidr: &str, gateway: &str, ip_range: &str| pb::Subnet {
            cidr: cidr.into(),
            gateway: gateway.into(),
            ip_range: ip_range.into(),
            ..Default::default()
        };
        let subnets =
            vec![subnet("10.0.1.0/24", "10.0.1.1", "10.0.1.128/25"), subnet("fd00::/48", "fd00::1", "")];
        let endpoint = |address: &str| pb::Endpoint {
            addresses: vec![address.into()],
            virtuals: vec![pb::VirtualAddress { alias: "web".into(), ip: "10.0.1.130".into() }],
            ..Default::default()
        };
        let found = pb::GetNetworkResponse {
            network: Some(pb::Network { subnets, ..Default::default() }),
            endpoints: vec![endpoint("10.0.1.128/24"), endpoint("10.0.1.129/24")],
            ..Default::default()
        };
        let expected = json!({
            "10.0.1.0/24": { "IPsInUse": 6, "DynamicIPsAvailable": 124 },
            "fd00::/48": { "IPsInUse": 2, "DynamicIPsAvailable": u64::MAX },
        });
        assert_eq!(network_status(&found)["IPAM"]["Subnets"], expected);
    }
}
