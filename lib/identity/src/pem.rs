//! Reads certificates and private keys from PEM. Other blocks, and text around the blocks, are ignored.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use rustls::pki_types::CertificateDer;
use std::borrow::Cow;
use swarm_model::pem::{Block, CERTIFICATE, blocks};
use zeroize::Zeroizing;

/// The maximum number of certificates in one text. Our own texts have up to four.
const MAX_CERTIFICATES: usize = 16;
/// Characters per line, as is usual for PEM.
const LINE_CHARS: usize = 64;
/// An error quotes at most this much of the label of a block.
const MAX_LABEL_CHARS: usize = 32;
/// These bytes in front of an EC key (RFC 5915) make it PKCS#8 (RFC 5958): version 0, and the algorithm "EC
/// on P-256".
const P256_PREFIX: &[u8] =
    b"\x02\x01\x00\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07";
const SEQUENCE: u8 = 0x30;
const OCTET_STRING: u8 = 0x04;
const BEGIN: &[u8] = b"-----BEGIN ";

/// Why a text is not the expected PEM. No variant quotes more of the text than a label, because the text may be a key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PemError {
    #[error("it is empty, expected PEM")]
    Empty,
    #[error("it is DER; convert it to PEM with `openssl {} -inform DER -in FILE -out FILE.pem`", .expected.tool())]
    Der { expected: PemKind },
    #[error("it is not PEM: it has no -----BEGIN {}----- line", .expected.label())]
    NotPem { expected: PemKind },
    #[error("a {label} in it is damaged or truncated")]
    Damaged { label: String },
    #[error("it contains a private key and no certificate; are the two files swapped?")]
    KeyAlone,
    #[error("it contains a certificate and no private key; are the two files swapped?")]
    CertificateAlone,
    #[error("it contains a public key, not a private key")]
    PublicKey,
    #[error(
        "its private key is encrypted; decrypt it with `openssl pkey -in FILE -out PLAIN`, and delete PLAIN afterwards"
    )]
    Encrypted,
    #[error("it contains no {}", .expected.label())]
    Missing { expected: PemKind },
    #[error(
        "it contains {found} certificates, expected 1; provide only the root, without the rest of the chain"
    )]
    Several { found: usize },
    #[error("it contains more than {MAX_CERTIFICATES} certificates")]
    TooMany,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PemKind {
    Certificate,
    PrivateKey,
}

impl PemKind {
    fn label(self) -> &'static str {
        match self {
            Self::Certificate => CERTIFICATE,
            Self::PrivateKey => "PRIVATE KEY",
        }
    }

    fn tool(self) -> &'static str {
        match self {
            Self::Certificate => "x509",
            Self::PrivateKey => "pkey",
        }
    }
}

/// All certificates of a text, at least one.
pub(crate) fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, PemError> {
    let text = decode_text(pem, PemKind::Certificate)?;
    let mut found = Vec::new();
    for block in blocks(&text) {
        match block {
            Ok(block) if block.label == CERTIFICATE => found.push(decode(&block)?.to_vec().into()),
            Err(truncated) if truncated.label == CERTIFICATE => return Err(damaged(truncated.label)),
            Ok(_) | Err(_) => {}
        }
        if found.len() > MAX_CERTIFICATES {
            return Err(PemError::TooMany);
        }
    }
    if found.is_empty() { Err(missing(&text, PemKind::Certificate)) } else { Ok(found) }
}

/// The only certificate of a text.
pub(crate) fn certificate(pem: &[u8]) -> Result<CertificateDer<'static>, PemError> {
    match certificates(pem)?.as_slice() {
        [certificate] => Ok(certificate.clone()),
        several => Err(PemError::Several { found: several.len() }),
    }
}

/// The only certificate of an operator's file, as PEM, without the rest of the file.
pub fn certificate_alone(file: &[u8]) -> Result<String, PemError> {
    certificate(file).map(|cert| encode(&cert))
}

/// A certificate as PEM.
pub(crate) fn encode(certificate: &[u8]) -> String {
    let digits = BASE64.encode(certificate);
    let mut pem = String::from("-----BEGIN CERTIFICATE-----\n");
    for line in digits.as_bytes().chunks(LINE_CHARS) {
        pem.extend(line.iter().map(|digit| char::from(*digit)));
        pem.push('\n');
    }
    pem + "-----END CERTIFICATE-----\n"
}

/// The first private key in a text, as PKCS#8 in DER.
pub(crate) fn private_key(pem: &[u8]) -> Result<Zeroizing<Vec<u8>>, PemError> {
    let text = Zeroizing::new(decode_text(pem, PemKind::PrivateKey)?.into_owned());
    for block in blocks(&text) {
        match block {
            Ok(block) if is_encrypted(&block) => return Err(PemError::Encrypted),
            // Keys with another algorithm are rejected later, with a better error.
            Ok(block) if matches!(block.label, "PRIVATE KEY" | "RSA PRIVATE KEY") => return decode(&block),
            Ok(block) if block.label == "EC PRIVATE KEY" => return Ok(sec1_to_pkcs8(&decode(&block)?)),
            Err(truncated) if truncated.label.ends_with("PRIVATE KEY") => {
                return Err(damaged(truncated.label));
            }
            Ok(_) | Err(_) => {}
        }
    }
    Err(missing(&text, PemKind::PrivateKey))
}

