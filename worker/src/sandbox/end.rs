//! Takes sandboxes down. Errors are logged and never stop the removal.

use super::connect::disconnect_from;
use super::links::RELEASE_WAIT;
use crate::WorkerError;
use crate::context::WorkerContext;
use crate::dns::engine::hand_over_at;
use crate::live::Live;
use crate::store::{Link, Origin, Phase, Sandbox};
use futures::StreamExt;
use nix::sys::signal::Signal;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{EndpointId, Purpose, SandboxId};
use swarm_netns::{NetNs, Process, processes_inside_any};
use swarm_proto::v1;

/// A process that is still there after this time is stuck in the kernel.
const KILL_WAIT: Duration = Duration::from_secs(5);
/// When many sandboxes end together, this many are worked on at a time.
const MAX_AT_ONCE: usize = 16;
/// How long to wait for processes that a command left running to exit.
const LEFT_PROCESSES_WAIT: Duration = Duration::from_secs(2);

/// Takes a sandbox down without waiting for managers.
pub(crate) async fn remove_without_waiting(host: &Arc<WorkerContext>, id: SandboxId) {
    let _ = end(host, id).await;
}

/// Takes a sandbox down, whatever its phase is. Returns the endpoints that are being released. It may be called twice.
pub(crate) async fn end(host: &Arc<WorkerContext>, id: SandboxId) -> Vec<EndpointId> {
    end_together(host, [id].into()).await
}

/// Like [`end`], for several sandboxes. The desired state is derived only once, and the kernel deletes their interfaces together.
pub(crate) async fn end_together(host: &Arc<WorkerContext>, ids: BTreeSet<SandboxId>) -> Vec<EndpointId> {
    let Some(first) = ids.first().copied() else { return Vec::new() };
    let live: Vec<Arc<Live>> = ids.iter().filter_map(|id| host.sandboxes.live.get(*id)).collect();
    // In the order of the ids, so that two calls cannot wait for each other.
    let mut busy = Vec::new();
    for sandbox in &live {
        busy.push(sandbox.busy.lock().await);
    }
    let own_namespaces: Vec<NetNs> = ids.iter().filter_map(|id| netns_made_here(host, *id)).collect();
    for_each_limited(&ids, |id| return_names_to_engine(host, id)).await;
    // A concurrent call may have removed the sandboxes from the store while this one waited for the locks.
    let is_listed = host.sandboxes.store.read(|c| ids.iter().any(|id| c.sandboxes.contains(id)));
    let endpoints = if is_listed { mark_removing(host, &ids) } else { Vec::new() };
    live.iter().for_each(|sandbox| sandbox.end());
    // If another call has removed the sandboxes from the list, it has also waited for the kernel.
    let removed = async {
        if is_listed {
            // This waits for all the sandboxes. The id is only for the log.
            host.apply_and_wait_removed(first).await;
        }
    };
    tokio::join!(removed, kill_left_processes(own_namespaces), host.served.delivered());
    for_each_limited(&ids, |id| remove_files(host, id)).await;
    ids.iter().for_each(|id| host.sandboxes.live.remove(*id));
    if is_listed {
        host.sandboxes.store.change(|contents| ids.iter().for_each(|id| drop(contents.sandboxes.remove(id))));
    }
    endpoints
}

/// Runs `act` for all sandboxes, [`MAX_AT_ONCE`] at a time.
async fn for_each_limited<F: Future<Output = ()>>(ids: &BTreeSet<SandboxId>, act: impl Fn(SandboxId) -> F) {
    futures::stream::iter(ids.iter().copied()).for_each_concurrent(MAX_AT_ONCE, act).await;
}

