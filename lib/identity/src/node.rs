//! A node's own identity: its key, its certificate chain and the root CAs it trusts. The constructor checks
//! that they belong together, but not that the certificate is still valid.

use crate::key::{KeyError, NodeKey};
use crate::peer::{Peer, PeerError, to_ms};
use crate::pem::{self, PemError};
use crate::token::CaDigest;
use crate::validity::Validity;
use rustls::pki_types::CertificateDer;
use std::fmt;
use swarm_model::pem::certificates as keep_only_certificates;
use x509_parser::prelude::{FromDer, X509Certificate};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    #[error("{what} cannot be read: {source}")]
    Pem { what: &'static str, source: PemError },
    #[error("the node's certificate cannot be used: {0}")]
    Certificate(#[from] PeerError),
    #[error("the node's key cannot be used: {0}")]
    Key(#[from] KeyError),
    #[error("the node's key does not belong to its certificate")]
    KeyMismatch,
    #[error("the node's certificate was not issued by the cluster's root CA")]
    NotIssuedByRoot,
    #[error("the certificate was not issued by the CA in the join token (digest {expected})")]
    OtherRoot { expected: CaDigest },
}

/// Key, certificate chain and trusted roots of one node. `Debug` shows only the node's subject.
pub struct NodeIdentity {
    pub(crate) key: NodeKey,
    pub(crate) chain: Vec<CertificateDer<'static>>,
    pub(crate) roots: Vec<CertificateDer<'static>>,
    chain_pem: String,
    root_pem: String,
    peer: Peer,
    validity: Validity,
}

impl NodeIdentity {
    /// Takes a key and PEM texts: the chain (the node's certificate, then those of CAs) and the trusted
    /// roots. An expired certificate is accepted here, because the code that uses the identity reports the
    /// expiry with a better error.
    pub fn new(key: NodeKey, chain_pem: &str, root_pem: &str) -> Result<Self, IdentityError> {
        let chain = certificates(chain_pem, "the certificate chain")?;
        let roots = certificates(root_pem, "the root CA file")?;
        let leaf = chain.first().ok_or(PeerError::Encoding)?;
        let (peer, validity) = check_consistency(leaf, &chain, &roots, &key.public_key()?)?;
        // Everything except certificates is removed, because both texts are sent to other nodes. Managers of
        // an earlier release may have included the CA's private key.
        let (chain_pem, root_pem) = (keep_only_certificates(chain_pem), keep_only_certificates(root_pem));
        Ok(Self { key, chain, roots, chain_pem, root_pem, peer, validity })
    }

    /// Takes the chain that a manager issued for a join token. The root is the certificate in it that has
    /// this digest.
    pub fn issued(key: NodeKey, chain_pem: &str, digest: &CaDigest) -> Result<Self, IdentityError> {
        let root = certificates(chain_pem, "the certificate chain")?
            .into_iter()
            .skip(1)
            .find(|cert| CaDigest::of_certificate(cert) == *digest)
            .ok_or(IdentityError::OtherRoot { expected: *digest })?;
        Self::new(key, chain_pem, &pem::encode(&root))
    }

    /// Returns the same key and certificate with these trusted roots (PEM).
    pub fn with_roots(&self, root_pem: &str) -> Result<Self, IdentityError> {
        Self::new(self.key.duplicate(), &self.chain_pem, root_pem)
    }

    /// Returns the trusted root that issued the certificate directly, without an intermediate CA. Two roots
    /// have the same name and key if one extends the validity of the other. Then the later one is returned.
    pub fn issuing_root(&self) -> Option<CaDigest> {
        let leaf = self.chain.first()?;
        let (_, leaf) = X509Certificate::from_der(leaf).ok()?;
        let mut latest_first = self.roots.iter().rev();
        latest_first.find(|root| is_issued_by(&leaf, root)).map(|root| CaDigest::of_certificate(root))
    }

    /// The time at which the root that issues new certificates expires. That root is the last of the trusted
    /// ones.
    pub fn root_until_ms(&self) -> Option<u64> {
        expiry(self.roots.last()?)
    }

    /// The chain sent to a server: the certificate and the CAs between it and a root.
    pub(crate) fn client_chain(&self) -> Vec<CertificateDer<'static>> {
        // A root is its own issuer.
        let is_intermediate = |cert: &&CertificateDer<'_>| match X509Certificate::from_der(cert) {
            Ok((_, cert)) => cert.subject() != cert.issuer(),
            Err(_) => false,
        };
        let leaf = self.chain.iter().take(1);
        let intermediates = self.chain.iter().skip(1).filter(is_intermediate);
        leaf.chain(intermediates).cloned().collect()
    }

    pub fn peer(&self) -> &Peer {
        &self.peer
    }

    pub fn validity(&self) -> Validity {
        self.validity
    }

    /// PEM: the node's certificate, then those of CAs.
    pub fn chain_pem(&self) -> &str {
        &self.chain_pem
    }

    /// The trusted roots, as PEM.
    pub fn root_pem(&self) -> &str {
        &self.root_pem
    }

    /// Digest of the first trusted root, as join tokens contain it.
    pub fn ca_digest(&self) -> CaDigest {
        CaDigest::of_certificate(self.roots.first().map(AsRef::as_ref).unwrap_or_default())
    }
}