fn decode_text(pem: &[u8], expected: PemKind) -> Result<Cow<'_, str>, PemError> {
    match swarm_model::text::decode(pem) {
        Ok(text) if text.trim().is_empty() => Err(PemError::Empty),
        Ok(text) => Ok(text),
        // Comments next to the blocks, such as the name that `openssl pkcs12` prints, may have any encoding.
        Err(_) if pem.windows(BEGIN.len()).any(|part| part == BEGIN) => Ok(String::from_utf8_lossy(pem)),
        // DER certificates and keys begin with this tag.
        Err(_) if pem.first() == Some(&SEQUENCE) => Err(PemError::Der { expected }),
        Err(_) => Err(PemError::NotPem { expected }),
    }
}

/// Recognizes the formats of `openssl pkcs8` and `openssl ec`.
fn is_encrypted(block: &Block<'_>) -> bool {
    block.label == "ENCRYPTED PRIVATE KEY"
        || (block.label.ends_with("PRIVATE KEY") && block.words().any(|word| word.starts_with("Proc-Type:")))
}

fn decode(block: &Block<'_>) -> Result<Zeroizing<Vec<u8>>, PemError> {
    // All memory is reserved at once, because a growing vector leaves parts of the key in freed memory.
    let mut digits = Zeroizing::new(Vec::with_capacity(block.body.len()));
    digits.extend(block.words().flat_map(str::bytes));
    BASE64.decode(&*digits).map(Zeroizing::new).map_err(|_| damaged(block.label))
}

fn damaged(label: &str) -> PemError {
    PemError::Damaged { label: label.chars().take(MAX_LABEL_CHARS).collect() }
}

/// The error for a text without a block of the expected kind.
fn missing(text: &str, expected: PemKind) -> PemError {
    let labels: Vec<&str> = blocks(text)
        .map(|block| block.map_or_else(|truncated| truncated.label, |block| block.label))
        .collect();
    let has = |end: &str| labels.iter().any(|label| label.ends_with(end));
    match expected {
        _ if labels.is_empty() => PemError::NotPem { expected },
        PemKind::Certificate if has("PRIVATE KEY") => PemError::KeyAlone,
        PemKind::PrivateKey if has("PUBLIC KEY") => PemError::PublicKey,
        PemKind::PrivateKey if has(CERTIFICATE) => PemError::CertificateAlone,
        PemKind::Certificate | PemKind::PrivateKey => PemError::Missing { expected },
    }
}

/// Converts an EC key (SEC 1, RFC 5915) to PKCS#8. A key on another curve is rejected later.
fn sec1_to_pkcs8(sec1: &[u8]) -> Zeroizing<Vec<u8>> {
    let key = der_element(OCTET_STRING, &[sec1]);
    der_element(SEQUENCE, &[P256_PREFIX, &key])
}

