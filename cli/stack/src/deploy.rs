//! Reads the section `deploy` of a service: how many tasks it has, where they run, and how they are updated.

use crate::fields::Fields;
use crate::yaml::{Node, Value};
use crate::{gates, keys, resources};
use swarm_model::ServiceMode;
use swarm_spec::{
    Placement, Platform, Preference, RestartCondition, RestartPolicy, ServiceSpec, UpdateConfig,
};

/// Sets the fields of `spec` that `deploy` describes. It takes the fields of the whole `service`, because Compose also has
/// replicas, restarts and limits outside `deploy`.
pub fn read(service: &Fields<'_>, spec: &mut ServiceSpec) {
    let empty = Node::new(service.at, Value::Null);
    let fields = Fields::new(service.take("deploy").unwrap_or(&empty), &keys::DEPLOY, service.findings);
    spec.mode = mode(service, &fields).into();
    spec.labels = fields.labels("labels");
    spec.endpoint.mode = fields.keyword("endpoint_mode", "vip or dnsrr");
    let with_canaries = |update: &Fields<'_>| {
        gates::read_canaries(update, &mut spec.labels);
        update_config(update)
    };
    spec.update = fields.nested("update_config", &keys::UPDATE, with_canaries).unwrap_or_default();
    spec.rollback = fields.nested("rollback_config", &keys::ROLLBACK, update_config).unwrap_or_default();
    let task = &mut spec.task;
    if let Some(policy) = restart(service, &fields) {
        task.restart_policy = policy;
        task.show(&["RestartPolicy"]);
    }
    task.placement = fields.nested("placement", &keys::PLACEMENT, placement).unwrap_or_default();
    task.placement.platforms.extend(platform(service));
    fields.nested("resources", &keys::RESOURCES, |fields| resources::read_deploy(fields, task));
    resources::read_service(service, task);
    fields.finish();
}

fn mode(service: &Fields<'_>, deploy: &Fields<'_>) -> ServiceMode {
    let (deploy_replicas, scale) = (deploy.number("replicas"), service.number("scale"));
    if deploy_replicas.is_some() && deploy_replicas != scale {
        service.ignore("scale", "`deploy.replicas` takes precedence");
    }
    let replicas = deploy_replicas.or(scale).unwrap_or(1);
    let mode = deploy.read("mode", "replicated, global, replicated-job or global-job", |text| match text {
        "" | "replicated" => Some(ServiceMode::Replicated { replicas }),
        "global" => Some(ServiceMode::Global),
        "replicated-job" => Some(ServiceMode::ReplicatedJob { concurrent: replicas, completions: replicas }),
        "global-job" => Some(ServiceMode::GlobalJob),
        _ => None,
    });
    if matches!(mode, Some(ServiceMode::Global | ServiceMode::GlobalJob)) {
        let why = "a global service has one task on each node";
        deploy.ignore("replicas", why);
        service.ignore("scale", why);
    }
    mode.unwrap_or(ServiceMode::Replicated { replicas })
}

/// `None` if the file says nothing about restarts.
fn restart(service: &Fields<'_>, deploy: &Fields<'_>) -> Option<RestartPolicy> {
    let expected = "\"no\", always, unless-stopped, on-failure or on-failure:ATTEMPTS";
    // An empty text is valid, and sets no policy.
    let parse = |text: &str| if text.is_empty() { Some(None) } else { short_restart(text).map(Some) };
    let short = service.read("restart", expected, parse).flatten();
    let long = deploy.nested("restart_policy", &keys::RESTART_POLICY, restart_policy);
    if let (Some(short), Some(long)) = (&short, &long) {
        let has_other_limit = short.max_attempts != 0 && short.max_attempts != long.max_attempts;
        if short.condition != long.condition || has_other_limit {
            service.ignore("restart", "`deploy.restart_policy` takes precedence");
        }
    }
    long.or(short)
}

