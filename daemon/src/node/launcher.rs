//! Starts this host's worker, and on a manager also the manager and its port, in the right order.

use super::cancellation::JoinCancellation;
use super::copied_state::{StartingMember, check_not_a_copy};
use super::fatal::FatalError;
use super::locked::{LOCKED_MESSAGE, LockedManager, UnreachableManagers};
use super::manager_server::{ManagerServer, to_status};
use super::running::RunningNode;
use crate::args::Config;
use crate::host::CurrentNetwork;
use crate::node::machine::note_machine;
use crate::process::log::recent_lines;
use crate::state_dir::StateDir;
use crate::state_dir::node_json::Membership;
use anyhow::{Context, bail};
use futures::TryFutureExt;
use futures::future::BoxFuture;
use std::sync::Arc;
use swarm_identity::{Credentials, Dialler, Limits, ListenError, Listener};
use swarm_manager::{ManagerConfig, NewCluster, check_space_for_manager, followed};
use swarm_model::{LineageRelation, ManagerPeer, Role};
use swarm_worker::{Worker, WorkerConfig, WorkerHandle};
use tonic::Status;

/// Logged if the port of a manager cannot be bound when the daemon starts.
const OTHER_ADDRESS: &str = "other nodes cannot reach this manager yet; if its address has changed permanently, run \
    `swarmctl rejoin --advertise-addr IP MANAGER`";

/// For `check_disk_space`: a new manager has no replicated state yet.
pub const NO_STATE_BYTES: usize = 0;

/// Starts this host's worker and manager, with the daemon's settings and state directory.
pub struct Launcher {
    pub config: Arc<Config>,
    pub state: StateDir,
    /// Receives a report if the manager ends although nobody stopped it.
    pub fatal: FatalError,
}

/// The membership and credentials with which the worker and the manager are started.
pub struct Start {
    pub member: Membership,
    pub credentials: Credentials,
    /// The UDP port of VXLAN until the worker has an assignment, or `UNKNOWN_PORT`.
    pub data_path_port: u16,
}

impl Start {
    pub const UNKNOWN_PORT: u16 = 0;
}

impl Launcher {
    /// Starts the first manager of a new cluster.
    pub async fn bootstrap(&self, start: Start, cluster: NewCluster) -> Result<Arc<RunningNode>, Status> {
        let server = self.start_manager(&start).await?;
        let cluster_setup = server.manager.bootstrap(cluster).await.map_err(to_status);
        self.finish_start(start, server, cluster_setup).await
    }

    /// Starts the only manager of a restored cluster, whose Raft directory is already complete.
    pub async fn start_restored(&self, start: Start) -> Result<Arc<RunningNode>, Status> {
        let server = self.start_manager(&start).await?;
        let cluster_setup = server.wait_for_quorum().await;
        self.finish_start(start, server, cluster_setup).await
    }

    /// Starts the worker of a node that was just admitted, and for the role manager also the manager. On an error both are stopped
    /// again.
    pub async fn join(
        &self,
        start: Start,
        managers: &[ManagerPeer],
        cancellation: &JoinCancellation,
    ) -> Result<Arc<RunningNode>, Status> {
        if start.member.role == Role::Worker {
            let worker = self.start_worker_and_store(&start, None).await?;
            return Ok(RunningNode::new(start.member, start.credentials, worker, None));
        }
        self.check_disk_space(NO_STATE_BYTES)?;
        let server = self.start_manager(&start).await?;
        let addresses: Vec<String> = managers.iter().map(|m| m.addr.to_string()).collect();
        let joined = cancellation.run_step(server.manager.join_raft(&addresses).map_err(to_status)).await;
        if joined.is_err() && cancellation.is_cancelled() {
            // This must happen before Raft stops here: the other managers may need this manager's vote to remove it from Raft.
            server.manager.undo_join(&addresses).await;
        }
        self.finish_start(start, server, joined).await
    }

    /// Makes this host a member if `cluster_setup` is `Ok`, that is, if its manager has created, restored or joined the cluster.
    /// Otherwise stops the manager.
    async fn finish_start(
        &self,
        start: Start,
        server: ManagerServer,
        cluster_setup: Result<(), Status>,
    ) -> Result<Arc<RunningNode>, Status> {
        let started = match cluster_setup {
            Ok(()) => self.start_worker_and_store(&start, Some(&server)).await,
            Err(error) => Err(error),
        };
        match started {
            Ok(worker) => Ok(RunningNode::new(start.member, start.credentials, worker, Some(server))),
            Err(error) => {
                server.stop().await;
                Err(error)
            }
        }
    }

