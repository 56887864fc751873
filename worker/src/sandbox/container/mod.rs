//! Gives containers of the Docker engine their endpoints and interfaces, one endpoint at a time as the engine asks for them.
//!
//! When the engine asks for an interface, the container's namespace may not exist yet. So the port is made with its
//! inner end in the daemon's own namespace, and the engine moves it into the container. In the meantime, only the
//! port's end at the bridge is reconciled. The engine does not say when the interface has arrived. So `arrival` looks
//! for the interface in the namespace at the path that the engine gave, and recognizes it by its alias. From then on
//! the interface is reconciled like every other. When the container exits, swarmd first stops reconciling the
//! interface, and then the engine moves it back.

mod arrival;
mod naming;
mod publish;
mod release;
mod task;

pub(super) use arrival::{release_if_unused, watch_arrival};
pub(crate) use naming::{ContainerNames, is_task_endpoint, name_container, shares_name};
pub(crate) use publish::publish_container;
pub(crate) use release::{EndpointRef, release_endpoint, release_interface};
pub(crate) use task::{hand_out, reserved_for_task, task_address, task_endpoint};

use super::end::remove_without_waiting;
use super::links::{allocate, await_revision};
use super::request::{self, WantedEndpoint};
use crate::WorkerError;
use crate::context::WorkerContext;
use crate::store::{Contents, EngineEndpoint, Link, Origin, Phase, Sandbox, Stage};
use release::engine_ifname;
use release::find_endpoint;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use swarm_model::{Endpoint, EndpointId, MacAddr, SandboxId};
use swarm_os::now_ms;

/// Allocates an endpoint before the engine has said which container it is for. With `refused_if_new`, the endpoint is only for a container
/// that has run before, and the caller must check this before it makes the interface.
pub(crate) async fn reserve_endpoint(
    host: Arc<WorkerContext>,
    wanted: WantedEndpoint,
    refused_if_new: Option<String>,
) -> Result<Endpoint, WorkerError> {
    let _permit = host.sandboxes.start_permit().await?;
    let sandbox = reserved_container(wanted, refused_if_new)?;
    let (id, links) = (sandbox.id, sandbox.links.clone());
    host.sandboxes.store.note(|contents| contents.sandboxes.insert(id, sandbox));
    let allocating = async {
        let allocated = allocate(&host, id, Phase::Ready).await?;
        await_revision(&host, allocated.revision).await?;
        let assigned_endpoint =
            |link: &Link| host.cluster.assignments.read(|a| a.endpoints.get(&link.endpoint).cloned());
        links.first().and_then(assigned_endpoint).ok_or_else(WorkerError::sandbox_ended)
    };
    let result = allocating.await;
    match &result {
        Ok(_) => release_if_unused(&host, id),
        Err(_) => remove_without_waiting(&host, id).await,
    }
    result
}

fn reserved_container(
    wanted: WantedEndpoint,
    refused_if_new: Option<String>,
) -> Result<Sandbox, WorkerError> {
    let id: SandboxId = swarm_identity::random::new_id();
    // The container's own name comes later, with an event of the engine.
    let name = request::name(&provisional_name(id))?;
    let mut link = Link::new(wanted, String::new());
    link.ifname = engine_ifname(link.endpoint);
    link.engine = Some(EngineEndpoint { id: String::new(), stage: Stage::Promised, refused_if_new });
    Ok(Sandbox {
        id,
        hostname: name.to_string(),
        name,
        origin: Origin::Engine(None),
        phase: Phase::Creating,
        command: Vec::new(),
        created_ms: now_ms(),
        gateway: None,
        links: vec![link],
        ports: Vec::new(),
        owner: String::new(),
        labels: None,
    })
}

/// Stores the engine's id of the endpoint with this address. If the container is to have another MAC address (`mac`), the endpoint is
/// replaced first.
pub(crate) async fn confirm_endpoint(
    host: Arc<WorkerContext>,
    address: IpAddr,
    engine_id: String,
    mac: Option<MacAddr>,
) -> Result<MacAddr, WorkerError> {
    let (id, endpoint) =
        find_endpoint(&host, &EndpointRef::ByAddress(address)).ok_or_else(WorkerError::sandbox_ended)?;
    let current = host
        .cluster
        .assignments
        .read(|a| a.endpoints.get(&endpoint).cloned())
        .ok_or_else(WorkerError::sandbox_ended)?;
    if mac.is_none_or(|mac| mac == current.mac) {
        return set_engine_id(&host, id, endpoint, &engine_id).map(|()| current.mac);
    }
    let second_ip = current.ips().find(|ip| *ip != address);
    let wanted = WantedEndpoint { ip: Some(address), second_ip, mac, ..WantedEndpoint::default() };
    let replacement = replace_endpoint(host.clone(), address, wanted).await?;
    // The replacement has the same address, but new ids.
    let (new_id, new_endpoint) =
        find_endpoint(&host, &EndpointRef::ByAddress(address)).ok_or_else(WorkerError::sandbox_ended)?;
    set_engine_id(&host, new_id, new_endpoint, &engine_id).map(|()| replacement.mac)
}

/// Replaces an endpoint that the engine has not used yet by one on the same network with other addresses. The engine says in several calls
/// which addresses one endpoint should have, and the addresses of an existing endpoint cannot be changed.
pub(crate) async fn replace_endpoint(
    host: Arc<WorkerContext>,
    address: IpAddr,
    wanted: WantedEndpoint,
) -> Result<Endpoint, WorkerError> {
    let replaced = EndpointRef::ByAddress(address);
    let (_, endpoint) = find_endpoint(&host, &replaced).ok_or_else(WorkerError::sandbox_ended)?;
    let network = host.cluster.assignments.read(|a| a.endpoints.get(&endpoint).map(|given| given.network));
    let network = network.ok_or_else(WorkerError::sandbox_ended)?.to_string();
    let refused_if_new = refused_if_new(&host, &replaced);
    release_endpoint(host.clone(), replaced).await;
    reserve_endpoint(host, WantedEndpoint { network, ..wanted }, refused_if_new).await
}

