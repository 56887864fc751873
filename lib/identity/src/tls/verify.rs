//! Verifies that a server's certificate belongs to the expected manager.

use super::{provider, roots};
use crate::peer::{Peer, PeerError};
use crate::token::CaDigest;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{
    CertificateError, DigitallySignedStruct, Error, OtherError, PeerMisbehaved, RootCertStore,
    SignatureScheme,
};
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{ClusterId, NodeId, Role};
use x509_parser::prelude::{FromDer, X509Certificate};

/// Why a certificate is not that of the expected server, although it may be valid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PeerMismatch {
    #[error("no certificate in the chain has the expected digest")]
    Digest { presented: Option<CaDigest> },
    #[error("the certificate is for cluster {cluster}")]
    Cluster { cluster: ClusterId },
    #[error("the certificate is for worker {node}")]
    Worker { node: NodeId },
    #[error(transparent)]
    Subject(#[from] PeerError),
}

#[derive(Debug)]
enum TrustAnchor {
    /// For nodes and users: the cluster's roots, and the cluster ID that the certificate must have.
    Cluster { inner: Arc<WebPkiServerVerifier>, cluster: ClusterId },
    /// For joining nodes, which know only the digest of the root. The server sends the root in its chain.
    Pinned(CaDigest),
    /// Like `Pinned`, but the certificate may have expired or not be valid yet. Only for asking the server's
    /// time, with no secret sent.
    PinnedIgnoringValidity(CaDigest),
}

/// webpki checks chain, validity and name. The role and the cluster are checked here.
#[derive(Debug)]
pub(crate) struct Verifier {
    anchor: TrustAnchor,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    pub(super) fn cluster(store: Arc<RootCertStore>, cluster: ClusterId) -> Result<Self, Error> {
        let anchor = TrustAnchor::Cluster { inner: webpki(store)?, cluster };
        Ok(Self { anchor, algorithms: provider().signature_verification_algorithms })
    }

    pub(super) fn pinned(digest: CaDigest) -> Self {
        Self { anchor: TrustAnchor::Pinned(digest), algorithms: provider().signature_verification_algorithms }
    }

    pub(super) fn pinned_ignoring_validity(digest: CaDigest) -> Self {
        let anchor = TrustAnchor::PinnedIgnoringValidity(digest);
        Self { anchor, algorithms: provider().signature_verification_algorithms }
    }
}

/// A time at which this certificate is valid.
fn start_of_validity(leaf: &CertificateDer<'_>) -> Result<UnixTime, Error> {
    let (_, cert) =
        X509Certificate::from_der(leaf).map_err(|_| mismatch_error(PeerError::Encoding.into()))?;
    let from_s = u64::try_from(cert.validity().not_before.timestamp()).unwrap_or(0);
    Ok(UnixTime::since_unix_epoch(Duration::from_secs(from_s)))
}

fn webpki(store: Arc<RootCertStore>) -> Result<Arc<WebPkiServerVerifier>, Error> {
    WebPkiServerVerifier::builder_with_provider(store, provider())
        .build()
        .map_err(|e| Error::General(e.to_string()))
}

fn mismatch_error(why: PeerMismatch) -> Error {
    Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(why))))
}

/// A verifier that trusts only the certificate of `chain` with this digest.
fn verifier_for_digest(
    digest: &CaDigest,
    chain: &[CertificateDer<'_>],
) -> Result<Arc<WebPkiServerVerifier>, Error> {
    let Some(root) = chain.iter().find(|cert| CaDigest::of_certificate(cert) == *digest) else {
        let presented = chain.last().map(|cert| CaDigest::of_certificate(cert));
        return Err(mismatch_error(PeerMismatch::Digest { presented }));
    };
    webpki(roots(&[root.clone().into_owned()])?)
}

/// Checks the role, and the cluster if it is known.
fn check_subject(leaf: &CertificateDer<'_>, expected_cluster: Option<ClusterId>) -> Result<(), PeerMismatch> {
    let peer = Peer::from_der(leaf)?;
    if expected_cluster.is_some_and(|expected| expected != peer.cluster) {
        return Err(PeerMismatch::Cluster { cluster: peer.cluster });
    }
    if peer.role != Role::Manager {
        return Err(PeerMismatch::Worker { node: peer.node });
    }
    Ok(())
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let (webpki, expected_cluster) = match &self.anchor {
            TrustAnchor::Cluster { inner, cluster } => (inner.clone(), Some(*cluster)),
            TrustAnchor::Pinned(digest) | TrustAnchor::PinnedIgnoringValidity(digest) => {
                (verifier_for_digest(digest, chain)?, None)
            }
        };
        let now = match &self.anchor {
            TrustAnchor::PinnedIgnoringValidity(_) => start_of_validity(leaf)?,
            TrustAnchor::Cluster { .. } | TrustAnchor::Pinned(_) => now,
        };
        webpki.verify_server_cert(leaf, chain, name, ocsp, now)?;
        check_subject(leaf, expected_cluster).map_err(mismatch_error)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        // Never called, because the configuration allows only TLS 1.3.
        Err(PeerMisbehaved::AttemptedDowngradeToTls12WhenTls13IsSupported.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, cert, dss, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
