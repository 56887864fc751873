//! Formats aligned key-value lines.

use super::plain;
use std::collections::BTreeMap;

/// Collects lines. Empty values are left out.
#[derive(Default)]
pub struct Lines {
    lines: Vec<Line>,
}

struct Line {
    depth: usize,
    name: String,
    /// Empty for a heading.
    value: String,
}

impl Lines {
    pub fn put(&mut self, name: &str, value: impl ToString) -> &mut Self {
        self.indented(0, name, value)
    }

    pub fn indented(&mut self, depth: usize, name: &str, value: impl ToString) -> &mut Self {
        let value = plain::line(&value.to_string());
        if !value.is_empty() {
            self.lines.push(Line { depth, name: plain::line(name), value });
        }
        self
    }

    /// A heading over the lines that follow at depth 1.
    pub fn heading(&mut self, name: &str) -> &mut Self {
        self.lines.push(Line { depth: 0, name: name.to_owned(), value: String::new() });
        self
    }

    /// The heading `Labels` and a line for each label. Adds nothing if there are none.
    pub fn labels(&mut self, labels: &BTreeMap<String, String>) -> &mut Self {
        if !labels.is_empty() {
            self.heading("Labels");
        }
        for (key, value) in labels {
            let text = if value.is_empty() { "\"\"" } else { value };
            self.indented(1, key, text);
        }
        self
    }

    /// The text. Values of the same depth are aligned.
    pub fn finish(&self) -> String {
        let width = |depth: usize| {
            self.lines
                .iter()
                .filter(|line| line.depth == depth && !line.value.is_empty())
                .map(|line| line.name.chars().count())
                .max()
                .unwrap_or(0)
        };
        let widths = [width(0), width(1)];
        let line = |Line { depth, name, value }: &Line| {
            let indent = depth * 2;
            let width = widths.get(*depth).copied().unwrap_or(0) + 1;
            let text = format!("{:indent$}{:<width$} {value}", "", format!("{name}:"));
            text.trim_end().to_owned() + "\n"
        };
        self.lines.iter().map(line).collect()
    }
}
