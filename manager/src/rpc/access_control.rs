//! Checks whether the caller of a request may make it.

use crate::access::{
    ApiListener, Authorized, CallOrigin, Caller, Denied, Method, authorize, authorize_by_certificate,
    is_former_node,
};
use crate::consensus::{Linearizer, NotFresh};
use crate::peers::Peers;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::NodeId;
use tokio::time::timeout;
use tonic::{Request, Status};

/// How long `authorise_without_quorum` waits for current records. Its callers time out after a second.
const FRESH_RECORDS_DEADLINE: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub struct AccessControl {
    peers: Arc<Peers>,
    linearizer: Linearizer,
}

/// Which records may authorize a caller after a restart of this manager.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Records {
    /// Only those that a leader has confirmed since, because older ones may grant permissions that were withdrawn.
    Recovered,
    /// Without a quorum, also those from this manager's disk. Only for calls that change nothing.
    LastKnown,
}

/// A permitted request, and where it came from.
pub struct Admitted<R> {
    pub permit: Authorized<R>,
    /// `None` for the local socket.
    pub addr: Option<IpAddr>,
    /// True if another manager forwarded the request. It is then not forwarded a second time.
    pub forwarded: bool,
}

impl AccessControl {
    pub fn new(peers: Arc<Peers>, linearizer: Linearizer) -> Self {
        Self { peers, linearizer }
    }

    /// Admits a call of `method` that arrived on `listener`.
    pub async fn admit<R>(
        &self,
        listener: ApiListener,
        method: Method,
        request: Request<R>,
    ) -> Result<Admitted<R>, Status> {
        self.admit_by(Records::Recovered, listener, method, request).await
    }

    pub async fn admit_by<R>(
        &self,
        records: Records,
        listener: ApiListener,
        method: Method,
        request: Request<R>,
    ) -> Result<Admitted<R>, Status> {
        let origin = match listener {
            ApiListener::Tls => CallOrigin::of(&request)?,
            ApiListener::Local => CallOrigin::local(),
        };
        let forwarded = origin.forwarded.is_some();
        let caller = match origin.forwarded {
            Some(caller) => {
                // The peer must be a manager: only managers may call `Propose`.
                self.authorise(records, &origin.connection, Method::Propose).await?;
                caller
            }
            None => origin.connection,
        };
        let request = request.into_inner();
        let permit = self.authorise(records, &caller, method).await?.map(|()| request);
        Ok(Admitted { permit, addr: origin.addr, forwarded })
    }

    /// Authorizes a caller by [`Records::Recovered`].
    pub async fn authorise_caller<R>(
        &self,
        caller: Caller,
        method: Method,
        request: R,
    ) -> Result<Authorized<R>, Status> {
        Ok(self.authorise(Records::Recovered, &caller, method).await?.map(|()| request))
    }

    /// If the caller is not on record, the records may be out of date. So they are updated, and the caller is checked again.
    async fn authorise(
        &self,
        records: Records,
        caller: &Caller,
        method: Method,
    ) -> Result<Authorized<()>, Status> {
        // The local operator needs no records, and must be able to look at a manager whose Raft does not
        // work.
        if *caller != Caller::LocalOperator {
            self.wait_for(records).await?;
        }
        let mut result = self.authorise_now(caller, method);
        if matches!(result, Err(Denied::NotMember { .. } | Denied::NotAUser { .. })) {
            self.linearizer.barrier().await?;
            result = self.authorise_now(caller, method);
        }
        Ok(result?)
    }

    async fn wait_for(&self, records: Records) -> Result<(), NotFresh> {
        let is_disk_enough = || records == Records::LastKnown && self.peers.other_epochs.lacks_quorum();
        if is_disk_enough() {
            return Ok(());
        }
        match self.linearizer.recovered().await {
            // A manager needs a few seconds after its start to find that there is no quorum.
            Err(NotFresh::Recovering) if is_disk_enough() => Ok(()),
            result => result,
        }
    }

    /// Authorizes a caller for requests that must work without a quorum. If the caller is not on record and no leader
    /// can bring the records up to date, its certificate alone is enough. Do not trust what such a caller says.
    pub async fn authorise_without_quorum(&self, method: Method, caller: &Caller) -> Result<(), Denied> {
        match (self.authorise_now(caller, method), caller) {
            (Ok(_), _) => Ok(()),
            (Err(Denied::NotMember { .. }), Caller::Node(identity)) => {
                match timeout(self.peers.links.deadline(FRESH_RECORDS_DEADLINE, 4), self.linearizer.barrier())
                    .await
                {
                    Ok(Ok(())) => self.authorise_now(caller, method).map(drop),
                    Ok(Err(_)) | Err(_) => authorize_by_certificate(identity, method),
                }
            }
            (Err(denied), _) => Err(denied),
        }
    }

    /// Authorizes a manager's request by this manager's own records, without asking a leader for newer ones.
    pub fn authorise_by_records<R>(&self, method: Method, request: &Request<R>) -> Result<(), Status> {
        let caller = CallOrigin::of(request)?.connection;
        Ok(self.authorise_now(&caller, method).map(drop)?)
    }

    /// Fails if a long-running call that was admitted before would not be admitted now.
    pub fn recheck<R>(&self, permit: &Authorized<R>) -> Result<(), Denied> {
        self.authorise_now(permit.caller(), permit.method()).map(drop)
    }

    /// Returns those of `nodes` that have left or were removed. Returns none unless a leader confirms that the
    /// records are current: old records also lack new nodes, such as the leader that is sending a snapshot.
    pub async fn former_nodes(&self, mut nodes: Vec<NodeId>) -> Vec<NodeId> {
        nodes.retain(|node| self.is_former(*node));
        if nodes.is_empty() || self.linearizer.barrier().await.is_err() {
            return Vec::new();
        }
        nodes.retain(|node| self.is_former(*node));
        nodes
    }

    fn is_former(&self, node: NodeId) -> bool {
        self.peers.replica.read(|state| is_former_node(state, node))
    }

    fn authorise_now(&self, caller: &Caller, method: Method) -> Result<Authorized<()>, Denied> {
        self.peers.replica.read(|state| authorize(caller.clone(), method, (), state))
    }
}

/// The calling node, from its certificate. What the request says about it is ignored.
pub fn calling_node<R>(permit: &Authorized<R>) -> Result<NodeId, Status> {
    permit.node().ok_or_else(|| Status::unauthenticated("this request requires a node certificate"))
}
