//! Connects the task that keeps the WireGuard tunnels with the rest of the worker.

use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use swarm_health::Finding;
use swarm_health::tunnels::{TunnelState, is_superseded};
use swarm_model::{EncryptionPhase, NodeId};
use swarm_overlay::tunnels::TunnelTarget;
use tokio::sync::watch;

#[derive(Default)]
pub(crate) struct TunnelBoard {
    pub(crate) wanted: watch::Sender<WantedTunnels>,
    pub(crate) status: watch::Sender<TunnelStatus>,
    /// Locked while the device is changed. True once the node leaves.
    pub(crate) is_removed: Mutex<bool>,
}

#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) enum WantedTunnels {
    /// There is no assignment yet, so the tunnels of an earlier daemon stay.
    #[default]
    Unknown,
    Off,
    On(Arc<TunnelTarget>),
}

#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct TunnelStatus {
    pub(crate) phase: EncryptionPhase,
    /// This field and the following ones are empty unless the traffic uses the tunnels.
    pub(crate) peers: BTreeMap<NodeId, TunnelState>,
    pub(crate) unreachable: BTreeSet<NodeId>,
    pub(crate) findings: Vec<Finding>,
}

impl TunnelBoard {
    /// Removes the findings of another check that the check of the tunnels replaces.
    pub(crate) fn without_superseded(&self, mut findings: Vec<Finding>) -> Vec<Finding> {
        let status = self.status.borrow();
        findings.retain(|finding| !is_superseded(finding, &status.peers));
        findings
    }
}
