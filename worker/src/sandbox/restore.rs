//! Restores endpoints that the managers have lost: those made after the backup from which a cluster was restored, or on
//! an abandoned branch. Without its endpoint, an interface is removed. So each lost endpoint is requested again with
//! the same name and addresses.

use super::files::refresh_files;
use super::links::{await_revision, endpoint_request};
use crate::WorkerError;
use crate::context::WorkerContext;
use crate::store::{Link, Origin, Phase, Sandbox, Stage, held_endpoints};
use std::collections::BTreeSet;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use swarm_health::host::LostInterface;
use swarm_model::{Endpoint, EndpointId, SandboxId};
use swarm_proto::v1;

/// How long an endpoint must be missing before it counts as lost: one that was made a moment ago may not be assigned yet.
const SETTLE: Duration = Duration::from_millis(300);
/// When to ask again for endpoints that could not be restored.
const RETRY: Duration = Duration::from_secs(30);
/// How long the next session may take to bring a complete assignment.
const ASSIGNMENT_WAIT: Duration = Duration::from_secs(5);

/// Restores lost endpoints until the worker stops.
pub(crate) fn restore_lost_endpoints(host: Arc<WorkerContext>) -> impl Future<Output = ()> + Send {
    // This must happen before the task starts, because the first session may bring an assignment that lacks endpoints.
    remember(&host);
    async move {
        let mut revisions = host.cluster.assignments.watch();
        revisions.mark_changed();
        loop {
            let retry = !missing(&host).is_empty();
            tokio::select! {
                Ok(()) = revisions.changed() => {}
                () = tokio::time::sleep(RETRY), if retry => {}
                () = host.tasks.stop.cancelled() => return,
            }
            tokio::select! {
                () = tokio::time::sleep(SETTLE) => {}
                () = host.tasks.stop.cancelled() => return,
            }
            revisions.mark_unchanged();
            restore_missing(&host).await;
        }
    }
}

/// Returns which sandboxes lack an interface after the next complete assignment. Call it before a new session is requested.
pub(crate) fn lost_to_next_session(host: Arc<WorkerContext>) -> impl Future<Output = Vec<String>> + Send {
    let mut revisions = host.cluster.assignments.watch();
    revisions.mark_unchanged();
    async move {
        if tokio::time::timeout(ASSIGNMENT_WAIT, revisions.changed()).await.is_ok() {
            restore_missing(&host).await;
        }
        host.sandboxes.lost.missing.borrow().iter().map(ToString::to_string).collect()
    }
}

async fn restore_missing(host: &Arc<WorkerContext>) {
    let _turn = host.sandboxes.lost.restoring.lock().await;
    remember(host);
    // An endpoint counts as lost only if it is missing both before and after the pause.
    let before = missing(host);
    if !before.is_empty() {
        tokio::time::sleep(SETTLE).await;
    }
    let still_missing: Vec<(SandboxId, EndpointId)> = missing(host).intersection(&before).copied().collect();
    let restoring = still_missing.iter().map(|(id, endpoint)| restore(host, *id, *endpoint));
    let results = futures::future::join_all(restoring).await;
    // If no manager answered, it is not known yet whether the endpoints can be restored.
    if results.iter().filter_map(|result| result.as_ref().err()).any(WorkerError::is_temporary) {
        return;
    }
    let mut lost: Vec<LostInterface> = Vec::new();
    for ((id, endpoint), result) in still_missing.iter().zip(results) {
        if let Err(why) = result
            && let Some(sandbox) = host.sandboxes.store.get(*id)
        {
            lost.extend(describe_lost(&sandbox, *endpoint, &why));
        }
    }
    host.sandboxes.lost.missing.send_if_modified(|known| {
        lost.iter()
            .filter(|interface| !known.contains(interface))
            .for_each(|interface| tracing::warn!("{interface}"));
        let changed = *known != lost;
        *known = lost;
        changed
    });
}

/// Remembers the endpoints that are assigned now, and forgets those that no sandbox has.
fn remember(host: &WorkerContext) {
    let held: BTreeSet<EndpointId> = host.sandboxes.store.read(held_endpoints).into_iter().collect();
    let mut had = host.sandboxes.lost.had.lock();
    had.retain(|id, _| held.contains(id));
    host.cluster.assignments.read(|assigned| {
        for endpoint in held.iter().filter_map(|id| assigned.endpoints.get(id)) {
            if had.get(&endpoint.id) != Some(endpoint) {
                had.insert(endpoint.id, endpoint.clone());
            }
        }
    });
}

