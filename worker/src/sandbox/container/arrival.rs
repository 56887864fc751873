//! Waits until an engine has moved an interface into its container, and then reconciles it there.

use super::release::{EndpointRef, release_endpoint};
use super::task::mesh_link;
use crate::WorkerError;
use crate::context::WorkerContext;
use crate::live::Live;
use crate::sandbox::end::remove_without_waiting;
use crate::store::{Link, Origin, Phase, Sandbox, Stage};
use futures::future::OptionFuture;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use swarm_kernel::{InterfaceArrival, KernelError};
use swarm_model::{EndpointId, SandboxId};
use swarm_netns::{MountChanges, NetNs, NsError};
use swarm_overlay::PortName;
use swarm_overlay::dns::SearchChange;
use tokio::time::{Instant, sleep};

/// An engine that has not used an endpoint within this time has given up, or was killed.
const USE_DEADLINE: Duration = Duration::from_secs(120);
/// The longest wait for a notification. The engine may take the interface back before it has arrived, which no notification shows.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often to look for the container's namespace if the kernel does not report new mounts.
const POLL: Duration = Duration::from_millis(50);
/// The pause after an unexpected error.
const ERROR_PAUSE: Duration = Duration::from_secs(2);
/// How long a daemon that stops waits for a container's namespace. Without it, the engine would get all queries until the next daemon starts.
const STOP_WAIT: Duration = Duration::from_secs(3);

/// Releases an endpoint if the engine does not use its address.
pub(in crate::sandbox) fn release_if_unused(host: &Arc<WorkerContext>, id: SandboxId) {
    let task_host = host.clone();
    host.tasks.spawn(async move {
        tokio::select! {
            () = tokio::time::sleep(USE_DEADLINE) => {}
            () = task_host.tasks.stop.cancelled() => return,
        }
        if task_host.sandboxes.store.get(id).is_some_and(|sandbox| sandbox.phase == Phase::Ready) {
            tracing::info!("releasing an address that the container engine requested but did not use");
            remove_without_waiting(&task_host, id).await;
        }
    });
}

/// Starts DNS in the container if its namespace exists already, as it does since Docker 28. Its first query then reaches our server, even if
/// the daemon is killed now. [`watch_arrival`] repeats a failed attempt, and logs the error.
pub(super) async fn open_if_present(host: &Arc<WorkerContext>, id: SandboxId) {
    if let Some(sandbox) = host.sandboxes.store.get(id) {
        let _ = find_or_open(host, &sandbox).await;
    }
}

/// Waits until the engine has moved the interface into the container. From then on the interface is reconciled.
pub(in crate::sandbox) fn watch_arrival(host: &Arc<WorkerContext>, id: SandboxId, endpoint: EndpointId) {
    let task_host = host.clone();
    host.tasks.spawn(async move { claim_on_arrival(&task_host, id, endpoint).await });
}

async fn claim_on_arrival(host: &Arc<WorkerContext>, id: SandboxId, endpoint: EndpointId) {
    let deadline = Instant::now() + USE_DEADLINE;
    // The engine mounts the container's namespace, which takes seconds on a busy host. Polling for that would slow it down further.
    let mounts = MountChanges::watch().ok();
    let mut stopped_at = None;
    while let Some((sandbox, link)) = awaited_link(host, id, endpoint) {
        let arrival = claim_if_arrived(host, &sandbox, &link).await;
        // While the namespace is missing, a new mount ends the pause early.
        let lacks_namespace = matches!(arrival, Ok(Arrival::NoNamespace));
        let awaited_mounts = if lacks_namespace { mounts.as_ref() } else { None };
        let pause = match arrival {
            Ok(Arrival::Done) => return,
            Ok(_) if Instant::now() >= deadline => {
                tracing::info!(
                    "releasing the address of container {}, which was never started",
                    sandbox.name
                );
                let engine_id = link.engine.map(|engine| engine.id).unwrap_or_default();
                return release_endpoint(host.clone(), EndpointRef::ById(engine_id)).await;
            }
            // `claim_if_arrived` has waited already.
            Ok(Arrival::NoInterface) => Duration::ZERO,
            Ok(Arrival::NoNamespace) if mounts.is_some() => CHECK_INTERVAL,
            Ok(Arrival::NoNamespace) => POLL,
            Err(e) => {
                tracing::warn!("container {}: {e}", sandbox.name);
                ERROR_PAUSE
            }
        };
        if stopped_at.is_some_and(|at: Instant| !lacks_namespace || at.elapsed() >= STOP_WAIT) {
            return;
        }
        tokio::select! {
            () = sleep(pause) => {}
            Some(()) = OptionFuture::from(awaited_mounts.map(MountChanges::next)) => {}
            () = host.tasks.stop.cancelled(), if stopped_at.is_none() => stopped_at = Some(Instant::now()),
        }
    }
}

enum Arrival {
    NoNamespace,
    NoInterface,
    /// The interface is reconciled now, or the engine has taken it back.
    Done,
}

