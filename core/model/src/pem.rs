//! Splits PEM text into its blocks, without decoding them.
//!
//! Some operators keep a certificate and its private key in one file. So before a certificate is sent to others, take it out of
//! the text with [`certificates`]; never send the text as it was given.

use crate::KeyText;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

pub const CERTIFICATE: &str = "CERTIFICATE";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Block<'a> {
    /// The words after `BEGIN`, such as `CERTIFICATE`.
    pub label: &'a str,
    /// The text between the two boundary lines.
    pub body: &'a str,
}

/// A block without its `END` line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnterminatedBlock<'a> {
    pub label: &'a str,
}

/// The two parts of a site's certificate, each as PEM that a strict parser accepts.
pub struct ChainAndKey {
    pub chain: String,
    pub key: KeyText,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChainError {
    DamagedBlock,
    NoCertificate,
    NoKey,
    SeveralKeys,
    EncryptedKey,
}

impl fmt::Display for ChainError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::DamagedBlock => "a PEM block is incomplete or is not base64",
            Self::NoCertificate => "it contains no PEM certificate",
            Self::NoKey => "it contains no private key",
            Self::SeveralKeys => "it contains more than one private key",
            Self::EncryptedKey => "the private key is encrypted",
        })
    }
}

impl<'a> Block<'a> {
    /// The words of the body. Accepts line ends written as `\n`, as environment variables and JSON have them.
    pub fn words(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        self.body.split("\\n").flat_map(str::split_whitespace)
    }

    fn write_to(&self, text: &mut String) {
        text.extend(["-----BEGIN ", self.label, "-----\n"]);
        text.extend(self.words().flat_map(|line| [line, "\n"]));
        text.extend(["-----END ", self.label, "-----\n"]);
    }
}

/// The blocks in order. Other text around them is ignored, and so is a missing line end between two blocks.
pub fn blocks(pem: &str) -> impl Iterator<Item = Result<Block<'_>, UnterminatedBlock<'_>>> {
    let mut rest = pem;
    core::iter::from_fn(move || {
        let (_, begun) = rest.split_once("-----BEGIN ")?;
        let (label, after) = begun.split_once("-----").unwrap_or((begun, ""));
        match split_body(after, label) {
            Some((body, tail)) => {
                rest = tail;
                Some(Ok(Block { label, body }))
            }
            None => {
                // Continue right after the `BEGIN` line: the next block may begin before this one has ended.
                rest = after;
                Some(Err(UnterminatedBlock { label }))
            }
        }
    })
}

/// Splits the text after a `BEGIN` line into the block's body and the text after its `END` line. `None` if the next
/// boundary is not the `END` line with this label.
fn split_body<'a>(text: &'a str, label: &str) -> Option<(&'a str, &'a str)> {
    // Neither base64 nor the headers of an encrypted key contain five dashes.
    let (body, boundary) = text.split_once("-----")?;
    let tail = boundary.strip_prefix("END ")?.strip_prefix(label)?.strip_prefix("-----")?;
    Some((body, tail))
}

/// Only the certificates of a PEM text.
pub fn certificates(pem: &str) -> String {
    let mut all = String::new();
    for block in blocks(pem).flatten().filter(|block| block.label == CERTIFICATE) {
        block.write_to(&mut all);
    }
    all
}

/// Managers and proxies both read a site's certificate with this, so that they agree. The key may come before or after the chain.
pub fn chain_and_key(pem: &str) -> Result<ChainAndKey, ChainError> {
    let mut keys: Vec<Block<'_>> =
        blocks(pem).collect::<Result<_, _>>().map_err(|_| ChainError::DamagedBlock)?;
    keys.retain(|block| block.label.ends_with("PRIVATE KEY"));
    let chain = certificates(pem);
    match keys.as_slice() {
        _ if chain.is_empty() => Err(ChainError::NoCertificate),
        [] => Err(ChainError::NoKey),
        [only] if only.label.starts_with("ENCRYPTED") || only.body.contains("Proc-Type:") => {
            Err(ChainError::EncryptedKey)
        }
        [only] => {
            // The text never grows, so no copy of the key is left behind.
            let mut key = KeyText(String::with_capacity(2 * pem.len()));
            only.write_to(&mut key.0);
            Ok(ChainAndKey { chain, key })
        }
        _ => Err(ChainError::SeveralKeys),
    }
}

/// True if a PEM text contains a private key, or the beginning of one.
pub fn has_private_key(pem: &str) -> bool {
    let mut labels = blocks(pem).map(|block| match block {
        Ok(block) => block.label,
        Err(unterminated) => unterminated.label,
    });
    labels.any(|label| label.ends_with("PRIVATE KEY"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::format;

    const CERT: &str = "-----BEGIN CERTIFICATE-----\nMIIB\nAAE=\n-----END CERTIFICATE-----\n";
    const KEY: &str = "-----BEGIN PRIVATE KEY-----\nMIG2\n-----END PRIVATE KEY-----\n";

    #[test]
    fn a_key_beside_a_certificate_is_left_out() {
        for both in [format!("{CERT}{KEY}"), format!("{KEY}{CERT}"), format!("{}{KEY}", CERT.trim_end())] {
            assert_eq!(certificates(&both), CERT);
            assert!(has_private_key(&both));
        }
        assert_eq!(certificates(KEY), "");
        assert!(!has_private_key(CERT));
    }

    #[test]
    fn line_ends_blanks_and_other_text_are_ignored() {
        let indented = CERT.replace('\n', "\n\n    ");
        for same in [
            format!("\u{feff}{CERT}"),
            CERT.replace('\n', "\r\n"),
            CERT.replace('\n', "\\n"),
            CERT.replace('\n', " "),
            indented,
            format!("subject=CN\n{CERT}bye"),
        ] {
            assert_eq!(certificates(&same), CERT);
        }
        assert_eq!(certificates(&format!("{CERT}{CERT}")), format!("{CERT}{CERT}"));
    }

    #[test]
    fn an_unterminated_block_does_not_affect_the_next() {
        let cut = "-----BEGIN CERTIFICATE-----\nMIIB\n";
        let found: Vec<_> = blocks(cut).collect();
        assert_eq!(found, [Err(UnterminatedBlock { label: CERTIFICATE })]);
        assert_eq!(certificates(&format!("{cut}{KEY}{CERT}")), CERT);
        assert_eq!(certificates(&format!("{cut}{KEY}-----END CERTIFICATE-----\n")), "");
        assert!(has_private_key("-----BEGIN EC PRIVATE KEY"));
    }
}
