//! Reads the root certificate's subject and public key, which clients compare with those of each node's issuer.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use x509_parser::pem::Pem;

/// The issuer's subject and public key, both as base64 of DER. `None` if the text holds no certificate.
pub fn authority_of(root_certificate: &str) -> Option<(String, String)> {
    // While the root CA is replaced, the text holds several certificates, and the newest is last.
    let pem = Pem::iter_from_buffer(root_certificate.as_bytes()).filter_map(Result::ok).last()?;
    let certificate = pem.parse_x509().ok()?;
    Some((BASE64.encode(certificate.subject().as_raw()), BASE64.encode(certificate.public_key().raw)))
}
