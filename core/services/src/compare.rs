//! Compares two versions of a service.

use crate::container::{ContainerConfig, container_config, driver_options};
use crate::placeholders::Placeholders;
use crate::restart::is_periodic;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{
    BackendProtocol, DnsName, HttpRoute, NetworkId, Revision, RouteAction, SecretOrConfigRef, Service,
    ServicePort, StoredSpec, has_read_socket,
};
use swarm_spec::{
    Field, HookStep, MountType, ServiceSpec, Style, TaskTemplate, capability_name, hook_steps, image, path,
};

/// True if the tasks of both specs have the same container, with the same networks, ports, secrets, configs and `pre_start` steps.
///
/// The contents of secrets and configs (`SecretOrConfigRef::version`) do not count, because only the replicated state knows the current ones.
pub fn is_same_container(a: &StoredSpec, b: &StoredSpec) -> bool {
    a.discovery == b.discovery
        && has_read_socket(&a.labels) == has_read_socket(&b.labels)
        && networks(a) == networks(b)
        && ports(a) == ports(b)
        && route_targets(a) == route_targets(b)
        && files(a) == files(b)
        && steps(a) == steps(b)
        && is_same_template(a, b)
}

/// The versions of a service that have the same container as `spec`.
pub fn same_container_versions(service: &Service, spec: &StoredSpec) -> Vec<Revision> {
    service
        .versions()
        .filter(|(_, known)| is_same_container(known, spec))
        .map(|(version, _)| version)
        .collect()
}

/// Compares the normalized containers, or the texts if a template cannot be converted.
fn is_same_template(a: &StoredSpec, b: &StoredSpec) -> bool {
    match (NormalizedContainer::of(a), NormalizedContainer::of(b)) {
        (Some(first), Some(second)) => first == second,
        _ => a.template == b.template,
    }
}

/// Says which settings for rollouts a service has. Its stored rules cannot, because they have the defaults filled in.
#[derive(Debug, Clone, Copy, Default)]
pub struct UpdateSettings {
    pub has_update_config: bool,
    pub has_rollback_config: bool,
    pub has_rollback_order: bool,
}

impl UpdateSettings {
    pub fn of(spec: &StoredSpec) -> Self {
        let ServiceSpec { update, rollback, .. } = ServiceSpec::parse(&spec.document).unwrap_or_default();
        Self {
            has_update_config: update != Default::default(),
            has_rollback_config: rollback != Default::default(),
            has_rollback_order: rollback.order.is_some(),
        }
    }
}

/// True if the service has any update settings of its own.
pub fn has_update_config(spec: &StoredSpec) -> bool {
    UpdateSettings::of(spec).has_update_config
}

/// True if the restart policies differ in how they handle exit code 0.
pub fn treats_success_differently(a: &StoredSpec, b: &StoredSpec) -> bool {
    let after_success = |spec: &StoredSpec| {
        let policy = TaskTemplate::parse(&spec.template).unwrap_or_default().restart_policy;
        let is_job = false;
        (policy.condition, is_periodic(&policy, is_job))
    };
    after_success(a) != after_success(b)
}

fn networks(spec: &StoredSpec) -> BTreeMap<NetworkId, BTreeSet<&DnsName>> {
    spec.networks.iter().map(|attachment| (attachment.network, attachment.aliases.iter().collect())).collect()
}

fn ports(spec: &StoredSpec) -> Vec<ServicePort> {
    let mut ports = spec.ports.clone();
    ports.sort_by_key(|port| (port.target, port.published, port.protocol, port.mode, port.ip));
    ports
}

/// The protocol counts, because only a new container has to show that it responds.
fn route_targets(spec: &StoredSpec) -> BTreeSet<(u16, BackendProtocol)> {
    spec.routes.iter().filter_map(route_target).collect()
}

fn route_target(route: &HttpRoute) -> Option<(u16, BackendProtocol)> {
    let RouteAction::Forward { target, backend, .. } = route.action else { return None };
    Some((target, backend))
}

fn files(spec: &StoredSpec) -> BTreeMap<&str, SecretOrConfigRef> {
    let without_contents =
        |used: &SecretOrConfigRef| SecretOrConfigRef { version: 0, is_template: false, ..used.clone() };
    spec.files.iter().map(|used| (used.target.as_str(), without_contents(used))).collect()
}

fn steps(spec: &StoredSpec) -> Vec<HookStep> {
    let mut steps = hook_steps(&spec.labels).unwrap_or_default();
    for step in &mut steps {
        step.timeout_ms = Some(step.timeout_or_default_ms());
        step.environment.sort_by_cached_key(|entry| entry.split('=').next().map(String::from));
        if !step.image.is_empty() {
            step.image = image::canonical(&step.image);
        }
    }
    steps
}

#[derive(PartialEq)]
struct NormalizedContainer {
    /// The engine request, which has no unknown fields.
    config: serde_json::Value,
    /// Keyed by network.
    driver_options: BTreeMap<String, BTreeMap<String, String>>,
    force_update: u64,
}

impl NormalizedContainer {
    fn of(spec: &StoredSpec) -> Option<Self> {
        let template = TaskTemplate::parse(&spec.template).ok()?.with_defaults();
        let mut config = container_config(&template, &Placeholders::symbolic(&spec.labels)).ok()?;
        normalize(&mut config);
        let options = template
            .networks
            .iter()
            .map(|attachment| (attachment.target.clone(), driver_options(attachment)));
        Some(Self {
            config: config.write(Style::Minimal),
            driver_options: options.filter(|(_, options)| !options.is_empty()).collect(),
            force_update: template.force_update,
        })
    }
}

