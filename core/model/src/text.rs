//! Decodes text files as editors and other programs save them: UTF-8 or UTF-16, with or without a byte-order mark.

use alloc::borrow::Cow;
use alloc::string::String;

const BYTE_ORDER_MARK: char = '\u{feff}';

/// The bytes are not valid text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TextDecodeError {
    /// The number of the line with the first invalid byte, counted from 1.
    #[error("line {0} is not UTF-8; save the file as UTF-8")]
    Line(usize),
    #[error("it contains invalid UTF-16; save the file as UTF-8")]
    Utf16,
}

/// Decodes UTF-8, or UTF-16 as Windows writes it. Removes the byte-order mark.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, TextDecodeError> {
    match bytes {
        [0xff, 0xfe, text @ ..] => utf16(text, u16::from_le_bytes).map(Cow::Owned),
        [0xfe, 0xff, text @ ..] => utf16(text, u16::from_be_bytes).map(Cow::Owned),
        // UTF-16 without a byte-order mark. The files we read begin with an ASCII character and have no NUL in UTF-8.
        [1..=0xff, 0, ..] => utf16(bytes, u16::from_le_bytes).map(Cow::Owned),
        [0, 1..=0xff, ..] => utf16(bytes, u16::from_be_bytes).map(Cow::Owned),
        _ => utf8(bytes).map(Cow::Borrowed),
    }
}

fn utf8(bytes: &[u8]) -> Result<&str, TextDecodeError> {
    match core::str::from_utf8(bytes) {
        Ok(text) => Ok(text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text)),
        Err(error) => {
            let before = bytes.iter().take(error.valid_up_to());
            Err(TextDecodeError::Line(1 + before.filter(|byte| **byte == b'\n').count()))
        }
    }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, TextDecodeError> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    if !rest.is_empty() {
        return Err(TextDecodeError::Utf16);
    }
    // Reserve everything at once: the text may be a private key, and a string that grows leaves copies in freed memory.
    let mut text = String::with_capacity(pairs.len().saturating_mul(3));
    for character in char::decode_utf16(pairs.iter().map(|pair| unit(*pair))) {
        text.push(character.map_err(|_| TextDecodeError::Utf16)?);
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;

    #[test]
    fn each_encoding_gives_the_same_text() {
        const TEXT: &str = "a = \"Köln\"\r\n";
        let little: Vec<u8> = TEXT.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = TEXT.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [
            TEXT.as_bytes().to_vec(),
            [b"\xef\xbb\xbf", TEXT.as_bytes()].concat(),
            [b"\xff\xfe", little.as_slice()].concat(),
            [b"\xfe\xff", big.as_slice()].concat(),
            little,
            big,
        ] {
            assert_eq!(decode(&bytes).as_deref(), Ok(TEXT), "{bytes:?}");
        }
        assert_eq!(decode(b"").as_deref(), Ok(""));
    }

    #[test]
    fn invalid_text_is_rejected_with_its_line() {
        assert_eq!(decode(b"a\r\nb\nK\xf6ln"), Err(TextDecodeError::Line(3)));
        assert_eq!(decode(b"\xff\xfea\0b"), Err(TextDecodeError::Utf16));
        assert_eq!(decode(b"\xff\xfe\x00\xd8"), Err(TextDecodeError::Utf16));
    }
}
