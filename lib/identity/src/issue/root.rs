//! The cluster's root CA, which signs certificates.
//!
//! When the root CA is replaced, certificates are issued by the new root from then on. Their chain also
//! contains a cross certificate: the new root's name and key, signed by the old root. Nodes that know only
//! the old root accept such a chain, so the nodes can switch in any order. Join tokens contain the old root's
//! digest until the replacement is complete, and joining nodes look for that root in the chain.

use super::{CaError, Subject, UserSubject, external, name, profile, request, self_check};
use crate::key::NodeKey;
use crate::peer::to_ms;
use crate::pem;
use crate::token::CaDigest;
use crate::validity::Validity;
use rcgen::{CertificateParams, Issuer};
use rustls::pki_types::CertificateDer;
use std::fmt;
use swarm_model::ClusterId;
use x509_parser::prelude::{FromDer, X509Certificate};
use zeroize::Zeroizing;

/// An ECDSA P-256 key and its self-signed certificate. The key is wiped when dropped.
pub struct RootCa {
    cert_pem: String,
    cert: CertificateDer<'static>,
    until_ms: u64,
    key: NodeKey,
    /// The certificates that a chain contains between the node's certificate and this root's, as PEM.
    intermediates: String,
}

impl RootCa {
    /// Makes the CA of a new cluster, valid for 20 years.
    pub fn generate(cluster: ClusterId, now_ms: u64) -> Result<Self, CaError> {
        let key = NodeKey::generate()?;
        let cert = profile::root(cluster, now_ms)?.self_signed(&*key.pair()?)?;
        Self::new(cert.der().clone(), key)
    }

    /// Makes a new CA for an existing cluster, with another name than the old one's.
    pub fn successor(cluster: ClusterId, now_ms: u64) -> Result<Self, CaError> {
        let key = NodeKey::generate()?;
        let cert = profile::successor(cluster, now_ms)?.self_signed(&*key.pair()?)?;
        Self::new(cert.der().clone(), key)
    }

    /// Takes a root CA from an operator. Rejects a root that cannot issue certificates that are valid for
    /// `lifetime_ms`.
    pub fn external(cert: &str, key: &str, now_ms: u64, lifetime_ms: u64) -> Result<Self, CaError> {
        let cert = pem::certificate(cert.as_bytes())?;
        external::check(&cert, now_ms)?;
        let root = Self::new(cert, NodeKey::from_pem(key.as_bytes())?)?;
        let left_ms = root.until_ms.saturating_sub(now_ms);
        if left_ms < lifetime_ms {
            return Err(CaError::EndsTooSoon { left_ms, needed_ms: lifetime_ms });
        }
        root.check_issued_certificates(now_ms, lifetime_ms)?;
        Ok(root)
    }

    /// Rejects a root if the cluster's nodes would not accept its certificates.
    pub fn check_issued_certificates(&self, now_ms: u64, lifetime_ms: u64) -> Result<(), CaError> {
        self_check::check_issued_certificates(self, now_ms, lifetime_ms)
    }

    /// Adds the certificates of a PEM text to the chains this CA returns, between the node's certificate and
    /// the root's.
    pub fn with_intermediates(self, intermediates: &str) -> Self {
        Self { intermediates: swarm_model::pem::certificates(intermediates), ..self }
    }

    /// Returns whether both certificates have the same key.
    pub fn has_key_of(&self, other: &Self) -> bool {
        self.key.public_key().is_ok_and(|key| other.key.public_key() == Ok(key))
    }

    /// Signs the name and key of another CA, and returns this cross certificate as PEM. With it, nodes that
    /// trust this CA accept certificates of the other.
    pub fn cross_sign(&self, other: &Self, now_ms: u64) -> Result<String, CaError> {
        let until_ms = self.until_ms.min(other.until_ms);
        let validity = Validity { until_ms, ..Validity::starting(now_ms, 0) };
        let params = profile::ca(name::copy_subject(&other.cert)?, validity)?;
        let pair = self.key.pair()?;
        let issuer = Issuer::from_ca_cert_der(&self.cert, &*pair)?;
        Ok(params.signed_by(&*other.key.pair()?, &issuer)?.pem())
    }

