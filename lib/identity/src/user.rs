//! A user's own identity: one PEM text with the user's key and certificate, and the root CA that the user
//! trusts.

use crate::key::{KeyError, NodeKey};
use crate::peer::{CertificateHolder, PeerError, UserPeer, to_ms};
use crate::pem;
use crate::validity::Validity;
use rustls::pki_types::CertificateDer;
use std::fmt;
use x509_parser::prelude::{FromDer, X509Certificate};
use zeroize::Zeroizing;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UserIdentityError {
    #[error(
        "it does not contain both a certificate and a root CA (PEM); was it created by `swarmctl user create`?"
    )]
    Certificates,
    #[error("its certificate cannot be used: {0}")]
    Certificate(#[from] PeerError),
    #[error("its certificate belongs to a node; users need a file created by `swarmctl user create`")]
    Node,
    #[error("its key cannot be used: {0}")]
    Key(#[from] KeyError),
}

/// `Debug` shows only the user.
pub struct UserIdentity {
    pub(crate) key: NodeKey,
    /// The user's certificate, then the certificates of its issuers.
    pub(crate) chain: Vec<CertificateDer<'static>>,
    user: UserPeer,
    validity: Validity,
    chain_pem: String,
}

impl UserIdentity {
    /// Takes a key and the chain that a manager issued for it: the user's certificate, then those of its
    /// issuers.
    pub fn new(key: NodeKey, chain_pem: &str) -> Result<Self, UserIdentityError> {
        let chain = pem::certificates(chain_pem.as_bytes()).map_err(|_| UserIdentityError::Certificates)?;
        let [leaf, _issuer, ..] = &chain[..] else {
            return Err(UserIdentityError::Certificates);
        };
        let CertificateHolder::User(user) = CertificateHolder::from_der(leaf)? else {
            return Err(UserIdentityError::Node);
        };
        let (_, cert) = X509Certificate::from_der(leaf).map_err(|_| PeerError::Encoding)?;
        let from_ms = to_ms(cert.validity().not_before.timestamp());
        let validity = Validity { from_ms, until_ms: user.expires_ms };
        let chain_pem = swarm_model::pem::certificates(chain_pem);
        Ok(Self { key, chain, user, validity, chain_pem })
    }

    /// Reads the text that [`UserIdentity::to_pem`] wrote.
    pub fn from_pem(pem: &str) -> Result<Self, UserIdentityError> {
        Self::new(NodeKey::from_pem(pem.as_bytes())?, pem)
    }

    /// Secret: write it only to files that nobody but their owner can read.
    pub fn to_pem(&self) -> Result<Zeroizing<String>, UserIdentityError> {
        Ok(Zeroizing::new(format!("{}{}", *self.key.to_pem()?, self.chain_pem)))
    }

    pub fn user(&self) -> &UserPeer {
        &self.user
    }

    pub fn validity(&self) -> Validity {
        self.validity
    }

    pub(crate) fn roots(&self) -> &[CertificateDer<'static>] {
        self.chain.get(1..).unwrap_or_default()
    }
}

impl fmt::Debug for UserIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "UserIdentity({:?})", self.user)
    }
}
