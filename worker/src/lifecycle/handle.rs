//! The daemon's interface to the worker.

use super::leave::{self, LeaveOutcome};
use super::shutdown::{Shutdown, remove_files};
use crate::cluster::departure::Departure;
use crate::cluster::gossip::NodeLiveness;
use crate::config::data_path_source;
use crate::context::WorkerContext;
use crate::context::health_board::HealthBoard;
use crate::diagnosis::figures::{NetworkFigures, network_figures};
use crate::diagnosis::health::data_path_warning;
use crate::diagnosis::requests::Answerer;
use crate::diagnosis::status::status_of;
use crate::host::{isolation, local, other_firewalls};
use crate::sandbox::{self, view, view_all};
use crate::service_tasks::{TaskFigures, task_figures, task_of_process};
use crate::standby::stop_standbys;
use crate::{NodeAddresses, WorkerError, WorkerStatus, docker, edge, mesh, tunnels};
use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{Lineage, NodeId, Purpose, Role, SandboxId};
use swarm_proto::LeaveNotice;
use swarm_proto::v1;
use swarm_proxy::ResponseCount;
use tokio::sync::watch;

/// How long `leave` waits for the managers. It need not wait longer, because they also notice by themselves that a node is missing.
const LEAVE_DEADLINE: Duration = Duration::from_secs(5);
/// How long the end of a sandbox waits until the managers have released its endpoints.
const RELEASE_WAIT: Duration = Duration::from_secs(3);

/// Cheap to clone; all clones refer to the same worker. An operation is completed even if its caller goes away.
#[derive(Clone)]
pub struct WorkerHandle {
    pub(crate) host: Arc<WorkerContext>,
    pub(crate) shutdown: Arc<Shutdown>,
    pub(crate) answerer: Answerer,
}

impl WorkerHandle {
    /// First half of `swarmctl run`: allocates the endpoints, creates the namespace and configures it. The result tells the caller how to start
    /// the command. If the result is dropped before [`PendingRun::started`], everything is undone.
    pub async fn run(&self, create: v1::RunCreate) -> Result<PendingRun, WorkerError> {
        let host = self.host.clone();
        let prepare = async move {
            let id = sandbox::prepare(&host, create).await?;
            // From here on `PendingRun` cleans up, even if the caller has already gone.
            let mut pending = PendingRun { host: Some(host.clone()), id, sandbox: v1::Sandbox::default() };
            pending.sandbox = view(&host, id).ok_or_else(WorkerError::sandbox_ended)?;
            Ok(pending)
        };
        self.host.tasks.finish(prepare).await
    }

    /// Attaches an existing namespace. Returns when this host's side is ready. If the namespace is attached already under the same name, it
    /// is connected to the requested network too.
    pub async fn attach(&self, request: v1::AttachRequest) -> Result<v1::Sandbox, WorkerError> {
        let id = self.host.tasks.finish(sandbox::attach(self.host.clone(), request)).await?;
        view(&self.host, id).ok_or_else(WorkerError::sandbox_ended)
    }

    /// Disconnects an attached sandbox from one network, or from all, which ends the sandbox.
    pub async fn detach(&self, request: v1::DetachRequest) -> Result<(), WorkerError> {
        self.host.tasks.finish(sandbox::detach(self.host.clone(), request)).await
    }

    /// Connects a sandbox to one more network (`eth1`…).
    pub async fn connect(&self, request: v1::ConnectRequest) -> Result<v1::Sandbox, WorkerError> {
        let id = self.host.tasks.finish(sandbox::connect(self.host.clone(), request)).await?;
        view(&self.host, id).ok_or_else(WorkerError::sandbox_ended)
    }

    pub async fn disconnect(&self, request: v1::DisconnectRequest) -> Result<(), WorkerError> {
        self.host.tasks.finish(sandbox::disconnect(self.host.clone(), request)).await
    }

    /// Lists sandboxes by name. `all` includes those that are being created or removed.
    pub fn list(&self, all: bool) -> Vec<v1::Sandbox> {
        let mut sandboxes = self.host.sandboxes.store.read(|contents| {
            let shown = contents.user_sandboxes().filter(|s| all || s.phase.is_settled());
            shown.cloned().collect::<Vec<_>>()
        });
        sandboxes.sort_by(|one, other| one.name.cmp(&other.name));
        view_all(&self.host, &sandboxes)
    }