/// The time at which the last root CA of a text expires. `None` if the text has no certificate.
pub fn root_until_ms(root_pem: &str) -> Option<u64> {
    expiry(pem::certificates(root_pem.as_bytes()).ok()?.last()?)
}

fn expiry(certificate: &CertificateDer<'_>) -> Option<u64> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    Some(to_ms(certificate.validity().not_after.timestamp()))
}

pub(crate) fn certificates(
    pem: &str,
    what: &'static str,
) -> Result<Vec<CertificateDer<'static>>, IdentityError> {
    pem::certificates(pem.as_bytes()).map_err(|source| IdentityError::Pem { what, source })
}

fn check_consistency(
    leaf: &CertificateDer<'_>,
    chain: &[CertificateDer<'_>],
    roots: &[CertificateDer<'_>],
    public_key: &[u8],
) -> Result<(Peer, Validity), IdentityError> {
    let (_, leaf) = X509Certificate::from_der(leaf).map_err(|_| PeerError::Encoding)?;
    let peer = Peer::from_certificate(&leaf)?;
    if leaf.public_key().subject_public_key.data.as_ref() != public_key {
        return Err(IdentityError::KeyMismatch);
    }
    if !leads_to_root(&leaf, chain, roots) {
        return Err(IdentityError::NotIssuedByRoot);
    }
    let from_ms = to_ms(leaf.validity().not_before.timestamp());
    let until_ms = peer.expires_ms;
    Ok((peer, Validity { from_ms, until_ms }))
}

/// Returns whether a root issued this certificate, directly or through one CA of the chain. Validity periods
/// are not checked.
pub(crate) fn leads_to_root(
    leaf: &X509Certificate<'_>,
    chain: &[CertificateDer<'_>],
    roots: &[CertificateDer<'_>],
) -> bool {
    let is_issued_by_root = |cert: &X509Certificate<'_>| roots.iter().any(|root| is_issued_by(cert, root));
    let links_leaf_to_root = |issuer: &CertificateDer<'_>| {
        is_issued_by(leaf, issuer)
            && X509Certificate::from_der(issuer)
                .is_ok_and(|(_, cert)| cert.is_ca() && is_issued_by_root(&cert))
    };
    is_issued_by_root(leaf) || chain.iter().skip(1).any(links_leaf_to_root)
}

fn is_issued_by(cert: &X509Certificate<'_>, issuer: &CertificateDer<'_>) -> bool {
    match X509Certificate::from_der(issuer) {
        // The names must match too, as TLS requires, because one key may be used under several names.
        Ok((_, issuer)) => {
            cert.issuer().as_raw() == issuer.subject().as_raw()
                && cert.verify_signature(Some(issuer.public_key())).is_ok()
        }
        Err(_) => false,
    }
}

impl fmt::Debug for NodeIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NodeIdentity({:?})", self.peer)
    }
}
