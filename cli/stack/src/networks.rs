//! The networks of a stack, and how its services are attached to them.

use crate::fields::{self, Fields, Findings};
use crate::network_drivers::{UnsupportedDriver, read_driver};
use crate::objects::{declared, ignore_for_external, name_of, with_namespace, without_dots};
use crate::scope::Scope;
use crate::stack::{StackNetwork, StackService};
use crate::yaml::{Entry, Node, Value};
use crate::{At, keys};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::{Alias, DnsName, Driver, IpamConfig, NetworkSpec, SpecError};
use swarm_spec::{INTERFACE_SYSCTLS, NetworkAttachment, is_built_in_network};

/// The network of services that name none.
const DEFAULT: &str = "default";

/// Returns the networks by their keys in the file. `default` is always there.
pub fn read_networks(
    top: &Fields<'_>,
    stack: &str,
) -> (BTreeMap<String, StackNetwork>, Vec<UnsupportedDriver>) {
    let mut entries: Vec<&Entry> = declared(top, "networks").iter().collect();
    let implicit_default = Entry::new(DEFAULT, top.at, Value::Null);
    if entries.iter().all(|entry| entry.key != DEFAULT) {
        entries.push(&implicit_default);
    }
    let mut networks = BTreeMap::new();
    let mut unsupported = Vec::new();
    // Dots are replaced, so two different names in the file can become the same name in the cluster.
    let mut given_by_name = BTreeMap::new();
    for entry in entries {
        let (key, at) = (&entry.key, entry.at);
        let fields = Fields::new(&entry.node, &keys::NETWORK, top.findings);
        let (given, is_external) = name_of(&fields, key, stack);
        let name = without_dots(given.clone(), at, top.findings);
        let earlier = given_by_name.insert(name.clone(), given.clone());
        if let Some(other) = earlier
            && other != given
        {
            top.findings.error(
                at,
                format!("networks \"{other}\" and \"{given}\" would both be named \"{name}\"; rename one"),
            );
        }
        let spec = if is_external {
            ignore_for_external(&fields, &keys::NETWORK);
            None
        } else {
            match name.parse() {
                Ok(name) => Some(network_spec(&fields, name, stack)),
                Err(error) => {
                    top.findings.error(at, format!("network \"{key}\": {error}"));
                    None
                }
            }
        };
        unsupported.extend(spec.as_ref().and_then(|spec| read_driver(&fields, key, spec)));
        fields.finish();
        networks.insert(key.clone(), StackNetwork { at, name, spec });
    }
    (networks, unsupported)
}

fn network_spec(fields: &Fields<'_>, name: DnsName, stack: &str) -> NetworkSpec {
    let subnets = |ipam: &Fields<'_>| {
        let read = |node| Fields::read_all(node, &keys::SUBNET, ipam.findings, subnet);
        ipam.items("config").iter().map(read).collect()
    };
    let mut spec = NetworkSpec {
        attachable: fields.flag("attachable").unwrap_or_default(),
        internal: fields.flag("internal").unwrap_or_default(),
        ipv6: fields.flag("enable_ipv6").unwrap_or_default(),
        labels: with_namespace(fields.labels("labels"), stack),
        ipam: fields.nested("ipam", &keys::IPAM, subnets).unwrap_or_default(),
        ..NetworkSpec::new(name, Driver::Overlay)
    };
    set_options(fields, &mut spec);
    if let Err(error) = spec.check() {
        fields.findings.error(fields.at, error.to_string());
    }
    spec
}

/// An unknown option is an error unless it is meant for another driver, because it could be a misspelled `encrypted`.
fn set_options(fields: &Fields<'_>, spec: &mut NetworkSpec) {
    let has_other_driver =
        !matches!(fields.peek("driver").and_then(Node::as_text), None | Some("" | "overlay" | "default"));
    let at = fields.peek("driver_opts").map_or(fields.at, |node| node.at);
    for (option, value) in fields.labels("driver_opts") {
        match spec.set_option(&option, &value) {
            Ok(()) => {}
            Err(SpecError::UnknownOption { option })
                if has_other_driver || option.starts_with("com.docker.") =>
            {
                fields
                    .findings
                    .note(at, format!("option `{option}` has no effect: overlay networks do not support it"));
            }
            Err(error) => fields.findings.error(at, error.to_string()),
        }
    }
}

fn subnet(fields: &Fields<'_>) -> IpamConfig {
    let aux_address = |(name, address): (String, String)| {
        let address = address.parse().ok();
        if address.is_none() {
            fields.findings.error(fields.at, format!("\"{name}\" in `aux_addresses` must be an IP address"));
        }
        Some((name, address?))
    };
    IpamConfig {
        subnet: fields.read("subnet", "a subnet, such as 10.1.0.0/24", |text| text.parse().ok()),
        gateway: fields.read("gateway", "an IP address", |text| text.parse().ok()),
        ip_range: fields.read("ip_range", "a subnet", |text| text.parse().ok()),
        aux_addresses: fields.labels("aux_addresses").into_iter().filter_map(aux_address).collect(),
    }
}

