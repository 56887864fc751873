//! Holds the state that the worker's tasks and operations share, grouped by subject.

pub(crate) mod copied_resolvers;
pub mod edge_status;
pub mod engine_setup;
pub mod engine_status;
pub mod health_board;
mod program;
pub mod tunnel_board;

pub(crate) use program::LastSubmission;

use crate::cluster::assignment::Assignments;
use crate::cluster::departure::DepartureRecord;
use crate::cluster::gossip::Liveness;
use crate::cluster::readiness::SandboxReadiness;
use crate::cluster::session::{Calls, Managers, NodeReport, UnassignedEndpoints};
use crate::cluster::task_board::TaskBoard;
use crate::concurrency::background::BackgroundTasks;
use crate::dns::NameService;
use crate::dns::podman::AardvarkConfig;
use crate::live::LiveSandboxes;
use crate::mesh::Balancer;
use crate::served::Served;
use crate::store::{KnownNetworks, Store};
use crate::{WorkerConfig, WorkerError};
use edge_status::EdgeStatus;
use engine_status::EngineStatus;
use health_board::HealthBoard;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use swarm_health::host::{LostInterface, Obstacle};
use swarm_kernel::esp::{Esp, EspTarget};
use swarm_kernel::reconcile::ReconcilerHandle;
use swarm_kernel::{CachedReading, FactsWatch};
use swarm_model::{Endpoint, EndpointId};
use swarm_overlay::TrafficTotals;
use tokio::sync::{Semaphore, SemaphorePermit, watch};
use tunnel_board::TunnelBoard;

/// Sandboxes started at a time: enough to share one flush of the managers' log, and few enough for each to finish in time on a busy host.
const MAX_STARTING: usize = 32;
/// How long a sandbox waits for its permit to start. Shorter than the caller's own deadline.
const START_DEADLINE: Duration = Duration::from_secs(15);

/// All parts of the worker. A module that needs only one or two of them takes these.
pub(crate) struct WorkerContext {
    pub(crate) config: Arc<WorkerConfig>,
    pub(crate) cluster: ClusterLink,
    pub(crate) kernel: Arc<HostKernel>,
    pub(crate) sandboxes: Sandboxes,
    pub(crate) names: Arc<NameService>,
    pub(crate) aardvark: AardvarkConfig,
    pub(crate) served: Arc<Served>,
    pub(crate) balancer: Arc<Balancer>,
    pub(crate) edge: EdgeStatus,
    pub(crate) engine: EngineStatus,
    pub(crate) readiness: Arc<SandboxReadiness>,
    pub(crate) task_board: Arc<TaskBoard>,
    /// The findings of this node's checks.
    pub(crate) health: Arc<HealthBoard>,
    /// The traffic of this host's networks, as the metrics count it.
    pub(crate) traffic: tokio::sync::Mutex<TrafficTotals>,
    pub(crate) tasks: BackgroundTasks,
}

/// The state that this host receives from the cluster and reports to the managers.
pub(crate) struct ClusterLink {
    pub(crate) assignments: Arc<Assignments>,
    pub(crate) managers: Arc<Managers>,
    pub(crate) departure: Arc<DepartureRecord>,
    pub(crate) calls: Calls,
    pub(crate) unassigned: UnassignedEndpoints,
    pub(crate) report: NodeReport,
    pub(crate) liveness: Arc<Liveness>,
}

/// The configuration of this host's kernel, and facts about the host.
pub(crate) struct HostKernel {
    pub(crate) reconciler: ReconcilerHandle,
    pub(crate) facts: FactsWatch,
    pub(crate) tunnels: TunnelBoard,
    pub(crate) esp: Esp,
    /// The peers to encrypt with. Until they are known this is `None`, and encryption is left as it is.
    pub(crate) esp_target: watch::Sender<Option<Arc<EspTarget>>>,
    /// The obstacles that keep sandboxes from reaching the external network.
    pub(crate) obstacles: watch::Sender<Vec<Obstacle>>,
    /// The interfaces through which sandboxes' packets leave the host. Locked while the rules of other programs are checked.
    pub(crate) outbound_interfaces: Arc<tokio::sync::Mutex<CachedReading<BTreeSet<String>>>>,
    /// Held while the desired state is derived and submitted, so that the last submission has the newest state.
    pub(crate) last_submission: Mutex<LastSubmission>,
}

