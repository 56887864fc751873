//! Makes this host a manager or a worker, as the cluster's records say.
//!
//! The cluster's record of a node contains the wanted role, and the node itself changes to that role. Each step can be interrupted
//! by a crash, so their order matters. After a restart, the node begins with the role in `node.json` and continues the change from
//! there.
//! - Promotion: certificate, `node.json`, port, Raft.
//! - Demotion: removal from Raft (done by the leader), `node.json`, port and Raft's files, certificate. A demoted node stays a
//!   manager until Raft has removed it, because it may be the leader.

mod removal;

use crate::daemon::Daemon;
use crate::node::launcher::Start;
use crate::node::manager_server::to_status;
use crate::node::running::RunningNode;
use crate::state_dir::node_json::Membership;
use crate::upkeep::certificate;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{Backoff, Lineage, Role};
use tonic::{Code, Status};

/// Time until the next attempt. The leader needs a moment to remove a manager from Raft.
const PAUSE: Duration = Duration::from_millis(100);
/// The longest time between two attempts, reached while no manager responds.
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

/// The next step towards the wanted role.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Nothing,
    BecomeManager,
    /// The manager runs and has no vote: it lost its files, or the promotion was interrupted.
    JoinRaft,
    /// Raft removed this manager while it was away, and the cluster wants it as a manager again. It must join Raft as a new member.
    JoinRaftAgain,
    /// This manager's files were restored from a snapshot. It must join Raft as a new member, which replaces it there.
    ReplaceRaftMember,
    BecomeWorker,
}

struct RoleStatus {
    wanted: Role,
    /// The role in `node.json`.
    role: Role,
    certificate: Role,
    manager: ManagerStatus,
}

/// The manager on this host, and whether it is a member of Raft.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ManagerStatus {
    Stopped,
    /// It lacks the cluster's state, or has no vote as far as it knows.
    NotJoined,
    Joined,
    /// It has joined Raft, but this host has a session with another manager, which does not list this host as a manager.
    Removed,
}

fn next_step(status: &RoleStatus) -> Step {
    let has_wanted_role = status.role == status.wanted && status.certificate == status.wanted;
    match status.wanted {
        Role::Manager if has_wanted_role => match status.manager {
            ManagerStatus::Stopped => Step::BecomeManager,
            ManagerStatus::NotJoined => Step::JoinRaft,
            ManagerStatus::Removed => Step::JoinRaftAgain,
            ManagerStatus::Joined => Step::Nothing,
        },
        Role::Manager => Step::BecomeManager,
        Role::Worker if has_wanted_role && status.manager == ManagerStatus::Stopped => Step::Nothing,
        Role::Worker => Step::BecomeWorker,
    }
}

/// Runs until this host leaves or stops.
pub async fn maintain(daemon: Arc<Daemon>, running: Arc<RunningNode>) {
    let stop = running.stop.clone();
    stop.run_until_cancelled(RoleKeeper { daemon, running }.run()).await;
}

struct RoleKeeper {
    daemon: Arc<Daemon>,
    running: Arc<RunningNode>,
}

impl RoleKeeper {
    async fn run(self) {
        let mut role_watch = self.running.worker.watch_role();
        let mut backoff = Backoff::new(PAUSE, LONGEST_PAUSE);
        // True while this manager has to step down because the cluster continued without it, in a later epoch.
        let mut superseded = false;
        loop {
            let assigned = *role_watch.borrow_and_update();
            let step = self.decide(assigned, superseded);
            if step == Step::Nothing {
                backoff.reset();
                tokio::select! {
                    changed = role_watch.changed() => match changed {
                        Ok(()) => {}
                        // The channel closes only when the worker ends.
                        Err(_) => return,
                    },
                    later = self.wait_for_later_epoch() => {
                        tracing::warn!(epoch = %later, "the cluster continued without this manager; demoting it to a worker");
                        // Otherwise the worker could go back to a manager of the earlier epoch that still runs.
                        self.running.worker.expect_epoch(later);
                        superseded = true;
                    }
                    () = self.wait_until_replaceable() => {
                        tracing::warn!("rejoining Raft as a new member, because this manager's files were restored from a snapshot");
                        if let Err(status) = self.perform(Step::ReplaceRaftMember).await {
                            tracing::warn!(reason = status.message(), "this manager has not rejoined Raft yet");
                        }
                    }
                    () = removal::wait_until_removed(&self.running) => {
                        tracing::warn!("this node was removed from the managers");
                        if let Err(status) = self.perform(Step::BecomeWorker).await {
                            tracing::warn!(reason = status.message(), "the manager could not be stopped yet");
                        }
                    }
                }
                continue;
            }
            match self.perform(step).await {
                Ok(()) => {
                    backoff.reset();
                    superseded = false;
                }
                Err(status) => {
                    tracing::info!(?step, reason = status.message(), "the role change is not complete yet");
                    if superseded {
                        superseded = self.recheck_later_epoch().await;
                    }
                    tokio::time::sleep(backoff.next_wait()).await;
                }
            }
        }
    }

