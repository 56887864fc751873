//! The parts of a manager that all its services share.

use crate::access::{Authorized, CallingNode};
use crate::audit::Audit;
use crate::blobs::BlobStore;
use crate::config::{ManagerConfig, ReadRoutes};
use crate::consensus::{Done, Linearizer, ProposeFailed, Proposer};
use crate::peers::{FindingReports, NoAnswerReports, Peers};
use crate::replica::StateReplica;
use crate::rpc::AccessControl;
use crate::rpc::address_hold::AddressHold;
use crate::rpc::api::LocalGossip;
use crate::rpc::blobs::Transfers;
use crate::rpc::health::ClusterHealth;
use crate::rpc::node_requests::OwnHost;
use crate::rpc::streams::NodeStreams;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use swarm_identity::random;
use swarm_model::{ClusterSettings, RequestId};
use swarm_os::now_ms;
use swarm_raft::RaftNode;
use swarm_state::{Command, State};
use tokio_util::task::TaskTracker;
use tonic::Status;

pub struct ManagerContext {
    pub replica: Arc<StateReplica>,
    pub raft: RaftNode,
    pub peers: Arc<Peers>,
    pub access: AccessControl,
    pub audit: Audit,
    pub linearizer: Linearizer,
    pub proposer: Proposer,
    pub host_routes: ReadRoutes,
    /// Which nodes get no response to their gossip probes, and from which others.
    pub no_answer_reports: NoAnswerReports,
    /// The states of the other nodes in this host's gossip.
    pub local_gossip: LocalGossip,
    /// The findings that nodes report.
    pub findings: Arc<FindingReports>,
    pub health: ClusterHealth,
    /// Handles requests to this manager's own host.
    pub own_host: OwnHost,
    pub streams: NodeStreams,
    pub blobs: Arc<BlobStore>,
    pub transfers: Transfers,
    default_acme_directory: String,
    pub address_hold: AddressHold,
    /// Held while a backup is taken: one at a time.
    pub backups: Arc<tokio::sync::Semaphore>,
    /// Held while the state is backed up into the repository.
    pub backup_bundle: Arc<tokio::sync::Semaphore>,
    /// Held while restic lists the backups for a client, so that clients cannot start many.
    pub backup_listing: tokio::sync::Mutex<()>,
    /// When the repository last had no backups of a cluster that was restored from this one.
    pub successor_look: tokio::sync::Mutex<Option<tokio::time::Instant>>,
    pub state_dir: PathBuf,
    /// Sessions, background loops, and calls that run to completion. `Manager::shutdown` waits for them.
    pub tasks: TaskTracker,
}

impl ManagerContext {
    pub fn new(peers: Peers, audit: Audit, blobs: Arc<BlobStore>, config: &ManagerConfig) -> Self {
        let (replica, raft, links) = (peers.replica.clone(), peers.raft.clone(), peers.links.clone());
        let linearizer = Linearizer::new(raft.clone(), links.clone());
        let peers = Arc::new(peers);
        Self {
            access: AccessControl::new(peers.clone(), linearizer.clone()),
            proposer: Proposer::new(raft.clone(), links, replica.clone()),
            backups: Arc::new(tokio::sync::Semaphore::new(1)),
            backup_bundle: Arc::new(tokio::sync::Semaphore::new(1)),
            backup_listing: tokio::sync::Mutex::default(),
            successor_look: tokio::sync::Mutex::default(),
            state_dir: config.dir.with_file_name(""),
            tasks: TaskTracker::new(),
            address_hold: AddressHold::at_start(&raft),
            no_answer_reports: NoAnswerReports::default(),
            local_gossip: LocalGossip::default(),
            findings: Arc::new(FindingReports::new(now_ms())),
            health: ClusterHealth::default(),
            own_host: OwnHost::default(),
            streams: NodeStreams::default(),
            peers,
            audit,
            blobs,
            transfers: Transfers::default(),
            default_acme_directory: config.default_acme_directory.clone(),
            replica,
            raft,
            linearizer,
            host_routes: config.host_routes.clone(),
        }
    }

    /// This node's identity, from its certificate.
    pub fn me(&self) -> CallingNode {
        CallingNode::from(&self.peers.credentials.peer())
    }

    /// The cluster's setting, or else this manager's default.
    pub fn acme_directory(&self, state: &State) -> String {
        let chosen = state.cluster().map(|cluster| &cluster.settings.http.acme_directory);
        chosen.filter(|url| !url.is_empty()).unwrap_or(&self.default_acme_directory).clone()
    }

    /// The time between two heartbeats of a node.
    pub fn node_heartbeat(&self) -> Duration {
        let heartbeat_ms =
            |state: &State| Some(state.cluster()?.settings.heartbeat_of_each_ms(state.nodes().len()));
        Duration::from_millis(
            self.replica.read(heartbeat_ms).unwrap_or(ClusterSettings::DEFAULT_HEARTBEAT_MS),
        )
    }

    /// Runs a call to its end even if the caller disconnects. A join that stopped halfway would leave a voter in Raft
    /// that does not run. A leaving node may disconnect early: it asks several managers, and stops after the first
    /// response.
    pub async fn run_to_completion<T: Send + 'static>(
        &self,
        call: impl Future<Output = Result<T, Status>> + Send + 'static,
    ) -> Result<T, Status> {
        let ended = self.tasks.spawn(call).await;
        ended.unwrap_or_else(|e| Err(Status::internal(format!("the call was aborted: {e}"))))
    }

    /// Proposes a command on this manager's own behalf.
    pub async fn propose_own(&self, command: Command) -> Result<Done, ProposeFailed> {
        let permit = Authorized::of_this_manager(self.me(), command);
        self.proposer.propose(permit, random::new_id()).await
    }

    /// Like [`Self::propose_own`], and returns once this manager has applied the command. A loop that decides from the records would
    /// otherwise propose it again. The error is for the log.
    pub async fn write_own(&self, command: Command) -> Result<Done, String> {
        let done = self.propose_own(command).await.map_err(|e| e.to_string())?;
        self.linearizer.applied_here(done.index).await.map_err(|e| e.to_string())?;
        Ok(done)
    }
}

/// The request ID that the caller chose, or a new one.
pub fn request_id(given: &str) -> Result<RequestId, Status> {
    let id = swarm_proto::optional("request_id", given, "an id: 25 characters of 0-9a-z")?;
    Ok(id.unwrap_or_else(random::new_id))
}
