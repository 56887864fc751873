//! Reads a certificate chain with its key from PEM, and checks that a TLS server can use them.

use crate::error::one_line;
use base64::prelude::{BASE64_STANDARD, Engine};
use rustls::pki_types::pem::{Error as DecodeError, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use swarm_model::pem::{self, ChainError};
use swarm_model::{MAX_CERTIFICATE_BYTES, SiteName};
use x509_parser::prelude::{GeneralName, X509Certificate};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateInfo {
    /// The DNS names among the subject alternative names. Clients ignore the common name.
    pub names: Vec<SiteName>,
    pub issuer: String,
    pub not_before_ms: u64,
    pub not_after_ms: u64,
}

impl CertificateInfo {
    pub fn covers(&self, host: &SiteName) -> bool {
        self.names.iter().any(|name| name.matches(host.as_str()))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PemError {
    #[error("it is larger than {} KiB", MAX_CERTIFICATE_BYTES / 1024)]
    TooLarge,
    #[error("{0}")]
    Blocks(ChainError),
    #[error("a certificate is not valid X.509 version 3")]
    InvalidCertificate,
    #[error("the private key is not RSA with 2048 to 4096 bits, ECDSA with P-256 or P-384, or Ed25519")]
    UnusableKey,
    #[error("the private key does not match the first certificate")]
    KeyMismatch,
    #[error("the private key belongs to a later certificate of the chain; put the leaf first")]
    LeafNotFirst,
}

/// Describes the first certificate. The key may come before or after the chain.
pub fn read_certificate(pem: &[u8]) -> Result<CertificateInfo, PemError> {
    if pem.len() > MAX_CERTIFICATE_BYTES {
        return Err(PemError::TooLarge);
    }
    let parts = pem::chain_and_key(&String::from_utf8_lossy(pem)).map_err(PemError::Blocks)?;
    let chain: Vec<CertificateDer<'static>> = CertificateDer::pem_slice_iter(parts.chain.as_bytes())
        .collect::<Result<_, _>>()
        .map_err(undecodable)?;
    let parsed: Vec<X509Certificate> = chain.iter().map(|der| parse(der)).collect::<Result<_, _>>()?;
    let info = describe(parsed.first().ok_or(PemError::InvalidCertificate)?);
    let key = PrivateKeyDer::from_pem_slice(parts.key.0.as_bytes()).map_err(undecodable)?;
    let key = rustls::crypto::ring::sign::any_supported_type(&key).map_err(|_| PemError::UnusableKey)?;
    let mut pairings = chain.iter().map(|der| CertifiedKey::new(vec![der.clone()], key.clone()).keys_match());
    match pairings.next() {
        Some(Ok(())) => Ok(info),
        _ if pairings.any(|later| later.is_ok()) => Err(PemError::LeafNotFirst),
        Some(Err(rustls::Error::InconsistentKeys(_))) => Err(PemError::KeyMismatch),
        _ => Err(PemError::InvalidCertificate),
    }
}

/// The first certificate.
pub fn leaf(text: &str) -> Option<CertificateDer<'static>> {
    let block = pem::blocks(text).flatten().find(|block| block.label == pem::CERTIFICATE)?;
    BASE64_STANDARD.decode(block.words().collect::<String>()).ok().map(Into::into)
}

/// A time before 1970 becomes 0.
pub fn to_ms(unix_seconds: i64) -> u64 {
    u64::try_from(unix_seconds).unwrap_or(0).saturating_mul(1_000)
}

fn undecodable(error: DecodeError) -> PemError {
    match error {
        // The parser skips a key with a label that it does not know.
        DecodeError::NoItemsFound => PemError::UnusableKey,
        _ => PemError::Blocks(ChainError::DamagedBlock),
    }
}

fn parse(der: &[u8]) -> Result<X509Certificate<'_>, PemError> {
    x509_parser::parse_x509_certificate(der)
        .map(|(_, parsed)| parsed)
        .map_err(|_| PemError::InvalidCertificate)
}

fn describe(certificate: &X509Certificate) -> CertificateInfo {
    let extension = certificate.subject_alternative_name().ok().flatten();
    let names = extension.iter().flat_map(|extension| &extension.value.general_names);
    let issuer = certificate.issuer();
    let issuer = issuer.iter_organization().chain(issuer.iter_common_name());
    let issuer: Vec<&str> = issuer.filter_map(|part| part.as_str().ok()).collect();
    CertificateInfo {
        names: names.filter_map(site_name).collect(),
        issuer: one_line(&issuer.join(" ")),
        not_before_ms: to_ms(certificate.validity().not_before.timestamp()),
        not_after_ms: to_ms(certificate.validity().not_after.timestamp()),
    }
}

fn site_name(name: &GeneralName) -> Option<SiteName> {
    match name {
        GeneralName::DNSName(name) => name.parse().ok(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn certificate_and_key() -> (String, String) {
        let made = rcgen::generate_simple_self_signed(["a.test".into(), "*.b.test".into()]).unwrap();
        (made.cert.pem(), made.signing_key.serialize_pem())
    }

    #[test]
    fn key_first_with_bom_and_crlf_is_read_and_covers_its_names() {
        let (certificate, key) = certificate_and_key();
        let info =
            read_certificate(format!("\u{feff}{key}{certificate}").replace('\n', "\r\n").as_bytes()).unwrap();
        let hosts = ["a.test", "x.b.test", "*.b.test", "*.a.test", "b.test", "x.y.b.test"];
        assert_eq!(
            hosts.map(|host| info.covers(&host.parse().unwrap())),
            [true, true, true, false, false, false]
        );
    }

    #[test]
    fn unusable_pem_is_rejected_with_its_cause() {
        let ((certificate, key), (other, other_key)) = (certificate_and_key(), certificate_and_key());
        for (text, error) in [
            (key.clone(), PemError::Blocks(ChainError::NoCertificate)),
            (certificate.clone(), PemError::Blocks(ChainError::NoKey)),
            (format!("{other}{key}"), PemError::KeyMismatch),
            (format!("{other}{certificate}{key}"), PemError::LeafNotFirst),
            (format!("{certificate}{key}{other_key}"), PemError::Blocks(ChainError::SeveralKeys)),
            (
                certificate.clone() + &key.replace("PRIVATE", "ENCRYPTED PRIVATE"),
                PemError::Blocks(ChainError::EncryptedKey),
            ),
            (certificate.clone() + &other.replace("CERTIFICATE", "PRIVATE KEY"), PemError::UnusableKey),
            (
                format!("{certificate}{key}-----BEGIN CERTIFICATE-----\n"),
                PemError::Blocks(ChainError::DamagedBlock),
            ),
            (certificate.repeat(100) + &key, PemError::TooLarge),
        ] {
            assert_eq!(read_certificate(text.as_bytes()), Err(error));
        }
    }
}
