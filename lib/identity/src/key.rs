//! ECDSA P-256 private keys, which are wiped from memory when dropped.
//!
//! Only our own copies are wiped. ring does not wipe its parsed form of a key.

use crate::pem::{self, PemError};
use rcgen::{CertificateParams, KeyPair, PKCS_ECDSA_P256_SHA256, PublicKeyData};
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use std::fmt;
use zeroize::Zeroizing;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    #[error(transparent)]
    Pem(#[from] PemError),
    #[error("the private key is not an ECDSA P-256 key")]
    NotP256,
    #[error("could not generate a private key: {0}")]
    Make(String),
}

/// The private key of a node, a user or a root CA. A node's key never leaves the node.
pub struct NodeKey {
    pkcs8: Zeroizing<Vec<u8>>,
}

/// Makes a key and a signing request (PKCS#10, DER) for it. The request has no subject, because the CA
/// ignores it.
pub fn new_key_and_csr() -> Result<(NodeKey, Vec<u8>), KeyError> {
    let key = NodeKey::generate()?;
    let csr = key.csr()?;
    Ok((key, csr))
}

impl NodeKey {
    pub fn generate() -> Result<Self, KeyError> {
        let pair = Zeroizing::new(KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(key_error)?);
        Ok(Self { pkcs8: Zeroizing::new(pair.serialize_der()) })
    }

    /// A signing request (PKCS#10, DER) for this key.
    pub fn csr(&self) -> Result<Vec<u8>, KeyError> {
        let mut params = CertificateParams::default();
        params.distinguished_name = rcgen::DistinguishedName::new();
        let request = params.serialize_request(&*self.pair()?).map_err(key_error)?;
        Ok(request.der().to_vec())
    }

    /// The first private key in a PEM text: PKCS#8, as [`NodeKey::to_pem`] writes it, or `EC PRIVATE KEY`.
    pub fn from_pem(pem: &[u8]) -> Result<Self, KeyError> {
        let key = Self { pkcs8: pem::private_key(pem)? };
        key.pair()?;
        Ok(key)
    }

    /// PEM (PKCS#8). Secret: write it only to files that nobody but their owner can read.
    pub fn to_pem(&self) -> Result<Zeroizing<String>, KeyError> {
        Ok(Zeroizing::new(self.pair()?.serialize_pem()))
    }

    /// The public key as an uncompressed point, which is its form in certificates.
    pub(crate) fn public_key(&self) -> Result<Vec<u8>, KeyError> {
        Ok(self.pair()?.der_bytes().to_vec())
    }

    pub(crate) fn pair(&self) -> Result<Zeroizing<KeyPair>, KeyError> {
        let der = PrivatePkcs8KeyDer::from(self.pkcs8.as_slice());
        let pair = KeyPair::from_pkcs8_der_and_sign_algo(&der, &PKCS_ECDSA_P256_SHA256);
        pair.map(Zeroizing::new).map_err(|_| KeyError::NotP256)
    }

    pub(crate) fn pkcs8(&self) -> &[u8] {
        &self.pkcs8
    }

    /// A copy of the key, for an identity of the same node with other roots.
    pub(crate) fn duplicate(&self) -> Self {
        Self { pkcs8: self.pkcs8.clone() }
    }

    /// The key in the type that rustls needs. rustls keeps its own copy.
    pub(crate) fn for_tls(&self) -> PrivateKeyDer<'static> {
        PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(self.pkcs8.to_vec()))
    }
}

impl fmt::Debug for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NodeKey(…)")
    }
}

fn key_error(error: rcgen::Error) -> KeyError {
    KeyError::Make(error.to_string())
}
