//! Converts one service of a stack file to Docker's `ServiceSpec`.

use crate::container::container_spec;
use crate::fields::{Fields, Findings};
use crate::objects::{DEFAULT, with_namespace};
use crate::scope::Scope;
use crate::stack::{Condition, Dependency, IMAGE, StackService};
use crate::yaml::{Entry, Node, Value};
use crate::{At, deploy, ports};
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::DnsName;
use swarm_spec::{Driver, NetworkAttachment, ServiceSpec, TaskTemplate, is_built_in_network};

const NAMED_BY_CLUSTER: &str = "several containers may run, so the cluster names them";
const FOUND_BY_NAME: &str = "services find each other by name";
const OF_ONE_HOST: &str = "services do not have this setting of a single container";

pub fn read_service(
    key: &str,
    at: At,
    node: &Node,
    scope: &Scope<'_>,
    findings: &Findings,
) -> Option<StackService> {
    let fields = Fields::new(node, "services", findings);
    ignore_others(&fields);
    let image = fields.text("image").map(|image| image.trim().to_owned());
    let Some(image) = image.filter(|image| !image.is_empty()) else {
        let hint = if node.get("build").is_some() {
            ": build it, push it to a registry, and name it here"
        } else {
            ""
        };
        findings.error(at, format!("service {key} needs an image{hint}"));
        return None;
    };
    let stack = scope.inputs.stack;
    let task = TaskTemplate::showing(&["Networks", "Placement", "Resources"]);
    let mut spec = ServiceSpec { task, ..ServiceSpec::showing(&["EndpointSpec"]) };
    deploy::read(&fields, &mut spec);
    spec.task.networks = networks(key, &fields, scope);
    spec.task.container = container_spec(&image, &fields, scope);
    spec.endpoint.ports = ports::read(fields.items("ports"), findings);
    spec.task.log_driver = log_driver(&fields).unwrap_or_default();
    let depends_on = depends_on(&fields);
    fields.finish();
    spec.labels = with_namespace(spec.labels, stack);
    spec.labels.insert(IMAGE.to_owned(), image.clone());
    let name = format!("{stack}_{key}");
    if name.parse::<DnsName>().is_err() {
        findings.error(
            at,
            format!("the service would be called {name:?}: expected at most 63 letters, digits, '-' and '_'"),
        );
    }
    spec.name.clone_from(&name);
    Some(StackService { at, key: key.to_owned(), name, image, spec, depends_on })
}

/// Keys that have no effect in services.
fn ignore_others(fields: &Fields<'_>) {
    fields.ignore("build", "images are not built here: build it, and push it to a registry");
    fields.ignore("container_name", NAMED_BY_CLUSTER);
    fields.ignore("links", FOUND_BY_NAME);
    fields.ignore("external_links", FOUND_BY_NAME);
    fields.ignore("develop", "it is for building");
    for key in [
        "blkio_config",
        "cgroup",
        "cgroup_parent",
        "cpu_count",
        "cpu_percent",
        "cpu_period",
        "cpu_quota",
        "cpu_rt_period",
        "cpu_rt_runtime",
        "cpu_shares",
        "cpuset",
        "device_cgroup_rules",
        "domainname",
        "ipc",
        "mac_address",
        "mem_swappiness",
        "memswap_limit",
        "oom_kill_disable",
        "pid",
        "runtime",
        "storage_opt",
        "userns_mode",
        "uts",
        "volumes_from",
        "volume_driver",
    ] {
        fields.ignore(key, OF_ONE_HOST);
    }
    // These keys do not matter in a cluster, or have already been handled.
    for key in
        ["expose", "extends", "pull_policy", "annotations", "attach", "profiles", "platform", "isolation"]
    {
        fields.accept(key);
    }
}

/// The service's networks, by their names in the cluster.
fn networks(key: &str, fields: &Fields<'_>, scope: &Scope<'_>) -> Vec<NetworkAttachment> {
    if let Some(mode) = fields.text("network_mode").filter(|mode| !mode.is_empty()) {
        if is_built_in_network(&mode) {
            fields.accept("networks");
            return [NetworkAttachment { target: mode, ..NetworkAttachment::default() }].into();
        }
        fields.findings.error(
            fields.at,
            format!("network_mode {mode} is not supported: use host, bridge, none or networks"),
        );
    }
    let attached = match fields.take("networks").map(|node| (&node.value, node)) {
        None => [Attachment { network: DEFAULT.to_owned(), at: fields.at, aliases: Vec::new() }].into(),
        Some((Value::Map(entries), _)) => {
            entries.iter().map(|entry| attachment(entry, fields.findings)).collect()
        }
        Some((_, node)) => {
            let names = crate::fields::texts(node, fields.findings);
            names
                .into_iter()
                .map(|network| Attachment { network, at: node.at, aliases: Vec::new() })
                .collect::<Vec<_>>()
        }
    };
    let mut found = Vec::new();
    for Attachment { network: name, at, mut aliases } in attached {
        let Some(network) = scope.networks.get(&name) else {
            fields
                .findings
                .error(at, format!("network {name} is not defined: add it under networks, as `{name}:`"));
            continue;
        };
        aliases.push(key.to_owned());
        found.push(NetworkAttachment {
            target: network.name.clone(),
            aliases,
            ..NetworkAttachment::default()
        });
    }
    found.sort_by(|one, other| one.target.cmp(&other.target));
    found
}

/// An entry under `networks` of a service.
struct Attachment {
    /// The network's key in the file.
    network: String,
    at: At,
    aliases: Vec<String>,
}

fn attachment(entry: &Entry, findings: &Findings) -> Attachment {
    let fields = Fields::new(&entry.node, "networks", findings);
    let aliases = fields.texts("aliases");
    for key in ["ipv4_address", "ipv6_address", "mac_address", "link_local_ips"] {
        fields.ignore(key, "the cluster chooses the addresses of tasks");
    }
    for key in ["priority", "gw_priority", "driver_opts", "interface_name"] {
        fields.accept(key);
    }
    fields.finish();
    Attachment { network: entry.key.clone(), at: entry.at, aliases }
}

fn log_driver(fields: &Fields<'_>) -> Option<Driver> {
    let logging = Fields::new(fields.take("logging")?, "logging", fields.findings);
    let (driver, options) = (logging.text("driver"), logging.labels("options"));
    logging.finish();
    Some(Driver { name: driver.unwrap_or_default(), options, ..Driver::showing(&["Name"]) })
}

fn depends_on(fields: &Fields<'_>) -> Vec<Dependency> {
    let Some(node) = fields.take("depends_on") else { return Vec::new() };
    let Value::Map(entries) = &node.value else {
        let names = crate::fields::texts(node, fields.findings).into_iter();
        return names.map(|service| Dependency { service, condition: Condition::Started }).collect();
    };
    let read = |entry: &Entry| {
        let one = Fields::new(&entry.node, "depends_on", fields.findings);
        let condition = one.read(
            "condition",
            "service_started, service_healthy or service_completed_successfully",
            |text| {
                Some(match text {
                    "service_started" => Condition::Started,
                    "service_healthy" => Condition::Healthy,
                    "service_completed_successfully" => Condition::Completed,
                    _ => return None,
                })
            },
        );
        one.accept("restart");
        one.accept("required");
        one.finish();
        Dependency { service: entry.key.clone(), condition: condition.unwrap_or(Condition::Started) }
    };
    entries.iter().map(read).collect()
}
