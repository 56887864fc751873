//! Connects sandboxes to further networks, and disconnects them.

use super::files::refresh_files;
use super::links::{RELEASE_WAIT, allocate, avoid_taken_ifnames, await_revision, pick_ifnames, unlink};
use super::request::{WantedEndpoint, check_network_count, refuse_unconnectable};
use crate::WorkerError;
use crate::context::WorkerContext;
use crate::live::Live;
use crate::store::{Link, Origin, Phase, Sandbox, select_link};
use std::sync::Arc;
use swarm_model::{Purpose, SandboxId};
use swarm_proto::v1;

/// Connects a sandbox to one more network.
pub(crate) async fn connect(
    host: Arc<WorkerContext>,
    request: v1::ConnectRequest,
) -> Result<SandboxId, WorkerError> {
    let wanted = WantedEndpoint::try_from(request.attachment.unwrap_or_default())?;
    refuse_unconnectable(&wanted.network)?;
    let id = host.sandboxes.store.find(&request.target, Purpose::Change)?.id;
    connect_wanted(host, id, wanted).await.map(|()| id)
}

pub(crate) async fn connect_wanted(
    host: Arc<WorkerContext>,
    id: SandboxId,
    wanted: WantedEndpoint,
) -> Result<(), WorkerError> {
    let live = host.sandboxes.live.get(id).ok_or_else(WorkerError::sandbox_ended)?;
    let _busy = live.busy.lock().await;
    let sandbox = host.sandboxes.store.get(id).ok_or_else(WorkerError::sandbox_ended)?;
    sandbox.refuse_if_managed_by_engine()?;
    match sandbox.phase {
        Phase::Ready | Phase::Running(_) => {}
        Phase::Creating | Phase::Removing => return Err(WorkerError::sandbox_ended()),
    }
    if sandbox.origin == Origin::Tap {
        return Err(WorkerError::Precondition(format!(
            "\"{}\" is a tap, which can be on only one network; attach another tap with `swarmctl sandbox attach --tap NAME`, \
             and give the virtual machine both",
            sandbox.name
        )));
    }
    if sandbox.origin == Origin::Host {
        return Err(WorkerError::Precondition(format!(
            "sandbox \"{}\" uses the host network and cannot be connected to another network",
            sandbox.name
        )));
    }
    if let Ok(link) = host.known(|known| select_link(&sandbox, known, &wanted.network).cloned()) {
        return Err(already_connected(&sandbox, &link.reference));
    }
    check_network_count(sandbox.networks().len() + 1)?;
    connect_link(&host, &live, &sandbox, wanted).await
}

/// Call this while `live.busy` is locked.
pub(super) async fn connect_link(
    host: &WorkerContext,
    live: &Live,
    sandbox: &Sandbox,
    wanted: WantedEndpoint,
) -> Result<(), WorkerError> {
    let id = sandbox.id;
    let requests = [wanted.clone()];
    let used_ifnames: Vec<String> = sandbox.links.iter().map(|link| link.ifname.clone()).collect();
    let ifname = pick_ifnames(&requests, &used_ifnames)?.pop().unwrap_or_default();
    let link = Link::new(wanted, ifname);
    let endpoint = link.endpoint;
    host.sandboxes
        .store
        .note(|contents| contents.sandboxes.get_mut(&id).map(|sandbox| sandbox.links.push(link)));
    let connected = async {
        avoid_taken_ifnames(host, id, &requests, Some(&live.netns)).await?;
        let allocated = allocate(host, id, sandbox.phase).await?;
        let updated = host.sandboxes.store.get(id).ok_or_else(WorkerError::sandbox_ended)?;
        let network = updated.link(endpoint).and_then(|link| link.network);
        if let Some(other) = updated.links.iter().find(|l| l.endpoint != endpoint && l.network == network) {
            return Err(already_connected(&updated, &other.reference));
        }
        await_revision(host, allocated.revision).await?;
        let saved = host.sandboxes.store.saved(allocated.change);
        let (programmed, saved, ()) = tokio::join!(host.program(id), saved, refresh_files(host, id));
        programmed.and(saved)?;
        live.names.set_networks(updated.networks());
        live.serve_runtime(&updated, &host.tasks).await;
        host.served.delivered().await;
        Ok(())
    };
    if let Err(e) = connected.await {
        unlink(host, id, endpoint);
        live.names.set_networks(host.sandboxes.store.get(id).map(|s| s.networks()).unwrap_or_default());
        tokio::join!(host.apply_and_wait_removed(id), refresh_files(host, id));
        return Err(e);
    }
    Ok(())
}

fn already_connected(sandbox: &Sandbox, network: &str) -> WorkerError {
    WorkerError::Exists(format!("sandbox \"{}\" is already connected to network \"{network}\"", sandbox.name))
}

/// Disconnects a sandbox from one network.
pub(crate) async fn disconnect(
    host: Arc<WorkerContext>,
    request: v1::DisconnectRequest,
) -> Result<(), WorkerError> {
    let sandbox = host.sandboxes.store.find(&request.target, Purpose::Change)?;
    sandbox.refuse_if_managed_by_engine()?;
    disconnect_from(&host, sandbox.id, &request.network).await
}

pub(super) async fn disconnect_from(
    host: &Arc<WorkerContext>,
    id: SandboxId,
    network: &str,
) -> Result<(), WorkerError> {
    let live = host.sandboxes.live.get(id).ok_or_else(WorkerError::sandbox_ended)?;
    let _busy = live.busy.lock().await;
    let sandbox = host.sandboxes.store.get(id).ok_or_else(WorkerError::sandbox_ended)?;
    let link = host.known(|known| select_link(&sandbox, known, network).cloned())?;
    unlink(host, id, link.endpoint);
    live.names.set_networks(host.sandboxes.store.get(id).map(|left| left.networks()).unwrap_or_default());
    tokio::join!(host.apply_and_wait_removed(id), refresh_files(host, id), host.served.delivered());
    host.sandboxes.released(&[link.endpoint], RELEASE_WAIT).await;
    Ok(())
}
