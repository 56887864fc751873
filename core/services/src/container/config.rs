//! Converts a task template to the part of a container that is the same on every node, apart from placeholders.

use super::engine::{ContainerConfig, HostConfig, LogConfig};
use super::security::security_options;
use crate::expand::ExpandError;
use crate::placeholders::Placeholders;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec;
use swarm_spec::{DeviceRequest, Mount, NetworkAttachment, Resources, TaskTemplate, is_built_in_network};

/// The only driver option of a network attachment that has an effect. The engine applies it itself.
pub const INTERFACE_SYSCTLS: &str = "com.docker.network.endpoint.sysctls";

/// `template` has its defaults filled in.
pub fn container_config(
    template: &TaskTemplate,
    placeholders: &Placeholders<'_>,
) -> Result<ContainerConfig, ExpandError> {
    let spec = &template.container;
    let mounts = spec.mounts.iter().map(|mount| expand_mount(mount, placeholders));
    Ok(ContainerConfig {
        image: spec.image.clone(),
        labels: spec.labels.clone(),
        entrypoint: spec.command.clone(),
        cmd: spec.args.clone(),
        env: placeholders.expand_all(&spec.env)?,
        hostname: placeholders.expand(&spec.hostname)?,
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

pub fn driver_options(attachment: &NetworkAttachment) -> BTreeMap<String, String> {
    let sysctls = attachment.driver_opts.get_key_value(INTERFACE_SYSCTLS);
    sysctls.map(|(key, value)| (key.clone(), value.clone())).into_iter().collect()
}

fn host_config(template: &TaskTemplate) -> HostConfig {
    let TaskTemplate { container: spec, resources, log_driver, networks, .. } = template;
    let built_in = networks.iter().find(|one| is_built_in_network(&one.target));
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
        network_mode: built_in.map(|one| one.target.clone()).unwrap_or_default(),
        extra_hosts: spec.extra_hosts(),
        dns: spec.dns.nameservers.clone(),
        dns_search: spec.dns.search.clone(),
        dns_options: spec.dns.options.clone(),
        ..HostConfig::default()
    }
}

fn memory_and_swap(resources: &Resources) -> Option<i64> {
    let memory = i64::try_from(resources.limits.memory_bytes).ok().filter(|bytes| *bytes > 0)?;
    match resources.swap_bytes? {
        -1 => Some(-1),
        swap @ 0.. => Some(memory.saturating_add(swap)),
        _ => None,
    }
}

fn gpu_request(resources: &Resources) -> Option<DeviceRequest> {
    let count = Some(resources.reservations.gpus()).filter(|count| *count != 0)?;
    Some(DeviceRequest { count, capabilities: vec![vec!["gpu".into()]], ..DeviceRequest::default() })
}

fn expand_mount(mount: &Mount, placeholders: &Placeholders<'_>) -> Result<Mount, ExpandError> {
    let mut mount = Mount {
        source: placeholders.expand(&mount.source)?,
        target: placeholders.expand(&mount.target)?,
        consistency: String::new(),
        ..mount.clone()
    };
    for value in mount.volume.labels.values_mut().chain(mount.volume.driver.options.values_mut()) {
        // The API rejects unknown placeholders here, but a stored spec can have them and must keep running.
        if let Ok(expanded) = placeholders.expand(value) {
            *value = expanded;
        }
    }
    Ok(mount)
}
