//! Issues certificates. From a signing request only the public key is used.

mod external;
mod name;
mod profile;
mod request;
mod root;
mod self_check;

pub use profile::{Subject, UserSubject};
pub use request::hash_with_request_key;
pub use root::RootCa;

use crate::key::KeyError;
use crate::pem::PemError;
use swarm_model::duration::approximate_ms;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CaError {
    #[error("the root CA certificate cannot be read: {0}")]
    Pem(#[from] PemError),
    #[error("the root CA certificate is damaged: it is not an X.509 certificate")]
    Certificate,
    #[error("the certificate is not a CA certificate: its basic constraints lack CA:TRUE")]
    NotACa,
    #[error("the root CA's key cannot be used: {0}")]
    Key(#[from] KeyError),
    #[error("the root CA's key does not belong to its certificate")]
    KeyMismatch,
    #[error("the signing request is {bytes} bytes long, more than the {most} allowed")]
    RequestTooLarge { bytes: usize, most: usize },
    #[error("the signing request is not PKCS#10 in DER")]
    RequestEncoding,
    #[error("the signing request's signature does not prove possession of its key")]
    RequestSignature,
    #[error("the signing request's key is not ECDSA P-256, the only supported key type")]
    RequestKey,
    #[error("the root CA's certificate expired {since_s} s ago; the cluster needs a new CA")]
    RootExpired { since_s: u64 },
    #[error("cannot issue a certificate valid from {from_ms} to {until_ms} ms")]
    Validity { from_ms: u64, until_ms: u64 },
    #[error(
        "the root CA certificate is not self-signed: it was issued by {issuer}; use a root, not an intermediate CA"
    )]
    NotSelfSigned { issuer: String },
    #[error(
        "the root CA's name cannot be used: each attribute may occur only once, as UTF-8, printable or IA5 text"
    )]
    Name,
    #[error("the root CA's certificate is not valid before {in_s} s from now")]
    RootNotYetValid { in_s: u64 },
    #[error(
        "the root CA's certificate expires in {}, but node certificates are valid for {}; use a root that is valid for \
         longer, or lower `--cert-expiry`",
        approximate_ms(*.left_ms), approximate_ms(*.needed_ms)
    )]
    EndsTooSoon { left_ms: u64, needed_ms: u64 },
    #[error("the root CA's certificate has the critical extension {oid}, which swarmd does not support")]
    Extension { oid: String },
    #[error("the root CA's certificate may not be used to issue certificates {what}")]
    Usage { what: &'static str },
    #[error(
        "the cluster would reject a certificate that this root CA issues for {whose} ({when}): {why}; use a root that \
         restricts neither names nor usages"
    )]
    NotTaken { whose: &'static str, when: &'static str, why: String },
    #[error("could not sign the certificate: {0}")]
    Sign(String),
}

impl From<rcgen::Error> for CaError {
    fn from(error: rcgen::Error) -> Self {
        Self::Sign(error.to_string())
    }
}
