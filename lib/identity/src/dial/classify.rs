//! Turns errors of rustls and of the socket into a `DialError`.

use super::connect::{ClientMode, ExpectedPeer};
use super::error::DialError;
use crate::tls::PeerMismatch;
use rustls::{AlertDescription, CertificateError, Error};
use std::io;
use swarm_model::NodeId;

/// The address that is dialed, the credentials in use and the expected server.
pub(super) struct DialContext<'a> {
    pub(super) addr: String,
    pub(super) mode: &'a ClientMode,
    pub(super) expected_peer: &'a ExpectedPeer,
}

impl DialContext<'_> {
    /// The error for a failed handshake, or for a failed wait for the server's first bytes.
    pub(super) fn classify(&self, error: &io::Error) -> DialError {
        let addr = self.addr.clone();
        let tls = error.get_ref().and_then(|inside| inside.downcast_ref::<Error>());
        match tls {
            Some(Error::InvalidCertificate(why)) => self.invalid_certificate(why),
            Some(Error::AlertReceived(alert)) => alert_received(addr, *alert),
            Some(Error::InvalidMessage(_)) => DialError::NotTls { addr },
            Some(other) => DialError::Protocol { addr, why: other.to_string() },
            None => match error.kind() {
                io::ErrorKind::UnexpectedEof
                | io::ErrorKind::ConnectionReset
                | io::ErrorKind::ConnectionAborted
                | io::ErrorKind::BrokenPipe => DialError::Closed { addr },
                _ => DialError::Unreachable { addr, why: error.to_string() },
            },
        }
    }

    fn invalid_certificate(&self, why: &CertificateError) -> DialError {
        let addr = self.addr.clone();
        match why {
            CertificateError::UnknownIssuer | CertificateError::BadSignature => DialError::ForeignCa { addr },
            CertificateError::ExpiredContext { time, not_after } => {
                DialError::Expired { addr, since_s: time.as_secs().saturating_sub(not_after.as_secs()) }
            }
            CertificateError::NotValidYetContext { time, not_before } => {
                DialError::NotYetValid { addr, behind_s: not_before.as_secs().saturating_sub(time.as_secs()) }
            }
            CertificateError::NotValidForNameContext { presented, .. } => self.wrong_name(presented),
            CertificateError::Other(other) => match other.0.downcast_ref::<PeerMismatch>() {
                Some(mismatch) => self.mismatch(mismatch),
                None => DialError::BadCertificate { addr, why: other.to_string() },
            },
            other => DialError::BadCertificate { addr, why: describe_certificate_error(other) },
        }
    }

    fn wrong_name(&self, presented: &[String]) -> DialError {
        let addr = self.addr.clone();
        let presented: Vec<&str> = presented.iter().map(|name| strip_dns_name(name)).collect();
        let presented = presented.join(", ");
        match self.expected_peer {
            ExpectedPeer::Manager => DialError::NotAManager { addr, presented },
            ExpectedPeer::Node(expected) => DialError::WrongNode { addr, expected: *expected, presented },
        }
    }

    fn mismatch(&self, mismatch: &PeerMismatch) -> DialError {
        let addr = self.addr.clone();
        match (mismatch, self.mode) {
            (PeerMismatch::Digest { presented }, ClientMode::Joiner { digest, .. }) => {
                DialError::DigestMismatch { addr, expected: *digest, presented: *presented }
            }
            (PeerMismatch::Cluster { cluster }, _) => DialError::OtherCluster { addr, cluster: *cluster },
            (PeerMismatch::Worker { node }, _) => {
                DialError::NotAManager { addr, presented: describe_worker(*node) }
            }
            (other, _) => DialError::BadCertificate { addr, why: other.to_string() },
        }
    }
}

/// A node that was away while the root CA was replaced accepts the new root by a cross certificate, which the
/// old root signed. No further CA certificate is allowed below a cross certificate. So after two replacements
/// the chain is rejected with a path length error.
fn describe_certificate_error(why: &CertificateError) -> String {
    let why = why.to_string();
    if !why.contains("PathLenConstraintViolated") {
        return why;
    }
    "its root CA is not the successor of the one this node trusts, because the root was rotated more than \
     once while this node was offline; if this persists for more than a minute, run `swarmctl leave --force` \
     here and join again"
        .to_owned()
}

/// webpki formats a name as `DnsName("n1")`.
fn strip_dns_name(name: &str) -> &str {
    let inside = name.strip_prefix("DnsName(\"").and_then(|rest| rest.strip_suffix("\")"));
    inside.unwrap_or(name)
}

fn describe_worker(node: NodeId) -> String {
    format!("worker {node}")
}

/// The error for a TLS alert from the other side.
fn alert_received(addr: String, alert: AlertDescription) -> DialError {
    use AlertDescription as A;
    let why = match alert {
        A::CertificateExpired => return DialError::ExpiredThere { addr },
        A::UnknownCA | A::DecryptError => "it was not issued by that cluster's CA",
        A::CertificateRevoked => "it is revoked",
        A::BadCertificate | A::UnsupportedCertificate | A::CertificateUnknown | A::AccessDenied => {
            "it is not valid there"
        }
        other => return DialError::Protocol { addr, why: format!("it sent TLS alert {other:?}") },
    };
    DialError::Refused { addr, why: why.to_owned() }
}
