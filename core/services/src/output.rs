//! Shortens a container's log to its last lines, for the status of a task.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use anstyle_parse::{Parser, Perform, Utf8Parser};
use swarm_model::is_control_character;

const MAX_LINES: usize = 3;
const MAX_BYTES: usize = 400;
const CUT_MARK: &str = "...";
/// The bytes at the beginning of each frame of output: four for the stream, then four for the length.
const HEADER: usize = 8;

/// The last lines of a log as the engine's API sends it, in one line. With `is_tty`, the log has no frames.
pub fn last_lines(log: &[u8], is_tty: bool) -> String {
    let text = if is_tty { log.to_vec() } else { without_frames(log) };
    let text = String::from_utf8_lossy(&text);
    let lines = text.lines().rev().map(without_control_sequences).filter(|line| !line.is_empty());
    let mut last: Vec<String> = lines.take(MAX_LINES).collect();
    last.reverse();
    let plain = last.join(" / ");
    if plain.len() <= MAX_BYTES {
        return plain;
    }
    let begin = plain.ceil_char_boundary(plain.len().saturating_sub(MAX_BYTES - CUT_MARK.len()));
    [CUT_MARK, plain.get(begin..).unwrap_or_default()].concat()
}

/// The last lines of a container, then those of its health check. Either may be empty.
pub(crate) fn with_check_output(of_container: &str, of_check: &str) -> String {
    match (of_container, of_check) {
        (only, "") | ("", only) => only.into(),
        _ => [of_container, " / health check: ", of_check].concat(),
    }
}

/// Collects the characters that a terminal would show.
struct VisibleText(String);

impl Perform for VisibleText {
    fn print(&mut self, character: char) {
        if !is_control_character(character) {
            self.0.push(character);
        }
    }

    fn execute(&mut self, byte: u8) {
        if byte.is_ascii_whitespace() {
            self.0.push(' ');
        }
    }
}

/// Each line has its own parser, so that an unterminated escape sequence cannot hide the lines after it.
fn without_control_sequences(line: &str) -> String {
    let (mut parser, mut visible) = (Parser::<Utf8Parser>::new(), VisibleText(String::new()));
    line.bytes().for_each(|byte| parser.advance(&mut visible, byte));
    visible.0.trim().to_string()
}

fn without_frames(mut log: &[u8]) -> Vec<u8> {
    let mut text = Vec::new();
    while let Some((&[_, _, _, _, a, b, c, d], rest)) = log.split_first_chunk::<HEADER>() {
        let length = u32::from_be_bytes([a, b, c, d]) as usize;
        let (piece, next) = rest.split_at(length.min(rest.len()));
        text.extend_from_slice(piece);
        log = next;
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(text: &str) -> Vec<u8> {
        let length = u32::try_from(text.len()).unwrap().to_be_bytes();
        [&[2, 0, 0, 0], &length[..], text.as_bytes()].concat()
    }

    #[test]
    fn last_log_lines_are_joined_into_one() {
        let log = ["first\n", "second\r\n", "\n", "third\n", "no \u{7}licence\n"].map(frame).concat();
        assert_eq!(last_lines(&log, false), "second / third / no licence");
        assert_eq!(last_lines(b"plain\n", true), "plain");
        assert_eq!(last_lines(&frame("cut off")[..10], false), "cu");
        assert_eq!(last_lines(&[1, 2, 3], false), "");
        let long = last_lines("\u{e4}".repeat(1_000).as_bytes(), true);
        assert!(long.len() <= MAX_BYTES && long.starts_with("...") && long.ends_with('\u{e4}'));
    }

    #[test]
    fn control_sequences_are_removed_whole() {
        let log =
            "\u{1b}]0;no end\n\u{1b}[1;31mERROR\u{1b}[0m\tno \u{1b}]0;title\u{7}lic\u{202e}ense\n\u{1b}[0m\n";
        assert_eq!(last_lines(log.as_bytes(), true), "ERROR no license");
    }
}
