//! Keeps the certificates, and picks one for each TLS handshake.

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::crypto::ring::{Ticketer, default_provider};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use std::collections::BTreeMap;
use std::sync::Arc;
use swarm_http::HostMap;
use swarm_model::pem::{ChainError, chain_and_key};
use swarm_model::{KeyText, SiteName};
use tokio_rustls::TlsAcceptor;

pub const ALPN_HTTP2: &[u8] = b"h2";

#[derive(Debug, Default)]
pub struct Certificates {
    by_host: ArcSwap<HostMap<Arc<CertifiedKey>>>,
    parsed: Mutex<BTreeMap<SiteName, (KeyText, Arc<CertifiedKey>)>>,
}

impl Certificates {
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
        let mut config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
            .with_protocol_versions(&[&rustls::version::TLS13, &rustls::version::TLS12])?
            .with_no_client_auth()
            .with_cert_resolver(self);
        config.alpn_protocols = vec![ALPN_HTTP2.into(), b"http/1.1".into(), b"http/1.0".into()];
        // All suites are strong, but scanners report a server that has no preference.
        config.ignore_client_order = true;
        config.ticketer = Ticketer::new()?;
        Ok(Arc::new(config).into())
    }
}

impl ResolvesServerCert for Certificates {
    /// Without a certificate, rustls sends an alert.
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.by_host.load().get(hello.server_name()?.trim_end_matches('.')).cloned()
    }
}

/// The reasons leave out the PEM parser's messages, which can quote a line of the key.
fn parse(pem: &str) -> Result<Arc<CertifiedKey>, String> {
    let parts = chain_and_key(pem).map_err(|error| error.to_string())?;
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(parts.chain.as_bytes()).collect();
    let chain = chain.map_err(|_| ChainError::DamagedBlock.to_string())?;
    let key =
        PrivateKeyDer::from_pem_slice(parts.key.0.as_bytes()).map_err(|_| "its private key is unreadable")?;
    match CertifiedKey::from_der(chain, key, &default_provider()) {
        Ok(key) => Ok(Arc::new(key)),
        Err(rustls::Error::InconsistentKeys(_)) => Err("its key does not match its first certificate".into()),
        Err(error) => Err(error.to_string()),
    }
}
