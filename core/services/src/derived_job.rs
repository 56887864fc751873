//! Derives a job from a service, for `swarmctl service run` and for the steps of a hook.
//!
//! The job has nothing that attracts the service's traffic: no ports, no routes, no aliases, and none of the labels that reverse proxies read.

use crate::document::{DocumentError, FoundNetwork, parse_stored, read_service};
use crate::placeholders::INHERITED_LABEL_PREFIX;
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;
use swarm_model::{
    ALLOW_FROM_LABEL, CANARY_LABEL, Discovery, JobOrigin, Labels, POLICY_MODE_LABEL, PRE_START_LABEL,
    SOCKET_LABEL, STACK_LABEL, ServiceMode, StoredSpec, volume_name,
};
use swarm_spec::{
    COPIES_LABEL, Healthcheck, MountType, RestartCondition, RestartPolicy, ServiceSpec, is_built_in_network,
};

/// Leaves room for a suffix in a DNS label.
const MAX_NAME_PREFIX: usize = 45;

/// The document of a job that runs the service's container once. `stack` owns the service, and `suffix` ends the job's name.
pub fn job_document(service: &StoredSpec, stack: Option<&str>, suffix: &str) -> ServiceSpec {
    let ServiceSpec { task, legacy_networks, .. } = parse_stored(service);
    let prefix: String = service.name.as_str().chars().take(MAX_NAME_PREFIX).collect();
    let mut job = ServiceSpec {
        name: format!("{prefix}-{suffix}"),
        labels: inherited_labels(&service.labels, stack),
        mode: ServiceMode::ReplicatedJob { concurrent: 1, completions: 1 }.into(),
        task,
        legacy_networks,
        ..ServiceSpec::default()
    };
    job.endpoint.mode = Some(Discovery::Tasks);
    job.networks_mut().for_each(|network| network.aliases.clear());
    // Nodes may share an address range there, so the job could get the address of the running task.
    for macvlan in service.macvlans() {
        job.task.networks.retain(|network| network.target != macvlan.id.as_str());
        job.legacy_networks.retain(|network| network.target != macvlan.id.as_str());
    }
    job.task.restart_policy = RestartPolicy { condition: RestartCondition::None, ..RestartPolicy::default() };
    let container = &mut job.task.container;
    container.labels.retain(|key, _| key == STACK_LABEL);
    // With the hostname `db`, the container would resolve that name to itself.
    container.hostname.clear();
    container.healthcheck = Healthcheck { test: vec!["NONE".to_owned()], ..Healthcheck::default() };
    (container.open_stdin, container.tty) = (false, false);
    job
}

/// The stored form of a [`job_document`], with the volumes of one of the service's slots. It has no registry login.
pub fn stored_job(
    mut job: ServiceSpec,
    service: &StoredSpec,
    origin: &JobOrigin,
    slot: &str,
) -> Result<StoredSpec, DocumentError> {
    for mount in job.task.container.mounts.iter_mut().filter(|mount| mount.kind == Some(MountType::Volume)) {
        mount.source = slots_volume(&mount.source, origin, slot);
    }
    let find_network = |target: &str| match is_built_in_network(target) {
        true => Some(FoundNetwork::BuiltIn),
        false => target.parse().ok().map(FoundNetwork::Overlay),
    };
    let mut spec =
        read_service(&job.to_json().to_string(), None, &service.name, Some(service), &find_network)?.spec;
    let checked = service.checked_volumes.iter().map(|source| slots_volume(source, origin, slot));
    spec.checked_volumes = checked.filter(|name| spec.local_volumes.contains(name)).collect();
    Ok(spec)
}

fn inherited_labels(of_service: &Labels, stack: Option<&str>) -> Labels {
    let inherited = of_service.iter().filter_map(|(key, value)| match key.as_str() {
        // Under another name, the steps would not be redacted.
        PRE_START_LABEL | CANARY_LABEL => None,
        SOCKET_LABEL | ALLOW_FROM_LABEL | POLICY_MODE_LABEL | COPIES_LABEL => {
            Some((key.clone(), value.clone()))
        }
        _ => Some((format!("{INHERITED_LABEL_PREFIX}{key}"), value.clone())),
    });
    inherited.chain(stack.map(|stack| (STACK_LABEL.to_owned(), stack.to_owned()))).collect()
}

/// Fills in the service and the slot, so that the scheduler finds the volume's record.
fn slots_volume(source: &str, origin: &JobOrigin, slot: &str) -> String {
    let name = volume_name(source, &origin.service_name, origin.service, slot);
    // The recorded form of a label's placeholder is not a valid template.
    name.filter(|_| !source.contains(".Service.Labels")).unwrap_or_else(|| source.to_owned())
}
