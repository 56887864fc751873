//! Makes a container's output safe to show on a terminal.

use crate::plain::is_control_character;
use alloc::format;
use alloc::string::String;

const RESET: &str = "\u{1b}[0m";
/// Enough for 24-bit foreground, background and underline colors in one sequence.
const MAX_SGR_PARAMETER_BYTES: usize = 80;

/// One log line for a terminal. Colors and styles (SGR) stay, and end with the line. All other control characters except tabs are
/// escaped, and so are bytes that are not UTF-8. The result ends with its only line break, so a container cannot forge a line's prefix.
pub fn log_line_for_terminal(line: &[u8]) -> String {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    // A container with a TTY ends its lines with CR LF, or with CR CR LF if the application writes CR LF itself.
    let returns = line.iter().rev().take_while(|byte| **byte == b'\r').count();
    let line = line.get(..line.len() - returns).unwrap_or(line);
    let (mut shown, mut has_style) = (String::with_capacity(line.len() + 1), false);
    for chunk in line.utf8_chunks() {
        let mut rest = chunk.valid().chars();
        while let Some(character) = rest.next() {
            if character == '\u{1b}'
                && let Some((parameters, after)) = split_sgr(rest.as_str())
            {
                shown.extend(["\u{1b}[", parameters, "m"]);
                rest = after.chars();
                has_style = true;
            } else if character != '\t' && is_control_character(character) {
                shown.extend(character.escape_default());
            } else {
                shown.push(character);
            }
        }
        shown.extend(chunk.invalid().iter().map(|byte| format!("\\x{byte:02x}")));
    }
    if has_style {
        shown.push_str(RESET);
    }
    shown.push('\n');
    shown
}

/// Splits `[PARAMETERSm` off the beginning of a text. Returns the parameters and the rest of the text.
fn split_sgr(text: &str) -> Option<(&str, &str)> {
    let text = text.strip_prefix('[')?;
    let is_parameter = |byte: &u8| byte.is_ascii_digit() || matches!(byte, b';' | b':');
    let length = text.bytes().take(MAX_SGR_PARAMETER_BYTES).take_while(is_parameter).count();
    let (parameters, rest) = text.split_at_checked(length)?;
    Some((parameters, rest.strip_prefix('m')?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terminal_gets_colors_and_no_other_control_sequence() {
        for (line, expected) in [
            (&b"a\tb\r\n"[..], "a\tb\n"),
            (b"\x1b[1;38:5:9mred\n", "\u{1b}[1;38:5:9mred\u{1b}[0m\n"),
            (b"\x1b]0;title\x07\x1b[2J\rdb | ok", "\\u{1b}]0;title\\u{7}\\u{1b}[2J\\rdb | ok\n"),
            (b"\x1b[>4;2m\x1b[31\n", "\\u{1b}[>4;2m\\u{1b}[31\n"),
            (b"a\nb\x08\x9b2J\n", "a\\nb\\u{8}\\x9b2J\n"),
            ("\u{9b}31m\u{202e}größe\n".as_bytes(), "\\u{9b}31m\\u{202e}größe\n"),
        ] {
            assert_eq!(log_line_for_terminal(line), expected);
        }
    }
}
