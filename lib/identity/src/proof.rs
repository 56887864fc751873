//! Proves that a node still has the key of its expired certificate, so that a manager renews the certificate.
//!
//! TLS rejects an expired certificate. The node therefore connects without one, sends the old certificate
//! along with its request (`RenewExpired`), and signs the request with the old key.
//!
//! The manager that receives the request decides from its own records, without asking the other managers.
//! That gives it no new power, because it has the CA's key anyway. It is also necessary: if all managers were
//! off until their certificates expired, no manager could connect to another afterwards.
//!
//! The manager decides how long after its expiry a certificate is still accepted.

use crate::key::{KeyError, NodeKey};
use crate::node::{NodeIdentity, certificates, leads_to_root};
use crate::peer::Peer;
use ring::rand::SystemRandom;
use ring::signature::{
    ECDSA_P256_SHA256_ASN1, ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, UnparsedPublicKey,
};
use x509_parser::prelude::{FromDer, X509Certificate};

/// Prefix of the signed message, so that the signature cannot be used for anything else.
const CONTEXT: &[u8] = b"swarm: renewal of an expired certificate, by its key\0";

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProofError {
    #[error("the presented certificate is not a node certificate in PEM format")]
    Certificate,
    #[error("the presented certificate was not issued by this cluster's CA")]
    NotOurs,
    #[error("the request is not signed by the key of the presented certificate")]
    Signature,
}

impl NodeIdentity {
    /// Signs a signing request with the key of this identity.
    pub fn prove(&self, csr_der: &[u8]) -> Result<Vec<u8>, KeyError> {
        sign(&self.key, csr_der)
    }
}

fn sign(key: &NodeKey, csr_der: &[u8]) -> Result<Vec<u8>, KeyError> {
    let random = SystemRandom::new();
    let pair = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, key.pkcs8(), &random);
    let signature = pair.map_err(|_| KeyError::NotP256)?.sign(&random, &signed_message(csr_der));
    Ok(signature.map_err(|e| KeyError::Make(e.to_string()))?.as_ref().to_vec())
}

/// Returns the node that signed this request. Its certificate must lead to one of `roots_pem` but may have
/// expired.
pub fn verify_renewal_proof(
    chain_pem: &str,
    roots_pem: &str,
    csr_der: &[u8],
    proof: &[u8],
) -> Result<Peer, ProofError> {
    let chain = certificates(chain_pem, "").map_err(|_| ProofError::Certificate)?;
    let roots = certificates(roots_pem, "").map_err(|_| ProofError::NotOurs)?;
    let leaf = chain.first().ok_or(ProofError::Certificate)?;
    let (_, leaf) = X509Certificate::from_der(leaf).map_err(|_| ProofError::Certificate)?;
    if leaf.is_ca() || !leads_to_root(&leaf, &chain, &roots) {
        return Err(ProofError::NotOurs);
    }
    let peer = Peer::from_certificate(&leaf).map_err(|_| ProofError::Certificate)?;
    let key = leaf.public_key().subject_public_key.data.as_ref();
    let key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, key);
    key.verify(&signed_message(csr_der), proof).map_err(|_| ProofError::Signature)?;
    Ok(peer)
}

fn signed_message(csr_der: &[u8]) -> Vec<u8> {
    [CONTEXT, csr_der].concat()
}
