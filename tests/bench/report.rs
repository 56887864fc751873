//! Formats measurements as table rows.

use crate::stats::{Sample, short};

/// The last cell of a row that misses its goal.
pub const MISSED: &str = "**no**";

/// One row of the table.
#[derive(Debug, Clone, Default)]
pub struct Row {
    /// Identifies the row in the benchmark pages, so it must be unique and must not contain a result.
    pub what: String,
    pub ours: String,
    /// The name of the system for comparison, and its result.
    pub peer: Option<(String, String)>,
    pub ratio: Option<f64>,
    pub goal: String,
    /// `None` without a goal.
    pub met: Option<bool>,
}

impl Row {
    pub fn new(what: &str, ours: impl Into<String>) -> Self {
        Self { what: what.to_owned(), ours: ours.into(), ..Self::default() }
    }

    /// A row with a time in milliseconds, whose median must be at most `goal`.
    pub fn time(what: &str, ours: &Sample, goal: f64) -> Self {
        Self::new(what, ours.range("ms")).at_most(ours.median(), goal, "ms")
    }

    pub fn at_most(self, value: f64, goal: f64, unit: &str) -> Self {
        Self { goal: format!("≤ {goal} {unit}"), met: Some(value <= goal), ..self }
    }

    /// The ratio of swarmd's value to the other one must be at least this.
    pub fn ratio_at_least(self, goal: f64) -> Self {
        let met = self.ratio.map(|ratio| ratio >= goal);
        Self { goal: format!("ratio ≥ {goal}"), met, ..self }
    }

    pub fn ratio_at_most(self, goal: f64) -> Self {
        let met = self.ratio.map(|ratio| ratio <= goal);
        Self { goal: format!("ratio ≤ {goal}"), met, ..self }
    }

    pub fn beside(self, name: &str, shown: String, ratio: f64) -> Self {
        Self { peer: Some((name.to_owned(), shown)), ratio: Some(ratio).filter(|r| r.is_finite()), ..self }
    }

    /// Compares the medians of two times.
    pub fn beside_time(self, name: &str, ours: &Sample, peer: &Sample) -> Self {
        self.beside(name, peer.range("ms"), ours.median() / peer.median())
    }

    pub fn goal(self, words: &str, met: bool) -> Self {
        Self { goal: words.to_owned(), met: Some(met), ..self }
    }

    fn verdict(&self) -> &'static str {
        match self.met {
            Some(true) => "yes",
            Some(false) => MISSED,
            None => "",
        }
    }

    pub fn line(&self) -> String {
        let peer = self.peer.as_ref().map(|(name, shown)| format!("{name}: {shown}")).unwrap_or_default();
        let ratio = self.ratio.map(short).unwrap_or_default();
        let (what, ours, goal) = (&self.what, &self.ours, &self.goal);
        format!("| {what} | {ours} | {peer} | {ratio} | {goal} | {} |", self.verdict())
    }
}

const HEAD: &str =
    "| Measurement | swarmd | Compared with | Ratio | Goal | Met |\n| --- | --- | --- | --- | --- | --- |";

/// The rows as a table.
pub fn table(rows: &[Row]) -> String {
    rows.iter().fold(HEAD.to_owned(), |mut text, row| {
        text.push('\n');
        text.push_str(&row.line());
        text
    })
}
