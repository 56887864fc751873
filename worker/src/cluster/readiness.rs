//! Tracks which of this host's sandboxes should get new connections. Any part of the worker can set a sandbox's readiness.
//!
//! The managers record it with each endpoint, so that all nodes know it. This module reports the endpoints whose record is out of date.
//! The same report says which endpoints have IPv6 disabled (`sandbox/ipv6.rs`).

use super::assignment::Assignments;
use crate::store::Store;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{EndpointId, IPV6_DISABLED_LEVEL, NodeAssignment, Readiness, SandboxId, TaskId};
use swarm_services::{StartFindings, is_gated};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// The pause after a report. Changes that follow each other closely are reported together.
const PAUSE: Duration = Duration::from_millis(20);

/// Endpoints with the values that their records should have.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Outdated {
    pub(crate) readiness: Vec<(EndpointId, Readiness)>,
    pub(crate) ipv6_disabled: Vec<(EndpointId, bool)>,
}

#[derive(Default)]
pub(crate) struct SandboxReadiness {
    /// A sandbox without an entry keeps the readiness that the managers have recorded.
    known: Mutex<BTreeMap<SandboxId, Readiness>>,
    /// An endpoint without an entry keeps the value that the managers have recorded.
    ipv6_disabled: Mutex<Vec<(EndpointId, bool)>>,
    starts: Mutex<BTreeMap<TaskId, StartFindings>>,
    changes: watch::Sender<()>,
    /// The changes that the managers have not recorded yet. The session reports them.
    pub(crate) outdated: watch::Sender<Outdated>,
}

impl SandboxReadiness {
    pub(crate) fn set(&self, sandbox: SandboxId, readiness: Readiness) {
        if self.known.lock().insert(sandbox, readiness) != Some(readiness) {
            self.changes.send_replace(());
        }
    }

    pub(crate) fn set_start(&self, task: TaskId, findings: StartFindings) {
        if self.starts.lock().insert(task, findings) != Some(findings) {
            self.changes.send_replace(());
        }
    }

    /// Replaces the list that says for each endpoint whether IPv6 is disabled on its interface.
    pub(crate) fn set_ipv6_disabled(&self, observed: Vec<(EndpointId, bool)>) {
        let mut known = self.ipv6_disabled.lock();
        if *known != observed {
            *known = observed;
            self.changes.send_replace(());
        }
    }

    /// Call this when a sandbox has got an endpoint that the managers recorded earlier, with another readiness.
    pub(crate) fn check_again(&self) {
        self.changes.send_replace(());
    }

    /// The readiness that new endpoints of the sandbox should have.
    pub(crate) fn of(&self, sandbox: SandboxId) -> Readiness {
        self.known.lock().get(&sandbox).copied().unwrap_or_default()
    }

    fn find_outdated_ipv6(&self, assignments: &Assignments) -> Vec<(EndpointId, bool)> {
        let observed = self.ipv6_disabled.lock().clone();
        assignments.read(|assigned| {
            if assigned.settings.feature_level < IPV6_DISABLED_LEVEL {
                return Vec::new();
            }
            let is_outdated = |(id, is_disabled): &(EndpointId, bool)| {
                assigned.endpoints.get(id).is_some_and(|endpoint| endpoint.is_ipv6_disabled != *is_disabled)
            };
            observed.into_iter().filter(is_outdated).collect()
        })
    }

