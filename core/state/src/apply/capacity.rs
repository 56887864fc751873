//! Rejects a service, or a change of one, that the cluster has no room for.
//!
//! A change that needs no more room is always accepted, and so is an automatic rollback. An operator can therefore scale down and remove
//! services in a cluster that is past a limit.

use crate::limits::{MAX_ENDPOINTS_PER_COMMAND, MAX_SERVICE_BYTES, MAX_SPEC_BYTES, MAX_TASKS};
use crate::size;
use crate::{Refusal, State, endpoints_of_task};
use alloc::format;
use alloc::string::String;
use swarm_model::{MAX_PORTS, Service, ServiceMode, StoredSpec};

/// Checks the limits of one service. Needs no state, so a manager can call it before it writes the spec to the log.
pub fn check_service_size(spec: &StoredSpec) -> Result<(), Refusal> {
    let completions = match spec.mode {
        ServiceMode::ReplicatedJob { completions, .. } => completions as usize,
        ServiceMode::Replicated { .. } | ServiceMode::Global | ServiceMode::GlobalJob => 0,
    };
    let for_ingress = endpoints_of_task(spec) - spec.overlays().count();
    for (what, count, limit) in [
        ("published ports", spec.ports.len(), MAX_PORTS),
        ("networks", spec.networks.len(), MAX_ENDPOINTS_PER_COMMAND - for_ingress),
        ("completions", completions, MAX_TASKS),
    ] {
        if count > limit {
            return Err(Refusal::Invalid(format!(
                "service {} has {count} {what}, and the limit is {limit}",
                spec.name
            )));
        }
    }
    check_size_of(format!("service {}", spec.name), spec)
}

/// The size check for `apply`. Its error does not name the service: replies are part of the replicated state, so the text must stay
/// the same as in older releases.
pub fn check_stored_size(spec: &StoredSpec) -> Result<(), Refusal> {
    check_size_of("the service".into(), spec)
}

fn check_size_of(what: String, spec: &StoredSpec) -> Result<(), Refusal> {
    match size::of_service(spec) {
        0..=MAX_SERVICE_BYTES => Ok(()),
        bytes => Err(Refusal::TooLong { what, bytes, limit: MAX_SERVICE_BYTES }),
    }
}

/// `before` is the service that gets the spec; `None` for a new one.
pub fn check_replicas(state: &State, spec: &StoredSpec, before: Option<&Service>) -> Result<(), Refusal> {
    let wanted = replicas(spec).unwrap_or_default();
    let previous = before.and_then(|service| replicas(&service.spec)).unwrap_or_default();
    if !state.has_slots() || wanted <= previous {
        return Ok(());
    }
    let task_count = |service: &Service| {
        replicas(&service.spec)
            .unwrap_or_else(|| state.tasks_of(&service.id).filter(|task| task.is_live()).count())
    };
    let others = state.services().map(task_count).sum::<usize>().saturating_sub(previous);
    match others.saturating_add(wanted) {
        0..=MAX_TASKS => Ok(()),
        _ => Err(Refusal::TooManyReplicas { name: spec.name.clone(), wanted, others, limit: MAX_TASKS }),
    }
}

fn replicas(spec: &StoredSpec) -> Option<usize> {
    spec.mode.concurrent_tasks().map(|tasks| tasks as usize)
}

/// `before` as in [`check_replicas`].
pub fn check_spec_bytes(state: &State, service: &Service, before: Option<&Service>) -> Result<(), Refusal> {
    let bytes = size::of_versions(service);
    let previous = before.map_or(0, size::of_versions);
    let total = state.indices.spec_bytes.saturating_sub(previous) + bytes;
    if !state.has_slots() || total <= MAX_SPEC_BYTES || bytes <= previous {
        return Ok(());
    }
    Err(Refusal::SpecsTooLarge { name: service.spec.name.clone(), total, limit: MAX_SPEC_BYTES })
}
