//! Rules for services: names, ports and networks. Which tasks they get is decided by the leader and checked in `task`.

use super::port_modes::PortCheck;
use super::{
    Step, capacity, hook, images, job, name_owners, one_off, ownership, ports, probes, quota, releases,
    routes, safe_defaults, secrets_and_configs, slot, task,
};
use crate::limits::{MAX_ENDPOINTS_PER_COMMAND, MAX_SERVICES, MAX_TASKS, MAX_VOLUME_NAME_BYTES};
use crate::query::services::{needs_ingress, publishes_on_ingress};
use crate::size;
use crate::{CreateService, NameChange, Refusal, Reply, endpoints_of_task};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{
    Discovery, Gates, HostPort, JobRuns, MAX_PORTS, Network, PortRange, Publication, PublishMode,
    PublishedPort, SecretOrConfigRef, Service, ServiceId, ServiceMode, ServicePort, StoredSpec,
    check_new_name,
};

const CHOSEN_PORTS: core::ops::RangeInclusive<u16> = PortRange::CHOSEN.first..=PortRange::CHOSEN.last;

pub fn create(step: &mut Step<'_>, create: &CreateService) -> Result<Reply, Refusal> {
    let pinned = one_off::pinned_files(step.state, &create.spec);
    create_with_files(step, create, pinned)
}

/// The service gets the versions in `files` of these secrets and configs, and the latest ones of others.
pub fn create_with_files(
    step: &mut Step<'_>,
    create: &CreateService,
    files: &[SecretOrConfigRef],
) -> Result<Reply, Refusal> {
    let CreateService { id, spec, release } = create;
    if step.state.tables.services.contains_key(id) || step.state.tasks_of(id).next().is_some() {
        return Err(Refusal::ServiceExists(*id));
    }
    if let Some(holder) = step.state.indices.service_names.get(&spec.name) {
        return Err(Refusal::ServiceNameTaken { name: spec.name.clone(), id: *holder });
    }
    if step.state.tables.services.len() >= MAX_SERVICES {
        return Err(Refusal::Limit { what: "services".into(), limit: MAX_SERVICES });
    }
    check_new_name(spec.name.as_str()).map_err(|e| Refusal::Invalid(e.to_string()))?;
    let chosen = secrets_and_configs::choose_versions(step, &spec.files, files)?;
    let released = one_off::released_files(step, spec)?;
    let spec = StoredSpec { files: one_off::with_released(&chosen, &released), ..spec.clone() };
    capacity::check_replicas(step.state, &spec, None)?;
    check_spec(step, &spec)?;
    let mut service = Service {
        id: *id,
        stack: ownership::first_owner(step.state, &spec.labels),
        ports: choose_ports(step, &spec, None)?,
        spec: Arc::new(spec),
        version: step.index,
        earlier: BTreeMap::new(),
        previous: None,
        is_good: false,
        update: None,
        created_ms: step.wall_ms,
        updated_ms: step.wall_ms,
        revision: step.index,
        last_changed: None,
        containers: BTreeMap::new(),
        runs: JobRuns::default(),
        had_deployer: false,
        private_aliases: BTreeSet::new(),
        gates: Gates::default(),
        route_claims: BTreeMap::new(),
        probed_from: None,
        has_safe_defaults: false,
        had_stable_version: false,
    };
    releases::check_not_superseded(step.state, service.stack.as_deref(), *release)?;
    service.gates.is_start_held = release.holds_start;
    if release.holds_start || (service.spec.hook_steps > 0 && !release.is_rollback) {
        service.gates.awaiting_hook.insert(service.container());
    }
    probes::begin(step, &mut service, *release);
    safe_defaults::begin(step, &mut service, *release);
    routes::queue(step.state, &mut service, release.queues_routes.then_some(step.index));
    routes::check_service(step.state, &service)?;
    job::follow_spec(step, None, &mut service);
    capacity::check_spec_bytes(step.state, &service, None)?;
    quota::check_service(step, &service, None)?;
    name_owners::check(step, NameChange::Spec(*id, &service.spec))?;
    one_off::restore_files(step, released);
    name_owners::put_service(step, None, service);
    Ok(Reply::Service { service: *id, revision: step.index })
}

