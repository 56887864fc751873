//! Reads the section `deploy` of a service: how many tasks it has, where they run, and how they are updated.

use crate::fields::{Fields, Findings};
use crate::values;
use crate::yaml::Node;
use alloc::format;
use alloc::string::String;
use swarm_model::ServiceMode;
use swarm_spec::{
    ALL_GPUS, Amounts, DiscreteResource, GenericResource, Placement, Preference, Resources, RestartCondition,
    RestartPolicy, ServiceSpec, UpdateConfig,
};

const DURATION: &str = "a duration, as 10s or 1m30s";

/// Sets the fields of `spec` that `deploy` describes. `service`: all fields of the service, because older files have replicas, restarts and
/// limits outside `deploy`.
pub fn read(service: &Fields<'_>, spec: &mut ServiceSpec) {
    let findings = service.findings;
    let scale = number(service, "scale");
    if let Some(policy) = service.text("restart").and_then(|text| older_restart(&text)) {
        spec.task.restart_policy = policy;
        spec.task.show(&["RestartPolicy"]);
    }
    service.accept("mem_reservation");
    spec.task.resources.limits = amounts(service, ["cpus", "mem_limit", "pids_limit"]);
    let Some(node) = service.take("deploy") else {
        spec.mode = ServiceMode::Replicated { replicas: scale.unwrap_or(1) }.into();
        return;
    };
    let fields = Fields::new(node, "deploy", findings);
    spec.mode = mode(&fields, number(&fields, "replicas").or(scale).unwrap_or(1)).into();
    spec.labels = fields.labels("labels");
    spec.endpoint.mode = fields.keyword("endpoint_mode", "vip or dnsrr");
    spec.update = fields.take("update_config").map(|node| update_config(node, findings)).unwrap_or_default();
    spec.rollback =
        fields.take("rollback_config").map(|node| update_config(node, findings)).unwrap_or_default();
    if let Some(node) = fields.take("restart_policy") {
        spec.task.restart_policy = restart_policy(node, findings);
        spec.task.show(&["RestartPolicy"]);
    }
    if spec.labels.contains_key("swarm.schedule") {
        let at = fields.take("labels").map_or(fields.at, |labels| labels.at);
        let reason = "jobs have no schedule; let a timer run `swarmctl service update --force`";
        findings.note(at, format!("the label swarm.schedule has no effect: {reason}"));
    }
    spec.task.placement = fields.take("placement").map(|node| placement(node, findings)).unwrap_or_default();
    if let Some(node) = fields.take("resources") {
        read_resources(node, findings, &mut spec.task.resources);
    }
    fields.finish();
}

fn number<T: core::str::FromStr>(fields: &Fields<'_>, key: &'static str) -> Option<T> {
    fields.read(key, "a number", |text| text.parse().ok())
}

fn mode(fields: &Fields<'_>, replicas: u32) -> ServiceMode {
    match fields.text("mode").unwrap_or_default().as_str() {
        "" | "replicated" => ServiceMode::Replicated { replicas },
        "global" => ServiceMode::Global,
        "replicated-job" => ServiceMode::ReplicatedJob { concurrent: replicas, completions: replicas },
        "global-job" => ServiceMode::GlobalJob,
        _ => {
            fields.findings.error(fields.at, "mode must be replicated, global, replicated-job or global-job");
            ServiceMode::Replicated { replicas }
        }
    }
}

/// Converts `restart:`, which older files set as for a single container.
fn older_restart(restart: &str) -> Option<RestartPolicy> {
    let (name, attempts) = restart.split_once(':').unwrap_or((restart, ""));
    let (condition, max_attempts) = match name {
        "always" | "unless-stopped" => (RestartCondition::Any, 0),
        "on-failure" => (RestartCondition::OnFailure, attempts.parse().unwrap_or_default()),
        _ => return None,
    };
    Some(RestartPolicy { condition, max_attempts, ..RestartPolicy::showing(&["Condition"]) })
}

/// Limits under `deploy` replace those outside of it.
fn read_resources(node: &Node, findings: &Findings, resources: &mut Resources) {
    let fields = Fields::new(node, "resources", findings);
    for (key, target) in [("limits", &mut resources.limits), ("reservations", &mut resources.reservations)] {
        let given = fields.take(key).map(|node| amounts_with_devices(node, findings));
        if let Some(given) = given.filter(|given| *given != Amounts::default()) {
            *target = given;
        }
    }
    fields.finish();
}

