//! Converts a service of Docker's API to its form in a stack file: the reverse of `crate::service`.

use super::{References, mounts, user_labels};
use crate::{gate_labels, route_labels};
use serde_json::{Map, Value as Json, json};
use std::collections::BTreeMap;
use std::time::Duration;
use swarm_model::{
    Discovery, FailureAction, HttpRoute, PublishMode, SecretOrConfigKind, ServiceMode, UpdateOrder,
};
use swarm_spec::{
    Amounts, AppArmorMode, ContainerSpec, Device, DeviceRequest, Healthcheck, HookStep, Placement, Port,
    Privileges, RestartCondition, RestartPolicy, SeccompMode, SecretOrConfigTarget, ServiceSpec,
    UpdateConfig, image,
};

const NANO_CPUS_PER_CPU: u64 = 1_000_000_000;

/// The keys of a part of the file. Empty values are left out.
#[derive(Default)]
pub struct Keys(pub Map<String, Json>);

impl Keys {
    pub fn put(&mut self, key: &str, value: Json) -> &mut Self {
        let is_empty = match &value {
            Json::Null | Json::Bool(false) => true,
            Json::String(text) => text.is_empty(),
            Json::Array(items) => items.is_empty(),
            Json::Object(fields) => fields.is_empty(),
            Json::Bool(true) | Json::Number(_) => false,
        };
        if !is_empty {
            self.0.insert(key.to_owned(), value);
        }
        self
    }

    pub fn into_json(self) -> Json {
        self.0.into()
    }
}

pub fn keys<const N: usize>(entries: [(&str, Json); N]) -> Json {
    let mut keys = Keys::default();
    for (key, value) in entries {
        keys.put(key, value);
    }
    keys.into_json()
}

/// `None` for 0, which means "not set" in most numbers of a spec.
pub fn nonzero<T: Default + PartialEq>(number: T) -> Option<T> {
    (number != T::default()).then_some(number)
}

pub fn describe(key: &str, spec: &ServiceSpec, references: &mut References<'_>) -> Json {
    let (container, log) = (&spec.task.container, &spec.task.log_driver);
    let mut service = container_keys(container);
    mounts::describe(&container.mounts, &mut service, references);
    let resources = &spec.task.resources;
    // `memswap_limit` counts memory and swap together. A negative value means unlimited.
    let with_memory = |swap| {
        if swap < 0 { swap } else { i64::saturating_add_unsigned(swap, resources.limits.memory_bytes) }
    };
    service.put("memswap_limit", resources.swap_bytes.map(with_memory).into());
    service.put("mem_swappiness", resources.memory_swappiness.into());
    let secrets = container.secrets.iter();
    service.put(
        "secrets",
        secrets
            .filter_map(|secret| file_use(SecretOrConfigKind::Secret, &secret.name, &secret.file, references))
            .collect(),
    );
    let configs = container.configs.iter();
    service.put(
        "configs",
        configs
            .filter_map(|config| file_use(SecretOrConfigKind::Config, &config.name, &config.file, references))
            .collect(),
    );
    service.put("logging", keys([("driver", json!(log.name)), ("options", json!(log.options))]));
    let networks = if spec.task.networks.is_empty() { &spec.legacy_networks } else { &spec.task.networks };
    references.attach(key, networks, &mut service);
    service.put("ports", spec.endpoint.ports.iter().map(port).collect());
    let mut labels = spec.labels.clone();
    let listed = route_labels::take_from(&mut labels).into_values();
    service.put("x-ports", listed.map(|listed| route(listed, references)).collect());
    service.put("pre_start", gate_labels::take_steps(&mut labels).iter().map(hook_step).collect());
    let canaries = gate_labels::take_canaries(&mut labels);
    service.put("deploy", deploy(spec, &labels, canaries));
    service.into_json()
}

/// The new cluster resolves the digest of a tag itself.
pub fn unpinned(image: &str) -> &str {
    if image::has_tag(image) { image::without_digest(image) } else { image }
}

fn hook_step(step: &HookStep) -> Json {
    keys([
        ("image", unpinned(&step.image).into()),
        ("command", json!(step.command)),
        ("environment", json!(step.environment)),
        ("user", json!(step.user)),
        ("working_dir", json!(step.working_dir)),
        ("privileged", step.privileged.into()),
        ("x-timeout", step.timeout_ms.map(swarm_model::duration::exact_ms).into()),
    ])
}

