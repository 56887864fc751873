//! The allow-list for the specs of a deployer's services, networks, secrets and configs.
//!
//! Structs are destructured without `..`, so a new field does not compile until it is classified. `TaskTemplate::host_access` does
//! the same for the task template.

use crate::violation::{Violation, excerpt};
use crate::volumes;
use alloc::boxed::Box;
use alloc::string::ToString;
use alloc::vec::Vec;
use swarm_model::{
    BACKUP_LABEL_PREFIX, Driver, Grants, HttpRoute, IpamConfig, Labels, Network, NetworkSpec, PortRange,
    PublishMode, ROUTE_LABEL_PREFIX, STACK_LABEL, Service, StoredSpec,
};
use swarm_services::parse_stored;
use swarm_spec::{
    EndpointSpec, Field, HookStep, Mode, Port, SecretOrConfigDocument, ServiceSpec, UpdateConfig, hook_steps,
};
use swarm_state::State;

/// swarmd acts on labels with these prefixes, such as `swarm.socket` and `swarm.publish`.
const RESERVED_LABEL_PREFIXES: [&str; 2] = ["swarm.", "com.docker.swarm."];
const ALLOWED_LABELS: [&str; 14] = [
    "swarm.allow-from",
    "swarm.allow-from.mode",
    "swarm.canary",
    "swarm.keep-client-ip",
    "swarm.pre-start",
    "swarm.prefer-local",
    "swarm.leave-volumes",
    "swarm.schedule",
    "swarm.schedule.timeout",
    "swarm.schedule.timezone",
    "swarm.share-volumes",
    swarm_model::REGRESSION_CHECK_LABEL,
    swarm_model::RESCHEDULE_AFTER_LABEL,
    swarm_services::PROJECT_VOLUME_LABEL,
];
const ALLOWED_NETWORK_OPTIONS: [&str; 3] = ["encrypted", "mtu", "vip"];

/// Accepts references to networks, secrets and configs that no longer exist, because an earlier version can have them.
pub fn check_service(state: &State, grants: &Grants, stored: &StoredSpec) -> Result<(), Violation> {
    let spec = parse_stored(stored);
    check_fields_known(&spec)?;
    let ServiceSpec {
        // Checked when the service is created. It cannot change.
        name: _,
        labels,
        task,
        mode: Mode { replicated: _, global: _, replicated_job: _, global_job: _, extra: _ },
        update:
            UpdateConfig {
                parallelism: _,
                delay: _,
                failure_action: _,
                monitor: _,
                max_failure_ratio: _,
                order: _,
                extra: _,
            },
        rollback: _,
        // These take effect only through `stored.networks`.
        legacy_networks: _,
        endpoint: EndpointSpec { ports, mode: _, extra: _ },
        extra: _,
    } = &spec;
    // An invalid label runs no step. The cluster images of steps are in `stored.images`, like those of the task.
    let steps = hook_steps(labels).unwrap_or_default();
    if let Some(access) =
        task.host_access().pop_first().or_else(|| steps.iter().find_map(HookStep::host_access))
    {
        return Err(Violation::HostAccess(access));
    }
    check_object_labels(grants, labels)?;
    check_labels(grants, &task.container.labels)?;
    ports.iter().try_for_each(|port| check_port(grants, port))?;
    stored.routes.iter().try_for_each(|route| check_route(state, grants, route))?;
    for mount in &task.container.mounts {
        check_labels(grants, &mount.volume.labels)?;
        volumes::check_mount(state, grants, &stored.name, mount)?;
    }
    // All containers on the default bridge reach each other, and a task without networks is put there.
    let is_on = |network: &str| task.networks.iter().any(|attachment| attachment.target == network);
    if is_on("bridge") || (stored.networks.is_empty() && !is_on("none")) {
        return Err(Violation::DefaultBridge);
    }
    check_attachments(state, grants, stored)
}

/// Whoever changes or enters a container gets its rights. So a deployer controls only what it could have deployed itself.
pub fn check_deployed(
    state: &State,
    grants: &Grants,
    service: &Service,
    spec: &StoredSpec,
) -> Result<(), Violation> {
    if !grants.owns(&service.stack) {
        return Err(Violation::outside("service", service.id));
    }
    check_service(state, grants, spec)
        .map_err(|cause| Violation::AdminService { service: spec.name.clone(), cause: Box::new(cause) })
}

pub fn may_join(grants: &Grants, network: &Network) -> bool {
    grants.owns(&network.stack) || grants.networks.contains(network.name())
}