    /// Finds the endpoints whose recorded readiness is out of date. Forgets sandboxes that are gone.
    fn find_outdated(&self, store: &Store, assignments: &Assignments) -> Vec<(EndpointId, Readiness)> {
        let ready_tasks: Vec<(SandboxId, EndpointId)> = assignments.read(|assigned| {
            let ready =
                |id: &EndpointId| assigned.endpoints.get(id).filter(|endpoint| endpoint.readiness.is_ready());
            let endpoints = assigned.tasks.values().flat_map(|task| &task.endpoints).filter_map(ready);
            endpoints.map(|endpoint| (endpoint.sandbox, endpoint.id)).collect()
        });
        let wanted: Vec<(EndpointId, Option<Readiness>)> = store.read(|contents| {
            let mut known = self.known.lock();
            known.retain(|sandbox, _| contents.sandboxes.contains(sandbox));
            // A task keeps its endpoints while it has no container, as after a crash or a restart of the engine.
            let without_container =
                ready_tasks.into_iter().filter(|(sandbox, _)| !contents.sandboxes.contains(sandbox));
            let mut wanted = Vec::from_iter(without_container.map(|(_, endpoint)| (endpoint, None)));
            for (id, readiness) in known.iter() {
                let Some(sandbox) = contents.sandboxes.get(id) else { continue };
                let endpoints = sandbox.links.iter().filter_map(|link| link.cluster_endpoint());
                wanted.extend(endpoints.map(|endpoint| (endpoint, Some(*readiness))));
            }
            wanted
        });
        assignments.read(|assigned| {
            self.starts.lock().retain(|task, _| assigned.tasks.contains_key(task));
            wanted
                .into_iter()
                .filter_map(|(id, readiness)| Some((id, self.to_report(assigned, id, readiness)?)))
                .collect()
        })
    }

    /// `of_sandbox` is `None` for a task without a container. Returns `None` if the endpoint's record needs no change.
    fn to_report(
        &self,
        assigned: &NodeAssignment,
        id: EndpointId,
        of_sandbox: Option<Readiness>,
    ) -> Option<Readiness> {
        let endpoint = assigned.endpoints.get(&id)?;
        let readiness = match (assigned.tasks.get(&endpoint.sandbox.task()), of_sandbox) {
            // The managers set the readiness of a task that has to stop.
            (Some(task), _) if !task.wanted => return None,
            (_, None) => Readiness::Starting,
            (Some(task), Some(of_container)) => {
                let findings = self.starts.lock().get(&task.id).copied();
                StartFindings::readiness(findings, of_container, task, is_gated(assigned, task))
            }
            (None, Some(of_sandbox)) => of_sandbox,
        };
        (readiness != endpoint.readiness).then_some(readiness)
    }

    /// Waits until the managers have recorded the readiness of a sandbox's endpoints.
    pub(crate) async fn wait_recorded(
        &self,
        (store, assignments): (&Store, &Assignments),
        sandbox: SandboxId,
        within: Duration,
    ) {
        let mut revisions = assignments.watch();
        let is_pending = || {
            let outdated = self.find_outdated(store, assignments);
            let Some(record) = store.get(sandbox) else { return false };
            outdated.into_iter().any(|(id, _)| record.link(id).is_some())
        };
        let recorded = async { while is_pending() && revisions.changed().await.is_ok() {} };
        // If it takes longer, the sandbox may get connections too early. That is no reason to stop its start.
        let _ = tokio::time::timeout(within, recorded).await;
    }

    /// Reports outdated records until the worker stops.
    pub(crate) async fn report(
        self: Arc<Self>,
        store: Arc<Store>,
        assignments: Arc<Assignments>,
        stop: CancellationToken,
    ) {
        let (mut changes, mut revisions) = (self.changes.subscribe(), assignments.watch());
        let mut sandboxes = store.watch();
        loop {
            tokio::select! {
                Ok(()) = sandboxes.changed() => {}
                Ok(()) = changes.changed() => {}
                Ok(()) = revisions.changed() => {}
                () = stop.cancelled() => return,
                else => return,
            }
            sandboxes.mark_unchanged();
            changes.mark_unchanged();
            revisions.mark_unchanged();
            let outdated = Outdated {
                readiness: self.find_outdated(&store, &assignments),
                ipv6_disabled: self.find_outdated_ipv6(&assignments),
            };
            self.outdated.send_if_modified(|reported| {
                let changed = *reported != outdated;
                *reported = outdated;
                changed
            });
            tokio::time::sleep(PAUSE).await;
        }
    }
}