pub fn remove(step: &mut Step<'_>, id: ServiceId) -> Result<Reply, Refusal> {
    let service = existing(step, id)?;
    hook::check_removable(step.state, &service)?;
    releases::note_removal(step, &service);
    hook::remove_jobs(step, &service);
    remove_record(step, id);
    Ok(Reply::Done)
}

/// The service's tasks have to stop. Their records stay until their nodes report that they have ended.
pub fn remove_record(step: &mut Step<'_>, id: ServiceId) {
    step.state.remove_service(id, &mut step.events);
    slot::remove_all(step, id);
    let tasks: Vec<_> = step.state.tasks_of(&id).map(|task| task.id).collect();
    tasks.into_iter().for_each(|task| task::end_with_service(step, task));
    secrets_and_configs::forget_unused_versions(step);
}

pub fn existing(step: &Step<'_>, id: ServiceId) -> Result<Arc<Service>, Refusal> {
    step.state.tables.services.get(&id).cloned().ok_or_else(|| Refusal::ServiceNotFound(id.to_string()))
}

pub fn check_spec(step: &Step<'_>, spec: &StoredSpec) -> Result<(), Refusal> {
    capacity::check_stored_size(spec)?;
    images::check_recorded(step.state, spec)?;
    let tasks = match spec.mode {
        ServiceMode::Replicated { replicas } => replicas,
        ServiceMode::ReplicatedJob { completions, .. } => completions,
        ServiceMode::Global | ServiceMode::GlobalJob => 0,
    };
    if tasks as usize > MAX_TASKS {
        return Err(Refusal::Limit { what: "tasks".into(), limit: MAX_TASKS });
    }
    if endpoints_of_task(spec) > MAX_ENDPOINTS_PER_COMMAND {
        return Err(Refusal::TooMany { what: "networks".into(), limit: MAX_ENDPOINTS_PER_COMMAND });
    }
    if step.state.has_slots() {
        for name in &spec.local_volumes {
            size::check_text("the name of a volume", name, MAX_VOLUME_NAME_BYTES)?;
        }
    }
    for wanted in &spec.networks {
        let network = step.state.open_network(&wanted.network);
        let network = network.ok_or_else(|| Refusal::NetworkNotFound(wanted.network.to_string()))?;
        if network.predefined {
            return Err(Refusal::IngressOfService(network.name().clone()));
        }
    }
    // The engine publishes ports through its gateway bridge, and silently skips them for a container that is not on it.
    let is_internal = |network: &Network| network.spec.internal;
    if spec.has_bound_ports()
        && spec.overlays().next().is_some()
        && step.state.networks_of_task(spec).all(is_internal)
    {
        return Err(Refusal::BoundPortUnreachable(spec.name.clone()));
    }
    if needs_ingress(spec) && step.state.indices.predefined.is_empty() {
        // The same message as Docker's, because scripts look for it.
        let reason = "service needs ingress network, but no ingress network is present";
        return Err(Refusal::Invalid(reason.into()));
    }
    if spec.discovery == Discovery::Tasks && publishes_on_ingress(spec) {
        return Err(Refusal::PortsWithoutAddress);
    }
    Ok(())
}

