//! Gives the container of a task the endpoint that the managers have made for the task. No manager is asked, so tasks start without managers.

use super::publish::CONTAINER_IFNAME;
use super::release::{EndpointRef, engine_ifname, find_endpoint};
use super::release_if_unused;
use crate::WorkerError;
use crate::context::WorkerContext;
use crate::sandbox::request::WantedEndpoint;
use crate::store::{Contents, EngineEndpoint, Link, Origin, Phase, Sandbox, Stage};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{Endpoint, NetworkId, SandboxId, TaskId};
use swarm_os::now_ms;
use swarm_services::{manual_start_error, mesh_endpoint};

/// How long to wait until the task's last container has returned the endpoint.
const RETURN_WAIT: Duration = Duration::from_secs(10);

/// The endpoint with this address, if it belongs to a task of this node.
pub(crate) fn task_endpoint(host: &WorkerContext, network: NetworkId, ip: IpAddr) -> Option<Endpoint> {
    let is_wanted = |endpoint: &&Endpoint| endpoint.network == network && endpoint.ips().any(|own| own == ip);
    host.cluster.assignments.read(|assigned| {
        let endpoints = assigned.tasks.values().flat_map(|task| &task.endpoints);
        endpoints.filter_map(|id| assigned.endpoints.get(id)).find(is_wanted).cloned()
    })
}

/// The task and its address, if the engine's endpoint with this id has the address of a task.
pub(crate) fn task_address(host: &WorkerContext, engine_id: &str) -> Option<(TaskId, IpAddr)> {
    let (sandbox, endpoint) = find_endpoint(host, &EndpointRef::ById(engine_id.to_owned()))?;
    host.cluster.assignments.read(|assigned| {
        let task = assigned.tasks.get(&sandbox.task())?;
        Some((task.id, assigned.endpoints.get(&endpoint)?.ips().next()?))
    })
}

/// The error for a container that asks for a task's address, and that the task's runner has not started.
pub(crate) fn reserved_for_task(host: &WorkerContext, task: TaskId, address: IpAddr) -> WorkerError {
    let service =
        host.cluster.assignments.read(|assigned| Some(assigned.tasks.get(&task)?.service_name.clone()));
    WorkerError::Precondition(match service {
        Some(service) => manual_start_error(address, service.as_str()),
        None => "the container belongs to a task that was removed; see `swarmctl service ls`".into(),
    })
}

/// Adds the endpoint with this address to the task's sandbox, if the task's container is being started. All endpoints of a task have the
/// same sandbox.
pub(crate) async fn hand_out(
    host: &Arc<WorkerContext>,
    endpoint: &Endpoint,
    address: IpAddr,
) -> Result<(), WorkerError> {
    let (store, is_starting) = (&host.sandboxes.store, || host.task_board.is_starting(endpoint.id));
    let mut changes = store.watch();
    let claiming = async {
        while is_starting() {
            // Read first, because every call of `change` causes a write to disk.
            let may_be_free = store.read(|contents| is_free(contents, endpoint));
            if may_be_free && store.change(|contents| claim(contents, endpoint)).0 {
                return true;
            }
            if changes.changed().await.is_err() {
                break;
            }
        }
        false
    };
    if tokio::time::timeout(RETURN_WAIT, claiming).await.unwrap_or_default() {
        release_if_unused(host, endpoint.sandbox);
        Ok(())
    } else if is_starting() {
        let message = "the container that had this address before has not released it yet";
        Err(WorkerError::Unavailable(message.into()))
    } else {
        Err(reserved_for_task(host, endpoint.sandbox.task(), address))
    }
}

fn is_free(contents: &Contents, endpoint: &Endpoint) -> bool {
    let sandbox = contents.sandboxes.get(&endpoint.sandbox);
    sandbox.is_none_or(|sandbox| sandbox.phase.is_desired() && sandbox.link(endpoint.id).is_none())
}

/// False if another request has the endpoint.
fn claim(contents: &mut Contents, endpoint: &Endpoint) -> bool {
    if !is_free(contents, endpoint) {
        return false;
    }
    if let Some(sandbox) = contents.sandboxes.get_mut(&endpoint.sandbox) {
        sandbox.links.push(link(endpoint));
    } else {
        contents.sandboxes.insert(endpoint.sandbox, sandbox(endpoint, link(endpoint)));
    }
    true
}

/// The link to `ingress`, if the sandbox is that of a task which the engine does not connect there.
pub(super) fn mesh_link(host: &WorkerContext, sandbox: SandboxId) -> Option<Link> {
    host.cluster.assignments.read(|assigned| {
        let endpoint = mesh_endpoint(assigned, assigned.tasks.get(&sandbox.task())?)?;
        Some(Link { engine: None, ifname: CONTAINER_IFNAME.into(), ..link(endpoint) })
    })
}

fn link(endpoint: &Endpoint) -> Link {
    let wanted = WantedEndpoint {
        network: endpoint.network.to_string(),
        ports: endpoint.ports.clone(),
        ..WantedEndpoint::default()
    };
    Link {
        endpoint: endpoint.id,
        network: Some(endpoint.network),
        engine: Some(EngineEndpoint { id: String::new(), stage: Stage::Promised, refused_if_new: None }),
        is_of_task: true,
        is_route_target: endpoint.route_target.is_some(),
        ..Link::new(wanted, engine_ifname(endpoint.id))
    }
}

fn sandbox(endpoint: &Endpoint, link: Link) -> Sandbox {
    Sandbox {
        id: endpoint.sandbox,
        hostname: endpoint.name.to_string(),
        name: endpoint.name.clone(),
        origin: Origin::Engine(None),
        phase: Phase::Ready,
        command: Vec::new(),
        created_ms: now_ms(),
        gateway: None,
        links: vec![link],
        ports: Vec::new(),
        owner: String::new(),
        labels: None,
    }
}
