//! Bounds the texts that nodes report about their tasks.

use crate::is_control_character;
use alloc::string::{String, ToString};

/// The longest text that a node can record with a task.
const MAX_TEXT_BYTES: usize = 1000;

pub(crate) fn one_line(text: &str) -> String {
    let mut line = String::new();
    for c in text.chars().map(|c| if is_control_character(c) { ' ' } else { c }) {
        if line.len() + c.len_utf8() > MAX_TEXT_BYTES {
            break;
        }
        line.push(c);
    }
    line.trim().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recorded_message_is_one_short_line() {
        assert_eq!(one_line("pull failed:\n no such image\u{1b}[0m\n"), "pull failed:  no such image [0m");
        assert_eq!(one_line(&"é".repeat(800)).len(), MAX_TEXT_BYTES);
    }
}
