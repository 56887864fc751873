//! Formats measurements as table rows.

use crate::stats::{Sample, short};
use serde::{Deserialize, Serialize};

/// One row of the table.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Row {
    /// Identifies the row in the benchmark pages, so it must be unique and must not contain a result.
    pub what: String,
    /// Begins with the main figure, such as the median.
    pub ours: String,
    /// The name of the system for comparison, and its result.
    pub peer: Option<(String, String)>,
    pub ratio: Option<f64>,
}

impl Row {
    pub fn new(what: &str, ours: impl Into<String>) -> Self {
        Self { what: what.to_owned(), ours: ours.into(), ..Self::default() }
    }

    /// A row with a time in milliseconds.
    pub fn time(what: &str, ours: &Sample) -> Self {
        Self::new(what, ours.range("ms"))
    }

    pub fn beside(self, name: &str, shown: String, ratio: f64) -> Self {
        Self { peer: Some((name.to_owned(), shown)), ratio: Some(ratio).filter(|r| r.is_finite()), ..self }
    }

    /// Compares the medians of two times.
    pub fn beside_time(self, name: &str, ours: &Sample, peer: &Sample) -> Self {
        self.beside(name, peer.range("ms"), ours.median() / peer.median())
    }

    pub fn first_figure(&self) -> Option<f64> {
        self.ours.split(' ').next()?.replace(',', "").parse().ok()
    }

    pub fn line(&self) -> String {
        let peer = self.peer.as_ref().map(|(name, shown)| format!("{name}: {shown}")).unwrap_or_default();
        let ratio = self.ratio.map(short).unwrap_or_default();
        format!("| {} | {} | {peer} | {ratio} |", self.what, self.ours)
    }
}

const HEAD: &str = "| Measurement | swarmd | Compared with | Ratio |\n| --- | --- | --- | --- |";

/// The rows as a table.
pub fn table(rows: &[Row]) -> String {
    rows.iter().fold(HEAD.to_owned(), |mut text, row| {
        text.push('\n');
        text.push_str(&row.line());
        text
    })
}
