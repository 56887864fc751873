//! Starts, connects and stops the parts of a manager. May import every other module.
//!
//! A manager does not listen itself: the daemon serves `tls_routes` on TCP 2377 and `local_control_server` on its own
//! socket.

mod bootstrap;
mod figures;
mod join_leave;
mod other_manager;

pub use figures::Figures;
pub use other_manager::as_local_operator;

use crate::access::{ApiListener, Method};
use crate::audit::Audit;
use crate::blobs::BlobStore;
use crate::config::{ManagerConfig, NewCluster};
use crate::leader::{
    confirm_logins, drive_all, end_stale_sessions, log_leader_changes, plan_services, record_cut_off_nodes,
    remove_unused_images, run_backups, run_certificates, run_hand_overs, run_notifications, run_releases,
    run_rounds, switch_encryption, yield_when_full,
};
use crate::peers::addresses::{Addresses, greet_others};
use crate::peers::{
    self, CutOffManagers, LastAnswers, Links, OtherEpochs, Peers, Quorum, addresses, check_files,
    collect_findings, epochs, find_cut_off_managers,
};
use crate::recovery::{self, OtherManagers};
use crate::replica::member_file::{MemberFileError, load_or_make};
use crate::replica::{SavedEvents, StateMachine, StateReplica};
use crate::rpc::ManagerContext;
use crate::rpc::api::{ControlService, GossipView};
use crate::rpc::attachments::AttachmentsService;
use crate::rpc::blobs::{BlobsService, maintain_blobs};
use crate::rpc::ca::CaService;
use crate::rpc::dispatcher::{DispatcherService, SessionServer};
use crate::rpc::health::{probe_cluster, watch_cluster};
use crate::rpc::image_copies::check_leave;
use crate::rpc::membership::MembershipService;
use crate::rpc::node_requests::AnswerQuestion;
use crate::rpc::raft_access::RaftAccess;
use crate::rpc::streams::{MeteredStreams, ServeStream, StreamsService, remove_abandoned_one_offs};
use crate::rpc::survey::RecoveryService;
use figures::figures;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use swarm_identity::{Credentials, Dialler, Served, UNAUTHENTICATED_BYTES};
use swarm_model::{Lineage, ManagerPeer, NodeId, Role, UnlockSecret};
use swarm_model::{VolumeMove, VolumeRestore};
use swarm_proto::v1::StreamOpen;
use swarm_proto::v1::attachments_server::AttachmentsServer;
use swarm_proto::v1::blobs_server::BlobsServer;
use swarm_proto::v1::ca_server::CaServer;
use swarm_proto::v1::control_server::ControlServer;
use swarm_proto::v1::membership_server::MembershipServer;
use swarm_proto::v1::recovery_server::RecoveryServer;
use swarm_proto::{MAX_MESSAGE_BYTES, MAX_WHOLE_BYTES};
use swarm_raft::{FreeSpace, RaftConfig, RaftNode, StartError, StoreKey};
use swarm_state::State;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::codegen::http;
use tonic::service::Routes;
use tower::util::BoxService;

/// How long `shutdown` waits for sessions, calls and loops while Raft still runs and can record what they report.
const TASKS_DEADLINE: Duration = Duration::from_secs(1);
/// How long `shutdown` waits for the same tasks after Raft has stopped.
const STOP_DEADLINE: Duration = Duration::from_secs(2);

#[derive(Debug, thiserror::Error)]
pub enum ManagerError {
    #[error(transparent)]
    Member(#[from] MemberFileError),
    #[error(transparent)]
    Start(#[from] StartError),
    #[error("this node has a worker certificate, so it cannot be a manager")]
    NotAManager,
    #[error("cannot create the cluster: {0}")]
    Bootstrap(String),
    /// The error of the manager that rejected, or of the last attempt.
    #[error("{}", .0.message())]
    Refused(tonic::Status),
    #[error(
        "this is the last manager, and if it leaves, the cluster and everything in it is permanently lost; use `--force` to leave anyway"
    )]
    LastManager,
}

/// See [`Manager::wanted_lock`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WantedLock {
    Unknown,
    Off,
    On(UnlockSecret),
}

/// A running manager. Cheap to clone; all clones are the same manager.
#[derive(Clone)]
pub struct Manager {
    pub(crate) ctx: Arc<ManagerContext>,
    ca: CaService,
    stop: CancellationToken,
}

