//! Rejects specs that no node could run. No stored spec breaks these rules.

use super::derive::service_name;
use super::error::DocumentError;
use crate::container::container_config;
use crate::placeholders::Placeholders;
use alloc::collections::BTreeSet;
use alloc::format;
use swarm_model::PublishMode;
use swarm_spec::{Amounts, Mount, ServiceSpec, image};

/// The smallest limits that the engine accepts.
const MIN_NANO_CPUS: u64 = 1_000_000;
const MIN_MEMORY_BYTES: u64 = 4 << 20;

/// Checks that the spec describes a container. Must run before defaults are filled in.
pub fn check_present(spec: &ServiceSpec) -> Result<(), DocumentError> {
    if !spec.has_task() {
        return Err(DocumentError::NoTemplate);
    }
    if !matches!(spec.task.runtime.as_str(), "" | "container") {
        return Err(DocumentError::Runtime(spec.task.runtime.clone()));
    }
    if spec.task.has_container() { Ok(()) } else { Err(DocumentError::NoContainer) }
}

pub fn check(spec: &ServiceSpec) -> Result<(), DocumentError> {
    let container = &spec.task.container;
    match container.image.trim() {
        "" => return Err(DocumentError::NoImage),
        // The name may be a URL with a password, so the error does not quote it.
        name if !image::is_valid(name) && name.contains('@') => return Err(DocumentError::UnquotedImage),
        name if !image::is_valid(name) => return Err(DocumentError::Image(container.image.clone())),
        _ => {}
    }
    check_amounts(&spec.task.resources.limits)?;
    check_amounts(&spec.task.resources.reservations)?;
    check_targets(&container.mounts)?;
    check_bound_ports(spec)?;
    if let Some(index) = container.hosts.iter().position(|host| host.split_whitespace().count() < 2) {
        return Err(DocumentError::Invalid(format!("ContainerSpec.Hosts[{index}]: expected ADDRESS NAME")));
    }
    // Finds unknown placeholders, and labels that are repeated beyond the size limit.
    if let Err(error) = container_config(&spec.task, &Placeholders::symbolic(&spec.labels)) {
        return Err(DocumentError::Placeholder(service_name(&spec.name)?, error));
    }
    Ok(())
}

/// Rejects an address that the port would not be bound to.
fn check_bound_ports(spec: &ServiceSpec) -> Result<(), DocumentError> {
    let network_without_ports =
        spec.task.networks.iter().find(|attachment| matches!(attachment.target.as_str(), "host" | "none"));
    for port in &spec.endpoint.ports {
        let Some(ip) = port.bound_ip() else { continue };
        let reject = |reason: &str| {
            DocumentError::Invalid(format!("port {} cannot be bound to {ip}: {reason}", port.target))
        };
        if port.mode != Some(PublishMode::Host) {
            return Err(reject("HostIP requires PublishMode \"host\""));
        }
        if let Some(network) = network_without_ports {
            return Err(reject(&format!("ports cannot be published on network \"{}\"", network.target)));
        }
    }
    Ok(())
}

fn check_amounts(&Amounts { nano_cpus, memory_bytes, .. }: &Amounts) -> Result<(), DocumentError> {
    if (1..MIN_NANO_CPUS).contains(&nano_cpus) {
        let cpus = format!("0.{nano_cpus:0>9}");
        return Err(DocumentError::Cpus(cpus.trim_end_matches('0').into()));
    }
    if (1..MIN_MEMORY_BYTES).contains(&memory_bytes) {
        return Err(DocumentError::Memory(memory_bytes));
    }
    Ok(())
}

fn check_targets(mounts: &[Mount]) -> Result<(), DocumentError> {
    let mut seen = BTreeSet::new();
    for Mount { target, .. } in mounts {
        // A placeholder may expand to the beginning of the path.
        if !target.starts_with(['/', '{']) {
            return Err(DocumentError::RelativeMount(target.clone()));
        }
        if !seen.insert(target) {
            return Err(DocumentError::MountTwice(target.clone()));
        }
    }
    Ok(())
}
