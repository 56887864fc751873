//! Splits PEM text into its blocks, without decoding them.
//!
//! Some operators keep a certificate and its private key in one file. So before a certificate is sent to others, take it out of
//! the text with [`certificates`]; never send the text as it was given.

use alloc::string::String;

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

impl<'a> Block<'a> {
    /// The words of the body. Accepts line ends written as `\n`, as environment variables and JSON have them.
    pub fn words(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        self.body.split("\\n").flat_map(str::split_whitespace)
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
        all.push_str("-----BEGIN CERTIFICATE-----\n");
        for line in block.words() {
            all.push_str(line);
            all.push('\n');
        }
        all.push_str("-----END CERTIFICATE-----\n");
    }
    all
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
    use alloc::vec::Vec;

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