/// Removes the name of the sandbox's namespace, and the files that its command saw.
async fn remove_files(host: &WorkerContext, id: SandboxId) {
    let (netns, files) = (host.config.netns_of(id), host.config.files_of(id));
    let remove = move || {
        if let Err(e) = swarm_netns::remove(&netns) {
            tracing::warn!("{e}");
        }
        match std::fs::remove_dir_all(&files) {
            Err(e) if e.kind() != std::io::ErrorKind::NotFound => {
                tracing::warn!("could not remove {}: {e}", files.display());
            }
            _ => {}
        }
    };
    if let Err(e) = tokio::task::spawn_blocking(remove).await {
        tracing::warn!("could not remove sandbox \"{}\": {e}", id.short());
    }
}

/// The container may keep running without swarmd, so its engine has to answer its DNS queries again.
async fn return_names_to_engine(host: &WorkerContext, id: SandboxId) {
    let Some(Origin::Engine(path)) = host.sandboxes.store.get(id).map(|sandbox| sandbox.origin) else {
        return;
    };
    match (host.sandboxes.live.get(id), path) {
        (Some(live), _) => live.dns_redirect.hand_over(&live.netns).await,
        (None, Some(_)) => hand_over_at(&host.config.netns_of(id)).await,
        (None, None) => {}
    }
}

/// The namespace, if swarmd made it for a command. An attached namespace and its processes belong to the program that attached it.
fn netns_made_here(host: &WorkerContext, id: SandboxId) -> Option<NetNs> {
    if host.sandboxes.store.get(id)?.origin != Origin::Run {
        return None;
    }
    let netns = host.sandboxes.live.get(id).map(|live| live.netns.clone());
    let netns = netns.or_else(|| NetNs::open(&host.config.netns_of(id)).ok())?;
    (netns.id() != host.sandboxes.live.own_netns).then_some(netns)
}

/// Kills the processes that commands have left running in their namespaces: they would keep running without interfaces. Repeats until there
/// are none, because a process may start another one while it is being killed.
///
/// A PID namespace would end these processes by itself. But a command in one would not see the host's processes and `/proc` as they are.
async fn kill_left_processes(own_namespaces: Vec<NetNs>) {
    if own_namespaces.is_empty() {
        return;
    }
    let namespaces: Arc<[NetNs]> = own_namespaces.into();
    let deadline = tokio::time::Instant::now() + LEFT_PROCESSES_WAIT;
    loop {
        let to_search = namespaces.clone();
        let left = tokio::task::spawn_blocking(move || processes_inside_any(&to_search)).await;
        let left = match left.unwrap_or_else(|e| Err(std::io::Error::other(e))) {
            Ok(left) if left.is_empty() => return,
            Ok(left) => left,
            Err(e) => {
                return tracing::warn!("could not look for processes that a command has left running: {e}");
            }
        };
        for process in &left {
            if let Err(e) = process.signal(Signal::SIGKILL) {
                tracing::warn!("could not kill process {}: {e}", process.id().pid);
            }
        }
        let gone = futures::future::join_all(left.iter().map(Process::exited));
        if tokio::time::timeout_at(deadline, gone).await.is_err() {
            let pids: Vec<i32> = left.iter().map(|process| process.id().pid).collect();
            return tracing::warn!("processes left behind by a command did not exit: {pids:?}");
        }
    }
}

/// Marks the sandboxes as being removed, and their endpoints as to be released.
pub(crate) fn mark_removing(host: &WorkerContext, ids: &BTreeSet<SandboxId>) -> Vec<EndpointId> {
    let (endpoints, _) = host.sandboxes.store.change(|contents| {
        let mut endpoints = Vec::new();
        for id in ids {
            let Some(sandbox) = contents.sandboxes.get_mut(id) else { continue };
            sandbox.phase = Phase::Removing;
            let (owner, links) = (sandbox.owner.clone(), std::mem::take(&mut sandbox.links));
            endpoints.extend(contents.release(&owner, &links));
        }
        endpoints
    });
    endpoints
}

