//! Limits and reservations, which Compose has both among the keys of a service and under `deploy.resources`.

use crate::devices::{add_request, discrete};
use crate::fields::Fields;
use crate::{keys, values};
use swarm_spec::{GenericResource, TaskTemplate};

/// Reads `deploy.resources`.
pub fn read_deploy(resources: &Fields<'_>, task: &mut TaskTemplate) {
    resources.nested("limits", &keys::LIMITS, |fields| {
        let limits = &mut task.resources.limits;
        limits.nano_cpus = cpus(fields).unwrap_or_default();
        limits.memory_bytes = fields.bytes("memory").unwrap_or_default();
        limits.pids = fields.number("pids").unwrap_or_default();
    });
    resources.nested("reservations", &keys::RESERVATIONS, |fields| {
        let reservations = &mut task.resources.reservations;
        reservations.nano_cpus = cpus(fields).unwrap_or_default();
        reservations.memory_bytes = fields.bytes("memory").unwrap_or_default();
        let generic =
            |item| Fields::read_all(item, &keys::GENERIC_RESOURCE, fields.findings, generic_resource);
        reservations.generic.extend(fields.items("generic_resources").iter().filter_map(generic));
        fields.items("devices").iter().for_each(|item| add_request(item, None, task, fields.findings));
    });
}

/// Reads the keys of the service itself. They fill in what `deploy.resources` leaves unset.
pub fn read_service(service: &Fields<'_>, task: &mut TaskTemplate) {
    let resources = &mut task.resources;
    fill(&mut resources.limits.nano_cpus, cpus(service), service, "cpus");
    fill(&mut resources.limits.memory_bytes, service.bytes("mem_limit"), service, "mem_limit");
    fill(&mut resources.limits.pids, service.number("pids_limit"), service, "pids_limit");
    fill(
        &mut resources.reservations.memory_bytes,
        service.bytes("mem_reservation"),
        service,
        "mem_reservation",
    );
    let percent = |text: &str| text.parse().ok().filter(|percent| (-1..=100).contains(percent));
    resources.memory_swappiness = service.read("mem_swappiness", "a number from 0 to 100", percent);
    resources.swap_bytes = swap_bytes(service, resources.limits.memory_bytes);
}

/// Sets `amount` to `given`, the value of `key`, unless `deploy.resources` has set it already.
fn fill<T: Default + PartialEq>(amount: &mut T, given: Option<T>, service: &Fields<'_>, key: &'static str) {
    match given {
        Some(given) if *amount == T::default() => *amount = given,
        Some(given) if *amount != given => service.ignore(key, "`deploy.resources` takes precedence"),
        _ => {}
    }
}

/// `memswap_limit` is memory and swap together. A spec has the swap alone.
fn swap_bytes(service: &Fields<'_>, memory_bytes: u64) -> Option<i64> {
    if memory_bytes == 0 {
        service.ignore("memswap_limit", "the service has no memory limit");
        return None;
    }
    // `None` is an invalid value, and `Some(None)` leaves the swap unset.
    let swap = |text: &str| match (text, values::bytes(text)) {
        ("-1", _) => Some(Some(-1)),
        (_, Some(0)) => Some(None),
        (_, total) => i64::try_from(total?.checked_sub(memory_bytes)?).ok().map(Some),
    };
    service.read("memswap_limit", "-1, or a size of at least the memory limit", swap).flatten()
}

fn cpus(fields: &Fields<'_>) -> Option<u64> {
    fields.read("cpus", "a number of CPUs", values::cpus)
}

fn generic_resource(fields: &Fields<'_>) -> Option<GenericResource> {
    let read = |spec: &Fields<'_>| spec.text("kind").zip(spec.number("value"));
    let found = fields.nested("discrete_resource_spec", &keys::DISCRETE_RESOURCE, read).flatten();
    if found.is_none() {
        fields
            .findings
            .error(fields.at, "a generic resource requires `discrete_resource_spec` with `kind` and `value`");
    }
    found.map(|(kind, value)| discrete(kind, value))
}