fn container_keys(container: &ContainerSpec) -> Keys {
    let ulimits = container
        .ulimits
        .iter()
        .map(|ulimit| (ulimit.name.clone(), json!({ "soft": ulimit.soft, "hard": ulimit.hard })));
    let mut service = Keys::default();
    for (key, value) in [
        ("image", unpinned(&container.image).into()),
        ("entrypoint", json!(container.command)),
        ("command", json!(container.args)),
        // In a stack file, a name without a value would copy a variable of the user who deploys it.
        ("environment", container.env.iter().filter(|entry| entry.contains('=')).cloned().collect()),
        ("hostname", json!(container.hostname)),
        ("working_dir", json!(container.dir)),
        ("user", json!(container.user)),
        ("stop_signal", json!(container.stop_signal)),
        ("stop_grace_period", container.stop_grace_period.map(duration).into()),
        ("tty", container.tty.into()),
        ("stdin_open", container.open_stdin.into()),
        ("read_only", container.read_only.into()),
        ("privileged", container.privileged.into()),
        ("sysctls", json!(container.sysctls)),
        ("cap_add", json!(container.capability_add)),
        ("cap_drop", json!(container.capability_drop)),
        ("group_add", json!(container.groups)),
        ("oom_score_adj", nonzero(container.oom_score_adj).into()),
        ("labels", user_labels(&container.labels)),
        ("healthcheck", healthcheck(&container.healthcheck)),
        ("extra_hosts", container.extra_hosts().into()),
        ("dns", json!(container.dns.nameservers)),
        ("dns_search", json!(container.dns.search)),
        ("dns_opt", json!(container.dns.options)),
        ("ulimits", ulimits.collect()),
        ("devices", container.devices.iter().map(device).collect()),
        ("security_opt", security(&container.privileges)),
    ] {
        service.put(key, value);
    }
    // `put` would leave out `false`, which here overrides the engine's default.
    service.0.extend(container.init.map(|init| ("init".to_owned(), init.into())));
    service
}

fn duration(ns: u64) -> String {
    swarm_model::duration::exact(Duration::from_nanos(ns))
}

fn duration_if_set(ns: u64) -> Json {
    nonzero(ns).map(duration).into()
}

fn healthcheck(check: &Healthcheck) -> Json {
    keys([
        ("test", json!(check.test)),
        ("retries", nonzero(check.retries).into()),
        ("interval", duration_if_set(check.interval)),
        ("timeout", duration_if_set(check.timeout)),
        ("start_period", duration_if_set(check.start_period)),
        ("start_interval", duration_if_set(check.start_interval)),
    ])
}

fn device(device: &Device) -> String {
    let permissions = if device.cgroup_permissions.is_empty() { "rwm" } else { &device.cgroup_permissions };
    format!("{}:{}:{permissions}", device.path_on_host, device.path_in_container)
}

fn security(privileges: &Privileges) -> Json {
    let options = [
        (privileges.no_new_privileges, "no-new-privileges:true"),
        (privileges.seccomp.mode == SeccompMode::Unconfined, "seccomp:unconfined"),
        (privileges.app_armor.mode == AppArmorMode::Disabled, "apparmor:unconfined"),
        (privileges.selinux.disable, "label:disable"),
    ];
    let selinux = &privileges.selinux;
    let labels = [
        ("user", &selinux.user),
        ("role", &selinux.role),
        ("type", &selinux.kind),
        ("level", &selinux.level),
    ];
    let labels = labels
        .into_iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, value)| format!("label:{name}:{value}"));
    options
        .into_iter()
        .filter(|(is_set, _)| *is_set)
        .map(|(_, option)| option.to_owned())
        .chain(labels)
        .collect()
}

/// `None` for a config that is not mounted, because the engine reads it itself.
fn file_use(
    kind: SecretOrConfigKind,
    name: &str,
    file: &SecretOrConfigTarget,
    references: &mut References<'_>,
) -> Option<Json> {
    if file.name.is_empty() {
        return None;
    }
    let unless_root = |id: &str| (id != "0").then_some(id).into();
    let mode = file.mode.filter(|mode| *mode != SecretOrConfigTarget::DEFAULT_MODE);
    Some(keys([
        ("source", references.file(kind, name).into()),
        ("target", json!(file.name)),
        ("uid", unless_root(&file.uid)),
        ("gid", unless_root(&file.gid)),
        ("mode", mode.map(|mode| format!("{mode:04o}")).into()),
    ]))
}

