//! Runs this host's manager together with the TCP port (2377) on which other nodes reach it.

use super::fatal::FatalError;
use crate::state_dir::node_json::Membership;
use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use swarm_identity::{Connections, Credentials, Listener};
use swarm_manager::{Manager, ManagerConfig, ManagerError};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// Timeout for a single manager to become the leader. It needs no other manager for that.
const QUORUM_WITHIN: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(20);
const STOP_DEADLINE: Duration = Duration::from_secs(1);
/// Time to send the last responses before connections are closed. Streams to other managers do not end by themselves.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(100);
/// A rejected user's connection stays open for this time, in which the client can read the reason.
const REJECTED_USER_NOTICE: Duration = Duration::from_secs(10);
const CHECK_USERS_EVERY: Duration = Duration::from_secs(2);
/// A former node's connections stay open for this time, in which it learns of its removal or gets the
/// response to its `leave`.
const FORMER_NODE_NOTICE: Duration = Duration::from_secs(5);
const CHECK_NODES_EVERY: Duration = Duration::from_secs(2);

pub struct ManagerServer {
    pub manager: Manager,
    pub connections: Connections,
    stop: Stop,
    /// The task that serves the port. `None` once `stop` has taken it.
    port_task: parking_lot::Mutex<Option<JoinHandle<()>>>,
}

/// Signals to stop, in the order in which they are given.
#[derive(Clone, Default)]
struct Stop {
    /// After this signal, the end of Raft does not count as a failure.
    manager: CancellationToken,
    port: CancellationToken,
}

impl ManagerServer {
    /// Starts Raft and serves other nodes on `listener`. If Raft ends although nobody stopped it, the reason is reported to
    /// `fatal`.
    pub async fn start(
        listener: Listener,
        config: ManagerConfig,
        credentials: Credentials,
        fatal: FatalError,
    ) -> Result<Self, Status> {
        let manager = Manager::start(config, credentials).await.map_err(to_status)?;
        let (stop, connections) = (Stop::default(), listener.connections());
        if listener.is_bound() {
            tracing::info!(addr = %listener.local_addr(), "listening for nodes");
        }
        let port_task = tokio::spawn(serve(listener, manager.clone(), stop.port.clone()));
        tokio::spawn(report_unexpected_stop(fatal, manager.clone(), stop.manager.clone()));
        Ok(Self { manager, connections, stop, port_task: parking_lot::Mutex::new(Some(port_task)) })
    }

    /// Waits until the managers have a quorum.
    ///
    /// # Errors
    /// There is no quorum within 10 s.
    pub async fn wait_for_quorum(&self) -> Result<(), Status> {
        let quorum = async {
            while !self.manager.has_quorum().await {
                tokio::time::sleep(POLL).await;
            }
        };
        tokio::time::timeout(QUORUM_WITHIN, quorum)
            .await
            .map_err(|_| Status::unavailable("the managers have no quorum; see `swarmctl info`"))
    }

    /// The address at which this host's worker reaches the manager: the advertised one, unless that belongs to a NAT gateway.
    /// `None` while the manager has no state yet. The worker then uses another manager.
    pub fn address_for_worker(&self, member: &Membership) -> Option<SocketAddr> {
        let host_has_advertised = crate::host::addresses().iter().any(|a| a.ip == member.advertise.ip());
        let address = if host_has_advertised {
            member.advertise
        } else if member.listen.ip().is_unspecified() {
            SocketAddr::new(Ipv4Addr::LOCALHOST.into(), member.listen.port())
        } else {
            member.listen
        };
        if self.manager.is_blank() { None } else { Some(address) }
    }

    /// Hands over leadership, ends sessions and closes the port. Can be called more than once.
    pub async fn stop(&self) {
        let port_task = self.port_task.lock().take();
        shut_down(&self.manager, &self.stop, port_task, &self.connections).await;
    }
}

impl Drop for ManagerServer {
    /// If the task that owned this server was canceled before it called `stop`, the port and Raft are stopped here, because
    /// nothing else can stop them any more.
    fn drop(&mut self) {
        let (Some(port_task), Ok(runtime)) = (self.port_task.get_mut().take(), Handle::try_current()) else {
            return;
        };
        let (manager, stop, connections) =
            (self.manager.clone(), self.stop.clone(), self.connections.clone());
        runtime.spawn(async move { shut_down(&manager, &stop, Some(port_task), &connections).await });
    }
}

/// Keeps the port open until Raft has ended: the next leader may need this manager's vote, which arrives on that port.
async fn shut_down(
    manager: &Manager,
    stop: &Stop,
    port_task: Option<JoinHandle<()>>,
    connections: &Connections,
) {
    stop.manager.cancel();
    manager.shutdown().await;
    stop.port.cancel();
    let Some(mut port_task) = port_task else { return };
    if tokio::time::timeout(DRAIN_TIMEOUT, &mut port_task).await.is_ok() {
        return;
    }
    connections.close_all();
    if tokio::time::timeout(STOP_DEADLINE, &mut port_task).await.is_err() {
        port_task.abort();
    }
}

async fn serve(listener: Listener, manager: Manager, stop: CancellationToken) {
    let connections = listener.connections();
    let served = tokio::select! {
        served = swarm_identity::serve(listener, manager.tls_routes(), stop) => served,
        never = disconnect_rejected_users(&connections, &manager) => match never {},
        never = disconnect_former_nodes(&connections, &manager) => match never {},
    };
    if let Err(error) = served {
        tracing::error!(%error, "stopped serving the manager port");
    }
}

/// Only closing its connection frees the frames that a stalled client has not read.
async fn disconnect_rejected_users(connections: &Connections, manager: &Manager) -> Infallible {
    loop {
        tokio::time::sleep(CHECK_USERS_EVERY).await;
        connections.close_rejected_users(REJECTED_USER_NOTICE, |user| manager.rejects_user(user));
    }
}

/// Polls instead of following events: a snapshot has no events, and a former node can connect again. Its
/// handshake must succeed, because a node that was down learns of its removal from a rejected call.
async fn disconnect_former_nodes(connections: &Connections, manager: &Manager) -> Infallible {
    loop {
        tokio::time::sleep(CHECK_NODES_EVERY).await;
        let former = manager.former_nodes(connections.nodes()).await;
        if !former.is_empty() {
            tokio::time::sleep(FORMER_NODE_NOTICE).await;
        }
        for node in former {
            connections.close_node(node);
        }
    }
}

/// Reports a fatal error, which ends the process, when Raft stops although nobody stopped it, for example after a storage error, or
/// when another daemon runs with this manager's identity. The network objects in the kernel stay.
async fn report_unexpected_stop(fatal: FatalError, manager: Manager, stop: CancellationToken) {
    tokio::select! {
        // `stop` must be checked first. On a busy host this task may run only after a requested stop is complete, and would then
        // report the end of Raft as a failure.
        biased;
        () = stop.cancelled() => {}
        reason = manager.wait_for_duplicate_manager() => fatal.report(reason),
        reason = manager.stopped() => fatal.report(format!("the manager stopped: {reason}")),
    }
}

pub fn to_status(error: ManagerError) -> Status {
    match error {
        ManagerError::Refused(status) => status,
        ManagerError::LastManager => Status::failed_precondition(error.to_string()),
        other => Status::internal(other.to_string()),
    }
}