/// The managers' refusal, if only a container that has run before may have this endpoint.
pub(crate) fn refused_if_new(host: &WorkerContext, reference: &EndpointRef) -> Option<String> {
    let (id, endpoint) = find_endpoint(host, reference)?;
    host.sandboxes.store.get(id)?.link(endpoint)?.engine.clone()?.refused_if_new
}

fn set_engine_id(
    host: &WorkerContext,
    id: SandboxId,
    endpoint: EndpointId,
    engine_id: &str,
) -> Result<(), WorkerError> {
    let note = |engine: &mut EngineEndpoint| engine_id.clone_into(&mut engine.id);
    let (noted, _) =
        host.sandboxes.store.change(|contents| engine_endpoint(contents, id, endpoint).map(note));
    noted.ok_or_else(WorkerError::sandbox_ended)
}

fn engine_endpoint(
    contents: &mut Contents,
    id: SandboxId,
    endpoint: EndpointId,
) -> Option<&mut EngineEndpoint> {
    let links = &mut contents.sandboxes.get_mut(&id)?.links;
    links.iter_mut().find(|link| link.endpoint == endpoint)?.engine.as_mut()
}

/// The container and the endpoint to which the engine has given this ID.
pub(crate) fn find_container(host: &WorkerContext, engine_id: &str) -> Option<(SandboxId, EndpointId)> {
    find_endpoint(host, &EndpointRef::ById(engine_id.to_owned()))
}

/// Makes the endpoint's interface and returns its name, so that the engine can move it into the container. `netns` is the path of the
/// container's namespace. Returns when this host is ready to forward the container's first packets.
pub(crate) async fn make_interface(
    host: Arc<WorkerContext>,
    engine_id: String,
    netns: PathBuf,
) -> Result<String, WorkerError> {
    let (from, endpoint) =
        find_endpoint(&host, &EndpointRef::ById(engine_id)).ok_or_else(WorkerError::sandbox_ended)?;
    let network_count =
        host.sandboxes.store.read(|contents| Some(container_at(contents, &netns)?.networks().len()));
    request::check_network_count(network_count.unwrap_or_default() + 1)?;
    let (moved, change) =
        host.sandboxes.store.change(|contents| assign_netns(contents, from, endpoint, &netns));
    let id = moved.ok_or_else(WorkerError::sandbox_ended)?;
    let (programmed, saved) = tokio::join!(host.program(id), host.sandboxes.store.saved(change));
    if let Err(e) = programmed.and(saved) {
        host.sandboxes.store.change(|contents| {
            if let Some(engine) = engine_endpoint(contents, id, endpoint) {
                engine.stage = Stage::Promised;
            }
        });
        host.apply_and_wait_removed(id).await;
        return Err(e);
    }
    arrival::open_if_present(&host, id).await;
    watch_arrival(&host, id, endpoint);
    Ok(engine_ifname(endpoint))
}

/// Records the namespace of the endpoint's container. If a sandbox has this namespace already, the endpoint moves to that sandbox, because
/// two sandboxes never share a namespace.
fn assign_netns(
    contents: &mut Contents,
    from: SandboxId,
    endpoint: EndpointId,
    netns: &Path,
) -> Option<SandboxId> {
    let to = container_at(contents, netns).map_or(from, |sandbox| sandbox.id);
    if to != from {
        let mut emptied = contents.sandboxes.remove(&from)?;
        contents.sandboxes.get_mut(&to)?.links.append(&mut emptied.links);
    }
    let sandbox = contents.sandboxes.get_mut(&to)?;
    sandbox.origin = Origin::Engine(Some(netns.to_owned()));
    sandbox.phase = Phase::Running(None);
    engine_endpoint(contents, to, endpoint)?.stage = Stage::Lent;
    Some(to)
}

/// The container whose namespace the engine keeps at this path.
fn container_at<'c>(contents: &'c Contents, netns: &Path) -> Option<&'c Sandbox> {
    let has_netns = |s: &&Sandbox| {
        s.phase.is_desired() && matches!(&s.origin, Origin::Engine(Some(path)) if path == netns)
    };
    contents.sandboxes.values().find(has_netns)
}

/// True if the engine has not reported the names of all containers yet. The engine does not list containers that are being started.
pub(crate) fn has_unnamed_containers(host: &WorkerContext) -> bool {
    host.sandboxes.store.read(|contents| {
        let mut containers =
            contents.sandboxes.values().filter(|sandbox| sandbox.origin.is_managed_by_engine());
        containers.any(|sandbox| sandbox.name.as_str() == provisional_name(sandbox.id))
    })
}

fn provisional_name(id: SandboxId) -> String {
    format!("container-{}", id.short())
}

/// The engine's ids of the endpoints that are in this stage.
pub(crate) fn engine_ids(host: &WorkerContext, stage: Stage) -> Vec<String> {
    host.sandboxes.store.read(|contents| {
        let links = contents.sandboxes.values().flat_map(|sandbox| &sandbox.links);
        let found = links.filter_map(|link| link.engine.as_ref()).filter(|engine| engine.stage == stage);
        found.map(|engine| engine.id.clone()).collect()
    })
}