impl Manager {
    /// Starts a manager on its Raft directory. If that is empty, call [`Manager::bootstrap`] or
    /// [`Manager::join_raft`] next. `join_raft` needs `tls_routes` to be served already, because the leader connects to
    /// this manager.
    pub async fn start(config: ManagerConfig, credentials: Credentials) -> Result<Self, ManagerError> {
        if credentials.peer().role != Role::Manager {
            return Err(ManagerError::NotAManager);
        }
        let replica = Arc::new(StateReplica::default());
        let links = Links::new(Dialler::new(credentials.clone()));
        let blobs = BlobStore::open(config.images.clone(), FreeSpace::default()).await;
        let raft = RaftNode::start(
            RaftConfig {
                timing: config.timing,
                snapshot_settings: replica.snapshot_settings(),
                run_dir: config.run_dir.clone(),
                awaits_file_check: true,
                ..RaftConfig::new(load_or_make(&config.dir)?, config.dir.clone(), config.key.clone())
            },
            StateMachine {
                replica: replica.clone(),
                features: config.features,
                events: Some(SavedEvents(config.dir.join("events"))),
            },
            Arc::new(links.clone()),
        )
        .await?;
        links.follow_timing(raft.watch_timing());
        blobs.set_raft_reserve(raft.disk_reserve_bytes().await);
        let addresses = Addresses::new(config.advertise, config.moves);
        let other_epochs = OtherEpochs::load(config.dir.clone());
        let audit = Audit::start(config.audit.clone(), replica.clone());
        let peers = Peers {
            replica,
            raft,
            links,
            addresses,
            other_epochs,
            last_answers: LastAnswers::default(),
            cut_off_managers: CutOffManagers::default(),
            credentials,
            features: config.features,
            membership_lock: tokio::sync::Mutex::new(()),
        };
        let ctx = Arc::new(ManagerContext::new(peers, audit, blobs, &config));
        let stop = CancellationToken::new();
        ctx.tasks.spawn(check_files(ctx.peers.clone(), stop.clone()));
        ctx.tasks.spawn(find_cut_off_managers(ctx.peers.clone(), stop.clone()));
        ctx.tasks.spawn(run_rounds(ctx.clone(), stop.clone()));
        ctx.tasks.spawn(plan_services(ctx.clone(), stop.clone()));
        ctx.tasks.spawn(switch_encryption(ctx.clone(), stop.clone()));
        ctx.tasks.spawn(record_cut_off_nodes(ctx.clone(), stop.clone()));
        ctx.tasks.spawn(remove_abandoned_one_offs(ctx.clone(), stop.clone()));
        ctx.tasks.spawn(remove_unused_images(ctx.clone(), stop.clone()));
        ctx.tasks.spawn(run_releases(ctx.clone(), stop.clone()));
        ctx.tasks.spawn(confirm_logins(ctx.clone(), stop.clone()));
        ctx.tasks.spawn(drive_all::<VolumeMove>(ctx.clone(), stop.clone()));
        ctx.tasks.spawn(run_backups(ctx.clone(), stop.clone()));
        ctx.tasks.spawn(drive_all::<VolumeRestore>(ctx.clone(), stop.clone()));
        ctx.tasks.spawn(run_hand_overs(ctx.clone(), stop.clone()));
        ctx.tasks.spawn(run_certificates(ctx.clone(), stop.clone()));
        ctx.tasks.spawn(maintain_blobs(ctx.clone(), stop.clone()));
        ctx.tasks.spawn(greet_others(ctx.peers.clone(), stop.clone()));
        ctx.tasks.spawn(yield_when_full(ctx.clone(), stop.clone()));
        ctx.tasks.spawn(end_stale_sessions(ctx.clone(), stop.clone()));
        ctx.tasks.spawn(watch_cluster(ctx.clone(), stop.clone()));
        ctx.tasks.spawn(probe_cluster(ctx.clone(), stop.clone()));
        ctx.tasks.spawn(run_notifications(ctx.clone(), stop.clone()));
        ctx.tasks.spawn(collect_findings(ctx.peers.clone(), ctx.findings.clone(), stop.clone()));
        ctx.tasks.spawn(log_leader_changes(ctx.clone(), stop.clone()));
        ctx.tasks.spawn(epochs::watch_former_managers(ctx.peers.clone(), config.former, stop.clone()));
        let ca = CaService::new(ctx.clone());
        Ok(Self { ctx, ca, stop })
    }

