//! Gives the container of a task the endpoint that the managers have made for the task. No manager is asked, so tasks start without managers.

use super::publish::CONTAINER_IFNAME;
use super::release::engine_ifname;
use super::release_if_unused;
use crate::WorkerError;
use crate::context::WorkerContext;
use crate::sandbox::request::WantedEndpoint;
use crate::store::{Contents, EngineEndpoint, Link, Origin, Phase, Sandbox, Stage, now_ms};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{Endpoint, NetworkId, SandboxId};
use swarm_services::mesh_endpoint;

/// How long to wait until the task's last container has returned the endpoint.
const RETURN_WAIT: Duration = Duration::from_secs(10);

/// The endpoint with this address, if it belongs to a task whose container is being started.
pub(crate) fn starting_endpoint(host: &WorkerContext, network: NetworkId, ip: IpAddr) -> Option<Endpoint> {
    let is_wanted = |endpoint: &&Endpoint| endpoint.network == network && endpoint.ips().any(|own| own == ip);
    let found = host.cluster.assignments.read(|assigned| {
        let endpoints = assigned.tasks.values().flat_map(|task| &task.endpoints);
        endpoints.filter_map(|id| assigned.endpoints.get(id)).find(is_wanted).cloned()
    });
    found.filter(|endpoint| host.task_board.is_starting(endpoint.id))
}

/// Adds the endpoint to the task's sandbox. All endpoints of a task have the same sandbox.
pub(crate) async fn hand_out(host: &Arc<WorkerContext>, endpoint: &Endpoint) -> Result<(), WorkerError> {
    let mut changes = host.sandboxes.store.watch();
    let is_free = |contents: &Contents| {
        let sandbox = contents.sandboxes.get(&endpoint.sandbox);
        sandbox.is_none_or(|sandbox| sandbox.phase.is_desired() && sandbox.link(endpoint.id).is_none())
    };
    let returned = changes.wait_for(|_| host.sandboxes.store.read(is_free));
    let returned = tokio::time::timeout(RETURN_WAIT, returned).await.is_ok_and(|answer| answer.is_ok());
    if !returned {
        let message = "the container that had this address before has not released it yet";
        return Err(WorkerError::Unavailable(message.into()));
    }
    let link = link(endpoint);
    host.sandboxes.store.change(|contents| {
        if let Some(sandbox) = contents.sandboxes.get_mut(&endpoint.sandbox) {
            sandbox.links.push(link);
        } else {
            contents.sandboxes.insert(endpoint.sandbox, sandbox(endpoint, link));
        }
    });
    release_if_unused(host, endpoint.sandbox);
    Ok(())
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
    }
}
