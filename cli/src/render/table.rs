//! Formats tables with aligned columns.

use super::plain;
use comfy_table::{Table, presets};

/// Spaces between two columns.
const GAP: u16 = 3;

/// A header line and one line for each row, without trailing spaces.
pub fn grid(headers: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header(headers);
    for row in rows {
        table.add_row(row.iter().map(|cell| plain::line(cell)));
    }
    for column in table.column_iter_mut() {
        column.set_padding((0, GAP));
    }
    table.lines().map(|line| line.trim_end().to_owned() + "\n").collect()
}