/// Removes differences in spelling and order that have no effect. The sorts are stable, because order matters among entries of one name.
fn normalize(config: &mut ContainerConfig) {
    let name_before = |separator: char| move |entry: &String| entry.split(separator).next().map(String::from);
    config.image = image::canonical(&config.image);
    config.env.sort_by_cached_key(name_before('='));
    let host = &mut config.host;
    host.extra_hosts.sort_by_cached_key(name_before(':'));
    host.group_add.sort();
    host.ulimits.sort_by(|a, b| a.name.cmp(&b.name));
    host.devices.sort_by(|a, b| a.path_in_container.cmp(&b.path_in_container));
    for capabilities in [&mut host.cap_add, &mut host.cap_drop] {
        let names: BTreeSet<String> = capabilities.iter().map(|name| capability_name(name)).collect();
        *capabilities = names.into_iter().collect();
    }
    host.mounts.sort_by(|a, b| a.target.cmp(&b.target));
    for mount in &mut host.mounts {
        mount.source = match mount.kind {
            Some(MountType::Image) => image::canonical(&mount.source),
            _ => path::clean(&mount.source),
        };
        // It has no effect on a container that exists, and `docker stack deploy` does not send it.
        mount.bind.create_mountpoint = false;
        if mount.volume.driver.name == "local" {
            mount.volume.driver.name.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::tests::read;
    use serde_json::{Value, json};

    fn with_container(mut container: Value) -> StoredSpec {
        container.as_object_mut().unwrap().entry("Image").or_insert("busybox".into());
        read(&json!({ "TaskTemplate": { "ContainerSpec": container } })).unwrap()
    }

    #[test]
    fn spelling_and_order_count_only_where_they_have_an_effect() {
        let [a, b] = ["/a", "/b"].map(|target| json!({ "Type": "tmpfs", "Target": target }));
        let bind = json!({ "Type": "bind", "Source": "/a", "Target": "/a" });
        let mut creating_bind = bind.clone();
        creating_bind["BindOptions"] = json!({ "CreateMountpoint": true });
        let bind_of = |source: &str| json!([{ "Type": "bind", "Source": source, "Target": "/d" }]);
        let image_of = |source: &str| json!([{ "Type": "image", "Source": source, "Target": "/d" }]);
        let id = swarm_model::SecretOrConfigId::from_random([7; 16]);
        let [x, y] = ["x", "y"].map(|name| json!({ "SecretID": id, "File": { "Name": name } }));
        for (key, one, other, is_same) in [
            ("Image", json!("busybox"), json!("docker.io/library/busybox:latest"), true),
            ("Image", json!("busybox"), json!("busybox:latest@sha256:ab"), false),
            ("Env", json!(["A=1", "B=2"]), json!(["B=2", "A=1"]), true),
            ("Env", json!(["A=1", "A=2"]), json!(["A=2", "A=1"]), false),
            ("Env", json!([]), Value::Null, true),
            ("Hostname", json!("{{.Task.Slot}}"), json!("{{ .Task.Slot }}"), true),
            ("Hostname", json!("{{.Task.Slot}}"), json!("{{.Task.ID}}"), false),
            ("Mounts", json!([a, b]), json!([b, a]), true),
            ("Mounts", json!([bind]), json!([creating_bind]), true),
            ("Command", json!([""]), json!([]), false),
            ("Mounts", bind_of("/srv/app/../db/"), bind_of("/srv/db"), true),
            ("Mounts", bind_of("/srv/db"), bind_of("/srv/db2"), false),
            ("Mounts", image_of("assets"), image_of("assets:latest"), true),
            ("Mounts", image_of("assets"), image_of("assets:2"), false),
            ("Secrets", json!([x, y]), json!([y, x]), true),
            ("Secrets", json!([x, y]), json!([x]), false),
            ("CapabilityAdd", json!(["net_admin", "KILL"]), json!(["CAP_KILL", "CAP_NET_ADMIN"]), true),
            ("Args", json!(["a", "b"]), json!(["b", "a"]), false),
            ("StopGracePeriod", Value::Null, json!(10_000_000_000_u64), true),
            ("Healthcheck", json!({ "Retries": 0, "Unknown": 1 }), Value::Null, true),
        ] {
            let specs = [&one, &other].map(|value| with_container(json!({ key: value })));
            assert_eq!(is_same_container(&specs[0], &specs[1]), is_same, "{key}: {one} {other}");
        }
    }

    #[test]
    fn service_label_counts_only_if_a_template_uses_it() {
        let labeled = |name: &str| StoredSpec {
            labels: BTreeMap::from([(name.into(), "1".into())]).into(),
            ..with_container(json!({ "Env": ["A={{.Service.Labels.used}}"] }))
        };
        assert!(is_same_container(&labeled("a"), &labeled("b")));
        assert!(!is_same_container(&labeled("a"), &labeled("used")));
    }

    #[test]
    fn order_of_networks_and_ports_does_not_count() {
        let spec = |networks: [&str; 2], ports: [u16; 2]| {
            let networks = networks.map(|name| json!({ "Target": name }));
            let task = json!({ "ContainerSpec": { "Image": "busybox" }, "Networks": networks });
            let ports = ports.map(|port| json!({ "TargetPort": port }));
            read(&json!({ "TaskTemplate": task, "EndpointSpec": { "Ports": ports } })).unwrap()
        };
        assert!(is_same_container(&spec(["front", "back"], [1, 2]), &spec(["back", "front"], [2, 1])));
    }
}
