//! Finds the literal `:path` in an HPACK block, and writes strings (RFC 7541, sections 5 and 6).

use httlib_huffman::DecoderSpeed;
use std::borrow::Cow;

/// Pseudo-headers come first: at most five, after at most two updates of the table's size.
const MAX_LEADING_ITEMS: usize = 7;
/// The entries of the static table that are named `:path`.
const PATH_INDEXES: [usize; 2] = [4, 5];

pub struct PathField<'b> {
    pub value: Cow<'b, [u8]>,
    /// The field enters the dynamic table.
    pub is_indexed: bool,
    /// The rest of the block from the value on, and after the value.
    pub from_value: &'b [u8],
    pub after_value: &'b [u8],
}

pub fn find_path(mut block: &[u8]) -> Option<PathField<'_>> {
    for _ in 0..MAX_LEADING_ITEMS {
        let first = *block.first()?;
        let (mask, is_literal) = match first {
            0x80.. => (0x7f, false),
            0x40.. => (0x3f, true),
            0x20.. => (0x1f, false),
            _ => (0x0f, true),
        };
        let index = take_integer(&mut block, mask)?;
        if !is_literal {
            continue;
        }
        let is_path = match index {
            0 => *take_string(&mut block)?.decode()? == *b":path",
            _ => PATH_INDEXES.contains(&index),
        };
        let from_value = block;
        let value = take_string(&mut block)?;
        if is_path {
            return Some(PathField {
                value: value.decode()?,
                is_indexed: first >= 0x40,
                from_value,
                after_value: block,
            });
        }
    }
    None
}

struct Literal<'b> {
    bytes: &'b [u8],
    is_huffman: bool,
}

impl<'b> Literal<'b> {
    fn decode(self) -> Option<Cow<'b, [u8]>> {
        if !self.is_huffman {
            return Some(self.bytes.into());
        }
        let mut decoded = Vec::with_capacity(2 * self.bytes.len());
        httlib_huffman::decode(self.bytes, &mut decoded, DecoderSpeed::FourBits).ok()?;
        Some(decoded.into())
    }
}

fn take_string<'b>(input: &mut &'b [u8]) -> Option<Literal<'b>> {
    let is_huffman = *input.first()? >= 0x80;
    let length = take_integer(input, 0x7f)?;
    Some(Literal { bytes: input.split_off(..length)?, is_huffman })
}

/// `mask` selects the integer's bits in the first byte.
fn take_integer(input: &mut &[u8], mask: u8) -> Option<usize> {
    let prefix = input.split_off_first()? & mask;
    let mut value = usize::from(prefix);
    if prefix < mask {
        return Some(value);
    }
    for shift in [0, 7, 14] {
        let byte = input.split_off_first()?;
        value += usize::from(byte & 0x7f) << shift;
        if *byte < 0x80 {
            return Some(value);
        }
    }
    None
}

pub fn encode_string(text: &[u8]) -> Vec<u8> {
    let mut encoded = vec![text.len().min(0x7f) as u8];
    if let Some(mut rest) = text.len().checked_sub(0x7f) {
        while rest >= 0x80 {
            encoded.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        encoded.push(rest as u8);
    }
    encoded.extend(text);
    encoded
}
