//! The routing mesh on this host: published ports and virtual IPs. `sandbox/router.rs` keeps the router that leads to other nodes.
//!
//! `swarm_overlay::mesh` describes how it works, and writes the rules.

mod apply;
mod ipv6;
mod lost_targets;
mod return_paths;
mod shadowed;
mod source_ports;
mod tables;

pub(crate) use apply::remove_from_kernel;
pub(crate) use ipv6::{descriptor_limit, keep_ipv6_ports};
pub(crate) use lost_targets::reset_lost_connections;
pub(crate) use shadowed::watch_shadowed;
pub(crate) use source_ports::keep_source_ports_apart;
pub(crate) use tables::keep_tables;

use crate::WorkerError;
use crate::rule_failures::RuleFailures;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use swarm_health::host::ShadowedPort;
use swarm_model::SandboxId;
use swarm_overlay::mesh::Mesh;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// How long a caller who publishes a port waits until the port can be reached.
const APPLY_DEADLINE: Duration = Duration::from_secs(10);

/// The wanted state of the mesh on this host, and how far it is applied.
pub(crate) struct Balancer {
    target: watch::Sender<MeshTarget>,
    status: watch::Sender<MeshStatus>,
    pub(crate) shadowed: watch::Sender<Vec<ShadowedPort>>,
    /// The tables in the host's namespace, except that of published ports.
    pub(crate) failures: RuleFailures,
    /// TCP ports on which the standby accepts IPv6 connections.
    pub(crate) ipv6_ports: watch::Sender<BTreeSet<u16>>,
    /// Cancelled when this node leaves: then no new router is created.
    pub(crate) leaving: CancellationToken,
}

#[derive(Clone, Default)]
pub(crate) struct MeshTarget {
    /// Increases with each target. 0: nothing is known yet, so nothing is changed.
    number: u64,
    mesh: Arc<Mesh>,
}

impl MeshTarget {
    /// `None` until the daemon has derived one from an assignment.
    pub(crate) fn known_mesh(&self) -> Option<Arc<Mesh>> {
        (self.number > 0).then(|| self.mesh.clone())
    }

    pub(crate) fn router(&self) -> Option<SandboxId> {
        self.mesh.router.map(|(sandbox, _)| sandbox)
    }

    /// True on an edge node, and if a published port can be reached only through a router on this node.
    pub(crate) fn needs_router(&self) -> bool {
        self.mesh.needs_router()
    }
}

#[derive(Clone, Default)]
struct MeshStatus {
    /// The number of the last target that was applied.
    number: u64,
    /// That target needs a router, and there is none yet.
    lacks_router: bool,
    /// Why published ports do not work on this host; empty if they do.
    host_error: String,
    /// Why the router that this node needs is missing; empty if there is no such problem.
    router_error: String,
}

impl Balancer {
    pub(crate) fn new(leaving: CancellationToken) -> Self {
        Self {
            target: watch::Sender::default(),
            status: watch::Sender::default(),
            shadowed: watch::Sender::default(),
            failures: RuleFailures::default(),
            ipv6_ports: watch::Sender::default(),
            leaving,
        }
    }

    /// Sets the wanted state.
    pub(crate) fn set_target(&self, mesh: &Arc<Mesh>) {
        self.target.send_if_modified(|target| {
            let changed = target.number == 0 || target.mesh != *mesh;
            if changed {
                *target = MeshTarget { number: target.number + 1, mesh: mesh.clone() };
            }
            changed
        });
    }

    /// The number of the current target, for [`Self::wait_loaded`].
    pub(crate) fn target_number(&self) -> u64 {
        self.target.borrow().number
    }

    /// Waits until new connections follow the target with this number, or a later one.
    pub(crate) async fn wait_loaded(&self, number: u64) {
        let mut status = self.status.subscribe();
        // Cannot fail: `self` has the sender.
        let _ = status.wait_for(|status| status.number >= number && !status.lacks_router).await;
    }

    /// Changes with the wanted state.
    pub(crate) fn watch_target(&self) -> watch::Receiver<MeshTarget> {
        self.target.subscribe()
    }

    /// Sets why the router that this node needs is missing; empty if there is no such problem.
    pub(crate) fn set_router_trouble(&self, error: String) {
        self.status.send_if_modified(|status| {
            let changed = status.router_error != error;
            if changed && !error.is_empty() {
                tracing::warn!("{error}");
            }
            status.router_error = error;
            changed
        });
    }

    pub(crate) fn router_trouble(&self) -> String {
        self.status.borrow().router_error.clone()
    }

    /// True if this sandbox has rules of its own.
    pub(crate) fn balances_in(&self, sandbox: SandboxId) -> bool {
        self.target.borrow().mesh.balanced.contains_key(&sandbox)
    }

    /// Checks all tables again, now that the kernel has the interfaces and addresses that the rules refer to, and waits until they are
    /// applied.
    pub(crate) async fn wait_applied(&self) -> Result<(), WorkerError> {
        // A new number makes `keep_tables` apply the same mesh again.
        let mut wanted = 0;
        self.target.send_modify(|target| {
            target.number += 1;
            wanted = target.number;
        });
        let mut status = self.status.subscribe();
        let waited =
            tokio::time::timeout(APPLY_DEADLINE, status.wait_for(|status| status.number >= wanted)).await;
        match waited {
            Ok(Ok(status)) if status.host_error.is_empty() => Ok(()),
            Ok(Ok(status)) => Err(WorkerError::Internal(status.host_error.clone())),
            Ok(Err(_)) => Err(WorkerError::Unavailable("the worker is stopping".into())),
            Err(_) => Err(WorkerError::Unavailable(format!(
                "the published ports were not ready within {} s; check the daemon's log and try again",
                APPLY_DEADLINE.as_secs()
            ))),
        }
    }

    /// The first problem, as a message; empty if there is none.
    pub(crate) fn trouble(&self) -> String {
        let status = self.status.borrow();
        let all = [&status.host_error, &status.router_error];
        all.into_iter().find(|message| !message.is_empty()).cloned().unwrap_or_default()
    }
}
