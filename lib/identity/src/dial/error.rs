//! Errors of a failed dial. Their messages say what to do.

use super::AddressError;
use crate::token::CaDigest;
use std::error::Error;
use std::io;
use swarm_model::{ClusterId, NodeId};
use tonic::{Code, Status};

/// `addr` is always the dialed address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DialError {
    #[error(transparent)]
    Address(#[from] AddressError),
    #[error("could not resolve {name}: {why}")]
    NotResolvable { name: String, why: String },
    #[error("could not reach {addr}: {why}")]
    Unreachable { addr: String, why: String },
    #[error("{addr} accepted the connection but did not finish the handshake within {} s", .after_ms.div_ceil(1000))]
    Silent { addr: String, after_ms: u64 },
    #[error(
        "{addr} closed the connection during the handshake; it may be overloaded or shutting down, so try again"
    )]
    Closed { addr: String },
    #[error("{addr} does not speak TLS; is this a manager's port (2377 by default)?")]
    NotTls { addr: String },
    #[error("{addr} speaks TLS, but is not a manager: {why}")]
    Protocol { addr: String, why: String },
    #[error("{addr} belongs to another cluster: its certificate was not issued by this cluster's CA")]
    ForeignCa { addr: String },
    #[error(
        "{addr} belongs to another cluster than the join token, or its root CA has been rotated: the token expects CA {expected}{}",
        presented.map(|p| format!(", but the manager presented {p}")).unwrap_or_default()
    )]
    DigestMismatch { addr: String, expected: CaDigest, presented: Option<CaDigest> },
    #[error("{addr} belongs to another cluster: its certificate names cluster {cluster}")]
    OtherCluster { addr: String, cluster: ClusterId },
    #[error("{addr} is not node {expected}: its certificate is for {presented}")]
    WrongNode { addr: String, expected: NodeId, presented: String },
    #[error("{addr} is not a manager: its certificate is for {presented}")]
    NotAManager { addr: String, presented: String },
    #[error(
        "the certificate of {addr} becomes valid only in {behind_s} s, so this host's clock is behind by at least that \
         much; set the clock"
    )]
    NotYetValid { addr: String, behind_s: u64 },
    #[error(
        "the certificate of {addr} expired {since_s} s ago by this host's clock; that node must renew it, or this clock \
         is ahead"
    )]
    Expired { addr: String, since_s: u64 },
    #[error("the certificate of {addr} cannot be used: {why}")]
    BadCertificate { addr: String, why: String },
    #[error(
        "this node's own certificate expired {since_s} s ago by this host's clock; set the clock, or leave and join again"
    )]
    OwnExpired { since_s: u64 },
    #[error("{addr} rejected this node's certificate: {why}")]
    Refused { addr: String, why: String },
    #[error("{addr} rejected this node's certificate: it has expired by that manager's clock")]
    ExpiredThere { addr: String },
    #[error("cannot set up TLS: {why}")]
    Tls { why: String },
}

/// The kind of an error, for callers that act on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DialErrorKind {
    /// The request itself is wrong. Retrying does not help.
    Usage,
    /// No manager responded. Another address may work, or a later attempt.
    Unreachable,
    /// The server's certificate is not valid now, or is not that of the expected manager. No request was
    /// sent.
    Untrusted,
    /// The expected manager rejected our certificate. Or the certificate has expired, so we did not connect.
    Refused,
}

impl DialError {
    pub fn kind(&self) -> DialErrorKind {
        match self {
            Self::Address(_) | Self::Tls { .. } => DialErrorKind::Usage,
            Self::NotResolvable { .. }
            | Self::Unreachable { .. }
            | Self::Silent { .. }
            | Self::Closed { .. }
            | Self::NotTls { .. }
            | Self::Protocol { .. } => DialErrorKind::Unreachable,
            Self::ForeignCa { .. }
            | Self::DigestMismatch { .. }
            | Self::OtherCluster { .. }
            | Self::WrongNode { .. }
            | Self::NotAManager { .. }
            | Self::NotYetValid { .. }
            | Self::Expired { .. }
            | Self::BadCertificate { .. } => DialErrorKind::Untrusted,
            Self::OwnExpired { .. } | Self::Refused { .. } | Self::ExpiredThere { .. } => {
                DialErrorKind::Refused
            }
        }
    }

    /// Returns whether the two sides seem to trust different root CAs. Either side may have rejected the
    /// certificate of the other.
    pub fn has_other_root(&self) -> bool {
        matches!(self, Self::ForeignCa { .. } | Self::BadCertificate { .. } | Self::Refused { .. })
    }

    /// Converts to the gRPC status INVALID_ARGUMENT, UNAVAILABLE or PERMISSION_DENIED, with the same message.
    pub fn to_status(&self) -> Status {
        let code = match self.kind() {
            DialErrorKind::Usage => Code::InvalidArgument,
            DialErrorKind::Unreachable => Code::Unavailable,
            DialErrorKind::Untrusted | DialErrorKind::Refused => Code::PermissionDenied,
        };
        Status::new(code, self.to_string())
    }

    /// Finds a dial error in an error's chain of sources.
    pub fn find<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a Self> {
        let mut next = Some(error);
        while let Some(error) = next {
            if let Some(found) = error.downcast_ref::<Self>() {
                return Some(found);
            }
            // `source` of an io::Error skips the error inside it.
            let inside = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
            next = match inside {
                Some(inside) => Some(inside),
                None => error.source(),
            };
        }
        None
    }
}