/// The endpoint, if the engine has not moved its interface into the container yet.
fn awaited_link(host: &WorkerContext, id: SandboxId, endpoint: EndpointId) -> Option<(Sandbox, Link)> {
    let sandbox = host.sandboxes.store.get(id).filter(|sandbox| sandbox.phase.is_desired())?;
    let link = sandbox.link(endpoint).filter(|link| link.stage() == Stage::Lent).cloned()?;
    Some((sandbox, link))
}

/// Reconciles the interface from now on if it is in the container. Once the container's namespace exists, this waits up to
/// [`CHECK_INTERVAL`] for the interface.
async fn claim_if_arrived(
    host: &Arc<WorkerContext>,
    sandbox: &Sandbox,
    link: &Link,
) -> Result<Arrival, WorkerError> {
    let Some(live) = find_or_open(host, sandbox).await? else { return Ok(Arrival::NoNamespace) };
    // The container may have joined another network while its namespace was opened.
    let networks =
        host.sandboxes.store.get(sandbox.id).map_or_else(|| sandbox.networks(), |latest| latest.networks());
    live.names.set_networks(networks);
    let order = host.served.directory.read().host().engine().order(sandbox.id);
    live.names.change(SearchChange::EngineOrder(order));
    let (port, former_name) = (PortName::of_endpoint(link.endpoint), link.ifname.clone());
    let internal = |e: KernelError| WorkerError::Internal(e.to_string());
    let arrival =
        live.netns.run_async(move || InterfaceArrival::watch(port, former_name)).await?.map_err(internal)?;
    let ifname = tokio::select! {
        arrived = arrival.wait_for_name() => arrived.map_err(internal)?,
        () = sleep(CHECK_INTERVAL) => return Ok(Arrival::NoInterface),
        () = host.tasks.stop.cancelled() => return Ok(Arrival::NoInterface),
    };
    let _busy = live.busy.lock().await;
    // The engine may have taken the interface back in the meantime.
    if awaited_link(host, sandbox.id, link.endpoint).is_none() {
        return Ok(Arrival::Done);
    }
    // The mesh link is added here, because its port needs the container's namespace to be open.
    let mesh = mesh_link(host, sandbox.id);
    let has_mesh = mesh.is_some();
    host.sandboxes.store.update(sandbox.id, |sandbox| {
        let missing = mesh.filter(|mesh| sandbox.link(mesh.endpoint).is_none());
        sandbox.links.extend(missing);
        for stored in sandbox.links.iter_mut().filter(|stored| stored.endpoint == link.endpoint) {
            stored.ifname.clone_from(&ifname);
            if let Some(engine) = &mut stored.engine {
                engine.stage = Stage::Held;
            }
        }
    });
    if has_mesh {
        host.readiness.check_again();
    }
    host.program(sandbox.id).await.map(|()| Arrival::Done)
}

/// `None` while the container's namespace does not exist.
async fn find_or_open(
    host: &Arc<WorkerContext>,
    sandbox: &Sandbox,
) -> Result<Option<Arc<Live>>, WorkerError> {
    let Origin::Engine(Some(engine_path)) = &sandbox.origin else { return Ok(None) };
    match host.sandboxes.live.get(sandbox.id) {
        Some(live) => Ok(Some(live)),
        None => open_container(host, sandbox, engine_path).await,
    }
}

/// Opens the container's namespace, mounts it in swarmd's run directory and starts DNS in it; `None` while the
/// namespace does not exist.
async fn open_container(
    host: &Arc<WorkerContext>,
    sandbox: &Sandbox,
    engine_path: &Path,
) -> Result<Option<Arc<Live>>, WorkerError> {
    let netns = match NetNs::open(engine_path) {
        Ok(netns) if netns.id() != host.sandboxes.live.own_netns => netns,
        Ok(_) | Err(NsError::NoSuchNetNs { .. } | NsError::NotANetNs { .. }) => return Ok(None),
        Err(e) => return Err(e.into()),
    };
    let live = match host.sandboxes.live.claim(sandbox.id, netns.clone()) {
        Ok(live) => live,
        // The task of another interface of this container has already opened the namespace.
        Err(other) if other == sandbox.id => return Ok(host.sandboxes.live.get(other)),
        Err(other) => {
            let message = format!("its network namespace is already used by sandbox \"{}\"", other.short());
            return Err(WorkerError::Exists(message));
        }
    };
    let busy = live.busy.lock().await;
    // A server without the networks would forward their names.
    live.names.set_networks(sandbox.networks());
    let path = host.config.netns_of(sandbox.id);
    let mounting = tokio::task::spawn_blocking(move || netns.bind_at(&path));
    let (mounted, ()) = tokio::join!(mounting, live.serve_container(&host.tasks));
    if let Err(e) = mounted
        .map_err(|e| WorkerError::Internal(e.to_string()))
        .and_then(|result| result.map_err(Into::into))
    {
        live.dns_redirect.hand_over(&live.netns).await;
        live.end();
        host.sandboxes.live.remove(sandbox.id);
        return Err(e);
    }
    drop(busy);
    Ok(Some(live))
}
