//! Decides, after a restart of the daemon or the host, which sandboxes are kept and which are removed.

use super::attach::OWN_NETNS;
use super::container::{release_if_unused, watch_arrival};
use super::end::{end_together, mark_removing};
use super::files::{RESOLV_CONF, write_files};
use super::links::unlink;
use super::podman::serve_podman_names;
use super::virtual_machine;
use super::watch::{is_netns_at, watch_process};
use crate::context::WorkerContext;
use crate::dns::engine::hand_over_at;
use crate::live::Live;
use crate::store::{Link, Origin, Phase, Sandbox, Stage};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use swarm_model::{EndpointId, SandboxId};
use swarm_netns::{NetNs, NsError, Process};

/// Keeps the sandboxes that still run, and leaves their interfaces as they are. Removes those that were being created or taken down.
pub(crate) async fn adopt(host: &Arc<WorkerContext>) {
    remove_leftovers(host).await;
    let all = host.sandboxes.store.read(|contents| contents.sandboxes.values().cloned().collect::<Vec<_>>());
    let mut gone = BTreeSet::new();
    for sandbox in all {
        let sandbox = drop_returned(host, sandbox);
        if is_promised(&sandbox) {
            release_if_unused(host, sandbox.id);
            continue;
        }
        if is_starting(&sandbox) {
            sandbox.links.iter().for_each(|link| watch_arrival(host, sandbox.id, link.endpoint));
            continue;
        }
        match reopen(host, &sandbox) {
            Ok((live, process)) => resume(host, &sandbox, &live, process).await,
            Err(why) => {
                tracing::info!("cleaning up after sandbox {}: {why}", sandbox.name);
                mark_removing(host, &[sandbox.id].into());
                gone.insert(sandbox.id);
            }
        }
    }
    end_together(host, gone).await;
}

async fn resume(host: &Arc<WorkerContext>, sandbox: &Sandbox, live: &Live, process: Option<Process>) {
    drop_unallocated(host, sandbox.id);
    live.names
        .set_networks(host.sandboxes.store.get(sandbox.id).map(|kept| kept.networks()).unwrap_or_default());
    host.reveal_own(sandbox.id);
    if let Some(process) = process {
        watch_process(host, sandbox.id, process);
    }
    if sandbox.origin.is_managed_by_engine() {
        for link in sandbox.links.iter().filter(|link| link.stage() == Stage::Lent) {
            watch_arrival(host, sandbox.id, link.endpoint);
        }
        live.serve_container(&host.tasks).await;
        return;
    }
    // The sandbox's files are gone after a restart of the host. Existing files are left alone, because they may be mounted somewhere.
    if !host.config.files_of(sandbox.id).join(RESOLV_CONF).exists()
        && let Err(e) = write_files(host, sandbox).await
    {
        tracing::warn!("sandbox {}: {e}", sandbox.name);
    }
    if sandbox.origin == Origin::Router {
        return;
    }
    // A failure is reported and retried.
    let _ = live.serve_names(&host.tasks).await;
    live.serve_runtime(sandbox, &host.tasks).await;
    serve_podman_names(host, sandbox.id);
    if sandbox.origin == Origin::Tap {
        virtual_machine::serve_tap(host, sandbox.id);
    }
}

/// True if the engine has got the container's addresses and will ask for the interfaces next.
fn is_promised(sandbox: &Sandbox) -> bool {
    let is_ready = |link: &Link| link.stage() == Stage::Promised && link.network.is_some();
    sandbox.phase == Phase::Ready
        && sandbox.origin.is_managed_by_engine()
        && sandbox.links.iter().all(is_ready)
}

/// True if the engine was starting this container when the daemon stopped. The engine continues the start with the interfaces that it
/// already has.
fn is_starting(sandbox: &Sandbox) -> bool {
    let all_lent = sandbox.links.iter().all(|link| link.stage() == Stage::Lent);
    matches!(sandbox.phase, Phase::Running(_)) && all_lent && !sandbox.links.is_empty()
}

/// Releases endpoints whose interfaces the engine was moving out of a container when the daemon stopped: the engine does not ask again to
/// release them.
fn drop_returned(host: &WorkerContext, sandbox: Sandbox) -> Sandbox {
    let returned = sandbox.links.iter().filter(|link| link.stage() == Stage::Returned);
    let returned: Vec<EndpointId> = returned.map(|link| link.endpoint).collect();
    returned.iter().for_each(|endpoint| unlink(host, sandbox.id, *endpoint));
    host.sandboxes.store.get(sandbox.id).unwrap_or(sandbox)
}