fn port(port: &Port) -> Json {
    keys([
        ("target", port.target.into()),
        ("published", nonzero(port.published).into()),
        ("host_ip", port.host_ip.map(|ip| format!("{ip}")).into()),
        ("protocol", port.protocol.as_str().into()),
        ("mode", port.mode.map(PublishMode::as_str).into()),
    ])
}

fn route(mut route: HttpRoute, references: &mut References<'_>) -> Json {
    for secret in route.secrets_mut() {
        *secret = references.file(SecretOrConfigKind::Secret, secret);
    }
    route.to_keys().into_iter().collect()
}

/// `labels` are the service's labels without its routes, steps and canaries.
fn deploy(spec: &ServiceSpec, labels: &BTreeMap<String, String>, canaries: u32) -> Json {
    let (mode, replicas) = match spec.mode.resolve() {
        // The default mode is left out.
        Some(ServiceMode::Replicated { replicas }) => ("", Some(replicas)),
        Some(ServiceMode::ReplicatedJob { completions, .. }) => (spec.mode.name(), Some(completions)),
        _ => (spec.mode.name(), None),
    };
    let endpoint_mode = spec.endpoint.mode.filter(|mode| *mode != Discovery::VirtualAddress);
    let resources = &spec.task.resources;
    keys([
        ("mode", mode.into()),
        ("replicas", replicas.into()),
        ("labels", user_labels(labels)),
        ("endpoint_mode", endpoint_mode.map(Discovery::as_str).into()),
        ("update_config", update(&spec.update, canaries)),
        ("rollback_config", update(&spec.rollback, 0)),
        ("restart_policy", restart_policy(&spec.task.restart_policy)),
        ("placement", placement(&spec.task.placement)),
        (
            "resources",
            keys([
                ("limits", amounts(&resources.limits, &[])),
                ("reservations", amounts(&resources.reservations, &spec.task.container.device_requests)),
            ]),
        ),
    ])
}

fn update(config: &UpdateConfig, canaries: u32) -> Json {
    keys([
        ("x-canary", nonzero(canaries).into()),
        ("parallelism", config.parallelism.into()),
        ("failure_action", config.failure_action.map(FailureAction::as_str).into()),
        ("max_failure_ratio", nonzero(config.max_failure_ratio).into()),
        ("order", config.order.map(UpdateOrder::as_str).into()),
        ("delay", duration_if_set(config.delay)),
        ("monitor", duration_if_set(config.monitor)),
    ])
}

fn restart_policy(policy: &RestartPolicy) -> Json {
    let condition = (policy.condition != RestartCondition::default()).then_some(policy.condition);
    keys([
        ("condition", condition.map(RestartCondition::as_str).into()),
        ("max_attempts", nonzero(policy.max_attempts).into()),
        ("delay", policy.delay.map(duration).into()),
        ("window", duration_if_set(policy.window)),
    ])
}

fn placement(placement: &Placement) -> Json {
    keys([
        ("constraints", json!(placement.constraints)),
        ("max_replicas_per_node", nonzero(placement.max_replicas).into()),
        (
            "preferences",
            placement
                .preferences
                .iter()
                .map(|preference| json!({ "spread": preference.spread.descriptor }))
                .collect(),
        ),
    ])
}

fn device_request(request: &DeviceRequest) -> Json {
    keys([
        ("driver", json!(request.driver)),
        ("count", nonzero(request.count).into()),
        ("device_ids", json!(request.device_ids)),
        ("capabilities", json!(request.capabilities.first())),
        ("options", json!(request.options)),
    ])
}

fn amounts(given: &Amounts, devices: &[DeviceRequest]) -> Json {
    let discrete = given.generic.iter().flat_map(|resource| &resource.discrete);
    let generic = discrete.map(
        |resource| json!({ "discrete_resource_spec": { "kind": resource.kind, "value": resource.value } }),
    );
    keys([
        ("cpus", nonzero(given.nano_cpus).map(cpus).into()),
        ("memory", nonzero(given.memory_bytes).map(|bytes| bytes.to_string()).into()),
        ("pids", nonzero(given.pids).into()),
        ("generic_resources", generic.collect()),
        ("devices", devices.iter().map(device_request).collect()),
    ])
}

/// Formats nano-CPUs as a decimal number of CPUs.
fn cpus(nano: u64) -> String {
    let text = format!("{}.{:09}", nano / NANO_CPUS_PER_CPU, nano % NANO_CPUS_PER_CPU);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}
