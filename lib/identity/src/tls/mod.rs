//! rustls configurations for servers and clients: TLS 1.3 with ring, ALPN h2, no resumption.

mod verify;

pub(crate) use verify::{PeerMismatch, Verifier};

use crate::names::{MANAGER_NAME, node_name};
use crate::node::NodeIdentity;
use crate::token::CaDigest;
use crate::user::UserIdentity;
use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use std::sync::Arc;
use swarm_tls_provider::{provider, without_p384};

pub(crate) const ALPN: &[u8] = b"h2";
/// HTTP/2 with the limits of a transfer connection. Clients also offer [`ALPN`], which an older manager selects.
pub(crate) const ALPN_TRANSFER: &[u8] = b"swarm-transfer";

/// For a manager's server. Clients may connect without a certificate, because joining nodes have none. A
/// certificate must be issued by our CA.
pub(crate) fn server(identity: &NodeIdentity) -> Result<ServerConfig, rustls::Error> {
    let mut config = ServerConfig::builder_with_provider(without_p384())
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(client_verifier(identity)?)
        .with_single_cert(identity.chain.clone(), identity.key.for_tls())?;
    config.alpn_protocols = vec![ALPN_TRANSFER.to_vec(), ALPN.to_vec()];
    // A resumed session would skip the client's certificate: see the crate's documentation.
    config.send_tls13_tickets = 0;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.max_early_data_size = 0;
    Ok(config)
}

/// For nodes: shows our certificate and accepts only managers of our cluster.
pub(crate) fn member(identity: &NodeIdentity) -> Result<ClientConfig, rustls::Error> {
    let verifier = Verifier::cluster(roots(&identity.roots)?, identity.peer().cluster)?;
    let config =
        client_builder(verifier)?.with_client_auth_cert(identity.client_chain(), identity.key.for_tls())?;
    Ok(finish(config))
}

/// For a node whose certificate expired: shows none and accepts only managers of our cluster.
pub(crate) fn without_certificate(identity: &NodeIdentity) -> Result<ClientConfig, rustls::Error> {
    let verifier = Verifier::cluster(roots(&identity.roots)?, identity.peer().cluster)?;
    Ok(finish(client_builder(verifier)?.with_no_client_auth()))
}

/// For users: shows the user's certificate and accepts only managers of its cluster.
pub(crate) fn user(identity: &UserIdentity) -> Result<ClientConfig, rustls::Error> {
    let verifier = Verifier::cluster(roots(identity.roots())?, identity.user().cluster)?;
    let leaf = identity.chain.iter().take(1).cloned().collect();
    let config = client_builder(verifier)?.with_client_auth_cert(leaf, identity.key.for_tls())?;
    Ok(finish(config))
}

/// For joining nodes: shows no certificate and accepts only managers whose chain contains the root with this
/// digest.
pub(crate) fn joiner(digest: CaDigest) -> Result<ClientConfig, rustls::Error> {
    Ok(finish(client_builder(Verifier::pinned(digest))?.with_no_client_auth()))
}

/// Like `joiner`, but ignores whether the certificate is valid at this host's time.
pub(crate) fn joiner_ignoring_validity(digest: CaDigest) -> Result<ClientConfig, rustls::Error> {
    Ok(finish(client_builder(Verifier::pinned_ignoring_validity(digest))?.with_no_client_auth()))
}

type WantsCertificate = rustls::ConfigBuilder<ClientConfig, rustls::client::WantsClientCert>;

fn client_builder(verifier: Verifier) -> Result<WantsCertificate, rustls::Error> {
    Ok(ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier)))
}

fn finish(mut config: ClientConfig) -> ClientConfig {
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.resumption = Resumption::disabled();
    config
}

/// Checks that a node of the same cluster accepts this manager under both of its names.
pub(crate) fn check_server_identity(identity: &NodeIdentity, at: UnixTime) -> Result<(), rustls::Error> {
    let verifier = Verifier::cluster(roots(&identity.roots)?, identity.peer().cluster)?;
    let (leaf, issuers) = split_leaf(&identity.chain)?;
    for name in [MANAGER_NAME.to_owned(), node_name(identity.peer().node)] {
        let name = ServerName::try_from(name).map_err(|e| rustls::Error::General(e.to_string()))?;
        verifier.verify_server_cert(leaf, issuers, &name, &[], at)?;
    }
    Ok(())
}

/// Checks that `manager` accepts a client with this certificate chain.
pub(crate) fn check_client_chain(
    chain: &[CertificateDer<'_>],
    manager: &NodeIdentity,
    at: UnixTime,
) -> Result<(), rustls::Error> {
    let (leaf, issuers) = split_leaf(chain)?;
    client_verifier(manager)?.verify_client_cert(leaf, issuers, at).map(drop)
}

fn split_leaf<'a, 'c>(
    chain: &'a [CertificateDer<'c>],
) -> Result<(&'a CertificateDer<'c>, &'a [CertificateDer<'c>]), rustls::Error> {
    chain.split_first().ok_or(rustls::Error::NoCertificatesPresented)
}

fn client_verifier(identity: &NodeIdentity) -> Result<Arc<dyn ClientCertVerifier>, rustls::Error> {
    WebPkiClientVerifier::builder_with_provider(roots(&identity.roots)?, provider())
        .allow_unauthenticated()
        .build()
        .map_err(|e| rustls::Error::General(e.to_string()))
}

pub(crate) fn roots(certs: &[CertificateDer<'static>]) -> Result<Arc<RootCertStore>, rustls::Error> {
    let mut store = RootCertStore::empty();
    certs.iter().try_for_each(|cert| store.add(cert.clone()))?;
    Ok(Arc::new(store))
}