    /// Creates a cluster with this node as its first manager. Returns once that is committed.
    pub async fn bootstrap(&self, cluster: NewCluster) -> Result<(), ManagerError> {
        bootstrap::bootstrap(self, cluster).await
    }

    /// Joins the Raft of an existing cluster through any of its managers (`HOST:PORT`). Returns once this
    /// manager is a voter and has the cluster's state. After a failure it can be called again and continues.
    pub async fn join_raft(&self, managers: &[String]) -> Result<(), ManagerError> {
        join_leave::join(self, managers).await
    }

    /// Undoes an interrupted [`Manager::join_raft`] at the managers (`HOST:PORT`). Raft must still run here.
    pub async fn undo_join(&self, managers: &[String]) {
        join_leave::undo_join(self, managers).await;
    }

    /// True if this manager is the only voter in Raft.
    pub fn is_last_manager(&self) -> bool {
        let status = self.ctx.raft.status();
        status.voters.len() == 1 && status.voters.contains_key(&status.id)
    }

    /// Returns true if the other managers have confirmed that this one may delete its images. The error says why it must not leave yet.
    pub async fn check_images_before_leave(&self) -> Result<bool, String> {
        check_leave(&self.ctx).await
    }

    /// Removes this node from Raft and records that it has left, which releases its endpoints. A leader transfers
    /// leadership first. With `force`, steps that cannot be done in time are skipped. The caller shuts Raft down and
    /// removes its directory afterwards.
    pub async fn leave(&self, force: bool) -> Result<(), ManagerError> {
        join_leave::leave(self, force).await
    }

    /// True if the user was removed, or has an identity of a replaced root CA.
    pub fn rejects_user(&self, user: swarm_model::UserId) -> bool {
        self.ctx.replica.read(|state| state.user(&user).is_none_or(|user| user.outdated_ms.is_some()))
    }

    /// Returns those of `nodes` that have left or were removed. Returns none without a quorum.
    pub async fn former_nodes(&self, nodes: Vec<NodeId>) -> Vec<NodeId> {
        self.ctx.access.former_nodes(nodes).await
    }

    /// The services on TCP 2377, for members and for callers without a certificate.
    pub fn tls_routes(&self) -> Served {
        Served {
            members: self.routes(MAX_MESSAGE_BYTES),
            unauthenticated: self.routes(UNAUTHENTICATED_BYTES),
        }
    }

    /// All services, with a limit on the size of received messages.
    fn routes(&self, max_bytes: usize) -> Routes {
        let ctx = &self.ctx;
        let raft_access = RaftAccess::new(ctx.replica.clone(), ctx.raft.clone());
        let raft = ctx.raft.service(raft_access.check_sender());
        let control = ControlService::new(ctx.clone(), ApiListener::Tls);
        let attachments = AttachmentsServer::new(AttachmentsService { ctx: ctx.clone() });
        // The limit is only for received messages. A complete assignment, which is sent, may be larger.
        let dispatcher = SessionServer::new(DispatcherService::new(ctx.clone()), max_bytes);
        let membership = MembershipServer::new(MembershipService { ctx: ctx.clone() });
        Routes::new(ControlServer::new(control).max_decoding_message_size(max_bytes))
            .add_service(CaServer::new(self.ca.clone()).max_decoding_message_size(max_bytes))
            .add_service(dispatcher)
            .add_service(MeteredStreams::new(self.streams(ApiListener::Tls), max_bytes))
            .add_service(attachments.max_decoding_message_size(max_bytes))
            .add_service(
                BlobsServer::new(BlobsService { ctx: ctx.clone() }).max_decoding_message_size(max_bytes),
            )
            .add_service(membership.max_decoding_message_size(max_bytes))
            .add_service(
                RecoveryServer::new(RecoveryService { ctx: ctx.clone() })
                    .max_decoding_message_size(max_bytes),
            )
            .add_service(raft_access.protect(raft))
    }

    /// The control API for the local socket, whose callers are the operator.
    pub fn local_control(&self) -> ControlService {
        ControlService::new(self.ctx.clone(), ApiListener::Local)
    }