    /// Waits until the cluster is found to have continued without this host's manager, and returns the later epoch.
    async fn wait_for_later_epoch(&self) -> Lineage {
        loop {
            // The manager is looked up each time, because a stopped one may have been replaced.
            if let Some(server) = self.running.manager_server()
                && let Some(later) = server.manager.wait_for_later_epoch().await
            {
                return later;
            }
            tokio::time::sleep(LONGEST_PAUSE).await;
        }
    }

    /// Waits until this host's manager has to be replaced in Raft by a new member.
    async fn wait_until_replaceable(&self) {
        loop {
            // As above, the manager is looked up each time.
            if let Some(server) = self.running.manager_server()
                && server.manager.wait_until_replaceable().await
            {
                return;
            }
            tokio::time::sleep(LONGEST_PAUSE).await;
        }
    }

    /// Returns true if the later epoch still exists. Otherwise this host's manager and worker stay in the manager's own epoch.
    async fn recheck_later_epoch(&self) -> bool {
        // Without a manager, the demotion is half done and must be finished.
        let Some(server) = self.running.manager_server() else { return true };
        let exists = server.manager.has_later_epoch().await;
        if !exists {
            self.running.worker.expect_epoch(server.manager.lineage());
        }
        exists
    }

    /// `assigned` is the role in this node's assignment, if it has one.
    fn decide(&self, assigned: Option<Role>, superseded: bool) -> Step {
        // The role may come from this host's own manager. If that manager belongs to an earlier epoch, its record does not count.
        let wanted = if superseded { Some(Role::Worker) } else { assigned };
        let Some(wanted) = wanted else { return Step::Nothing };
        next_step(&RoleStatus {
            wanted,
            role: self.running.member().role,
            certificate: self.running.credentials.peer().role,
            manager: self.manager_status(),
        })
    }

    fn manager_status(&self) -> ManagerStatus {
        match self.running.manager_server() {
            None => ManagerStatus::Stopped,
            Some(server) if !server.manager.has_joined() => ManagerStatus::NotJoined,
            Some(_) if self.removed_from_raft() => ManagerStatus::Removed,
            Some(_) => ManagerStatus::Joined,
        }
    }

    fn removed_from_raft(&self) -> bool {
        let (node, status) = (self.running.member().node, self.running.worker.status());
        let has_session_elsewhere = status.session_manager.is_some_and(|manager| manager != node);
        has_session_elsewhere && !status.managers.iter().any(|manager| manager.node == node)
    }

    async fn perform(&self, step: Step) -> Result<(), Status> {
        // `leave` must find either a worker or a manager, not a change that is half done.
        let _guard = self.daemon.lock_membership().await;
        match step {
            Step::Nothing => Ok(()),
            Step::BecomeManager => self.become_manager().await,
            Step::JoinRaft => self.join_raft().await,
            // Raft accepts a manager that it has removed only as a new member. So the manager first stops and removes Raft's
            // files. The next step is then `BecomeManager`.
            Step::JoinRaftAgain | Step::BecomeWorker => self.step_down().await,
            Step::ReplaceRaftMember => self.replace_raft_member().await,
        }
    }

    async fn become_manager(&self) -> Result<(), Status> {
        let renewed = certificate::renew(&self.running).await?;
        if renewed.role() != Role::Manager {
            return Err(Status::aborted("the desired role has changed again"));
        }
        self.running.replace_identity(&self.daemon.state, renewed.identity)?;
        let member = Membership { role: Role::Manager, ..self.running.member() };
        self.store(member.clone())?;
        if !self.running.is_manager() {
            let credentials = self.running.credentials.clone();
            let start = Start { member, credentials, data_path_port: Start::UNKNOWN_PORT };
            let server = self.daemon.launcher.start_manager(&start).await?;
            self.running.set_manager_server(Some(Arc::new(server)));
        }
        self.join_raft().await?;
        tracing::info!("this node is a manager now");
        Ok(())
    }

    async fn join_raft(&self) -> Result<(), Status> {
        let Some(server) = self.running.manager_server() else { return Ok(()) };
        let managers = certificate::other_managers(&self.running);
        server.manager.join_raft(&managers).await.map_err(to_status)?;
        // Now that the manager has the cluster's state, the worker can use it.
        self.running.set_manager_server(Some(server));
        Ok(())
    }

