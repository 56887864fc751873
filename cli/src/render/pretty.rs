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
        let widths = [self.longest_name(0), self.longest_name(1)];
        let mut text = String::new();
        for Line { depth, name, value } in &self.lines {
            let indent = "  ".repeat(*depth);
            let label = format!("{name}:");
            let label_width = widths.get(*depth).copied().unwrap_or(0) + ":".len();
            text += format!("{indent}{label:<label_width$} {value}").trim_end();
            text.push('\n');
        }
        text
    }

    /// In characters. Headings do not count.
    fn longest_name(&self, depth: usize) -> usize {
        let lines = self.lines.iter().filter(|line| line.depth == depth && !line.value.is_empty());
        lines.map(|line| line.name.chars().count()).max().unwrap_or(0)
    }
}