/// Removes a sandbox, for `swarmctl rm`. A running or attached one needs `force`. The command of a sandbox made by `run` is killed.
pub(crate) async fn remove(
    host: Arc<WorkerContext>,
    reference: String,
    force: bool,
) -> Result<String, WorkerError> {
    let sandbox = host.sandboxes.store.find(&reference, Purpose::Change)?;
    // This is refused with `force`, too: the container would keep running without a network, and its engine would not know.
    sandbox.refuse_if_managed_by_engine()?;
    if !force && matches!(sandbox.phase, Phase::Running(_)) {
        let name = &sandbox.name;
        return Err(WorkerError::Precondition(if sandbox.origin.has_command() {
            format!(
                "sandbox \"{name}\" is running; stop its command, or use `swarmctl sandbox rm -f {reference}`"
            )
        } else {
            format!(
                "sandbox \"{name}\" is attached; use `swarmctl sandbox detach {reference}` or `swarmctl sandbox rm -f {reference}`"
            )
        }));
    }
    kill(&host, &sandbox).await;
    end(&host, sandbox.id).await;
    // The result of `end` may lack endpoints: if the command has exited by itself, another call may have marked them
    // for release.
    let endpoints: Vec<EndpointId> = sandbox.links.iter().filter_map(Link::cluster_endpoint).collect();
    host.sandboxes.released(&endpoints, RELEASE_WAIT).await;
    Ok(sandbox.id.to_string())
}

/// Kills the command of a sandbox made by `run`. Processes in attached sandboxes are left alone.
async fn kill(host: &WorkerContext, sandbox: &Sandbox) {
    if !sandbox.origin.has_command() {
        return;
    }
    let Some(Ok(process)) = sandbox.process().map(Process::reopen) else { return };
    // The caller ends the sandbox. Otherwise the watch of the process would do that too.
    if let Some(live) = host.sandboxes.live.get(sandbox.id) {
        live.stop.cancel();
    }
    if let Err(e) = process.signal(Signal::SIGKILL) {
        tracing::warn!("could not kill process {}: {e}", process.id().pid);
    }
    if tokio::time::timeout(KILL_WAIT, process.exited()).await.is_err() {
        tracing::warn!("process {} did not exit", process.id().pid);
    }
}

/// Disconnects a sandbox from one network, or from all networks, which ends the sandbox. Sandboxes made by `run` are refused: they end with
/// their command.
pub(crate) async fn detach(host: Arc<WorkerContext>, request: v1::DetachRequest) -> Result<(), WorkerError> {
    let sandbox = host.sandboxes.store.find(&request.reference, Purpose::Change)?;
    if matches!(sandbox.origin, Origin::Run | Origin::Host) {
        return Err(WorkerError::Precondition(format!(
            "sandbox \"{}\" was created by `swarmctl sandbox run` and exists until its command exits; use `swarmctl network \
             disconnect` or `swarmctl sandbox rm -f`",
            sandbox.name
        )));
    }
    sandbox.refuse_if_managed_by_engine()?;
    if !request.network.is_empty() {
        disconnect_from(&host, sandbox.id, &request.network).await?;
        if host.sandboxes.store.get(sandbox.id).is_some_and(|left| !left.links.is_empty()) {
            return Ok(());
        }
    }
    let endpoints = end(&host, sandbox.id).await;
    host.sandboxes.released(&endpoints, RELEASE_WAIT).await;
    Ok(())
}

/// Ends all sandboxes, for `leave`, and kills the commands of those made by `run`. Returns their names.
pub(crate) async fn end_all(host: &Arc<WorkerContext>) -> Vec<String> {
    let all = host.sandboxes.store.read(|contents| contents.sandboxes.values().cloned().collect::<Vec<_>>());
    let shown = all.iter().filter(|sandbox| sandbox.origin != Origin::Router);
    let mut names: Vec<String> = shown.map(|sandbox| sandbox.name.to_string()).collect();
    names.sort();
    let ids = all.iter().map(|sandbox| sandbox.id).collect();
    let killing = |sandbox: Sandbox| async move { kill(host, &sandbox).await };
    futures::stream::iter(all).for_each_concurrent(MAX_AT_ONCE, killing).await;
    end_together(host, ids).await;
    names
}