    /// Finds a sandbox by full id, exact name, or unique prefix of its id.
    pub fn get(&self, reference: &str, purpose: Purpose) -> Result<v1::Sandbox, WorkerError> {
        let id = self.host.sandboxes.store.find(reference, purpose)?.id;
        view(&self.host, id).ok_or_else(WorkerError::sandbox_ended)
    }

    /// Ends a sandbox and returns its id. A running or attached one is ended only with `force`.
    pub async fn remove(&self, reference: &str, force: bool) -> Result<String, WorkerError> {
        self.host.tasks.finish(sandbox::remove(self.host.clone(), reference.to_owned(), force)).await
    }

    /// Returns when this sandbox has ended and, if managers can be reached, its endpoints are released. `swarmctl run` waits for this after its
    /// command, so that `network rm` works right afterwards.
    pub async fn wait_until_ended(&self, id: &str) {
        let Ok(id) = id.parse::<SandboxId>() else { return };
        let links = self.host.sandboxes.store.get(id).map(|s| s.links).unwrap_or_default();
        let endpoints: Vec<_> = links.iter().map(|link| link.endpoint).collect();
        let mut changes = self.host.sandboxes.store.watch();
        // The borrowed value is dropped here, because it would block writers during the next wait.
        let gone = async { drop(changes.wait_for(|_| self.host.sandboxes.store.get(id).is_none()).await) };
        tokio::select! {
            () = gone => drop(self.host.sandboxes.released(&endpoints, RELEASE_WAIT).await),
            () = self.host.tasks.stop.cancelled() => {}
        }
    }

    /// Lists the cluster's networks that are assigned to this host, and the host's local networks.
    pub fn networks(&self) -> Vec<v1::LocalNetwork> {
        self.host.known(|known| local::networks(self.host.config.node, known))
    }

    /// Requests a list for the read-only Docker API socket from a manager, on behalf of the process `client`.
    pub async fn read_catalog(
        &self,
        mut request: v1::ReadCatalogRequest,
        client: Option<i32>,
    ) -> Result<v1::ReadCatalogResponse, WorkerError> {
        if let Some(pid) = client
            && let Some(task) = task_of_process(&self.host, pid).await
        {
            request.task = task.to_string();
        }
        self.host.cluster.calls.read_catalog(request).await
    }

    /// Creates a network of this host.
    pub async fn create_network(
        &self,
        request: v1::CreateLocalNetworkRequest,
    ) -> Result<v1::CreateLocalNetworkResponse, WorkerError> {
        let host = self.host.clone();
        self.host.tasks.finish(async move { local::create(&host, request).await }).await
    }

    /// The name of the sandbox that a change refers to, and its id.
    pub fn name_and_id(&self, reference: &str) -> Result<(String, String), WorkerError> {
        let found = self.host.sandboxes.store.find(reference, Purpose::Change)?;
        Ok((found.name.to_string(), found.id.to_string()))
    }

    /// The name of the network of this host that a change refers to, and its id. Fails if the reference means no network of this host.
    pub fn network_name_and_id(&self, reference: &str) -> Result<(String, String), WorkerError> {
        self.host.sandboxes.store.read(|contents| local::name_and_id(&contents.networks, reference))
    }

    /// Removes a network of this host and returns its id.
    pub async fn remove_network(&self, reference: String) -> Result<String, WorkerError> {
        let host = self.host.clone();
        self.host.tasks.finish(async move { local::remove(&host.sandboxes.store, &reference).await }).await
    }

    /// Removes the networks of this host that nothing uses, and returns their names.
    pub async fn prune_networks(&self) -> Result<Vec<String>, WorkerError> {
        let host = self.host.clone();
        self.host.tasks.finish(async move { local::prune(&host.sandboxes.store).await }).await
    }

    pub fn status(&self) -> WorkerStatus {
        status_of(&self.host)
    }

    /// Reads the traffic of this host's networks, for metrics.
    pub async fn network_figures(&self) -> Vec<NetworkFigures> {
        network_figures(&self.host).await
    }

    /// Reads the CPU and memory usage of this host's tasks, for metrics.
    pub async fn task_figures(&self) -> Vec<TaskFigures> {
        task_figures(&self.host).await
    }

    /// The responses of this node's HTTP proxy, by route and status.
    pub async fn response_counts(&self) -> Vec<ResponseCount> {
        edge::response_counts(&self.host).await
    }

    /// The findings of this node's checks.
    pub fn health(&self) -> &HealthBoard {
        &self.host.health
    }