fn der_element(tag: u8, parts: &[&[u8]]) -> Zeroizing<Vec<u8>> {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    let mut der = Zeroizing::new(Vec::with_capacity(length + 4));
    der.push(tag);
    // DER writes a length below 128 as one byte. A longer one follows 0x81 (one byte) or 0x82 (two bytes).
    // No key is longer than 65,535 bytes. For a longer input the length is wrong, and parsing fails later.
    match u16::try_from(length).unwrap_or(u16::MAX).to_be_bytes() {
        [0, low @ 0..0x80] => der.push(low),
        [0, low] => der.extend([0x81, low]),
        [high, low] => der.extend([0x82, high, low]),
    }
    parts.iter().for_each(|part| der.extend_from_slice(part));
    der
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::{KeyError, NodeKey};
    use proptest::prelude::*;

    const CERT: &str = "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n";
    const PUBLIC: &str = "-----BEGIN PUBLIC KEY-----\nMIIB\n-----END PUBLIC KEY-----\n";
    /// As `openssl pkcs8 -topk8` and `openssl ec -aes256` write them.
    const ENCRYPTED: [&str; 2] = [
        "-----BEGIN ENCRYPTED PRIVATE KEY-----\nMIIB\n-----END ENCRYPTED PRIVATE KEY-----\n",
        "-----BEGIN EC PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-256-CBC,00\n\nMIIB\n-----END EC PRIVATE KEY-----\n",
    ];

    fn refused(pem: &str) -> PemError {
        private_key(pem.as_bytes()).map(drop).unwrap_err()
    }

    fn pem_of(label: &str, der: &[u8]) -> String {
        format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", BASE64.encode(der))
    }

    #[test]
    fn ec_key_is_read_from_each_pem_format() {
        let key = NodeKey::generate().unwrap();
        // Skips the headers of the outer sequence and of the string with the key.
        let bare = &key.pkcs8()[3 + P256_PREFIX.len() + 2..];
        let (secret, public) = bare[2..].split_at(37);
        let with_curve =
            der_element(SEQUENCE, &[secret, b"\xa0\x0a\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07", public]);
        for sec1 in [bare, &with_curve] {
            let pem = pem_of("EC PRIVATE KEY", sec1);
            for file in [pem.clone(), format!("\u{feff}Bag Attributes\r\n{}", pem.replace('\n', "\r\n"))] {
                let read = NodeKey::from_pem(file.as_bytes()).unwrap();
                assert_eq!(read.public_key(), key.public_key());
                let written = read.to_pem().unwrap();
                assert!(written.starts_with("-----BEGIN PRIVATE KEY-----"));
                assert_eq!(NodeKey::from_pem(written.as_bytes()).unwrap().public_key(), key.public_key());
            }
        }
    }

    #[test]
    fn each_wrong_pem_file_has_its_own_error() {
        let key = NodeKey::generate().unwrap().to_pem().unwrap();
        assert_eq!(ENCRYPTED.map(refused), [PemError::Encrypted, PemError::Encrypted]);
        assert_eq!(refused(PUBLIC), PemError::PublicKey);
        assert_eq!(refused(CERT), PemError::CertificateAlone);
        assert_eq!(refused("\u{feff} \n"), PemError::Empty);
        assert!(matches!(refused("a key"), PemError::NotPem { .. }));
        assert!(matches!(refused(key.get(..100).unwrap()), PemError::Damaged { .. }));
        assert!(matches!(refused(&key.replace("MIG", "M!G")), PemError::Damaged { .. }));

        let certificate = |file: &[u8]| certificate_alone(file).unwrap_err();
        assert_eq!(certificate(key.as_bytes()), PemError::KeyAlone);
        assert_eq!(certificate(CERT.repeat(2).as_bytes()), PemError::Several { found: 2 });
        assert_eq!(certificate(CERT.repeat(99).as_bytes()), PemError::TooMany);
        let der = certificate(&[SEQUENCE, 0x82, 0x01, 0x00]);
        assert!(der.to_string().contains("openssl x509 -inform DER"), "{der}");
        assert_eq!(certificate_alone(format!("{}{CERT}{PUBLIC}", *key).as_bytes()).as_deref(), Ok(CERT));
    }

    #[test]
    fn utf16_and_latin1_files_are_read() {
        let key = NodeKey::generate().unwrap();
        let pem = key.to_pem().unwrap();
        // As `openssl … > key.pem` writes it in PowerShell.
        let utf16: Vec<u8> = pem.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let named = [b"friendlyName: J\xf6rg\n", pem.as_bytes()].concat();
        for file in [[b"\xff\xfe", utf16.as_slice()].concat(), named] {
            assert_eq!(NodeKey::from_pem(&file).unwrap().public_key(), key.public_key());
        }
    }

    #[test]
    fn key_that_is_not_p256_is_rejected() {
        for (label, der) in
            [("EC PRIVATE KEY", vec![SEQUENCE, 0x03, 0x02, 0x01, 0x01]), ("PRIVATE KEY", vec![SEQUENCE, 0])]
        {
            assert_eq!(NodeKey::from_pem(pem_of(label, &der).as_bytes()).unwrap_err(), KeyError::NotP256);
        }
        // An RSA key, as `openssl genrsa -traditional` writes it.
        let rsa = NodeKey::from_pem(pem_of("RSA PRIVATE KEY", &[SEQUENCE, 0]).as_bytes()).unwrap_err();
        assert_eq!(rsa, KeyError::NotP256);
    }

    const PIECES: [&str; 9] = [
        "-----BEGIN CERTIFICATE-----",
        "-----END CERTIFICATE-----",
        "-----BEGIN PRIVATE KEY-----",
        "-----END PRIVATE KEY-----",
        "-----BEGIN ",
        "-----",
        "\n",
        "MIIB",
        "\u{feff} text",
    ];

    proptest! {
        /// Texts are cut at random places, and blocks may be nested.
        #[test]
        fn extracted_certificates_contain_no_private_key(pieces in proptest::collection::vec(proptest::sample::select(&PIECES), 0..24)) {
            let text = pieces.concat();
            let alone = swarm_model::pem::certificates(&text);
            prop_assert!(!swarm_model::pem::has_private_key(&alone) && !alone.contains("KEY"), "{alone}");
            prop_assert_eq!(swarm_model::pem::certificates(&alone), alone);
            let _ = (certificates(text.as_bytes()), private_key(text.as_bytes()));
        }
    }
}