    /// Starts the worker of a member, and on a manager also the manager, from the files on disk.
    pub async fn resume(&self, member: Membership) -> anyhow::Result<Arc<RunningNode>> {
        let dir = self.state.certificates();
        let Some(identity) = self.state.identity()? else {
            bail!(
                "{} is missing, but node.json says that this host is a member; restore it, or remove the state directory and join again",
                dir.display()
            );
        };
        if identity.peer().node != member.node {
            bail!("{} belongs to a different node than node.json", dir.display());
        }
        if member.role == Role::Worker {
            self.state.remove_raft().context("cannot remove this node's leftover manager files")?;
            self.state.log_kept_images();
        }
        let credentials = Credentials::new(identity)?;
        let has_former_address = crate::host::has(member.data_path);
        let member = self.refresh_membership(member, &credentials).await?;
        let start = Start { member, credentials, data_path_port: Start::UNKNOWN_PORT };
        // A manager that still has a worker's certificate needs a new one first. The task in `upkeep/role` gets one and then starts
        // the manager.
        let has_manager_certificate = start.credentials.peer().role == Role::Manager;
        let server = if start.member.role == Role::Manager && has_manager_certificate {
            Some(self.continue_manager(&start).await.map_err(to_error)?)
        } else {
            None
        };
        let worker = self.start_worker(&start, server.as_ref()).await.map_err(to_error)?;
        if !has_former_address {
            worker.note_lost_address();
        }
        if let Some(later) = followed(&self.state.old_raft())
            && worker.status().lineage.relation_to(&later) == LineageRelation::Later
        {
            // Before the restart this host was changing to the later epoch, and has not had a session with a manager of that epoch
            // yet.
            worker.expect_epoch(later);
        }
        Ok(RunningNode::new(start.member, start.credentials, worker, server))
    }

    /// Starts only the worker, which stops the tasks that the host has copied, and can leave.
    pub async fn resume_copy(&self, member: Membership) -> anyhow::Result<Arc<RunningNode>> {
        let identity = self.state.identity()?.context("this node's certificate is missing")?;
        let start =
            Start { member, credentials: Credentials::new(identity)?, data_path_port: Start::UNKNOWN_PORT };
        let worker = self.start_worker(&start, None).await.map_err(to_error)?;
        Ok(RunningNode::new(start.member, start.credentials, worker, None))
    }

    /// Updates the stored membership with what has changed while the daemon was stopped.
    async fn refresh_membership(
        &self,
        stored: Membership,
        credentials: &Credentials,
    ) -> anyhow::Result<Membership> {
        let mut member = stored.clone();
        if member.role == Role::Manager {
            member = self.refuse_copied_state(member, credentials).await?;
        }
        if let Some(next) = member.with_next_addresses(&CurrentNetwork::read(), None) {
            if next.addresses() != stored.addresses() {
                tracing::info!(from = %stored.advertise, to = %next.advertise, "this node's addresses have changed since the last start");
            }
            member = next;
        }
        if member != stored {
            self.state.set_member(&member)?;
        }
        Ok(member)
    }

    /// Fails if these files are a copy and the original still runs. If the original has stopped, but ran after the copy was made,
    /// Raft's files are removed, so that Raft starts empty.
    async fn refuse_copied_state(
        &self,
        member: Membership,
        credentials: &Credentials,
    ) -> anyhow::Result<Membership> {
        let timing = swarm_manager::Timing::remembered_in(&self.state.raft());
        let StartingMember { member, raft_is_outdated } =
            check_not_a_copy(member, credentials, timing, &self.state.copy_mark()).await?;
        if raft_is_outdated {
            tracing::warn!(
                "another daemon ran as this manager on a copy of this state directory; rejoining Raft as a new member"
            );
            self.state.remove_raft().context("cannot remove the outdated Raft files")?;
        }
        Ok(member)
    }

    /// Starts the worker and stores the membership. From then on this host is a member.
    async fn start_worker_and_store(
        &self,
        start: &Start,
        server: Option<&ManagerServer>,
    ) -> Result<WorkerHandle, Status> {
        let worker = self.start_worker(start, server).await?;
        match self.state.set_member(&start.member) {
            Ok(()) => {
                note_machine(&self.state);
                Ok(worker)
            }
            Err(error) => {
                if worker.leave().await.is_err() {
                    worker.shutdown().await;
                }
                Err(Status::internal(format!("cannot store the membership: {error}")))
            }
        }
    }

    async fn start_worker(
        &self,
        start: &Start,
        server: Option<&ManagerServer>,
    ) -> Result<WorkerHandle, Status> {
        let member = &start.member;
        let config = self.worker_config(member, start.data_path_port);
        let worker = Worker::start(config, Arc::new(Dialler::new(start.credentials.clone()))).await?;
        worker.set_own_manager(
            server.and_then(|server| server.address_for_worker(member)).map(|addr| addr.to_string()),
        );
        Ok(worker)
    }

