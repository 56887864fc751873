//! Identifies the caller of a request, from its connection or from the manager that forwards the request.

use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use swarm_identity::{ConnectedPeer, Peer};
use swarm_model::{ClusterId, NodeId, Role, UserId};
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};
use tonic::{Request, Status};

/// The metadata key in which a manager names the caller whose request it forwards. The receiver does not forward such a
/// request again.
pub const FORWARDED: &str = "swarm-forwarded-peer";

/// The listener that a call arrived on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ApiListener {
    /// TCP 2377: the certificate says who calls.
    Tls,
    /// The local socket. Its file mode lets only the operator connect.
    Local,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Caller {
    LocalOperator,
    Node(CallingNode),
    Anonymous,
    /// A caller with a user's certificate.
    User(CallingUser),
}

/// The contents of a user's certificate. The user's name and role are in the replicated state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallingUser {
    pub user: UserId,
    pub cluster: ClusterId,
}

/// The contents of a node's verified certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallingNode {
    pub node: NodeId,
    pub role: Role,
    pub cluster: ClusterId,
}

impl From<&Peer> for CallingNode {
    fn from(peer: &Peer) -> Self {
        Self { node: peer.node, role: peer.role, cluster: peer.cluster }
    }
}

impl Caller {
    pub fn node(&self) -> Option<NodeId> {
        match self {
            Self::Node(identity) => Some(identity.node),
            Self::LocalOperator | Self::Anonymous | Self::User(_) => None,
        }
    }

    pub fn user(&self) -> Option<UserId> {
        match self {
            Self::User(identity) => Some(identity.user),
            Self::LocalOperator | Self::Anonymous | Self::Node(_) => None,
        }
    }

    /// Encodes the caller for the metadata of a forwarded call.
    pub fn to_metadata(&self) -> Result<MetadataValue<Ascii>, Status> {
        let text = serde_json::to_string(self).map_err(|e| Status::internal(e.to_string()))?;
        MetadataValue::try_from(text).map_err(|e| Status::internal(e.to_string()))
    }
}

/// The origin of a request: the peer of the connection and, if the peer is a manager that forwards the request, the
/// original caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CallOrigin {
    pub connection: Caller,
    pub forwarded: Option<Caller>,
    /// The address of the peer. `None` for the local socket.
    pub addr: Option<IpAddr>,
}

impl CallOrigin {
    /// Reads the peer and the original caller. Only a manager may name an original caller.
    pub fn of<T>(request: &Request<T>) -> Result<Self, Status> {
        let (connection, addr) = Self::connection(request);
        let forwarded = forwarded(request.metadata(), &connection)?;
        Ok(Self { connection, forwarded, addr })
    }

    /// The peer of the connection and its address. Ignores a forwarded caller.
    pub fn connection<T>(request: &Request<T>) -> (Caller, Option<IpAddr>) {
        let peer = request.extensions().get::<ConnectedPeer>();
        (peer.map_or(Caller::Anonymous, to_caller), peer.map(|p| p.addr.ip()))
    }

    pub fn local() -> Self {
        Self { connection: Caller::LocalOperator, forwarded: None, addr: None }
    }
}

fn to_caller(peer: &ConnectedPeer) -> Caller {
    match (&peer.peer, &peer.user) {
        (Some(node), _) => Caller::Node(node.into()),
        (None, Some(user)) => Caller::User(CallingUser { user: user.user, cluster: user.cluster }),
        (None, None) => Caller::Anonymous,
    }
}

fn forwarded(metadata: &MetadataMap, connection: &Caller) -> Result<Option<Caller>, Status> {
    let Some(value) = metadata.get(FORWARDED) else {
        return Ok(None);
    };
    let from_manager = matches!(connection, Caller::Node(identity) if identity.role == Role::Manager);
    if !from_manager {
        return Err(Status::permission_denied(format!("only a manager may send {FORWARDED}")));
    }
    let unreadable = || Status::invalid_argument(format!("invalid {FORWARDED}: expected a caller as JSON"));
    let text = value.to_str().map_err(|_| unreadable())?;
    serde_json::from_str(text).map(Some).map_err(|_| unreadable())
}