    /// If this is interrupted, the manager has no files or no vote, and the next steps are the same as after a lost directory.
    async fn replace_raft_member(&self) -> Result<(), Status> {
        if let Some(server) = self.running.manager_server() {
            server.stop().await;
            self.running.set_manager_server(None);
        }
        let discarded = self.daemon.state.discard_raft();
        discarded.map_err(|e| Status::internal(format!("cannot remove the outdated Raft files: {e}")))?;
        let (member, credentials) = (self.running.member(), self.running.credentials.clone());
        let start = Start { member, credentials, data_path_port: Start::UNKNOWN_PORT };
        let server = self.daemon.launcher.start_manager(&start).await?;
        self.running.set_manager_server(Some(Arc::new(server)));
        self.join_raft().await
    }

    /// Stops being a manager. The role from the session may be outdated, and this host's own manager may not know its latest role,
    /// so another manager is asked before anything is deleted.
    async fn step_down(&self) -> Result<(), Status> {
        let runs_manager = self.running.is_manager();
        let renewed = match certificate::renew(&self.running).await {
            // A manager has checked its records and rejects this node, so the node gets no new certificate.
            Err(status) if runs_manager && status.code() == Code::PermissionDenied => {
                tracing::warn!(reason = status.message(), "this node is no longer a manager");
                return self.stop_manager(self.running.member().managers).await;
            }
            renewed => renewed?,
        };
        let node = self.running.member().node;
        if renewed.managers.iter().any(|manager| manager.node == node) {
            return Err(Status::aborted(
                "this node is still one of the managers; waiting for the leader to remove it from Raft",
            ));
        }
        let managers = renewed.managers.iter().map(|manager| manager.addr).collect();
        match renewed.role() {
            Role::Worker => {
                self.stop_manager(managers).await?;
                // A removed manager can no longer ask the others for their copies, so it keeps its own.
                self.daemon.state.log_kept_images();
                self.running.replace_identity(&self.daemon.state, renewed.identity)?;
                tracing::info!("this node is a worker now");
                Ok(())
            }
            // The cluster wants this node as a manager again before the demotion is complete. Raft has already removed it, and
            // accepts it only as a new member.
            Role::Manager if runs_manager => self.stop_manager(managers).await,
            Role::Manager => Err(Status::aborted("this node was promoted again")),
        }
    }

    /// Stops the manager and removes Raft's files, or keeps them as `raft.old` if the cluster continued without this manager. From
    /// then on, the node starts as a worker after a restart.
    async fn stop_manager(&self, managers: Vec<SocketAddr>) -> Result<(), Status> {
        // The lock must be removed while `node.json` still says manager: a worker cannot be unlocked after a restart.
        let unlocked = self.daemon.state.remove_lock();
        unlocked.map_err(|e| Status::internal(format!("cannot unlock this node's key: {e}")))?;
        self.store(Membership { role: Role::Worker, managers, ..self.running.member() })?;
        if let Some(server) = self.running.manager_server() {
            server.stop().await;
            self.running.set_manager_server(None);
        }
        self.daemon
            .state
            .remove_raft()
            .map_err(|e| Status::internal(format!("cannot remove the Raft files: {e}")))
    }

    fn store(&self, member: Membership) -> Result<(), Status> {
        self.daemon
            .state
            .set_member(&member)
            .map_err(|e| Status::internal(format!("cannot save the role: {e}")))?;
        self.running.worker.set_seeds(member.seeds());
        self.running.set_member(member);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ManagerStatus::{Joined, NotJoined, Removed, Stopped};
    use Role::{Manager, Worker};

    fn step(wanted: Role, role: Role, certificate: Role, manager: ManagerStatus) -> Step {
        next_step(&RoleStatus { wanted, role, certificate, manager })
    }

    #[test]
    fn manager_removed_from_raft_rejoins_as_new_member() {
        assert_eq!(step(Manager, Manager, Manager, Removed), Step::JoinRaftAgain);
        assert_eq!(step(Worker, Manager, Manager, Removed), Step::BecomeWorker);
    }

    #[test]
    fn node_with_the_wanted_role_does_nothing() {
        assert_eq!(step(Worker, Worker, Worker, Stopped), Step::Nothing);
        assert_eq!(step(Manager, Manager, Manager, Joined), Step::Nothing);
    }

    #[test]
    fn role_change_continues_after_a_crash_at_any_step() {
        for (role, certificate) in
            [(Worker, Worker), (Worker, Manager), (Manager, Worker), (Manager, Manager)]
        {
            assert_eq!(step(Manager, role, certificate, Stopped), Step::BecomeManager);
        }
        assert_eq!(step(Manager, Manager, Manager, NotJoined), Step::JoinRaft);
        for (role, certificate) in [(Manager, Manager), (Worker, Manager), (Manager, Worker)] {
            assert_eq!(step(Worker, role, certificate, Stopped), Step::BecomeWorker);
        }
        assert_eq!(step(Worker, Worker, Worker, Joined), Step::BecomeWorker);
    }
}