    /// A warning for `join` if no other node answers over the data path. Returns with the first answer.
    pub async fn data_path_warning(&self) -> Option<String> {
        self.host.tasks.stop.run_until_cancelled(data_path_warning(&self.host)).await.flatten()
    }

    /// Handles a diagnostic request about this host, within the request's deadline.
    pub async fn answer(&self, request: v1::Question) -> v1::Answer {
        self.answerer.answer(request).await
    }

    /// Serves a stream from this host's own manager, in the background.
    pub fn serve_stream(&self, stream: swarm_proto::stream::Stream) {
        self.answerer.streams.serve(stream, std::future::pending());
    }

    /// Returns what gossip on this host knows about other nodes.
    pub fn node_liveness(&self) -> BTreeMap<NodeId, NodeLiveness> {
        self.host.cluster.liveness.node_liveness()
    }

    /// Sets the cluster's epoch. Managers of an earlier epoch or of another branch are refused from now on.
    pub fn expect_epoch(&self, lineage: Lineage) {
        self.host.cluster.assignments.expect_epoch(lineage);
    }

    /// Returns to an earlier epoch that other managers have continued. Call this only on an operator's request. Once a manager of that
    /// epoch has sent an assignment, later epochs are followed as usual.
    pub fn return_to_epoch(&self, lineage: Lineage) {
        self.host.cluster.assignments.return_to_epoch(lineage);
    }

    /// The role that the cluster wants for this node, once a manager has reported it.
    pub fn watch_role(&self) -> watch::Receiver<Option<Role>> {
        self.host.cluster.assignments.watch_role()
    }

    /// The valid root CAs (PEM, the issuing one last), once a manager has reported them.
    pub fn watch_roots(&self) -> watch::Receiver<String> {
        self.host.cluster.assignments.watch_roots()
    }

    /// Reports which root CA issued this node's certificate (SHA-256 of the root's DER).
    pub fn set_trusted(&self, root: Option<[u8; 32]>) {
        self.host.cluster.report.trusted.send_if_modified(|current| std::mem::replace(current, root) != root);
    }

    /// Reports a problem of this node to the managers, so that it is shown everywhere in the cluster. Empty: no problem.
    pub fn set_trouble(&self, message: String) {
        self.host.cluster.report.trouble.send_if_modified(|current| {
            let changed = *current != message;
            *current = message;
            changed
        });
    }

    /// Changes this node's addresses. VXLAN uses the new data-path address at once, and a new session reports both to a manager.
    pub fn set_addresses(&self, addresses: NodeAddresses) {
        self.host.kernel.facts.data_path.send_replace(data_path_source(&addresses));
        self.host
            .cluster
            .report
            .addresses
            .send_if_modified(|current| std::mem::replace(current, addresses) != addresses);
    }

    /// Sets the managers (`HOST:PORT`) to try in addition to those of the assignment.
    pub fn set_seeds(&self, seeds: Vec<String>) {
        self.host.cluster.managers.set_seeds(seeds);
    }

    /// Starts a new session at once, with one of these managers. They must be among the seeds.
    pub fn prefer_managers(&self, addresses: Vec<String>) {
        self.host.cluster.managers.prefer_managers(addresses);
    }

    /// Returns the sandboxes that have lost an interface which the new managers do not create again. Call it before [`Self::prefer_managers`]; it
    /// completes when the new session has brought the complete assignment.
    pub fn lost_to_next_session(&self) -> impl Future<Output = Vec<String>> + Send + use<> {
        sandbox::lost_to_next_session(self.host.clone())
    }

    /// Sets the address (`IP:PORT`) of the manager in this daemon; `None` if this node is only a worker. The worker prefers this manager
    /// for its session.
    pub fn set_own_manager(&self, addr: Option<String>) {
        self.host.cluster.managers.set_own_manager(addr);
    }

    /// Says whether this host is a manager with autolock, whose disk must not have the specs of tasks. Returns true once the worker's files
    /// match that.
    pub fn set_locked(&self, is_locked: bool) -> bool {
        self.host.cluster.assignments.set_locked(is_locked)
    }

    /// The first step of leaving: stops this node's tasks permanently, and returns when their containers are gone. Call it before the
    /// managers learn that the node leaves, so that no task runs beside its replacement.
    pub async fn stop_tasks(&self) {
        self.host.cluster.departure.note_leaving(self.has_tasks());
        docker::remove_tasks(&self.host).await;
    }

    /// Says that this host lacks the address that its files had. If another host then responds as this node, this one is the copy.
    pub fn note_lost_address(&self) {
        self.host.cluster.departure.may_be_copy.store(true, std::sync::atomic::Ordering::Relaxed);
    }

