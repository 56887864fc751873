//! The background tasks that apply new assignments and release endpoints.

use super::local;
use crate::context::WorkerContext;
use parking_lot::Mutex;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use swarm_kernel::reconcile::Submitted;
use swarm_model::{EndpointId, Revision};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// How long a starting worker waits for a manager before it changes the kernel. The stored assignment may be slightly older than the
/// kernel's state, so it is used only if no manager has answered by then.
const MANAGER_WAIT: Duration = Duration::from_secs(3);
/// How long an acknowledgment waits for the HTTP proxy. It covers the replacement of a proxy that hangs.
const PROXY_WAIT: Duration = Duration::from_secs(15);
/// The maximum number of endpoints released with one request.
const RELEASE_AT_ONCE: usize = 250;
const RELEASE_DEADLINE: Duration = Duration::from_secs(10);
/// The pause after a manager refused or did not answer.
const RELEASE_PAUSE: Duration = Duration::from_secs(1);
const RESUBMIT_PAUSE: Duration = Duration::from_secs(15);

/// Applies every new assignment and every change of the host at once, without waiting for earlier ones, and reports which revision the
/// kernel matches.
pub(crate) async fn apply_assignments(host: Arc<WorkerContext>) {
    let (mut revisions, mut facts) = (host.cluster.assignments.watch(), host.kernel.facts.facts.clone());
    revisions.mark_changed();
    let newest = Arc::new(NewestSubmission::default());
    let (reconciled, to_acknowledge) = watch::channel(Reconciled::default());
    host.tasks.spawn(report_applied_revisions(host.clone(), newest.clone(), reconciled));
    host.tasks.spawn(acknowledge_revisions(host.clone(), to_acknowledge));
    let mut manager_wait = std::pin::pin!(tokio::time::sleep(MANAGER_WAIT));
    loop {
        tokio::select! {
            () = &mut manager_wait, if !host.cluster.assignments.may_change_kernel() => {
                host.cluster.assignments.use_loaded_assignment();
                manager_wait.as_mut().reset(Instant::now() + MANAGER_WAIT);
            }
            Ok(()) = revisions.changed() => {}
            Ok(()) = facts.changed() => {}
            () = tokio::time::sleep(RESUBMIT_PAUSE), if is_awaited_by_switch(&host) => {}
            () = host.tasks.stop.cancelled() => return,
            else => return,
        }
        let revision = *revisions.borrow_and_update();
        facts.mark_unchanged();
        release_unknown(&host);
        local::keep_gateway_clear(&host);
        if let (Some(revision), Some(submitted)) = (revision, host.submit()) {
            let goal = Reconciled { revision, mesh_target: host.balancer.target_number() };
            *newest.submitted.lock() = Some((goal, submitted));
            newest.changed.notify_one();
        }
    }
}

/// A revision that has failed is acknowledged only with a later submission. While a switch of encryption waits, no assignment causes one.
fn is_awaited_by_switch(host: &WorkerContext) -> bool {
    let step = host.cluster.assignments.read(|assigned| assigned.settings.encryption.step);
    *host.cluster.report.programmed.borrow() < step
}

/// Releases endpoints that are assigned to this node but belong to no sandbox here.
///
/// The worker chooses an endpoint's id and lists it before it asks a manager. So an id that is not on the list comes
/// from a request that the worker abandoned, and that a manager carried out later.
fn release_unknown(host: &WorkerContext) {
    // The assigned endpoints must be read before the sandboxes. In the other order, an endpoint that is listed and assigned in between
    // would seem unknown.
    let own: Vec<EndpointId> = host.cluster.assignments.read(|assigned| {
        // A task's endpoints exist before its container does, so they are kept although no sandbox has them.
        let of_tasks: HashSet<EndpointId> =
            assigned.tasks.values().flat_map(|task| &task.endpoints).copied().collect();
        assigned.own_endpoints().filter(|id| !of_tasks.contains(id)).collect()
    });
    let unknown: Vec<EndpointId> = host.sandboxes.store.read(|contents| {
        let links = contents.sandboxes.values().flat_map(|s| s.links.iter().map(|link| link.endpoint));
        let known: HashSet<EndpointId> = links.chain(contents.releasing.iter().copied()).collect();
        own.into_iter().filter(|id| !known.contains(id)).collect()
    });
    if !unknown.is_empty() && host.cluster.assignments.may_change_kernel() {
        tracing::info!("releasing {} orphaned endpoint(s) of this node", unknown.len());
        host.sandboxes.store.change(|contents| contents.releasing.extend(unknown));
    }
}

