//! Gives a session the information that it reports to the manager about this node.

use crate::WorkerConfig;
use crate::cluster::departure::DepartureRecord;
use crate::cluster::readiness::Outdated;
use crate::cluster::task_board::{self, EngineOffer};
use crate::config::NodeAddresses;
use futures::future::BoxFuture;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{EndpointId, Incarnation, NodeId, NodeTunnel, Revision};
use swarm_proto::v1;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// How long to wait for a manager to record that this daemon stops.
const STOP_DEADLINE: Duration = Duration::from_secs(1);

/// The information about this node that a session reports to the manager.
pub(crate) struct Registration {
    pub(crate) config: Arc<WorkerConfig>,
    /// The node's addresses. When they change, a new session begins.
    pub(crate) addresses: watch::Receiver<NodeAddresses>,
    /// Returns the endpoints that this node has. Called for each new session.
    pub(crate) held: Box<dyn Fn() -> Vec<EndpointId> + Send + Sync>,
    /// The revision that the kernel matches.
    pub(crate) programmed: watch::Receiver<Revision>,
    /// The root CA that issued this node's certificate (SHA-256 of the root's DER).
    pub(crate) trusted: watch::Receiver<Option<[u8; 32]>>,
    /// A problem of this node that an operator should know about; empty: none.
    pub(crate) trouble: watch::Receiver<String>,
    /// The nodes that did not answer a probe of this host.
    pub(crate) unanswered: watch::Receiver<BTreeSet<NodeId>>,
    /// The incarnation that this node's IPsec keys are derived with; `None`: it needs no keys.
    pub(crate) incarnation: watch::Receiver<Option<Incarnation>>,
    /// The endpoints of this node whose readiness or IPv6 setting is not recorded correctly.
    pub(crate) readiness: watch::Receiver<Outdated>,
    /// The tasks of this node whose status is not recorded correctly.
    pub(crate) tasks: watch::Receiver<task_board::Outdated>,
    pub(crate) engine: watch::Receiver<EngineOffer>,
    pub(crate) tunnel: watch::Receiver<Option<NodeTunnel>>,
    pub(crate) findings: FindingSource,
    /// Handles a manager's request.
    pub(crate) answer: AnswerQuestion,
    pub(crate) announced: Arc<AnnouncedStop>,
    /// The session records here whether the managers count this node as a member.
    pub(crate) departure: Arc<DepartureRecord>,
}

/// Tells the managers that this daemon stops and comes back soon, so that this node's tasks are not started elsewhere.
#[derive(Default)]
pub(crate) struct AnnouncedStop {
    /// Cancelled to make the session announce the stop.
    pub(super) asked: CancellationToken,
    /// Cancelled when no session is left to wait for.
    pub(super) is_over: CancellationToken,
}

impl AnnouncedStop {
    /// Returns once a manager has recorded the stop, or after a deadline.
    pub(crate) async fn say(&self) {
        self.asked.cancel();
        let _ = tokio::time::timeout(STOP_DEADLINE, self.is_over.cancelled()).await;
    }
}

/// Gives a session the findings of this node's checks.
pub(crate) struct FindingSource {
    pub(crate) changes: watch::Receiver<u64>,
    pub(crate) read: Box<dyn Fn() -> v1::Findings + Send + Sync>,
}

/// Handles a request to this node.
pub(crate) type AnswerQuestion = Box<dyn Fn(v1::Question) -> BoxFuture<'static, v1::Answer> + Send + Sync>;