    /// Rejects a certificate that is not a CA's, and a key that does not belong to the certificate. `cert`
    /// and `key` may be the same text, which contains both.
    pub fn from_pem(cert: &str, key: &str) -> Result<Self, CaError> {
        Self::new(pem::certificate(cert.as_bytes())?, NodeKey::from_pem(key.as_bytes())?)
    }

    fn new(cert: CertificateDer<'static>, key: NodeKey) -> Result<Self, CaError> {
        let until_ms = check_ca(&cert, &key.public_key()?)?;
        Ok(Self { cert_pem: pem::encode(&cert), cert, until_ms, key, intermediates: String::new() })
    }

    /// Only the root certificate, as PEM.
    pub fn cert_pem(&self) -> &str {
        &self.cert_pem
    }

    /// The CA's private key, as PEM (PKCS#8). Store it only in the replicated state, which is encrypted.
    pub fn key_pem(&self) -> Result<Zeroizing<String>, CaError> {
        Ok(self.key.to_pem()?)
    }

    /// Digest of the certificate, as join tokens contain it.
    pub fn digest(&self) -> CaDigest {
        CaDigest::of_certificate(&self.cert)
    }

    /// Signs the public key of a request (PKCS#10, DER) for `subject`. The subject in the request is ignored.
    /// The certificate expires with the root at the latest. Returns PEM: the node's certificate, the
    /// intermediate certificates if there are any, and the root's.
    pub fn sign(&self, csr_der: &[u8], subject: &Subject, validity: Validity) -> Result<String, CaError> {
        self.issue(csr_der, validity, |validity| profile::node(subject, validity))
    }

    /// Like [`RootCa::sign`], for a user. Such a certificate is never accepted as that of a node.
    pub fn sign_user(
        &self,
        csr_der: &[u8],
        subject: &UserSubject,
        validity: Validity,
    ) -> Result<String, CaError> {
        self.issue(csr_der, validity, |validity| profile::user(subject, validity))
    }

    fn issue(
        &self,
        csr_der: &[u8],
        validity: Validity,
        profile: impl FnOnce(Validity) -> Result<CertificateParams, CaError>,
    ) -> Result<String, CaError> {
        let public_key = request::public_key(csr_der)?;
        if self.until_ms <= validity.from_ms {
            return Err(CaError::RootExpired { since_s: (validity.from_ms - self.until_ms) / 1_000 });
        }
        let validity = Validity { until_ms: validity.until_ms.min(self.until_ms), ..validity };
        let pair = self.key.pair()?;
        let issuer = Issuer::from_ca_cert_der(&self.cert, &*pair)?;
        let leaf = profile(validity)?.signed_by(&public_key, &issuer)?;
        Ok(format!("{}{}{}", leaf.pem(), self.intermediates, self.cert_pem))
    }
}

/// Returns the end of the certificate's validity. Rejects the certificate if it is not a CA's or has another
/// public key.
fn check_ca(cert: &CertificateDer<'_>, public_key: &[u8]) -> Result<u64, CaError> {
    let (rest, parsed) = X509Certificate::from_der(cert).map_err(|_| CaError::Certificate)?;
    if !rest.is_empty() {
        return Err(CaError::Certificate);
    }
    if !parsed.is_ca() {
        return Err(CaError::NotACa);
    }
    if parsed.public_key().subject_public_key.data.as_ref() != public_key {
        return Err(CaError::KeyMismatch);
    }
    Ok(to_ms(parsed.validity().not_after.timestamp()))
}

impl fmt::Debug for RootCa {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RootCa({})", self.digest())
    }
}
