//! The identity this node uses now. It can be replaced at any time, without a restart.

use crate::key::KeyError;
use crate::node::{IdentityError, NodeIdentity};
use crate::peer::Peer;
use crate::tls;
use crate::token::CaDigest;
use crate::validity::Validity;
use arc_swap::ArcSwap;
use rustls::{ClientConfig, ServerConfig};
use std::fmt;
use std::sync::Arc;

#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum CredentialsError {
    #[error("the identity cannot be used for TLS: {0}")]
    Tls(#[from] rustls::Error),
    #[error("the new certificate is for node {given}, but this node is {ours}")]
    OtherNode { ours: swarm_model::NodeId, given: swarm_model::NodeId },
    #[error("the new certificate is for cluster {given}, but this node belongs to {ours}")]
    OtherCluster { ours: swarm_model::ClusterId, given: swarm_model::ClusterId },
}

/// This node's credentials. All clones share them. After `replace`, new connections use the new credentials
/// and open connections stay as they are.
#[derive(Clone)]
pub struct Credentials {
    current: Arc<ArcSwap<Current>>,
}

struct Current {
    identity: NodeIdentity,
    server: Arc<ServerConfig>,
    member: Arc<ClientConfig>,
    without_certificate: Arc<ClientConfig>,
}

impl Current {
    fn new(identity: NodeIdentity) -> Result<Arc<Self>, CredentialsError> {
        let server = Arc::new(tls::server(&identity)?);
        let member = Arc::new(tls::member(&identity)?);
        let without_certificate = Arc::new(tls::without_certificate(&identity)?);
        Ok(Arc::new(Self { identity, server, member, without_certificate }))
    }
}

impl Credentials {
    pub fn new(identity: NodeIdentity) -> Result<Self, CredentialsError> {
        Ok(Self { current: Arc::new(ArcSwap::new(Current::new(identity)?)) })
    }

    /// Replaces the credentials with those of a renewed certificate of the same node. The key, role and root
    /// may be different. On an error the old credentials stay in use.
    pub fn replace(&self, identity: NodeIdentity) -> Result<(), CredentialsError> {
        let (ours, new) = (self.peer(), identity.peer());
        if new.node != ours.node {
            return Err(CredentialsError::OtherNode { ours: ours.node, given: new.node });
        }
        if new.cluster != ours.cluster {
            return Err(CredentialsError::OtherCluster { ours: ours.cluster, given: new.cluster });
        }
        self.current.store(Current::new(identity)?);
        Ok(())
    }

    /// This node's ID, role and cluster, as in its current certificate.
    pub fn peer(&self) -> Peer {
        self.current.load().identity.peer().clone()
    }

    pub fn validity(&self) -> Validity {
        self.current.load().identity.validity()
    }

    /// Digest of the first trusted root CA, for join tokens.
    pub fn ca_digest(&self) -> CaDigest {
        self.current.load().identity.ca_digest()
    }

    /// The root that issued the current certificate, if it is still trusted.
    pub fn issuing_root(&self) -> Option<CaDigest> {
        self.current.load().identity.issuing_root()
    }

    /// The time at which the root CA that issues new certificates expires.
    pub fn root_until_ms(&self) -> Option<u64> {
        self.current.load().identity.root_until_ms()
    }

    /// Returns the current identity with these trusted roots (PEM).
    pub fn with_roots(&self, root_pem: &str) -> Result<NodeIdentity, IdentityError> {
        self.current.load().identity.with_roots(root_pem)
    }

    /// Returns the current certificate chain, and a signature of `csr_der` by the certificate's key. With
    /// both the node can renew its certificate even after it has expired.
    pub fn prove(&self, csr_der: &[u8]) -> Result<(String, Vec<u8>), KeyError> {
        let current = self.current.load();
        Ok((current.identity.chain_pem().to_owned(), current.identity.prove(csr_der)?))
    }

    /// All trusted roots, as PEM.
    pub fn root_ca_pem(&self) -> String {
        self.current.load().identity.root_pem().to_owned()
    }

    /// The TLS configuration for servers on streams that do not come from [`crate::Listener`].
    pub fn server_config(&self) -> Arc<ServerConfig> {
        self.current.load().server.clone()
    }

    pub(crate) fn config_without_certificate(&self) -> Arc<ClientConfig> {
        self.current.load().without_certificate.clone()
    }

    /// The TLS configuration for clients on streams that do not come from [`crate::Dialler`].
    pub fn member_config(&self) -> Arc<ClientConfig> {
        self.current.load().member.clone()
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Credentials({:?})", self.peer())
    }
}