/// Endpoints that a manager has made and that should have an interface, but that are not assigned.
fn missing(host: &WorkerContext) -> BTreeSet<(SandboxId, EndpointId)> {
    if !host.cluster.assignments.may_change_kernel() {
        return BTreeSet::new();
    }
    let should_be_assigned = |link: &&Link| {
        // The managers create the endpoints of tasks themselves.
        let is_requested_by_worker = link.cluster_endpoint().is_some() && !link.is_of_task;
        link.network.is_some() && is_requested_by_worker && link.stage() == Stage::Held
    };
    host.cluster.assignments.read(|assigned| {
        host.sandboxes.store.read(|contents| {
            let running = contents.sandboxes.values().filter(|s| matches!(s.phase, Phase::Running(_)));
            let links = running
                .flat_map(|s| s.links.iter().filter(should_be_assigned).map(|link| (s.id, link.endpoint)));
            links.filter(|(_, endpoint)| !assigned.endpoints.contains_key(endpoint)).collect()
        })
    })
}

/// Requests an endpoint again under its old id, so that reconciling makes its interface again.
async fn restore(host: &WorkerContext, id: SandboxId, endpoint: EndpointId) -> Result<(), WorkerError> {
    let _permit = host.sandboxes.start_permit().await?;
    let live = host.sandboxes.live.get(id).ok_or_else(WorkerError::sandbox_ended)?;
    let _busy = live.busy.lock().await;
    let sandbox = host.sandboxes.store.get(id).ok_or_else(WorkerError::sandbox_ended)?;
    let Some(link) = sandbox.link(endpoint) else { return Ok(()) };
    let wanted = v1::NewEndpoint { existed: true, ..endpoint_request(&sandbox, link) };
    let had = host.sandboxes.lost.had.lock().get(&endpoint).cloned();
    let calls = &host.cluster.calls;
    let (endpoints, revision) = match had.map(|had| with_previous_settings(&had, wanted.clone())) {
        Some(as_before) => match calls.create_endpoints(vec![as_before]).await {
            // Another endpoint may have the old address by now, so ask again without it. A container cannot change its address, because
            // its engine has stored it.
            Err(WorkerError::Refused(_)) if !sandbox.origin.is_managed_by_engine() => {
                calls.create_endpoints(vec![wanted]).await?
            }
            result => result?,
        },
        None => calls.create_endpoints(vec![wanted]).await?,
    };
    // If the network was recreated with the same name, it has another id.
    let network = endpoints.first().map(|made| made.network);
    host.sandboxes.store.change(|contents| {
        let Some(stored) = contents.sandboxes.get_mut(&id) else { return };
        if let Some(stored_link) = stored.links.iter_mut().find(|link| link.endpoint == endpoint) {
            stored_link.network = network;
        }
    });
    live.names
        .set_networks(host.sandboxes.store.get(id).map(|sandbox| sandbox.networks()).unwrap_or_default());
    await_revision(host, revision).await?;
    refresh_files(host, id).await;
    tracing::info!(
        "restored interface {} of sandbox \"{}\", which the managers had lost",
        link.ifname,
        sandbox.name
    );
    Ok(())
}

fn with_previous_settings(had: &Endpoint, wanted: v1::NewEndpoint) -> v1::NewEndpoint {
    let mut ips = had.ips().map(|ip| ip.to_string());
    v1::NewEndpoint {
        name: had.name.to_string(),
        aliases: had.aliases.iter().map(ToString::to_string).collect(),
        ip: ips.next().unwrap_or_default(),
        second_ip: ips.next().unwrap_or_default(),
        mac: had.mac.to_string(),
        ..wanted
    }
}

/// `None` for the router, which users do not see.
fn describe_lost(sandbox: &Sandbox, endpoint: EndpointId, why: &WorkerError) -> Option<LostInterface> {
    let (link, name) = (sandbox.link(endpoint)?, &sandbox.name);
    let network = &link.wanted_network();
    let advice = format!(
        "Fix the reported error; if the network was lost, recreate it with the same name. swarmd then reconnects {name} automatically."
    );
    let fix = match &sandbox.origin {
        Origin::Router => return None,
        // The engine has stored the address.
        Origin::Engine(_) => {
            format!("{advice} If its address is taken, restart the container to get a new one.")
        }
        _ => advice,
    };
    Some(LostInterface {
        sandbox: name.to_string(),
        interface: link.ifname.clone(),
        network: network.clone(),
        reason: why.to_string(),
        fix,
    })
}