/// The newest submission that is not awaited yet. It covers all older ones.
#[derive(Default)]
struct NewestSubmission {
    submitted: Mutex<Option<(Reconciled, Submitted)>>,
    changed: Notify,
}

/// A revision whose networks are in the kernel. Its load-balancing rules may not be loaded yet.
#[derive(Clone, Copy, Default)]
struct Reconciled {
    revision: Revision,
    /// The number of a target of the routing mesh that includes the revision.
    mesh_target: u64,
}

/// Tells the manager which revision the kernel, the standby and the proxy match. Stopping tasks get their signal when all nodes have done that. This runs apart
/// from [`report_applied_revisions`], so that new names do not wait for load-balancing rules.
async fn acknowledge_revisions(host: Arc<WorkerContext>, mut reconciled: watch::Receiver<Reconciled>) {
    let work = async {
        while reconciled.changed().await.is_ok() {
            let Reconciled { revision, mesh_target } = *reconciled.borrow_and_update();
            host.balancer.wait_loaded(mesh_target).await;
            host.served.delivered().await;
            host.balancer.leaving.run_until_cancelled(host.edge.reached(revision, PROXY_WAIT)).await;
            host.cluster.report.programmed.send_replace(revision);
        }
    };
    host.tasks.stop.run_until_cancelled(work).await;
}

async fn report_applied_revisions(
    host: Arc<WorkerContext>,
    newest: Arc<NewestSubmission>,
    reconciled: watch::Sender<Reconciled>,
) {
    loop {
        let next = newest.submitted.lock().take();
        let working = async {
            let Some((goal, submitted)) = next else { return newest.changed.notified().await };
            let (revision, result) = (goal.revision, submitted.wait_for_networks().await);
            // The endpoints may be reachable even after an error, so their names are answered in any case.
            host.cluster.assignments.zones.reveal(revision);
            host.edge.in_kernel.send_replace(Some(revision));
            match result {
                Ok(()) => {
                    reconciled.send_replace(goal);
                }
                Err(e) => tracing::warn!("the kernel does not match revision {revision} yet: {e}"),
            }
        };
        tokio::select! {
            () = working => {}
            () = host.tasks.stop.cancelled() => return,
        }
    }
}

/// The endpoints to release now. Without a session, most wait: the registration of the next session releases them.
fn take_due_releases(host: &WorkerContext, has_session: bool) -> Vec<EndpointId> {
    let unassigned = &host.cluster.unassigned;
    unassigned.forget_until(host.cluster.assignments.revision().unwrap_or_default());
    host.sandboxes.store.read(|contents| {
        // `take` also forgets these endpoints, so it is called with a session too.
        let never_used = unassigned.take(&contents.releasing, RELEASE_AT_ONCE);
        if has_session {
            contents.releasing.iter().copied().take(RELEASE_AT_ONCE).collect()
        } else {
            never_used
        }
    })
}

/// Releases unused endpoints as soon as a manager can be reached.
pub(crate) async fn release_endpoints(host: Arc<WorkerContext>) {
    let (mut changes, mut current) = (host.sandboxes.store.watch(), host.cluster.managers.watch_current());
    loop {
        let has_session = current.borrow_and_update().is_some();
        let due = take_due_releases(&host, has_session);
        if due.is_empty() {
            tokio::select! {
                Ok(()) = changes.changed() => continue,
                Ok(()) = current.changed() => continue,
                () = host.tasks.stop.cancelled() => return,
                else => return,
            }
        }
        let released = tokio::select! {
            released = host.cluster.calls.release_endpoints(&due, RELEASE_DEADLINE) => released,
            () = host.tasks.stop.cancelled() => return,
        };
        match released {
            Ok(()) => {
                host.sandboxes.store.change(|contents| contents.releasing.retain(|id| !due.contains(id)));
            }
            Err(e) => {
                tracing::warn!("could not release {} endpoint(s) yet: {e}", due.len());
                tokio::select! {
                    () = tokio::time::sleep(RELEASE_PAUSE) => {}
                    () = host.tasks.stop.cancelled() => return,
                }
            }
        }
    }
}
