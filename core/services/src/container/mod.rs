//! Describes the container of a task to the node's engine (`POST /containers/create`).

mod api_socket;
mod config;
mod engine;
mod file_contents;
mod file_mounts;
mod log_limit;
mod mounts;
mod own_name;
mod security;
mod stack_volumes;

pub use config::FieldError;
pub(crate) use config::{container_config, driver_options, find_invalid_env};
pub(crate) use engine::ContainerConfig;
pub use file_contents::{FetchedContents, SecretOrConfigContentsError, file_contents};
pub use log_limit::LogDefaults;
pub use own_name::health_check_calls;
pub(crate) use security::seccomp_profile;
pub use stack_volumes::{ForeignVolume, StackVolume};

use crate::engine_run::{ENGINE_RUN_LABEL, EngineRun};
use crate::placeholders::{Placeholders, TaskValues};
use alloc::borrow::ToOwned;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::{Ipv4Addr, Ipv6Addr};
use engine::{EndpointConfig, PortBinding};
use serde_json::{Value, json};
use swarm_model::{AssignedTask, NetworkId, NodeId, ONE_OFF_LABEL, Platform, ServicePort, is_derived_job};
use swarm_spec::{EngineTooOld, Field, Mount, ParseError, Style, TaskTemplate};

/// The node that runs the task.
#[derive(Debug, Clone)]
pub struct Host {
    pub id: NodeId,
    pub hostname: String,
    pub platform: Platform,
    /// swarmd's Docker API socket. A container that mounts the engine's socket gets this one, because it would
    /// see only one node otherwise. Empty if there is none.
    pub docker_socket: String,
    /// The read-only Docker API socket.
    pub read_socket: String,
    pub engine_run: EngineRun,
    /// The version of the engine's API, as in `(1, 41)`.
    pub api_version: (u32, u32),
    /// `None` if they are unknown.
    pub log_defaults: Option<LogDefaults>,
}

/// One of the engine's networks, with the addresses that the task has there.
#[derive(Debug, Clone)]
pub struct ContainerNetwork {
    pub id: NetworkId,
    /// The network's ID or name in the engine.
    pub network: String,
    pub ipv4: Option<Ipv4Addr>,
    pub ipv6: Option<Ipv6Addr>,
    /// The task's names that have a virtual IP there, each with the task's own address.
    pub own_names: Vec<(String, Ipv4Addr)>,
}

