//! Finds the values of an env file that span several lines. Read line by line, a key would be cut, and its other lines would become the
//! names of variables, which plans and viewers show.

use crate::dotenv::EnvFile;
use std::collections::BTreeMap;

/// Tools wrap Base64 at 64 to 76 columns.
const MIN_WRAPPED_COLUMNS: usize = 60;

pub struct Span {
    last_line: usize,
    /// If not, it is PEM or wrapped Base64, of which every format reads only the first line.
    pub is_quoted: bool,
    /// The variables that Docker's client takes from the lines after the first, as `NAME=VALUE`.
    pub stray_variables: Vec<String>,
}

/// By first line.
pub struct Spans(BTreeMap<usize, Span>);

impl Spans {
    pub fn find(file: &EnvFile) -> Self {
        let lines = Vec::from_iter(file.text.lines());
        let closing_lines: BTreeMap<usize, usize> =
            file.statements.iter().filter_map(|one| Some((one.line, one.closing_line?))).collect();
        let mut spans = BTreeMap::new();
        let mut line = 1;
        while let Some(remaining @ [first, later @ ..]) = lines.get(line - 1..) {
            let closing_line = closing_lines.get(&line);
            let count = match closing_line {
                Some(closing_line) => closing_line - line,
                None if first.trim_start().starts_with('#') || !first.contains(['=', ':']) => 0,
                None if first.contains("-----BEGIN") && !first.contains("-----END") => {
                    later.iter().take_while(|text| is_part_of_pem(text)).count()
                }
                None => remaining.iter().zip(later).take_while(|(one, next)| is_wrapped(one, next)).count(),
            };
            if count > 0 {
                let assignments = later.iter().take(count).filter(|text| text.contains('='));
                let stray_variables = assignments.map(|text| text.trim_start().to_owned()).collect();
                let is_quoted = closing_line.is_some();
                spans.insert(line, Span { last_line: line + count, is_quoted, stray_variables });
            }
            line += count + 1;
        }
        Self(spans)
    }

    pub fn starting_at(&self, line: usize) -> Option<&Span> {
        self.0.get(&line)
    }

    /// True if the line continues the value of an earlier one.
    pub fn continues(&self, line: usize) -> bool {
        self.0.range(..line).next_back().is_some_and(|(_, span)| line <= span.last_line)
    }
}

fn is_base64(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || b"+/".contains(byte)
}

fn is_part_of_pem(line: &str) -> bool {
    let digits = line.trim().trim_end_matches(['"', '\'']).trim_end_matches('=');
    digits.starts_with("-----") || (!digits.is_empty() && digits.as_bytes().iter().all(is_base64))
}

/// True if `line` ends with a full line of Base64, and `next` has only more of it.
fn is_wrapped(line: &str, next: &str) -> bool {
    let padded = next.trim().trim_end_matches(['"', '\'']);
    let digits = padded.trim_end_matches('=');
    line.trim_end().bytes().rev().take_while(is_base64).count() >= MIN_WRAPPED_COLUMNS
        && digits.as_bytes().iter().all(is_base64)
        && (padded.len().is_multiple_of(4) || padded.len() >= MIN_WRAPPED_COLUMNS)
        // Unlike `PORT` or `foo=`.
        && (padded.ends_with("==") || (digits.contains(char::is_lowercase) && digits.contains(char::is_uppercase)))
}
