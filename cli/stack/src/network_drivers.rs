//! Rejects the networks whose driver an overlay network cannot stand in for.

use crate::At;
use crate::fields::{Fields, Findings};
use crate::stack::StackNetwork;
use swarm_model::NetworkSpec;

/// It is an error only if a service uses the network, because no other network is created.
pub struct UnsupportedDriver {
    network: String,
    at: At,
    message: String,
}

pub fn read_driver(fields: &Fields<'_>, key: &str, spec: &NetworkSpec) -> Option<UnsupportedDriver> {
    let driver = fields.text("driver")?;
    let help = match driver.as_str() {
        "" | "overlay" | "default" => return None,
        "bridge" => {
            fields.ignore("driver", "the network is an overlay network that spans all nodes");
            return None;
        }
        "macvlan" => macvlan_steps(fields, key, spec),
        "ipvlan" => format!("use macvlan instead: {}", macvlan_steps(fields, key, spec)),
        "host" => "give its services `network_mode: host` instead".to_owned(),
        "none" | "null" => "give its services `network_mode: none` instead".to_owned(),
        _ => "remove `driver` to get an overlay network that spans all nodes".to_owned(),
    };
    Some(UnsupportedDriver {
        network: spec.name.to_string(),
        at: fields.peek("driver")?.at,
        message: format!(
            "network \"{key}\": a stack cannot create a network with driver \"{driver}\"; {help}"
        ),
    })
}

pub fn reject_used(drivers: Vec<UnsupportedDriver>, used: &[StackNetwork], findings: &Findings) {
    for driver in drivers {
        if used.iter().any(|network| network.name == driver.network) {
            findings.error(driver.at, driver.message);
        }
    }
}

/// Each node allocates addresses by itself, so one range from the file would give two tasks the same address.
fn macvlan_steps(fields: &Fields<'_>, key: &str, spec: &NetworkSpec) -> String {
    let name = &spec.name;
    let flags = config_flags(fields, spec).join(" ");
    format!(
        "run `docker network create --config-only {flags} {name}-config` on each node that will run its tasks, with a different \
         `--ip-range` on each, then run `swarmctl network create -d macvlan --config-from {name}-config {name}`, and declare it as \
         `{key}: {{external: true, name: {name}}}`"
    )
}

fn config_flags(fields: &Fields<'_>, spec: &NetworkSpec) -> Vec<String> {
    let options = fields.labels("driver_opts");
    let mut flags = vec![format!("-o parent={}", options.get("parent").map_or("INTERFACE", String::as_str))];
    flags.extend(options.get("macvlan_mode").map(|mode| format!("-o macvlan_mode={mode}")));
    flags.extend(spec.ipv6.then(|| "--ipv6".to_owned()));
    flags.extend(spec.ipam.is_empty().then(|| "--subnet SUBNET".to_owned()));
    for config in &spec.ipam {
        flags.extend(config.subnet.map(|subnet| format!("--subnet {subnet}")));
        flags.extend(config.gateway.map(|gateway| format!("--gateway {gateway}")));
        flags.extend(config.ip_range.map(|range| format!("--ip-range {range}")));
        flags.extend(config.aux_addresses.iter().map(|(name, ip)| format!("--aux-address {name}={ip}")));
    }
    flags
}
