//! The addresses of a task, with the whole networks that they belong to, as Docker's managers describe them.

use crate::timestamp;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::sync::OnceLock;
use swarm_proto::v1 as pb;

/// The description of each network, by its ID. It is built when the first task needs it.
pub struct NetworkObjects<'a>(BTreeMap<&'a str, (&'a pb::Network, OnceLock<Value>)>);

impl<'a> NetworkObjects<'a> {
    pub fn new(networks: &'a [pb::Network]) -> Self {
        Self(networks.iter().map(|network| (network.id.as_str(), (network, OnceLock::new()))).collect())
    }

    fn get(&self, id: &str) -> Value {
        match self.0.get(id) {
            Some((network, object)) => object.get_or_init(|| network_object(network)).clone(),
            None => json!({ "ID": id }),
        }
    }
}

/// One entry for each network, in the order of the addresses.
pub fn attachments(addresses: &[pb::ServiceAddress], networks: &NetworkObjects<'_>) -> Vec<Value> {
    let mut grouped: Vec<(&str, Vec<&str>)> = Vec::new();
    for address in addresses {
        match grouped.iter_mut().find(|(network, _)| *network == address.network) {
            Some((_, addresses)) => addresses.push(&address.address),
            None => grouped.push((&address.network, vec![&address.address])),
        }
    }
    let attachment = |(id, addresses): (&str, Vec<&str>)| {
        Value::from_iter([("Network", networks.get(id)), ("Addresses", addresses.into())])
    };
    grouped.into_iter().map(attachment).collect()
}

fn network_object(network: &pb::Network) -> Value {
    let spec = network.spec.clone().unwrap_or_default();
    let mut options = spec.options;
    options.insert("com.docker.network.driver.overlay.vxlanid_list".into(), network.vni.to_string());
    let driver = json!({ "Name": "default" });
    let mut described = json!({
        "Name": spec.name,
        "Labels": spec.labels,
        "DriverConfiguration": { "Name": "overlay" },
        "IPAMOptions": { "Driver": driver },
        "Scope": "swarm",
    });
    let flags = [
        ("IPv6Enabled", spec.ipv6),
        ("Internal", spec.internal),
        ("Attachable", spec.attachable),
        ("Ingress", network.predefined),
    ];
    if let Some(fields) = described.as_object_mut() {
        // Docker omits fields that are false.
        let set = flags.into_iter().filter(|(_, is_set)| *is_set);
        fields.extend(set.map(|(key, _)| (key.to_owned(), true.into())));
    }
    json!({
        "ID": network.id,
        "Version": {},
        "CreatedAt": timestamp::show(network.created_ms),
        "UpdatedAt": timestamp::show(network.created_ms),
        "Spec": described,
        "DriverState": { "Name": "overlay", "Options": options },
        "IPAMOptions": { "Driver": driver, "Configs": network.subnets.iter().map(subnet).collect::<Vec<_>>() },
    })
}

fn subnet(subnet: &pb::Subnet) -> Value {
    let pairs = [("Subnet", &subnet.cidr), ("Range", &subnet.ip_range), ("Gateway", &subnet.gateway)];
    let set = pairs.into_iter().filter(|(_, value)| !value.is_empty());
    set.map(|(key, value)| (key.to_owned(), Value::from(value.as_str()))).collect::<Map<_, _>>().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_grouped_by_network() {
        let address = |network: &str, address: &str| pb::ServiceAddress {
            network: network.into(),
            address: address.into(),
        };
        let spec = pb::NetworkSpec { name: "app_default".into(), ..Default::default() };
        let subnet =
            pb::Subnet { cidr: "10.0.1.0/24".into(), gateway: "10.0.1.1".into(), ..Default::default() };
        let networks = [pb::Network {
            id: "897i".into(),
            spec: Some(spec),
            vni: 4097,
            subnets: vec![subnet],
            ..Default::default()
        }];
        let given =
            [address("897i", "10.0.1.3/24"), address("w2jk", "10.0.2.3/24"), address("897i", "fd00::3/64")];
        let shown = attachments(&given, &NetworkObjects::new(&networks));
        assert_eq!(shown[0]["Addresses"], json!(["10.0.1.3/24", "fd00::3/64"]));
        let network = &shown[0]["Network"];
        assert_eq!((&network["ID"], &network["Spec"]["Name"]), (&json!("897i"), &json!("app_default")));
        assert_eq!(
            network["IPAMOptions"]["Configs"],
            json!([{ "Subnet": "10.0.1.0/24", "Gateway": "10.0.1.1" }])
        );
        assert_eq!(shown[1], json!({ "Network": { "ID": "w2jk" }, "Addresses": ["10.0.2.3/24"] }));
    }
}