    /// The configuration for this host's worker.
    fn worker_config(&self, member: &Membership, data_path_port: u16) -> WorkerConfig {
        WorkerConfig {
            node: member.node,
            hostname: self.config.hostname.clone(),
            version: env!("CARGO_PKG_VERSION").into(),
            state_dir: self.config.state_dir.clone(),
            run_dir: self.config.run_dir.clone(),
            addresses: member.node_addresses(),
            data_path_port,
            seeds: member.seeds(),
            resolv_conf: swarm_worker::HOST_RESOLV_CONF.into(),
            docker: self.config.docker.clone(),
            docker_api_socket: self.config.docker_api_socket.clone(),
            services: self.config.services.into(),
            // If the keys cannot be read, the safe assumption is that they are locked.
            is_locked: self.state.is_locked().unwrap_or(true) || self.state.keys().has_unlock_key(),
            features: self.config.features,
            recent_log: recent_lines,
        }
    }

    /// Starts a manager that is new on this host, as after `init`, `join` or a promotion. Its port must be free.
    ///
    /// # Errors
    /// The port cannot be bound, or Raft's files cannot be used.
    pub fn start_manager<'a>(&'a self, start: &'a Start) -> BoxFuture<'a, Result<ManagerServer, Status>> {
        Box::pin(async move {
            // The port is bound first. If it is taken, Raft's directory stays untouched.
            let credentials = start.credentials.clone();
            match Listener::bind(start.member.listen, credentials, Limits::default()).await {
                Ok(listener) => self.start_manager_at(start, listener).await,
                Err(error) => Err(self.cannot_listen(&error).await),
            }
        })
    }

    /// Starts the manager of a host that was a manager before. It runs even if its port cannot be bound yet: the host's address may
    /// come back, and an operator can only correct it while the manager runs.
    pub fn continue_manager<'a>(&'a self, start: &'a Start) -> BoxFuture<'a, Result<ManagerServer, Status>> {
        Box::pin(async move {
            let (listen, credentials) = (start.member.listen, start.credentials.clone());
            let listener = Listener::bind_now_or_later(listen, credentials, Limits::default()).await;
            if !listener.is_bound() {
                let conflict = self.swarm_mode_conflict().await;
                tracing::warn!("{}", conflict.unwrap_or(OTHER_ADDRESS));
            }
            self.start_manager_at(start, listener).await
        })
    }

    async fn start_manager_at(&self, start: &Start, listener: Listener) -> Result<ManagerServer, Status> {
        let config = self.manager_config(&start.member)?;
        let credentials = start.credentials.clone();
        let server = ManagerServer::start(listener, config, credentials, self.fatal.clone()).await?;
        server.manager.set_seed_addresses(start.member.seeds());
        Ok(server)
    }

    /// The configuration for this host's manager.
    pub fn manager_config(&self, member: &Membership) -> Result<ManagerConfig, Status> {
        let key = self.raft_key().map_err(|e| Status::internal(format!("{e:#}")))?;
        Ok(ManagerConfig {
            host_routes: Arc::new(crate::host::routes),
            moves: member.moves,
            former: member.former.clone(),
            features: self.config.features,
            timing: self.config.timing,
            default_acme_directory: self.config.default_acme_directory.clone(),
            run_dir: Some(self.config.run_dir.clone()),
            ..ManagerConfig::new(self.state.raft(), key, member.advertise)
        })
    }

    /// Fails if the disk has too little space for a manager, whose replicated state takes `state_bytes` now. With a full disk, a
    /// manager cannot store log entries and so cannot take part in decisions.
    pub fn check_disk_space(&self, state_bytes: usize) -> Result<(), Status> {
        let state_bytes = u64::try_from(state_bytes).unwrap_or(u64::MAX);
        let space_check = check_space_for_manager(&self.state.raft(), state_bytes);
        space_check.map_err(|e| {
            Status::failed_precondition(format!(
                "{e}; free some space, or use another disk (`swarmd --state-dir`). Nothing was changed"
            ))
        })
    }

    fn raft_key(&self) -> anyhow::Result<swarm_manager::StoreKey> {
        self.state
            .raft_key()
            .with_context(|| format!("cannot use the Raft key in {}", self.state.path().display()))
    }

    /// Starts the worker of a manager whose files are locked. This worker cannot connect to any manager.
    pub async fn start_locked(&self, member: Membership) -> anyhow::Result<Arc<LockedManager>> {
        let config = self.worker_config(&member, Start::UNKNOWN_PORT);
        let worker = Worker::start(config, Arc::new(UnreachableManagers)).await?;
        tracing::warn!("{LOCKED_MESSAGE}");
        Ok(Arc::new(LockedManager { member, worker }))
    }

    /// A message for the operator if a Docker engine in swarm mode uses the ports that a member needs.
    pub async fn swarm_mode_conflict(&self) -> Option<&'static str> {
        swarm_worker::swarm_mode_conflict(self.config.docker.as_ref()?).await
    }

    async fn cannot_listen(&self, error: &ListenError) -> Status {
        let conflict = match error {
            ListenError::InUse { .. } => self.swarm_mode_conflict().await,
            _ => None,
        };
        Status::failed_precondition(conflict.map_or_else(|| error.to_string(), str::to_owned))
    }
}

fn to_error(status: Status) -> anyhow::Error {
    anyhow::anyhow!(status.message().to_owned())
}
