//! Keeps the certificates, and picks one for each TLS handshake.
//!
//! A host that waits for its first certificate gets a self-signed placeholder, because a CDN may pass the CA's request on over TLS. The
//! placeholder exists only here, so no check of the cluster can take it for the host's certificate.

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::Ticketer;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{Acceptor, ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, LazyLock};
use swarm_http::{HostMap, RouteTable};
use swarm_model::pem::{ChainError, chain_and_key};
use swarm_model::{KeyText, Scheme, SiteName};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

pub const ALPN_HTTP2: &[u8] = b"h2";

static PLACEHOLDER: LazyLock<Option<Arc<CertifiedKey>>> = LazyLock::new(placeholder);

#[derive(Debug, Default)]
pub struct Certificates {
    by_host: ArcSwap<HostMap<Arc<CertifiedKey>>>,
    parsed: Mutex<BTreeMap<SiteName, (KeyText, Arc<CertifiedKey>)>>,
    /// The hosts whose certificate the cluster orders.
    ordered: ArcSwap<BTreeSet<String>>,
}

impl Certificates {
    pub fn note_ordered_hosts(&self, table: &RouteTable) {
        let routes = table.routes.iter().map(|entry| &entry.route);
        let ordered = routes.filter(|route| route.scheme == Scheme::Https && route.certificate.is_none());
        self.ordered.store(Arc::new(ordered.map(|route| route.host.to_string()).collect()));
    }

    /// Returns the hosts whose certificate is unusable, with the reason.
    pub fn replace(&self, texts: &BTreeMap<SiteName, KeyText>) -> Vec<(SiteName, String)> {
        let mut parsed = self.parsed.lock();
        let mut previous = std::mem::take(&mut *parsed);
        let (mut by_host, mut unusable) = (HostMap::default(), Vec::new());
        for (host, text) in texts {
            let unchanged = previous.remove(host).filter(|(old, _)| old == text);
            match unchanged.map_or_else(|| parse(&text.0), |(_, key)| Ok(key)) {
                Ok(key) => {
                    by_host.insert(host, key.clone());
                    parsed.insert(host.clone(), (text.clone(), key));
                }
                Err(reason) => unusable.push((host.clone(), reason)),
            }
        }
        self.by_host.store(Arc::new(by_host));
        unusable
    }

    /// True if handshakes for both names get the same certificate.
    pub fn is_shared(&self, one: &str, other: &str) -> bool {
        let by_host = self.by_host.load();
        by_host.get(one).zip(by_host.get(other)).is_some_and(|(one, other)| one.cert == other.cert)
    }

    pub fn acceptor(self: Arc<Self>) -> Result<TlsAcceptor, rustls::Error> {
        let usual = self.clone().config(swarm_tls_provider::without_p384())?;
        Ok(TlsAcceptor { usual, with_p384: self.config(swarm_tls_provider::provider())? })
    }

    fn config(self: Arc<Self>, provider: Arc<CryptoProvider>) -> Result<Arc<ServerConfig>, rustls::Error> {
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13, &rustls::version::TLS12])?
            .with_no_client_auth()
            .with_cert_resolver(self);
        config.alpn_protocols = vec![ALPN_HTTP2.into(), b"http/1.1".into(), b"http/1.0".into()];
        // All suites are strong, but scanners report a server that has no preference.
        config.ignore_client_order = true;
        config.ticketer = Ticketer::new()?;
        Ok(Arc::new(config))
    }
}

/// Uses the slow curve P-384 only with a client that supports no other.
#[derive(Clone)]
pub struct TlsAcceptor {
    usual: Arc<ServerConfig>,
    with_p384: Arc<ServerConfig>,
}

impl TlsAcceptor {
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(self, socket: S) -> io::Result<TlsStream<S>> {
        let start = LazyConfigAcceptor::new(Acceptor::default(), socket).await?;
        let offered = start.client_hello().named_groups().unwrap_or_default();
        let is_usual =
            self.usual.crypto_provider().kx_groups.iter().any(|group| offered.contains(&group.name()));
        start.into_stream(if is_usual { self.usual } else { self.with_p384 }).await
    }
}

impl ResolvesServerCert for Certificates {
    /// Without a certificate, rustls sends an alert.
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let name = hello.server_name()?.trim_end_matches('.');
        match self.by_host.load().get(name) {
            None if self.ordered.load().contains(name) => PLACEHOLDER.clone(),
            found => found.cloned(),
        }
    }
}

fn placeholder() -> Option<Arc<CertifiedKey>> {
    let made = placeholder_pem().map_err(|error| error.to_string()).and_then(|pem| parse(&pem));
    if let Err(reason) = &made {
        tracing::error!(reason, "cannot create the placeholder certificate");
    }
    made.ok()
}

fn placeholder_pem() -> Result<String, rcgen::Error> {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let mut params = rcgen::CertificateParams::new(["placeholder.invalid".to_owned()])?;
    params.distinguished_name.push(rcgen::DnType::CommonName, "swarmd placeholder");
    Ok(params.self_signed(&key)?.pem() + &key.serialize_pem())
}

/// The reasons leave out the PEM parser's messages, which can quote a line of the key.
fn parse(pem: &str) -> Result<Arc<CertifiedKey>, String> {
    let parts = chain_and_key(pem).map_err(|error| error.to_string())?;
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(parts.chain.as_bytes()).collect();
    let chain = chain.map_err(|_| ChainError::DamagedBlock.to_string())?;
    let key =
        PrivateKeyDer::from_pem_slice(parts.key.0.as_bytes()).map_err(|_| "its private key is unreadable")?;
    match CertifiedKey::from_der(chain, key, &swarm_tls_provider::provider()) {
        Ok(key) => Ok(Arc::new(key)),
        Err(rustls::Error::InconsistentKeys(_)) => Err("its key does not match its first certificate".into()),
        Err(error) => Err(error.to_string()),
    }
}