/// The sandboxes of this host.
pub(crate) struct Sandboxes {
    pub(crate) store: Arc<Store>,
    pub(crate) live: Arc<LiveSandboxes>,
    pub(crate) lost: LostEndpoints,
    /// Limits how many sandboxes are started at a time. The others wait for a permit. If all started at once, they would slow each other
    /// down until every deadline had expired.
    start_permits: Semaphore,
}

/// Remembers endpoints, so that they can be restored if the managers lose them (`sandbox/restore.rs`).
#[derive(Default)]
pub(crate) struct LostEndpoints {
    /// The endpoints of this host's sandboxes, as they were last assigned.
    pub(crate) had: Mutex<BTreeMap<EndpointId, Endpoint>>,
    /// The interfaces that sandboxes lack now.
    pub(crate) missing: watch::Sender<Vec<LostInterface>>,
    /// Locked during a restoration, so that only one runs at a time.
    pub(crate) restoring: tokio::sync::Mutex<()>,
}

impl WorkerContext {
    /// Why this host cannot have encrypted networks. `None` if it can.
    pub(crate) fn lacks_encryption(&self) -> Option<Arc<str>> {
        let needs_esp = !self.uses_tunnels();
        self.kernel.facts.facts.borrow().lacks_esp.clone().filter(|_| needs_esp)
    }

    pub(crate) fn uses_tunnels(&self) -> bool {
        self.cluster.assignments.read(|assigned| assigned.settings.encryption.phase.uses_tunnels())
    }

    /// Reads the networks that this host knows. `look` must not block.
    pub(crate) fn known<T>(&self, look: impl FnOnce(KnownNetworks<'_>) -> T) -> T {
        let own = self.sandboxes.store.read(|contents| contents.networks.clone());
        self.cluster.assignments.read(|assigned| look(KnownNetworks { assigned, own: &own }))
    }
}

impl Sandboxes {
    pub(crate) fn new(store: Arc<Store>, live: LiveSandboxes) -> Self {
        let (live, lost) = (Arc::new(live), LostEndpoints::default());
        Self { store, live, lost, start_permits: Semaphore::new(MAX_STARTING) }
    }

    /// Waits for a permit to start a sandbox.
    pub(crate) async fn start_permit(&self) -> Result<SemaphorePermit<'_>, WorkerError> {
        match tokio::time::timeout(START_DEADLINE, self.start_permits.acquire()).await {
            Ok(Ok(permit)) => Ok(permit),
            Ok(Err(_)) | Err(_) => Err(WorkerError::Unavailable(format!(
                "{MAX_STARTING} other sandboxes are starting on this host, and this one has waited longer than {} s; try again",
                START_DEADLINE.as_secs()
            ))),
        }
    }

    /// Waits until the managers have released these endpoints. Returns false if that takes too long; the release then continues in the
    /// background.
    pub(crate) async fn released(&self, ids: &[EndpointId], within: Duration) -> bool {
        let mut changes = self.store.watch();
        let done = changes
            .wait_for(|_| self.store.read(|contents| !ids.iter().any(|id| contents.releasing.contains(id))));
        tokio::time::timeout(within, done).await.is_ok_and(|answer| answer.is_ok())
    }
}

impl LostEndpoints {
    /// Remembers endpoints that were made just now.
    pub(crate) fn note(&self, made: &[Endpoint]) {
        self.had.lock().extend(made.iter().map(|endpoint| (endpoint.id, endpoint.clone())));
    }
}