/// The ports that the service opens on every node. Ports without a number keep the one that they had, or get a free one.
pub fn choose_ports(
    step: &Step<'_>,
    spec: &StoredSpec,
    before: Option<&Service>,
) -> Result<Vec<Publication>, Refusal> {
    if spec.ports.len() > MAX_PORTS {
        return Err(Refusal::TooMany { what: "published ports".into(), limit: MAX_PORTS });
    }
    let own = before.map(|service| service.id);
    let modes = PortCheck::for_service(step, spec, before);
    let mut published_ports: Vec<Publication> = Vec::new();
    let ingress_ports = || spec.ports.iter().filter(|port| port.mode == PublishMode::Ingress);
    // Ports with a number come first, so that none of their numbers is chosen for another port.
    for port in ingress_ports() {
        let Some(published) = port.published else { continue };
        let port = PublishedPort { protocol: port.protocol, published, target: port.target };
        if published_ports.iter().any(|other| other.port.host_port() == port.host_port()) {
            return Err(Refusal::PortTwice(port.host_port()));
        }
        check_port(step, port.host_port(), own)?;
        ports::check_not_bound(step.state, port.host_port(), own)?;
        modes.check_mesh_port(port.host_port())?;
        published_ports.push(Publication { port, mode: PublishMode::Ingress, ip: None });
    }
    check_bound_ports(step, spec, &published_ports, own)?;
    modes.check_host_ports(step.state)?;
    for port in ingress_ports().filter(|port| port.published.is_none()) {
        let is_free = |candidate: &HostPort| {
            let taken = published_ports.iter().any(|other| other.port.host_port() == *candidate);
            let is_bound =
                spec.fixed_host_ports().any(|held| held.ip.is_some() && held.host_port() == *candidate);
            !taken
                && !is_bound
                && !routes::is_proxy_port(step.state, *candidate)
                && modes.check_mesh_port(*candidate).is_ok()
                && check_port(step, *candidate, own).is_ok()
                && ports::check_not_bound(step.state, *candidate, own).is_ok()
        };
        let previous = before.and_then(|service| chosen_before(service, port)).filter(is_free);
        let mut candidates = CHOSEN_PORTS.map(|number| HostPort { protocol: port.protocol, port: number });
        let chosen = previous.or_else(|| candidates.find(is_free)).ok_or(Refusal::PortsExhausted)?;
        let port = PublishedPort { protocol: port.protocol, published: chosen.port, target: port.target };
        published_ports.push(Publication { port, mode: PublishMode::Ingress, ip: None });
    }
    Ok(published_ports)
}

/// A port that is bound to an address must not be open on every node too, nor overlap with another port of the service. The scheduler
/// keeps tasks of different services apart.
fn check_bound_ports(
    step: &Step<'_>,
    spec: &StoredSpec,
    published_ports: &[Publication],
    own: Option<ServiceId>,
) -> Result<(), Refusal> {
    for bound in spec.fixed_host_ports().filter(|held| held.ip.is_some()) {
        let port = bound.host_port();
        let overlapping = spec.fixed_host_ports().filter(|other| other.overlaps(&bound)).count();
        if overlapping > 1 || published_ports.iter().any(|other| other.port.host_port() == port) {
            return Err(Refusal::PortTwice(port));
        }
        check_port(step, port, own)?;
    }
    Ok(())
}

/// The number that the cluster chose for this port, if it chose one.
fn chosen_before(service: &Service, port: &ServicePort) -> Option<HostPort> {
    let has_same_target =
        |open: &&Publication| (open.port.protocol, open.port.target) == (port.protocol, port.target);
    let previous = service.ports.iter().find(has_same_target)?.port.host_port();
    CHOSEN_PORTS.contains(&previous.port).then_some(previous)
}

/// A port on all nodes belongs to one service, or to sandboxes of one name.
fn check_port(step: &Step<'_>, port: HostPort, own: Option<ServiceId>) -> Result<(), Refusal> {
    if let Some(what) = ports::reserved_for(step.state, port) {
        return Err(Refusal::PortReserved { port, what: what.into() });
    }
    if let Some(other) = step.state.service_with_port(port).filter(|service| Some(service.id) != own) {
        let (service, id) = (other.spec.name.clone(), other.id);
        return Err(Refusal::PortOfService { port, service, id });
    }
    ports::check_not_of_sandbox(step.state, port)
}
