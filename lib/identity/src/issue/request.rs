//! Reads signing requests. Only their public key is used.

use super::CaError;
use rcgen::{PKCS_ECDSA_P256_SHA256, PublicKeyData, SubjectPublicKeyInfo};
use ring::digest;
use x509_parser::prelude::{FromDer, X509CertificationRequest};

/// A request for a P-256 key has about 200 bytes.
const MAX_BYTES: usize = 4_096;
/// Prefix of the hashed message, so that no digest made for another purpose can be equal.
const CONTEXT: &[u8] = b"swarm: a request and the key it is for\0";

/// Hashes `what` together with the public key of a signing request. Used for request IDs, so that only the
/// holder of the key can repeat a request.
pub fn hash_with_request_key(what: &str, csr_der: &[u8]) -> Result<[u8; 16], CaError> {
    let key = public_key(csr_der)?;
    let mut context = digest::Context::new(&digest::SHA256);
    [CONTEXT, what.as_bytes(), b"\0", key.der_bytes()].into_iter().for_each(|part| context.update(part));
    // The hash is the first half of the digest.
    let mut hash = [0; 16];
    hash.iter_mut().zip(context.finish().as_ref()).for_each(|(to, from)| *to = *from);
    Ok(hash)
}

/// Returns the key of a request after checking the request's signature. Subject, names and extensions are
/// ignored.
pub(super) fn public_key(csr_der: &[u8]) -> Result<SubjectPublicKeyInfo, CaError> {
    if csr_der.len() > MAX_BYTES {
        return Err(CaError::RequestTooLarge { bytes: csr_der.len(), most: MAX_BYTES });
    }
    let (rest, request) =
        X509CertificationRequest::from_der(csr_der).map_err(|_| CaError::RequestEncoding)?;
    if !rest.is_empty() {
        return Err(CaError::RequestEncoding);
    }
    let spki = request.certification_request_info.subject_pki.raw;
    let key = SubjectPublicKeyInfo::from_der(spki).map_err(|_| CaError::RequestKey)?;
    if key.algorithm() != &PKCS_ECDSA_P256_SHA256 {
        return Err(CaError::RequestKey);
    }
    request.verify_signature().map_err(|_| CaError::RequestSignature)?;
    Ok(key)
}
