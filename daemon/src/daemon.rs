//! The daemon's state: this host is outside any cluster, joining one, a member, or a locked manager.

use crate::args::Config;
use crate::node::fatal::FatalError;
use crate::node::joining::Joining;
use crate::node::launcher::Launcher;
use crate::node::locked::{LOCKED_MESSAGE, LockedManager};
use crate::node::manager_server::ManagerServer;
use crate::node::running::RunningNode;
use crate::process::systemd;
use crate::state_dir::StateDir;
use parking_lot::RwLock;
use std::sync::Arc;
use std::time::Duration;
use swarm_manager::{ControlService, LocalAudit, StreamsService};
use swarm_worker::WorkerHandle;
use tokio::sync::{Mutex, MutexGuard};
use tokio_util::task::TaskTracker;
use tonic::Status;

/// Time for the loops in `upkeep` to finish writing a file when the daemon stops.
const UPKEEP_STOP_DEADLINE: Duration = Duration::from_secs(2);

pub struct Daemon {
    /// The loops in `upkeep`, which end with the membership.
    pub upkeep_tasks: TaskTracker,
    pub config: Arc<Config>,
    pub state: StateDir,
    pub launcher: Launcher,
    /// Audit log of the requests on the local socket.
    pub audit: LocalAudit,
    /// Held while the membership, role, addresses or certificate of this host change, so that only one change runs at a time.
    membership_lock: Mutex<()>,
    phase: RwLock<Phase>,
}

/// Whether this host belongs to a cluster.
#[derive(Clone)]
pub enum Phase {
    /// It belongs to none. `last_error`: why the last join failed; empty if no join failed.
    Outside {
        last_error: String,
    },
    Joining(Arc<Joining>),
    Member(Arc<RunningNode>),
    /// This host is a manager, and its files are locked.
    Locked(Arc<LockedManager>),
}

impl Daemon {
    pub fn new(config: Config) -> Self {
        let state = StateDir::new(&config.state_dir);
        let config = Arc::new(config);
        let fatal = FatalError::none_yet();
        Self {
            upkeep_tasks: TaskTracker::new(),
            launcher: Launcher { config: config.clone(), state: state.clone(), fatal },
            state,
            audit: LocalAudit::start(config.state_dir.join("audit")),
            config,
            membership_lock: Mutex::new(()),
            phase: RwLock::new(Phase::Outside { last_error: String::new() }),
        }
    }

    /// Waits until no other change of this host's membership runs, and prevents other changes until the guard is dropped.
    pub async fn lock_membership(&self) -> MutexGuard<'_, ()> {
        self.membership_lock.lock().await
    }

    pub fn phase(&self) -> Phase {
        self.phase.read().clone()
    }

    pub fn set_phase(&self, phase: Phase) {
        *self.phase.write() = phase;
    }

    /// Checks that this host belongs to no cluster.
    ///
    /// # Errors
    /// This host is a member or is joining a cluster.
    pub fn must_be_outside(&self) -> Result<(), Status> {
        match self.phase() {
            Phase::Outside { .. } => Ok(()),
            Phase::Joining(_) => Err(Status::failed_precondition(
                "this node is already joining a swarm; run `swarmctl leave` to cancel, or `swarmctl info` to see the progress",
            )),
            Phase::Member(_) => Err(Status::failed_precondition(
                "this node is already part of a swarm; run `swarmctl leave` first",
            )),
            Phase::Locked(_) => Err(Status::failed_precondition(
                "this node is already part of a swarm, as a locked manager; run `swarmctl unlock` to unlock it, or \
                 `swarmctl leave --force` to leave that swarm",
            )),
        }
    }

    /// # Errors
    /// This host is a manager whose files are locked.
    pub fn must_be_unlocked(&self) -> Result<(), Status> {
        match self.phase() {
            Phase::Locked(_) => Err(Status::unavailable(LOCKED_MESSAGE)),
            Phase::Outside { .. } | Phase::Joining(_) | Phase::Member(_) => Ok(()),
        }
    }

    /// # Errors
    /// This host is not a member. The message says how to become one.
    pub fn running(&self) -> Result<Arc<RunningNode>, Status> {
        match self.phase() {
            Phase::Member(running) => Ok(running),
            Phase::Joining(joining) => Err(Status::unavailable(format!(
                "this node is still joining a swarm: {}",
                joining.last_error()
            ))),
            Phase::Locked(_) => Err(Status::unavailable(LOCKED_MESSAGE)),
            Phase::Outside { .. } => Err(Status::unavailable(
                "this node is not part of a swarm; use `swarmctl init` to create one or `swarmctl join` to join one",
            )),
        }
    }

    pub fn worker(&self) -> Result<WorkerHandle, Status> {
        Ok(self.running()?.worker.clone())
    }

    /// The worker, even if this host is a locked manager. Used for requests about existing sandboxes, which need no manager.
    pub fn local_worker(&self) -> Result<WorkerHandle, Status> {
        match self.phase() {
            Phase::Locked(locked) => Ok(locked.worker.clone()),
            Phase::Outside { .. } | Phase::Joining(_) | Phase::Member(_) => self.worker(),
        }
    }

    /// The manager on this host.
    ///
    /// # Errors
    /// This host is not a manager. The message names the managers that this host knows.
    pub fn manager_server(&self) -> Result<Arc<ManagerServer>, Status> {
        let running = self.running()?;
        running.manager_server().ok_or_else(|| Status::unavailable(not_a_manager(&running)))
    }

    pub fn control(&self) -> Result<ControlService, Status> {
        Ok(self.manager_server()?.manager.local_control())
    }

    pub fn streams(&self) -> Result<StreamsService, Status> {
        Ok(self.manager_server()?.manager.local_streams())
    }

    /// Stops the worker and the manager, or a running join. The network objects in the kernel stay, so traffic continues.
    pub async fn shutdown(&self) {
        match self.phase() {
            Phase::Member(running) => {
                if !systemd::is_host_stopping().await {
                    running.worker.announce_stop().await;
                }
                running.shutdown().await;
            }
            Phase::Locked(locked) => locked.worker.shutdown().await,
            Phase::Joining(joining) => joining.stop(),
            Phase::Outside { .. } => {}
        }
        // A task that blocks on the disk keeps running while the runtime shuts down, and would panic at its next timer.
        self.upkeep_tasks.close();
        let _ = tokio::time::timeout(UPKEEP_STOP_DEADLINE, self.upkeep_tasks.wait()).await;
        self.audit.flush().await;
    }
}

fn not_a_manager(running: &RunningNode) -> String {
    // Right after a demotion this host is still in its own list of managers.
    let own = running.member().advertise;
    let others = running.managers().into_iter().filter(|addr| *addr != own);
    let managers: Vec<String> = others.map(|addr| addr.to_string()).collect();
    format!(
        "this node is not a manager; run the command on one of its managers ({})",
        if managers.is_empty() { "none known".to_owned() } else { managers.join(", ") }
    )
}