/// Parses `CONDITION` or `on-failure:ATTEMPTS`.
fn short_restart(text: &str) -> Option<RestartPolicy> {
    let (condition, max_attempts) = match text.split_once(':') {
        Some(("on-failure", attempts)) => (RestartCondition::OnFailure, attempts.trim().parse().ok()?),
        _ => (condition(text)?, 0),
    };
    Some(RestartPolicy { condition, max_attempts, ..RestartPolicy::showing(&["Condition"]) })
}

/// Compose accepts both container and service restart policy names in either key.
fn condition(text: &str) -> Option<RestartCondition> {
    match text {
        // Tools for YAML 1.1 rewrite `no` as `false`.
        "no" | "none" | "false" => Some(RestartCondition::None),
        "on-failure" => Some(RestartCondition::OnFailure),
        "" | "any" | "always" | "unless-stopped" => Some(RestartCondition::Any),
        _ => None,
    }
}

fn restart_policy(fields: &Fields<'_>) -> RestartPolicy {
    let mut policy = RestartPolicy {
        condition: fields.read("condition", "none, on-failure or any", condition).unwrap_or_default(),
        delay: fields.duration("delay"),
        window: fields.duration("window").unwrap_or_default(),
        max_attempts: fields.number("max_attempts").unwrap_or_default(),
        ..RestartPolicy::default()
    };
    // Docker's client sends each of these values that the file sets, even if it is the default.
    for (key, name) in [("condition", "Condition"), ("window", "Window"), ("max_attempts", "MaxAttempts")] {
        if fields.peek(key).is_some() {
            policy.show(&[name]);
        }
    }
    policy
}

fn update_config(fields: &Fields<'_>) -> UpdateConfig {
    let ratio = |text: &str| text.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
    UpdateConfig {
        parallelism: Some(fields.number("parallelism").unwrap_or(1)),
        delay: fields.duration("delay").unwrap_or_default(),
        monitor: fields.duration("monitor").unwrap_or_default(),
        failure_action: fields.keyword("failure_action", "pause, continue or rollback"),
        max_failure_ratio: fields
            .read("max_failure_ratio", "a number from 0 to 1", ratio)
            .unwrap_or_default(),
        order: fields.keyword("order", "stop-first or start-first"),
        ..UpdateConfig::showing(&["MaxFailureRatio", "Order"])
    }
}

fn placement(fields: &Fields<'_>) -> Placement {
    let preference = |node: &Node| {
        let mut preference = Preference::default();
        preference.spread.descriptor =
            Fields::read_all(node, &keys::PREFERENCE, fields.findings, |entry| entry.text("spread"))?;
        Some(preference)
    };
    Placement {
        constraints: fields.texts("constraints"),
        preferences: fields.items("preferences").iter().filter_map(preference).collect(),
        max_replicas: fields.number("max_replicas_per_node").unwrap_or_default(),
        ..Placement::default()
    }
}

/// `OS[/ARCHITECTURE[/VARIANT]]`, or an architecture alone.
fn platform(service: &Fields<'_>) -> Option<Platform> {
    let text = service.text("platform")?.trim().to_ascii_lowercase();
    let mut parts = text.splitn(3, '/');
    let first = parts.next().unwrap_or_default();
    let second = parts.next().unwrap_or_default();
    let variant = parts.next().unwrap_or_default();
    let is_single_word = second.is_empty() && variant.is_empty();
    if is_single_word && first.is_empty() {
        return None;
    }
    let is_architecture_alone = is_single_word && !matches!(first, "linux" | "windows");
    let (os, architecture) = if is_architecture_alone { ("linux", first) } else { (first, second) };
    // Every arm64 CPU is v8.
    let is_variant_implied = matches!((architecture, variant), (_, "") | ("arm64" | "aarch64", "v8"));
    if !is_variant_implied {
        let why = "nodes are chosen by operating system and architecture";
        service
            .findings
            .note(service.peek("platform")?.at, format!("the platform variant has no effect: {why}"));
    }
    Some(Platform { os: os.to_owned(), architecture: architecture.to_owned(), ..Platform::default() })
}