fn amounts(fields: &Fields<'_>, [cpus, memory, pids]: [&'static str; 3]) -> Amounts {
    Amounts {
        nano_cpus: fields.read(cpus, "a number of processors", values::cpus).unwrap_or_default(),
        memory_bytes: fields.read(memory, "a size, as 64M", values::bytes).unwrap_or_default(),
        pids: number(fields, pids).unwrap_or_default(),
        ..Amounts::default()
    }
}

fn amounts_with_devices(node: &Node, findings: &Findings) -> Amounts {
    let fields = Fields::new(node, "deploy.resources.limits", findings);
    let mut amounts = amounts(&fields, ["cpus", "memory", "pids"]);
    amounts
        .generic
        .extend(fields.items("generic_resources").iter().filter_map(|node| generic_resource(node, findings)));
    amounts.generic.extend(fields.items("devices").iter().filter_map(|node| gpus(node, findings)));
    fields.finish();
    amounts
}

fn discrete(kind: String, value: i64) -> GenericResource {
    let discrete = Some(DiscreteResource { kind, value, ..DiscreteResource::showing(&["Kind", "Value"]) });
    GenericResource { discrete, ..GenericResource::default() }
}

fn generic_resource(node: &Node, findings: &Findings) -> Option<GenericResource> {
    let fields = Fields::new(node, "generic_resources", findings);
    let spec = fields.take("discrete_resource_spec");
    fields.finish();
    let fields = Fields::new(spec?, "discrete_resource_spec", findings);
    let (kind, value) = (fields.text("kind"), number(&fields, "value"));
    fields.finish();
    Some(discrete(kind?, value?))
}

/// Newer files reserve GPUs as devices with the capability `gpu`.
fn gpus(node: &Node, findings: &Findings) -> Option<GenericResource> {
    let fields = Fields::new(node, "devices", findings);
    let capabilities = fields.texts("capabilities");
    let count = fields.read("count", "a number, or all", |text| match text {
        "all" => Some(ALL_GPUS),
        text => text.parse::<i64>().ok(),
    });
    for key in ["driver", "device_ids", "options"] {
        fields.accept(key);
    }
    fields.finish();
    if !capabilities.iter().any(|capability| capability == "gpu") {
        findings.note(node.at, "devices have no effect: only those with the capability gpu can be reserved");
        return None;
    }
    Some(discrete("gpu".into(), count.unwrap_or(1)))
}

fn update_config(node: &Node, findings: &Findings) -> UpdateConfig {
    let fields = Fields::new(node, "update_config", findings);
    let duration = |key| fields.read(key, DURATION, values::duration).unwrap_or_default();
    let ratio = |text: &str| text.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
    let config = UpdateConfig {
        parallelism: Some(number(&fields, "parallelism").unwrap_or(1)),
        delay: duration("delay"),
        monitor: duration("monitor"),
        failure_action: fields.keyword("failure_action", "pause, continue or rollback"),
        max_failure_ratio: fields
            .read("max_failure_ratio", "a number from 0 to 1", ratio)
            .unwrap_or_default(),
        order: fields.keyword("order", "stop-first or start-first"),
        ..UpdateConfig::showing(&["MaxFailureRatio", "Order"])
    };
    fields.finish();
    config
}

fn restart_policy(node: &Node, findings: &Findings) -> RestartPolicy {
    let fields = Fields::new(node, "restart_policy", findings);
    let mut policy = RestartPolicy {
        condition: fields.keyword("condition", "none, on-failure or any").unwrap_or_default(),
        delay: fields.read("delay", DURATION, values::duration),
        window: fields.read("window", DURATION, values::duration).unwrap_or_default(),
        max_attempts: number(&fields, "max_attempts").unwrap_or_default(),
        ..RestartPolicy::default()
    };
    // Docker's client also sends these values if they are the defaults.
    for (key, name) in [("condition", "Condition"), ("window", "Window"), ("max_attempts", "MaxAttempts")] {
        if fields.take(key).is_some() {
            policy.show(&[name]);
        }
    }
    fields.finish();
    policy
}

fn placement(node: &Node, findings: &Findings) -> Placement {
    let fields = Fields::new(node, "placement", findings);
    let preference = |node: &Node| {
        let fields = Fields::new(node, "preferences", findings);
        let descriptor = fields.text("spread");
        fields.finish();
        let mut preference = Preference::default();
        preference.spread.descriptor = descriptor?;
        Some(preference)
    };
    let placement = Placement {
        constraints: fields.texts("constraints"),
        preferences: fields.items("preferences").iter().filter_map(preference).collect(),
        max_replicas: number(&fields, "max_replicas_per_node").unwrap_or_default(),
        ..Placement::default()
    };
    fields.finish();
    placement
}
