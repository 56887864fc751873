//! Percent-encodes the printable bytes that `http::Uri` rejects, and those that are not UTF-8.

/// Takes one target, in any number of pieces.
#[derive(Debug, Default)]
pub struct Escaper {
    is_in_query: bool,
}

impl Escaper {
    /// `None` if the piece can stay as it is.
    pub fn escape(&mut self, piece: &[u8]) -> Option<Vec<u8>> {
        if !piece.iter().any(|byte| matches!(byte, b'"' | b'<' | b'>' | b'`' | 0x80..)) {
            self.is_in_query |= piece.contains(&b'?');
            return None;
        }
        let mut escaped = Vec::new();
        for chunk in piece.utf8_chunks() {
            for byte in chunk.valid().bytes() {
                self.is_in_query |= byte == b'?';
                match (byte, self.is_in_query) {
                    (b'<' | b'>', _) | (b'"', true) | (b'`', false) => escaped.extend(encode(&byte)),
                    _ => escaped.push(byte),
                }
            }
            escaped.extend(chunk.invalid().iter().flat_map(encode));
        }
        (escaped != piece).then_some(escaped)
    }
}

fn encode(byte: &u8) -> [u8; 3] {
    let digit = |value: u8| if value < 10 { b'0' + value } else { b'A' + value - 10 };
    [b'%', digit(byte >> 4), digit(byte & 0xf)]
}