    /// [`Self::local_control`] for undecoded requests. It is boxed, so that only this crate compiles the server.
    pub fn local_control_server(&self) -> BoxService<http::Request<Body>, http::Response<Body>, Infallible> {
        let server = ControlServer::new(self.local_control())
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_WHOLE_BYTES);
        BoxService::new(server)
    }

    /// Streams for the local socket.
    pub fn local_streams(&self) -> StreamsService {
        self.streams(ApiListener::Local)
    }

    /// Records a request about a task on this host that the Docker API socket relays to the engine. Dropping the result records its end.
    pub fn audit_own_task(&self, request: &tonic::Request<StreamOpen>) -> Box<dyn Send> {
        let record = self.ctx.audit.open(ApiListener::Local, Method::OpenStream, request);
        let me = self.ctx.me().node;
        record.object().set(&self.ctx.replica.read(|state| state.hostname(me)), &request.get_ref().task);
        Box::new(record.pass_on())
    }

    fn streams(&self, listener: ApiListener) -> StreamsService {
        StreamsService { ctx: self.ctx.clone(), listener, stop: self.stop.clone() }
    }

    /// Sets the function that serves streams to this host.
    pub fn set_stream_handler(&self, serve: ServeStream) {
        self.ctx.streams.set_own_host(serve);
    }

    /// Sets the function that reads what gossip on this host says about other nodes.
    pub fn set_gossip_view(&self, view: GossipView) {
        self.ctx.local_gossip.set_view(view);
    }

    /// Sets the function that handles requests to this host.
    pub fn set_question_handler(&self, answer: AnswerQuestion) {
        self.ctx.own_host.set(answer);
    }

    /// The managers as this one sees them. Asks the leader and waits at most a second.
    pub async fn quorum(&self) -> Quorum {
        peers::quorum(&self.ctx.peers).await
    }

    /// False before a cluster was created or joined.
    pub fn has_cluster(&self) -> bool {
        self.ctx.replica.read(|state| state.cluster().is_some())
    }

    /// Whether this manager is a voter. Having the cluster's state is not enough: a learner has it too, and the
    /// leader that was to promote it may be lost.
    pub fn has_joined(&self) -> bool {
        let status = self.ctx.raft.status();
        // Until Raft has read its log, it reports no voters at all, and the state alone decides.
        self.has_cluster() && (status.voters.is_empty() || status.voters.contains_key(&status.id))
    }

    /// Waits until the cluster has continued in a later epoch that this manager has to follow. Returns that epoch.
    /// `None`: this manager was stopped.
    pub async fn wait_for_later_epoch(&self) -> Option<Lineage> {
        self.stop.run_until_cancelled(epochs::wait_for_later_epoch(self.ctx.peers.clone())).await
    }

    /// Waits until this manager has to join Raft again as a new member, because its files were restored from a disk snapshot, and
    /// until the other managers have a quorum without it. False: this manager was stopped.
    pub async fn wait_until_replaceable(&self) -> bool {
        self.stop.run_until_cancelled(peers::wait_until_replaceable(&self.ctx.peers)).await.is_some()
    }

    /// Asks the other managers once whether there is still a later epoch to follow, as `wait_for_later_epoch` has
    /// reported.
    pub async fn has_later_epoch(&self) -> bool {
        epochs::find_later_epoch(&self.ctx.peers).await.is_some()
    }

    /// Checks for several seconds whether `--force-new-cluster` may run here: the quorum must be lost, and no other
    /// manager may respond.
    ///
    /// # Errors
    /// A sentence that says what prevents it.
    pub async fn prepare_to_continue_alone(&self) -> Result<OtherManagers, String> {
        recovery::prepare_to_continue_alone(&self.ctx.peers).await
    }

    /// Whether the managers have a quorum.
    pub async fn has_quorum(&self) -> bool {
        self.quorum().await.leader.is_some()
    }

    /// Changes the address that this manager advertises. The other managers are told, and the leader then updates
    /// the record. `moves` counts this manager's address changes, so that the others can tell which address is newer.
    pub fn set_advertised_address(&self, advertise: SocketAddr, moves: u64) {
        self.ctx.peers.links.forget_all();
        self.ctx.peers.addresses.set_own(advertise, moves);
    }

    /// Asks the manager at `addr` (`HOST:PORT`) to connect to this one's future address, before
    /// `set_advertised_address` is called.
    pub async fn check_future_address(
        &self,
        addr: &str,
        (advertise, moves): (SocketAddr, u64),
    ) -> Result<(), tonic::Status> {
        let address = addresses::AdvertisedAddress { addr: advertise, moves };
        addresses::check_future_address(&self.ctx.peers, addr, address).await
    }

    /// Sets addresses (`HOST:PORT`) of other managers that the operator gave, in addition to those on record.
    pub fn set_seed_addresses(&self, addresses: Vec<String>) {
        self.ctx.peers.addresses.set_seeds(addresses);
    }

    /// Issues a certificate for this node itself, from its own copy of the CA.
    ///
    /// The records must be up to date, unless the old certificate has expired (`expired`). With an expired
    /// certificate this manager can connect to no other, so it cannot update its records first. Managers that were
    /// all off for a long time could otherwise never connect to each other again.
    pub async fn renew_own(
        &self,
        csr_der: &[u8],
        expired: bool,
    ) -> Result<swarm_proto::v1::IssueResponse, tonic::Status> {
        if !expired {
            self.ctx.linearizer.barrier().await?;
        }
        crate::rpc::ca::renew(&self.ctx, self.ctx.me().node, csr_der)
    }

    /// Waits until another process with this manager's identity turns out to be the valid one. Returns the
    /// reason.
    pub async fn wait_for_duplicate_manager(&self) -> String {
        self.ctx.peers.addresses.duplicate().await
    }

    /// The cluster epoch of this manager, or the later one that it is about to follow.
    pub fn lineage(&self) -> Lineage {
        self.ctx.peers.other_epochs.follows().unwrap_or_else(|| epochs::lineage(&self.ctx.peers))
    }

    /// Follows a later epoch because the operator says so, even if the managers here have a quorum.
    pub fn follow(&self, later: Lineage) {
        self.ctx.peers.other_epochs.follow(later);
    }

    pub fn figures(&self) -> Figures {
        figures(&self.ctx)
    }

    /// The managers on record. Workers and joining nodes may connect to any of them.
    pub fn managers(&self) -> Vec<ManagerPeer> {
        self.ctx.replica.read(State::managers)
    }

    /// Reads the replicated state. The state is locked while `read` runs, so `read` must be brief.
    pub fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        self.ctx.replica.read(read)
    }

    /// A counter that changes whenever the lock of the managers' files may have changed.
    pub fn watch_locks(&self) -> watch::Receiver<u64> {
        self.ctx.replica.watch_locks()
    }

    /// How this manager's files should be locked. `Unknown` after a restart until this manager has caught up,
    /// so that an old setting is not applied again.
    pub async fn wanted_lock(&self) -> WantedLock {
        let has_caught_up = self.ctx.raft.wait_recovered(Duration::ZERO).await.is_ok();
        if !has_caught_up {
            return WantedLock::Unknown;
        }
        self.ctx.replica.read(|state| match state.cluster() {
            None => WantedLock::Unknown,
            Some(cluster) => cluster.unlock_key.clone().map_or(WantedLock::Off, WantedLock::On),
        })
    }

    /// See [`swarm_raft::RaftNode::change_key`].
    pub async fn change_key(&self, key: &StoreKey) -> std::io::Result<()> {
        self.ctx.raft.change_key(key).await
    }

    /// Waits until Raft stops by itself and returns the reason, such as a damaged file or an unknown entry.
    pub async fn stopped(&self) -> String {
        let mut status = self.ctx.raft.watch_status();
        let stopped = status.wait_for(|status| status.stopped.is_some()).await;
        let reason = stopped.ok().and_then(|status| status.stopped.clone());
        reason.unwrap_or_else(|| "Raft has stopped".to_owned())
    }

    /// Ends sessions without reporting their nodes as lost, transfers leadership, closes the log. May be called again.
    pub async fn shutdown(&self) {
        self.stop.cancel();
        self.ctx.replica.sessions().stop();
        self.ctx.replica.event_feed().stop();
        self.ctx.tasks.close();
        // Tasks that still wait for a leader end when Raft stops. An example is the leave request of a node
        // that Raft has already removed.
        let _ = timeout(TASKS_DEADLINE, self.ctx.tasks.wait()).await;
        self.ctx.raft.shutdown().await;
        if timeout(STOP_DEADLINE, self.ctx.tasks.wait()).await.is_err() {
            tracing::warn!("some sessions did not close in time; they are dropped when the process exits");
        }
        self.ctx.audit.flush().await;
    }
}