/// A secret, a config or project files.
#[derive(Debug, Clone)]
pub struct ContainerFile {
    /// The path on the host.
    pub source: String,
    /// The absolute path in the container.
    pub target: String,
    /// Set if the engine must give it an SELinux label.
    pub relabel: Option<Relabel>,
    /// True if it takes the place of the bind mount at `target`.
    pub is_copy: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Relabel {
    /// With this container's own label, so that no other container can read it.
    Private,
    Shared,
}

#[derive(Debug, Clone, PartialEq)]
pub struct ContainerRequest {
    pub name: String,
    pub body: Value,
    /// The create request takes only one network. The container must be connected to these others before it starts.
    pub more_networks: Vec<(String, Value)>,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    #[error("invalid task template: {0}")]
    Template(#[from] ParseError),
    #[error("invalid {path}: expected {expected}")]
    Mount { path: String, expected: &'static str },
    #[error(transparent)]
    Expand(#[from] FieldError),
    #[error("invalid ContainerSpec.{0}: expected NAME=VALUE without NUL bytes")]
    Env(String),
    #[error("the Docker engine cannot give {0:?} an SELinux label; use a path without a colon")]
    CannotLabel(String),
    #[error(transparent)]
    Engine(#[from] EngineTooOld),
}

/// `web.1.4tk0qf1n8p0i5x5zvnz4y6v8r`, as in Docker Swarm. Global services have the node ID in place of the slot.
pub fn task_name(task: &AssignedTask, node: NodeId) -> String {
    match shown_slot(task) {
        0 => format!("{}.{node}.{}", task.service_name, task.id),
        slot => format!("{}.{slot}.{}", task.service_name, task.id),
    }
}

/// Docker numbers the tasks of jobs from 0.
fn shown_slot(task: &AssignedTask) -> u32 {
    if task.is_job { task.slot.saturating_sub(1) } else { task.slot }
}

/// `networks` are the task's cluster networks, and `files` its secrets, configs and project files.
pub fn container_request(
    task: &AssignedTask,
    host: &Host,
    networks: &[ContainerNetwork],
    files: &[ContainerFile],
) -> Result<ContainerRequest, RequestError> {
    let template = TaskTemplate::parse(&task.template)?.with_defaults();
    check_mounts(&template)?;
    template.check_engine(host.api_version)?;
    let name = task_name(task, host.id);
    let mut config = container_config(&template, &placeholders(task, host))?;
    if let Some(field) = find_invalid_env(&config.env) {
        return Err(RequestError::Env(field));
    }
    config.labels.extend(task_labels(task, host, &name));
    config.host.extra_hosts.extend(own_name::own_hosts(&template.container, networks));
    if let Some(defaults) = host.log_defaults.as_ref().filter(|_| task.has_safe_defaults) {
        log_limit::limit(&mut config.host.log, defaults);
    }
    api_socket::mount(&mut config.host.mounts, &task.service_labels, host);
    file_mounts::add_file_mounts(&mut config.host, files)?;
    mounts::use_older_forms(&mut config.host, host.api_version);
    publish(&task.host_ports, &mut config);
    let mut endpoints =
        networks.iter().map(|network| (network.network.clone(), endpoint(network, task, &template)));
    // The create request takes one network, which must match the network mode. If the template has set a built-in network as the
    // mode, all cluster networks are connected later.
    if config.host.network_mode.is_empty() {
        if let Some((network, first)) = endpoints.next() {
            config.host.network_mode.clone_from(&network);
            config.networking.endpoints.insert(network, first);
        } else {
            config.host.network_mode = "bridge".to_owned();
        }
    }
    Ok(ContainerRequest {
        name,
        body: config.write(Style::Minimal),
        more_networks: endpoints
            .map(|(network, endpoint)| (network, endpoint.write(Style::Minimal)))
            .collect(),
    })
}

/// Each mount of the task as given, and with its placeholders expanded.
pub(crate) fn expanded_mounts(task: &AssignedTask, host: &Host) -> Result<Vec<(Mount, Mount)>, RequestError> {
    let template = TaskTemplate::parse(&task.template)?.with_defaults();
    let expanded = container_config(&template, &placeholders(task, host))?.host.mounts;
    Ok(template.container.mounts.into_iter().zip(expanded).collect())
}

fn placeholders<'t>(task: &'t AssignedTask, host: &Host) -> Placeholders<'t> {
    let values = TaskValues {
        service_id: task.service.to_string(),
        service_name: task.service_name.to_string(),
        node_id: host.id.to_string(),
        hostname: host.hostname.clone(),
        os: host.platform.os.clone(),
        architecture: host.platform.architecture.clone(),
        task_id: task.id.to_string(),
        task_name: task_name(task, host.id),
        slot: if task.slot == 0 { host.id.to_string() } else { shown_slot(task).to_string() },
    };
    Placeholders::of_task(values, &task.service_labels)
}

/// A stored spec can have a malformed mount. Ignoring the field could make the mount writable, or lose the data.
fn check_mounts(template: &TaskTemplate) -> Result<(), RequestError> {
    let mut unparsed = Vec::new();
    template.collect_unparsed("", &mut unparsed);
    for (path, field) in unparsed {
        if path.starts_with("ContainerSpec.Mounts")
            && let Some(expected) = field.expected
        {
            return Err(RequestError::Mount { path, expected });
        }
    }
    Ok(())
}

fn task_labels(task: &AssignedTask, host: &Host, name: &str) -> BTreeMap<String, String> {
    let labels = [
        ("node.id", host.id.to_string()),
        ("service.id", task.service.to_string()),
        ("service.name", task.service_name.to_string()),
        ("task", String::new()),
        ("task.id", task.id.to_string()),
        ("task.name", name.to_owned()),
    ];
    let mut labels =
        BTreeMap::from(labels.map(|(label, value)| (format!("com.docker.swarm.{label}"), value)));
    labels.insert(ENGINE_RUN_LABEL.to_owned(), host.engine_run.label());
    // The container outlives its task, and its anonymous volumes must not outlive the container.
    labels.extend(is_derived_job(&task.service_labels).then(|| (ONE_OFF_LABEL.to_owned(), String::new())));
    labels
}

/// Publishes ports on this host only.
fn publish(ports: &[ServicePort], config: &mut ContainerConfig) {
    for port in ports {
        let inside = format!("{}/{}", port.target, port.protocol);
        // Without a published port, the engine chooses one.
        let host_port = Some(port.published.map(|port| port.to_string()).unwrap_or_default());
        config.exposed_ports.insert(inside.clone(), json!({}));
        let bindings = config.host.port_bindings.entry(inside).or_default();
        bindings.push(PortBinding { host_ip: port.ip, host_port, ..PortBinding::default() });
    }
}

fn endpoint(network: &ContainerNetwork, task: &AssignedTask, template: &TaskTemplate) -> EndpointConfig {
    let mut endpoint = EndpointConfig::default();
    endpoint.ipam.ipv4 = network.ipv4.map(|ip| ip.to_string());
    endpoint.ipam.ipv6 = network.ipv6.map(|ip| ip.to_string());
    let attachment = template.networks.iter().find(|attachment| attachment.target == network.id.as_str());
    endpoint.driver_opts = attachment.map(driver_options).unwrap_or_default();
    // The cluster has no endpoints on a macvlan network, so the engine resolves the names there.
    if task.macvlans.iter().any(|macvlan| macvlan.id == network.id) {
        endpoint.aliases.push(task.service_name.to_string());
        endpoint
            .aliases
            .extend(attachment.into_iter().flat_map(|attachment| attachment.aliases.iter().cloned()));
    }
    endpoint
}

#[cfg(test)]
pub(crate) mod tests;