fn check_attachments(state: &State, grants: &Grants, spec: &StoredSpec) -> Result<(), Violation> {
    let mut networks = spec.networks.iter().filter_map(|attachment| state.network(&attachment.network));
    if let Some(network) = networks.find(|network| !may_join(grants, network)) {
        return Err(Violation::Network(network.id.to_string()));
    }
    match spec.files.iter().find(|used| state.file(&used.file).is_some_and(|file| !grants.owns(&file.stack)))
    {
        Some(used) => Err(Violation::outside(used.kind.as_str(), used.file)),
        None => Ok(()),
    }
}

fn check_port(grants: &Grants, port: &Port) -> Result<(), Violation> {
    let Port { published, mode, name: _, protocol: _, target: _, host_ip: _, extra: _ } = port;
    let needed = match (*published, mode) {
        (0, Some(PublishMode::Host)) => return Err(Violation::AnyHostPort),
        (0, Some(PublishMode::Ingress) | None) => PortRange::CHOSEN,
        (number, _) => PortRange { first: number, last: number },
    };
    if grants.ports.iter().any(|granted| granted.covers(needed)) {
        Ok(())
    } else {
        Err(Violation::Port(needed))
    }
}

pub fn check_route(state: &State, grants: &Grants, route: &HttpRoute) -> Result<(), Violation> {
    let HttpRoute { host, path: _, scheme: _, action: _, certificate: _, basic_auth: _ } = route;
    if !grants.hosts.iter().any(|granted| granted.grants(host)) {
        return Err(Violation::Host(host.clone()));
    }
    match state.route_secrets(route).find(|secret| !grants.owns(&secret.stack)) {
        Some(secret) => Err(Violation::outside("secret", &secret.name)),
        None => Ok(()),
    }
}

pub fn check_network(grants: &Grants, spec: &NetworkSpec) -> Result<(), Violation> {
    let NetworkSpec {
        driver,
        vni,
        ipam,
        options,
        labels,
        name: _,
        attachable: _,
        internal: _,
        ipv6: _,
        encrypted: _,
        mtu: _,
        // Requires another driver.
        config_from: _,
    } = spec;
    // A chosen subnet could capture the traffic of a proxy on the network to any address, or use up the address pools.
    let settings = [
        (*driver != Driver::Overlay, "the driver"),
        (vni.is_some(), "the VNI"),
        (ipam.iter().any(|config| *config != IpamConfig::default()) || ipam.len() > 1, "the subnets"),
        (options.keys().any(|key| !ALLOWED_NETWORK_OPTIONS.contains(&key.as_str())), "these options"),
    ];
    match settings.into_iter().find(|(is_chosen, _)| *is_chosen) {
        Some((_, setting)) => Err(Violation::NetworkSetting(setting)),
        None => check_object_labels(grants, labels),
    }
}

pub fn check_secret_or_config(grants: &Grants, document: &str) -> Result<(), Violation> {
    let document = SecretOrConfigDocument::parse(document).unwrap_or_default();
    check_fields_known(&document)?;
    // Drivers are rejected for every caller, and a template can read only the secrets and configs of its own task.
    let SecretOrConfigDocument { labels, name: _, data: _, driver: _, templating: _, extra: _ } = &document;
    check_object_labels(grants, labels)
}

/// A later release could give an unknown field a meaning.
fn check_fields_known(document: &impl Field) -> Result<(), Violation> {
    let mut unparsed = Vec::new();
    document.collect_unparsed("", &mut unparsed);
    unparsed.first().map_or(Ok(()), |(path, _)| Err(Violation::UnknownField(excerpt(path))))
}

fn check_object_labels(grants: &Grants, labels: &Labels) -> Result<(), Violation> {
    if !labels.contains_key(STACK_LABEL) {
        return Err(Violation::StackLabel(grants.stack.clone()));
    }
    check_labels(grants, labels)
}

fn check_labels(grants: &Grants, labels: &Labels) -> Result<(), Violation> {
    if labels.get(STACK_LABEL).is_some_and(|stack| *stack != grants.stack) {
        return Err(Violation::StackLabel(grants.stack.clone()));
    }
    let is_reserved = |key: &str| RESERVED_LABEL_PREFIXES.iter().any(|prefix| key.starts_with(prefix));
    // A backup pauses every writer, and those of a granted volume may belong to other stacks.
    let is_own_backup = |key: &str| {
        key.strip_prefix(BACKUP_LABEL_PREFIX).is_some_and(|volume| !grants.volumes.contains(volume))
    };
    let is_allowed = |key: &str| {
        ALLOWED_LABELS.contains(&key) || key.starts_with(ROUTE_LABEL_PREFIX) || is_own_backup(key)
    };
    match labels.keys().find(|key| is_reserved(key) && !is_allowed(key)) {
        Some(key) => Err(Violation::Label(excerpt(key))),
        None => Ok(()),
    }
}
