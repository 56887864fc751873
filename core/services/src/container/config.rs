//! Converts a task template to the part of a container that is the same on every node, apart from placeholders.

use super::engine::{ContainerConfig, HostConfig, LogConfig};
use super::security::security_options;
use crate::expand::ExpandError;
use crate::local_image::engine_image_name;
use crate::placeholders::Placeholders;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use swarm_spec::{
    DeviceRequest, INTERFACE_SYSCTLS, Mount, MountType, NetworkAttachment, Resources, TaskTemplate,
    is_built_in_network,
};

/// The longest text before the `=` of an environment entry that errors show as its name.
const MAX_VARIABLE_NAME: usize = 64;

/// A field of a container that cannot be expanded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("ContainerSpec.{field}: {error}")]
pub struct FieldError {
    field: String,
    error: ExpandError,
}

/// `template` has its defaults filled in.
pub fn container_config(
    template: &TaskTemplate,
    placeholders: &Placeholders<'_>,
) -> Result<ContainerConfig, FieldError> {
    let spec = &template.container;
    let mounts = spec.mounts.iter().enumerate().map(|(index, mount)| {
        expand_mount(mount, placeholders)
            .map_err(|(part, error)| FieldError { field: format!("Mounts[{index}].{part}"), error })
    });
    let in_hostname = |error| FieldError { field: "Hostname".into(), error };
    Ok(ContainerConfig {
        image: engine_image_name(&spec.image),
        labels: spec.labels.clone(),
        entrypoint: entrypoint(&spec.command),
        cmd: spec.args.clone(),
        env: expand_env(&spec.env, placeholders)?,
        hostname: placeholders.expand(&spec.hostname).map_err(in_hostname)?,
        user: spec.user.clone(),
        working_dir: spec.dir.clone(),
        tty: spec.tty,
        open_stdin: spec.open_stdin,
        stop_signal: spec.stop_signal.clone(),
        stop_timeout: spec.stop_grace_period.map(|ns| ns.div_ceil(1_000_000_000)),
        healthcheck: spec.healthcheck.clone(),
        host: HostConfig { mounts: mounts.collect::<Result<_, _>>()?, ..host_config(template) },
        ..ContainerConfig::default()
    })
}

/// A spec cannot tell an empty list from a missing one, so `[""]` clears the entrypoint. Sent as it is, it would clear the image's command too.
fn entrypoint(command: &[String]) -> Option<Vec<String>> {
    match command {
        [] => None,
        [only] if only.is_empty() => Some(Vec::new()),
        _ => Some(command.to_vec()),
    }
}

pub fn driver_options(attachment: &NetworkAttachment) -> BTreeMap<String, String> {
    let sysctls = attachment.driver_opts.get_key_value(INTERFACE_SYSCTLS);
    sysctls.map(|(key, value)| (key.clone(), value.clone())).into_iter().collect()
}

fn host_config(template: &TaskTemplate) -> HostConfig {
    let TaskTemplate { container: spec, resources, log_driver, networks, .. } = template;
    let built_in = networks.iter().find(|attachment| is_built_in_network(&attachment.target));
    HostConfig {
        nano_cpus: resources.limits.nano_cpus,
        memory: resources.limits.memory_bytes,
        memory_reservation: resources.reservations.memory_bytes,
        memory_swap: memory_and_swap(resources),
        memory_swappiness: resources.memory_swappiness.filter(|percent| (0..=100).contains(percent)),
        pids_limit: resources.limits.pids,
        oom_score_adj: spec.oom_score_adj,
        ulimits: spec.ulimits.clone(),
        sysctls: spec.sysctls.clone(),
        init: spec.init,
        readonly_rootfs: spec.read_only,
        group_add: spec.groups.clone(),
        cap_add: spec.capability_add.clone(),
        cap_drop: spec.capability_drop.clone(),
        security_opt: security_options(&spec.privileges),
        privileged: spec.privileged,
        devices: spec.devices.clone(),
        device_requests: spec.device_requests.iter().cloned().chain(gpu_request(resources)).collect(),
        log: LogConfig {
            driver: log_driver.name.clone(),
            options: log_driver.options.clone(),
            ..LogConfig::default()
        },
        network_mode: built_in.map(|attachment| attachment.target.clone()).unwrap_or_default(),
        extra_hosts: spec.extra_hosts(),
        dns: spec.dns.nameservers.clone(),
        dns_search: spec.dns.search.clone(),
        dns_options: spec.dns.options.clone(),
        ..HostConfig::default()
    }
}

/// The engine's limit counts memory and swap together. -1 means unlimited swap.
fn memory_and_swap(resources: &Resources) -> Option<i64> {
    let memory = i64::try_from(resources.limits.memory_bytes).ok().filter(|bytes| *bytes > 0)?;
    match resources.swap_bytes? {
        -1 => Some(-1),
        swap @ 0.. => Some(memory.saturating_add(swap)),
        _ => None,
    }
}

fn gpu_request(resources: &Resources) -> Option<DeviceRequest> {
    let count = resources.reservations.gpus();
    if count == 0 {
        return None;
    }
    Some(DeviceRequest { count, capabilities: vec![vec!["gpu".into()]], ..DeviceRequest::default() })
}

pub fn expand_env(env: &[String], placeholders: &Placeholders<'_>) -> Result<Vec<String>, FieldError> {
    let expand = |(index, entry): (usize, &String)| {
        placeholders.expand(entry).map_err(|error| FieldError { field: env_field(index, entry), error })
    };
    env.iter().enumerate().map(expand).collect()
}

/// The first entry without a name or with a NUL byte, as in `Env[2]`. The engine would reject it, and quote its value in the error.
pub fn find_invalid_env(env: &[String]) -> Option<String> {
    let is_invalid = |entry: &String| entry.is_empty() || entry.starts_with('=') || entry.contains('\0');
    env.iter().enumerate().find(|(_, entry)| is_invalid(entry)).map(|(index, entry)| env_field(index, entry))
}

/// For example, `Env[2] (PASSWORD)`. The name is left out if it could be a part of a value.
fn env_field(index: usize, entry: &str) -> String {
    let is_name = |name: &str| {
        (1..=MAX_VARIABLE_NAME).contains(&name.len())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte))
    };
    match entry.split_once('=').filter(|(name, _)| is_name(name)) {
        Some((name, _)) => format!("Env[{index}] ({name})"),
        None => format!("Env[{index}]"),
    }
}

/// The error names the field of the mount.
fn expand_mount(
    mount: &Mount,
    placeholders: &Placeholders<'_>,
) -> Result<Mount, (&'static str, ExpandError)> {
    let mut mount = Mount {
        source: placeholders.expand(&mount.source).map_err(|error| ("Source", error))?,
        target: placeholders.expand(&mount.target).map_err(|error| ("Target", error))?,
        consistency: String::new(),
        ..mount.clone()
    };
    if mount.kind == Some(MountType::Image) {
        mount.source = engine_image_name(&mount.source);
    }
    for value in mount.volume.labels.values_mut().chain(mount.volume.driver.options.values_mut()) {
        match placeholders.expand(value) {
            Ok(expanded) => *value = expanded,
            Err(error @ ExpandError::TooLarge) => return Err(("VolumeOptions", error)),
            // The API rejects unknown placeholders here, but a stored spec can have them and must keep running.
            Err(ExpandError::Unknown(_) | ExpandError::NoFile(_)) => {}
        }
    }
    Ok(mount)
}
