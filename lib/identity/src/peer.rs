//! Reads the node or user that a certificate names. Whether the certificate can be trusted is checked
//! elsewhere.
//!
//! Users and nodes are separate types everywhere, from the certificate (a user's has the OU `swarm-user` and
//! is for clients only) to the permission table, so a user is never treated as a node. The certificate only
//! says which user it is. The user's permissions are in a record of the replicated state. If that record is
//! removed, the certificate gives access to nothing, so no revocation list is needed.

use serde::{Deserialize, Serialize};
use swarm_model::{ClusterId, NodeId, Role, UserId};
use x509_parser::prelude::{FromDer, X509Certificate};
use x509_parser::x509::AttributeTypeAndValue;

/// OU of users' certificates. Nodes have `swarm-worker` or `swarm-manager`.
pub(crate) const USER_UNIT: &str = "swarm-user";

/// A node, as its certificate names it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// CN.
    pub node: NodeId,
    /// OU.
    pub role: Role,
    /// O.
    pub cluster: ClusterId,
    /// End of the certificate's validity, milliseconds since the epoch.
    pub expires_ms: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    #[error("not a certificate (X.509, DER)")]
    Encoding,
    #[error("the certificate has {found} {field} fields in its subject, expected 1")]
    Count { field: &'static str, found: usize },
    #[error("the certificate's {field} is {found:?}, which is not {expected}")]
    Field { field: &'static str, found: String, expected: &'static str },
}

impl Peer {
    pub fn from_der(der: &[u8]) -> Result<Self, PeerError> {
        let (rest, certificate) = X509Certificate::from_der(der).map_err(|_| PeerError::Encoding)?;
        if !rest.is_empty() {
            return Err(PeerError::Encoding);
        }
        Self::from_certificate(&certificate)
    }

    pub(crate) fn from_certificate(certificate: &X509Certificate<'_>) -> Result<Self, PeerError> {
        let subject = certificate.subject();
        let cn = single_value("CN", subject.iter_common_name())?;
        let ou = single_value("OU", subject.iter_organizational_unit())?;
        let o = single_value("O", subject.iter_organization())?;
        Ok(Self {
            node: cn.parse().map_err(|_| field_error("CN", cn, "a node id"))?,
            role: Role::from_organizational_unit(ou)
                .ok_or_else(|| field_error("OU", ou, "swarm-worker or swarm-manager"))?,
            cluster: o.parse().map_err(|_| field_error("O", o, "a cluster id"))?,
            expires_ms: to_ms(certificate.validity().not_after.timestamp()),
        })
    }
}

/// A user, as the certificate names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UserPeer {
    /// CN.
    pub user: UserId,
    /// O.
    pub cluster: ClusterId,
    /// End of the certificate's validity, milliseconds since the epoch.
    pub expires_ms: u64,
}

/// The node or user that a certificate was issued to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CertificateHolder {
    Node(Peer),
    User(UserPeer),
}

impl CertificateHolder {
    pub fn from_der(der: &[u8]) -> Result<Self, PeerError> {
        let (rest, certificate) = X509Certificate::from_der(der).map_err(|_| PeerError::Encoding)?;
        if !rest.is_empty() {
            return Err(PeerError::Encoding);
        }
        let subject = certificate.subject();
        if single_value("OU", subject.iter_organizational_unit())? != USER_UNIT {
            return Peer::from_certificate(&certificate).map(Self::Node);
        }
        let cn = single_value("CN", subject.iter_common_name())?;
        let o = single_value("O", subject.iter_organization())?;
        Ok(Self::User(UserPeer {
            user: cn.parse().map_err(|_| field_error("CN", cn, "a user id"))?,
            cluster: o.parse().map_err(|_| field_error("O", o, "a cluster id"))?,
            expires_ms: to_ms(certificate.validity().not_after.timestamp()),
        }))
    }

    pub fn cluster(&self) -> ClusterId {
        match self {
            Self::Node(peer) => peer.cluster,
            Self::User(user) => user.cluster,
        }
    }

    pub fn expires_ms(&self) -> u64 {
        match self {
            Self::Node(peer) => peer.expires_ms,
            Self::User(user) => user.expires_ms,
        }
    }
}

/// Converts seconds since the epoch to milliseconds. Times before the epoch become 0.
pub(crate) fn to_ms(seconds: i64) -> u64 {
    u64::try_from(seconds).unwrap_or(0).saturating_mul(1_000)
}

/// Returns the only value of a subject field. Several values are rejected, because different programs might
/// use different ones.
fn single_value<'a>(
    field: &'static str,
    mut values: impl Iterator<Item = &'a AttributeTypeAndValue<'a>>,
) -> Result<&'a str, PeerError> {
    match (values.next(), values.count()) {
        (None, _) => Err(PeerError::Count { field, found: 0 }),
        (Some(value), 0) => value.as_str().map_err(|_| PeerError::Encoding),
        (Some(_), more) => Err(PeerError::Count { field, found: more + 1 }),
    }
}

fn field_error(field: &'static str, found: &str, expected: &'static str) -> PeerError {
    PeerError::Field { field, found: found.chars().take(64).collect(), expected }
}
