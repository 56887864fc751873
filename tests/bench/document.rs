//! Updates BENCHMARKS.md in place. The page owns its sections, its prose and the order of its rows; a result replaces the table row
//! with the same name. To add a measurement, add a row with its name to a table.

use crate::report::{MISSED, Row};
use anyhow::{Context, Result};
use std::fmt::Write;
use std::fs;

const PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../BENCHMARKS.md");
/// Paragraphs that each have the prefix of a row's name in the first line, and then why that row misses its goal. The first match counts.
const REASONS: &str = include_str!("reasons.txt");
const NO_REASON: &str = "The cause has not been analyzed.";

/// Replaces these rows, and rewrites the list of missed goals.
pub fn update_rows(rows: &[Row]) -> Result<()> {
    let page = fs::read_to_string(PATH).context(PATH)?;
    for row in rows.iter().filter(|row| !page.lines().any(|line| row_name(line) == Some(row.what.as_str()))) {
        eprintln!("bench: BENCHMARKS.md has no such row; add it to a table:\n{}", row.line());
    }
    let page = replace_rows(&page, rows);
    let page = replace_section(&page, "Missed goals", &missed_goals(&page))?;
    fs::write(PATH, page).context(PATH)
}

pub fn update_machine(description: &str) -> Result<()> {
    let page = fs::read_to_string(PATH).context(PATH)?;
    fs::write(PATH, replace_section(&page, "Machine", &format!("{description}\n"))?).context(PATH)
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
        page.split_once(&heading).with_context(|| format!("BENCHMARKS.md has no section {title:?}"))?;
    let after = rest.find("\n## ").map_or("", |at| rest.split_at(at).1);
    Ok(format!("{before}{heading}\n{body}{after}"))
}

fn missed_goals(page: &str) -> String {
    let ending = format!("| {MISSED} |");
    let missed: Vec<&str> =
        page.lines().filter(|line| line.ends_with(&ending)).filter_map(row_name).collect();
    let met = page.lines().filter(|line| line.ends_with("| yes |")).count();
    let mut text = format!("{met} of {} goals are met.\n\n", met + missed.len());
    for name in missed {
        let _ = writeln!(text, "- **{name}**\n  {}", reason(name).trim_end().replace('\n', "\n  "));
    }
    text
}

fn reason(name: &str) -> &'static str {
    let mut reasons = REASONS.split("\n\n").filter_map(|paragraph| paragraph.split_once('\n'));
    reasons.find(|(prefix, _)| name.starts_with(*prefix)).map_or(NO_REASON, |(_, reason)| reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn result_replaces_only_the_row_with_its_name() {
        let page = replace_rows("| a | 1 |\n| ab | 2 |\n", &[Row::new("a", "3")]);
        assert_eq!(page, "| a | 3 |  |  |  |  |\n| ab | 2 |\n");
    }

    #[test]
    fn checked_in_page_has_unique_rows_and_lists_its_missed_goals() {
        let page = fs::read_to_string(PATH).unwrap();
        let mut seen = std::collections::BTreeSet::new();
        for name in page.lines().filter_map(row_name).filter(|name| !["Measurement", "---"].contains(name)) {
            assert!(seen.insert(name), "two rows are named {name:?}");
        }
        assert_eq!(replace_section(&page, "Missed goals", &missed_goals(&page)).unwrap(), page);
    }
}
