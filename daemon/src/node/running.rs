//! The worker and the manager that run on a member, with its membership and credentials.

use super::manager_server::{ManagerServer, to_status};
use super::renewals::Renewals;
use crate::state_dir::StateDir;
use crate::state_dir::node_json::Membership;
use futures::FutureExt;
use parking_lot::RwLock;
use std::net::SocketAddr;
use std::sync::Arc;
use swarm_identity::{Credentials, NodeIdentity};
use swarm_manager::{GossipReport, GossipView, Manager};
use swarm_model::{Availability, Lineage, LineageRelation, ManagerPeer};
use swarm_proto::v1 as pb;
use swarm_worker::{NodeLiveness, Verdict, WorkerHandle};
use tokio_util::sync::CancellationToken;
use tonic::Status;

pub struct RunningNode {
    pub worker: WorkerHandle,
    pub credentials: Credentials,
    /// The same content as `node.json`.
    member: RwLock<Membership>,
    /// The manager and its port; `None` on a worker.
    manager_server: RwLock<Option<Arc<ManagerServer>>>,
    pub renewals: Renewals,
    /// Ends the tasks that keep this host's role, certificate, addresses and lock up to date.
    pub stop: CancellationToken,
}

impl RunningNode {
    pub fn new(
        member: Membership,
        credentials: Credentials,
        worker: WorkerHandle,
        server: Option<ManagerServer>,
    ) -> Arc<Self> {
        if let Some(server) = &server {
            connect(&server.manager, &worker);
        }
        Arc::new(Self {
            worker,
            credentials,
            member: RwLock::new(member),
            manager_server: RwLock::new(server.map(Arc::new)),
            renewals: Renewals::default(),
            stop: CancellationToken::new(),
        })
    }

    pub fn member(&self) -> Membership {
        self.member.read().clone()
    }

    pub fn set_member(&self, member: Membership) {
        *self.member.write() = member;
    }

    /// Stores a new certificate and uses it from now on.
    pub fn replace_identity(&self, state: &StateDir, identity: NodeIdentity) -> Result<(), Status> {
        let internal = |e: String| Status::internal(format!("the new certificate cannot be used: {e}"));
        state.set_identity(&identity).map_err(|e| internal(e.to_string()))?;
        self.credentials.replace(identity).map_err(|e| internal(e.to_string()))
    }

    pub fn manager_server(&self) -> Option<Arc<ManagerServer>> {
        self.manager_server.read().clone()
    }

    /// Sets or removes this host's manager, and tells the worker whether to use it.
    pub fn set_manager_server(&self, server: Option<Arc<ManagerServer>>) {
        let address = server.as_ref().and_then(|server| server.address_for_worker(&self.member()));
        self.worker.set_own_manager(address.map(|addr| addr.to_string()));
        if let Some(server) = &server {
            connect(&server.manager, &self.worker);
        }
        *self.manager_server.write() = server;
    }

    pub fn is_manager(&self) -> bool {
        self.manager_server.read().is_some()
    }

    /// The managers that this host knows: from the records if this host is a manager, otherwise from the last assignment.
    pub fn known_managers(&self) -> Vec<ManagerPeer> {
        match self.manager_server() {
            Some(server) if server.manager.has_cluster() => server.manager.managers(),
            _ => self.worker.status().managers,
        }
    }

    /// The epoch that this host belongs to. On a manager this is the manager's epoch, unless the worker already knows a later one.
    pub fn lineage(&self) -> Lineage {
        let of_worker = self.worker.status().lineage;
        let Some(server) = self.manager_server().filter(|server| server.manager.has_cluster()) else {
            return of_worker;
        };
        let of_manager = server.manager.lineage();
        if of_manager.relation_to(&of_worker) == LineageRelation::Later { of_worker } else { of_manager }
    }

    /// This node's availability in the cluster's records. `None` on a worker, because only managers have the records.
    pub fn availability(&self) -> Option<Availability> {
        let node = self.member().node;
        self.manager_server()?.manager.read(|state| state.node(&node).map(|node| node.availability))
    }

    /// The managers' addresses. While neither the manager nor the worker knows any, these are the ones in `node.json`.
    pub fn managers(&self) -> Vec<SocketAddr> {
        let known: Vec<SocketAddr> = self.known_managers().iter().map(|m| m.addr).collect();
        if known.is_empty() { self.member().managers } else { known }
    }

    /// Removes this manager from Raft and from the cluster's records. Steps that cannot be done in time are skipped.
    pub async fn leave_as_manager(&self) -> Result<(), Status> {
        match self.manager_server() {
            Some(server) => {
                let force = true;
                server.manager.leave(force).await.map_err(to_status)
            }
            None => Ok(()),
        }
    }

    pub async fn stop_manager_server(&self) {
        let server = self.manager_server();
        if let Some(server) = server {
            server.stop().await;
        }
    }

    /// Stops the worker, the manager, and the tasks that `stop` ends. The network objects in the kernel stay.
    pub async fn shutdown(&self) {
        self.stop.cancel();
        self.worker.shutdown().await;
        self.stop_manager_server().await;
    }
}

/// Lets the manager ask the worker of its own host.
fn connect(manager: &Manager, worker: &WorkerHandle) {
    manager.set_gossip_view(gossip_view(worker));
    let streams = worker.clone();
    manager.set_stream_handler(Arc::new(move |stream| streams.serve_stream(stream)));
    let worker = worker.clone();
    manager.set_question_handler(Arc::new(move |request| {
        let worker = worker.clone();
        async move { worker.answer(request).await }.boxed()
    }));
}

/// Lets the manager on this host read what the worker's gossip knows about other nodes.
fn gossip_view(worker: &WorkerHandle) -> GossipView {
    let worker = worker.clone();
    Arc::new(move || {
        worker.node_liveness().into_iter().map(|(node, liveness)| (node, to_report(&liveness))).collect()
    })
}

fn to_report(liveness: &NodeLiveness) -> GossipReport {
    let state = match liveness.verdict {
        Verdict::Alive => pb::Hearing::Alive,
        Verdict::Suspect => pb::Hearing::Suspect,
        Verdict::Down => pb::Hearing::Down,
    };
    GossipReport { state, round_trip: liveness.round_trip }
}