/// Opens the sandbox's namespace and process. An error is the reason why the sandbox is removed.
fn reopen(host: &WorkerContext, sandbox: &Sandbox) -> Result<(Arc<Live>, Option<Process>), String> {
    match sandbox.phase {
        Phase::Running(_) => {}
        Phase::Creating | Phase::Ready | Phase::Removing => return Err("its setup did not finish".into()),
    }
    let process = sandbox.process().map(Process::reopen).transpose().map_err(describe_end)?;
    if sandbox.origin.is_managed_by_engine() && sandbox.links.is_empty() {
        return Err("it has left its last network".into());
    }
    // `name` is swarmd's own mount of the namespace, and `path` is where its owner keeps it.
    let name = host.config.netns_of(sandbox.id);
    let netns = match (NetNs::open(&name), &sandbox.origin) {
        (Ok(netns), Origin::Path(path) | Origin::Engine(Some(path))) if !is_netns_at(path, netns.id()) => {
            return Err(format!("the namespace at {} is missing or was replaced", path.display()));
        }
        (Ok(netns), Origin::Tap) if netns.id() != host.sandboxes.live.own_netns => {
            return Err("its tap is not in the daemon's network namespace".into());
        }
        (Ok(netns), _) => netns,
        // The host was restarted. The names that swarmd gave to namespaces are gone, and the path shows a new namespace.
        (Err(_), Origin::Path(path) | Origin::Engine(Some(path))) => {
            host.served.forget_sandbox(sandbox.id);
            open_and_name(path, &name)?
        }
        (Err(_), Origin::Tap) => open_and_name(Path::new(OWN_NETNS), &name)?,
        (Err(e), Origin::Run | Origin::Host | Origin::Process(_) | Origin::Handle)
        | (Err(e), Origin::Engine(None) | Origin::Router) => {
            return Err(describe_end(e));
        }
    };
    let live = host
        .sandboxes
        .live
        .claim(sandbox.id, netns)
        .map_err(|other| format!("sandbox \"{other}\" uses its namespace"))?;
    Ok((live, process))
}

/// Processes and namespaces end with every restart of the host. The log must not make that look like a failure.
fn describe_end(error: NsError) -> String {
    match error {
        NsError::NoSuchProcess { .. } | NsError::OtherProcess { .. } => "its process no longer exists".into(),
        NsError::NoSuchNetNs { .. } | NsError::NotANetNs { .. } => {
            "its network namespace no longer exists".into()
        }
        NsError::System { .. } => error.to_string(),
    }
}

fn open_and_name(path: &Path, name: &Path) -> Result<NetNs, String> {
    let netns = NetNs::open(path).map_err(describe_end)?;
    netns.bind_at(name).map_err(|e| e.to_string())?;
    Ok(netns)
}

/// Releases endpoints whose `connect` was interrupted: no caller has got an answer for them.
fn drop_unallocated(host: &WorkerContext, id: SandboxId) {
    let has_unallocated = |sandbox: &Sandbox| sandbox.links.iter().any(|link| link.network.is_none());
    if !host.sandboxes.store.get(id).is_some_and(|sandbox| has_unallocated(&sandbox)) {
        return;
    }
    host.sandboxes.store.change(|contents| {
        let Some(sandbox) = contents.sandboxes.get_mut(&id) else { return };
        let (kept, dropped): (Vec<Link>, Vec<Link>) =
            sandbox.links.drain(..).partition(|link| link.network.is_some());
        sandbox.links = kept;
        contents.releasing.extend(dropped.iter().map(|link| link.endpoint));
    });
}

/// Removes the name servers, namespace names and directories that belong to no listed sandbox.
async fn remove_leftovers(host: &WorkerContext) {
    let known: BTreeSet<SandboxId> =
        host.sandboxes.store.read(|contents| contents.sandboxes.values().map(|sandbox| sandbox.id).collect());
    for id in host.served.sandboxes().into_iter().filter(|id| !known.contains(id)) {
        host.served.forget_sandbox(id);
    }
    let is_leftover =
        |entry: &String| entry.starts_with("sb-") && !known.iter().any(|id| entry.ends_with(id.short()));
    for entry in entries(&host.config.netns_dir()).into_iter().filter(is_leftover) {
        let path = host.config.netns_dir().join(entry);
        hand_over_at(&path).await;
        if let Err(e) = swarm_netns::remove(&path) {
            tracing::warn!("{e}");
        }
    }
    let sandboxes_dir = host.config.run_dir.join("sandboxes");
    for entry in entries(&sandboxes_dir) {
        if !known.iter().any(|id| id.as_str() == entry) {
            let _ = std::fs::remove_dir_all(sandboxes_dir.join(entry));
        }
    }
}

fn entries(dir: &Path) -> Vec<String> {
    let Ok(entries) = std::fs::read_dir(dir) else { return Vec::new() };
    entries.flatten().filter_map(|entry| entry.file_name().into_string().ok()).collect()
}