/// The networks of a service, by their names in the cluster. `key` is its alias on each.
pub fn attachments(key: &str, service: &Fields<'_>, scope: &Scope<'_>) -> Vec<NetworkAttachment> {
    let findings = service.findings;
    if let Some(mode) = service.text("network_mode").filter(|mode| !mode.is_empty()) {
        service.ignore("networks", "`network_mode` takes precedence");
        let at = service.peek("network_mode").map_or(service.at, |node| node.at);
        return [by_mode(key, mode, at, findings)].into();
    }
    let mut found = BTreeMap::new();
    for (at, mut attachment) in listed(service) {
        let name = &attachment.target;
        let Some(network) = scope.networks.get(name) else {
            findings.error(
                at,
                format!(
                    "network \"{name}\" is not defined; add `{name}:` under the top-level `networks` key"
                ),
            );
            continue;
        };
        if scope.budget.spend(at, [network.name.len(), key.len()], findings).is_none() {
            break;
        }
        if !is_built_in_network(&network.name) {
            attachment.aliases.push(key.to_owned());
        } else if !attachment.aliases.is_empty() {
            attachment.aliases.clear();
            findings.note(
                at,
                format!("`aliases` has no effect: network \"{}\" has no service discovery", network.name),
            );
        }
        // Two keys can name one network.
        let merged = found.entry(&network.name).or_insert_with(|| plain(network.name.clone()));
        merged.aliases.extend(attachment.aliases);
        merged.driver_opts.extend(attachment.driver_opts);
    }
    found.into_values().collect()
}

fn plain(target: String) -> NetworkAttachment {
    NetworkAttachment { target, ..NetworkAttachment::default() }
}

/// A mode other than the built-in ones is the name of a network in the cluster.
fn by_mode(key: &str, mode: String, at: At, findings: &Findings) -> NetworkAttachment {
    if mode.parse::<Alias>().is_err() {
        let help = "tasks cannot share a network namespace; use host, bridge, none or a network";
        findings.error(at, format!("network mode \"{mode}\" is not supported: {help}"));
    }
    let target = if mode == "default" { "bridge".to_owned() } else { without_dots(mode, at, findings) };
    let mut attachment = plain(target);
    add_alias(&mut attachment, key);
    attachment
}

/// The networks that services use. Every node has the built-in ones, and the cluster does not list them.
pub fn used_networks(
    declared: BTreeMap<String, StackNetwork>,
    services: &[StackService],
) -> Vec<StackNetwork> {
    let uses = services.iter().flat_map(|service| service.networks().map(|name| (name, service.at)));
    let mut uses: BTreeMap<&String, At> = uses.filter(|(name, _)| !is_built_in_network(name)).collect();
    let mut used = Vec::new();
    for network in declared.into_values() {
        if uses.remove(&network.name).is_some() {
            used.push(network);
        }
    }
    // The remaining networks are not declared: `network_mode` names them, so they are external.
    used.extend(uses.into_iter().map(|(name, at)| StackNetwork { at, name: name.clone(), spec: None }));
    used
}

/// The entries of `networks`. Their targets are still keys of the file.
fn listed(service: &Fields<'_>) -> Vec<(At, NetworkAttachment)> {
    let mut listed = Vec::new();
    match service.take("networks") {
        Some(Node { value: Value::Map(entries), .. }) => listed.extend(entries.iter().map(|entry| {
            let options = Fields::read_all(&entry.node, &keys::ATTACHMENT, service.findings, attachment);
            (entry.at, NetworkAttachment { target: entry.key.clone(), ..options })
        })),
        Some(node) => listed.extend(
            node.items()
                .iter()
                .filter_map(|item| Some((item.at, plain(fields::text(item, service.findings)?)))),
        ),
        None => {}
    }
    if listed.is_empty() {
        listed.push((service.at, plain(DEFAULT.to_owned())));
    }
    listed
}

fn attachment(fields: &Fields<'_>) -> NetworkAttachment {
    let mut driver_opts = fields.labels("driver_opts");
    for option in driver_opts.keys().filter(|option| *option != INTERFACE_SYSCTLS) {
        fields.findings.note(
            fields.at,
            format!("option `{option}` has no effect: only {INTERFACE_SYSCTLS} is supported"),
        );
    }
    driver_opts.retain(|option, _| option == INTERFACE_SYSCTLS);
    NetworkAttachment { aliases: fields.texts("aliases"), driver_opts, ..NetworkAttachment::default() }
}

/// Adds an alias to a service on one of its networks. Returns false if that network has no service discovery.
pub fn add_alias(attachment: &mut NetworkAttachment, alias: &str) -> bool {
    let has_discovery = !is_built_in_network(&attachment.target);
    if has_discovery {
        attachment.aliases.push(alias.to_owned());
    }
    has_discovery
}

pub fn remove_repeated_aliases(attachment: &mut NetworkAttachment) {
    let mut seen = BTreeSet::new();
    for alias in std::mem::take(&mut attachment.aliases) {
        let is_new = seen.insert(alias.to_ascii_lowercase());
        if is_new {
            attachment.aliases.push(alias);
        }
    }
}
