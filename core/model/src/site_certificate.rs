//! The certificates that the cluster orders for its sites by ACME. The leader records each step before it takes the next, so that
//! another leader can continue.

use crate::{Revision, SiteName};
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Serialize};

/// Size of a certificate chain with its key, as PEM. It also limits a secret that a route names.
pub const MAX_CERTIFICATE_BYTES: usize = 16 * 1024;

/// Text that contains a private key or password hashes. Secret.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct KeyText(pub String);

impl fmt::Debug for KeyText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeyText(…)")
    }
}

/// The cluster's account with a CA.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeAccount {
    pub directory: String,
    /// The contact that the CA has. May be empty.
    pub email: String,
    /// The account's URL and key, in the format of the ACME client.
    pub credentials: KeyText,
    /// The URL of the CA's terms of service. May be empty.
    pub terms: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteCertificate {
    pub host: SiteName,
    /// The revision of the last change; 0 for a record that is not stored yet.
    pub revision: Revision,
    pub issued: Option<IssuedCertificate>,
    pub order: Option<CertificateOrder>,
    /// Why the last order has failed; `None` once one has succeeded.
    pub failure: Option<OrderFailure>,
    /// An operator has asked for an order that starts now.
    pub is_renewal_requested: bool,
    pub attempts: OrderAttempts,
}

/// Limits how often the CA is asked. The leader records an attempt before it sends the first request.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderAttempts {
    /// When the last attempt began.
    pub last_ms: u64,
    /// A hash of the ACME directory, root and email of the last attempt.
    pub settings: u64,
    /// Attempts in a row that have no result, as after a crash of the leader.
    pub unfinished: u32,
    /// The times of the latest failed validations, oldest first.
    pub failed_validations_ms: Vec<u64>,
}

impl SiteCertificate {
    pub fn new(host: SiteName) -> Self {
        Self {
            host,
            revision: 0,
            issued: None,
            order: None,
            failure: None,
            is_renewal_requested: false,
            attempts: OrderAttempts::default(),
        }
    }

    /// True if an order is requested, or is open and later than any failure, which it then supersedes.
    /// An order stays open while the CA does not respond, and then counts as failed.
    pub fn has_new_order(&self) -> bool {
        let started_ms = self.order.as_ref().map(|order| order.started_ms);
        let failed_ms = self.failure.as_ref().map(|failure| failure.at_ms);
        self.is_renewal_requested || started_ms > failed_ms
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssuedCertificate {
    /// PEM: the chain, then the key.
    pub pem: KeyText,
    /// The directory of the CA that has issued it.
    pub directory: String,
    /// The issuer's name, for users.
    pub issuer: String,
    pub not_before_ms: u64,
    pub not_after_ms: u64,
    /// As the CA suggests (ARI), or else after two thirds of the lifetime.
    pub renew_at_ms: u64,
}

/// An order that the CA has accepted and not finished.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateOrder {
    pub directory: String,
    pub url: String,
    /// PEM: the key of the new certificate.
    pub key: KeyText,
    /// `None` if the CA needs no validation.
    pub challenge: Option<HttpChallenge>,
    pub started_ms: u64,
}

/// Every edge node responds to `/.well-known/acme-challenge/TOKEN` with `response`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HttpChallenge {
    pub token: String,
    pub response: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderFailure {
    pub at_ms: u64,
    pub directory: String,
    pub stage: OrderStage,
    /// The CA's response, or why there was none.
    pub reason: String,
    /// Why the leader itself could not fetch the challenge, one sentence for each address. Empty if it could.
    pub own_check: Vec<String>,
    /// Failures in a row at this stage, since the last deploy that has asked again.
    pub count: u32,
    /// The CA is asked again at this time, or once the leader's own check passes.
    pub retry_at_ms: u64,
    /// The end of the CA's `Retry-After`. Managers below level 12 drop this field and the next, so `apply` must not read them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_wait_until_ms: Option<u64>,
    /// The name's CAA records forbid the CA to issue a certificate.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_caa: bool,
}

/// Where an order has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum OrderStage {
    /// The CA did not respond, was busy, or had an internal error.
    Connection,
    /// The CA rejected the account or the order, as for a rate limit.
    Request,
    /// The CA could not fetch the challenge.
    Validation,
}