    /// True if [`Self::stop_tasks`] was called, even before the daemon restarted. The node must then finish leaving.
    pub fn is_leaving(&self) -> bool {
        self.host.cluster.departure.get() == Some(Departure::Leaving)
    }

    fn has_tasks(&self) -> bool {
        self.host.cluster.assignments.read(|assigned| !assigned.tasks.is_empty())
    }

    /// Ends every sandbox (commands started here are killed), tells the managers if one answers in time, and removes all kernel objects and
    /// files of the worker. Call [`Self::stop_tasks`] first. Afterwards the handle must not be used.
    pub async fn leave(&self) -> Result<LeaveOutcome, WorkerError> {
        let (host, shutdown) = (self.host.clone(), self.shutdown.clone());
        let port = self.status().data_path_port;
        let leaving = async move {
            host.balancer.leaving.cancel();
            edge::stop_proxies(&host.config.run_dir).await;
            let containers = docker::leave(&host).await;
            let sandboxes = sandbox::end_all(&host).await;
            // Namespaces that outlive their sandboxes must not keep the rules of virtual IPs.
            if let Err(error) = host.balancer.wait_applied().await {
                tracing::warn!(%error, "virtual IP rules may be left in namespaces");
            }
            shutdown.session.cancel();
            let (leave_notice, reason) = match host.cluster.departure.copy_message() {
                Some(_) => (LeaveNotice::NotOurs, "this host runs on a copy of another node's files".into()),
                None => leave::outcome_of_answer(host.cluster.calls.leave(LEAVE_DEADLINE).await),
            };
            if !reason.is_empty() {
                tracing::warn!("leaving the cluster without confirmation from a manager: {reason}");
            }
            tunnels::remove_from_kernel(host.clone()).await?;
            // If this fails, `leave` can be repeated, which needs a running reconciler. So the reconciler is stopped only afterwards.
            host.remove_everything().await?;
            shutdown.run(&host).await;
            stop_standbys(&host.config.run_dir).await;
            swarm_kernel::esp::remove_from_kernel(port).await;
            other_firewalls::remove_from_kernel().await;
            isolation::remove_from_kernel().await;
            mesh::remove_from_kernel().await;
            remove_files(&host.config);
            Ok(LeaveOutcome { sandboxes, containers, leave_notice, reason })
        };
        // This is not one of the worker's own tasks, because it waits until those have ended.
        let left = tokio::spawn(leaving).await;
        left.unwrap_or_else(|e| Err(WorkerError::Internal(format!("leaving the cluster was aborted: {e}"))))
    }

    /// Call this before `shutdown` if the daemon comes back soon. The cluster then leaves the tasks of services on this node for a while.
    pub async fn announce_stop(&self) {
        // A drain of another node waits for this one too, even if it has no tasks yet.
        if self.has_tasks() || self.host.task_board.offers_engine() {
            self.shutdown.announced.say().await;
        }
    }

    /// Stops the tasks and writes the files. Does not change the kernel.
    pub async fn shutdown(&self) {
        self.shutdown.session.cancel();
        self.shutdown.run(&self.host).await;
    }
}

/// A sandbox that waits for its command.
#[must_use]
pub struct PendingRun {
    /// `None` once the command has started: the sandbox then ends with its process.
    host: Option<Arc<WorkerContext>>,
    id: SandboxId,
    sandbox: v1::Sandbox,
}

impl PendingRun {
    pub fn sandbox(&self) -> &v1::Sandbox {
        &self.sandbox
    }

    /// Second half of `swarmctl run`: the command runs as `pid`, and the sandbox ends with it. If the command has
    /// exited already, the result is a sandbox in state EXITED.
    pub async fn started(mut self, pid: i32) -> Result<v1::Sandbox, WorkerError> {
        let Some(host) = self.host.clone() else { return Err(WorkerError::sandbox_ended()) };
        let id = self.id;
        let task_host = host.clone();
        let started = host.tasks.finish(async move { sandbox::started(&task_host, id, pid).await }).await;
        if started.is_ok() {
            self.host = None;
        }
        started
    }
}

impl Drop for PendingRun {
    fn drop(&mut self) {
        let Some(host) = self.host.take() else { return };
        let (task_host, id) = (host.clone(), self.id);
        host.tasks.spawn(async move { sandbox::remove_without_waiting(&task_host, id).await });
    }
}
