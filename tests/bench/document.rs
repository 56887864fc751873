//! Updates BENCHMARKS.md and docs/development/benchmarks.md in place. A page owns its sections, its prose and the order of its rows; a
//! result replaces the table row with the same name. To add a measurement, add a row with its name to a table.

use crate::report::Row;
use anyhow::{Context, Result};
use std::fs;

const SUMMARY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../BENCHMARKS.md");
const DETAILS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/development/benchmarks.md");

struct Pages {
    summary: String,
    details: String,
}

impl Pages {
    fn read() -> Result<Self> {
        let read = |path| fs::read_to_string(path).context(path);
        Ok(Self { summary: read(SUMMARY)?, details: read(DETAILS)? })
    }

    fn lines(&self) -> impl Iterator<Item = &str> {
        self.summary.lines().chain(self.details.lines())
    }
}

pub fn update_rows(rows: &[Row]) -> Result<()> {
    let old = Pages::read()?;
    for row in rows.iter().filter(|row| !old.lines().any(|line| row_name(line) == Some(row.what.as_str()))) {
        eprintln!("bench: no page has this row; add it to a table:\n{}", row.line());
    }
    let new = Pages { summary: replace_rows(&old.summary, rows), details: replace_rows(&old.details, rows) };
    fs::write(SUMMARY, new.summary).context(SUMMARY)?;
    fs::write(DETAILS, new.details).context(DETAILS)
}

/// Whether the pages' rows are from this machine and commit.
pub fn has_machine(description: &str) -> Result<bool> {
    Ok(Pages::read()?.summary.lines().any(|line| line == description))
}

pub fn update_machine(description: &str) -> Result<()> {
    let page = Pages::read()?.summary;
    fs::write(SUMMARY, replace_section(&page, "Machine", &format!("{description}\n"))?).context(SUMMARY)
}

/// The first cell of a table row.
fn row_name(line: &str) -> Option<&str> {
    line.strip_prefix("| ")?.split_once(" |").map(|(name, _)| name)
}

fn replace_rows(page: &str, rows: &[Row]) -> String {
    let replace = |line: &str| {
        let measured = rows.iter().find(|row| row_name(line) == Some(row.what.as_str()));
        measured.map_or_else(|| line.to_owned(), Row::line) + "\n"
    };
    page.lines().map(replace).collect()
}

/// Replaces the text between this heading and the next one. `body` ends with a newline.
fn replace_section(page: &str, title: &str, body: &str) -> Result<String> {
    let heading = format!("\n## {title}\n");
    let (before, rest) =
        page.split_once(&heading).with_context(|| format!("the page has no section {title:?}"))?;
    let after = rest.find("\n## ").map_or("", |at| rest.split_at(at).1);
    Ok(format!("{before}{heading}\n{body}{after}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn result_replaces_only_the_row_with_its_name() {
        let page = replace_rows("| a | 1 |\n| ab | 2 |\n", &[Row::new("a", "3")]);
        assert_eq!(page, "| a | 3 |  |  |\n| ab | 2 |\n");
    }

    #[test]
    fn checked_in_pages_have_unique_rows() {
        let pages = Pages::read().unwrap();
        let mut seen = std::collections::BTreeSet::new();
        for name in pages.lines().filter_map(row_name).filter(|name| !["Measurement", "---"].contains(name)) {
            assert!(seen.insert(name), "two rows are named {name:?}");
        }
    }
}
