//! Renders the progress of a deploy: as a table for a terminal, and as one line for each change for a pipe.

use super::plain;
use swarm_model::{duration, rfc3339};
use swarm_proto::v1::{self, ServicePhase};

/// That of `rolling back`.
const PHASE_WIDTH: usize = 12;
/// Begins each further line of a row.
const INDENT: &str = "    ";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    name: String,
    phase: &'static str,
    text: String,
    /// True while the time of its row counts up.
    is_busy: bool,
    /// How long the release still waits for it; 0 if it has no deadline.
    time_left_ms: u64,
}

impl Entry {
    pub fn busy(name: &str, phase: &'static str, text: &str) -> Self {
        Self { name: plain::line(name), phase, text: plain::line(text), is_busy: true, time_left_ms: 0 }
    }

    pub fn of(line: &v1::ServiceProgress) -> Self {
        let (phase, is_busy) = match line.phase() {
            ServicePhase::Unspecified => ("deploying", true),
            ServicePhase::Waiting => ("waiting", true),
            ServicePhase::Pulling => ("pulling", true),
            ServicePhase::Migrating => ("migrating", true),
            ServicePhase::Starting => ("starting", true),
            ServicePhase::Stopping => ("stopping", true),
            ServicePhase::RollingBack => ("rolling back", true),
            ServicePhase::AwaitingPromotion => ("canary", false),
            ServicePhase::Done => ("done", false),
            ServicePhase::Unchanged => ("unchanged", false),
            ServicePhase::Removed => ("removed", false),
            ServicePhase::Failed => ("failed", false),
            ServicePhase::Skipped => ("skipped", false),
            ServicePhase::RolledBack => ("rolled back", false),
            ServicePhase::Halted => ("halted", false),
        };
        let text = match line.details.lines().next_back() {
            _ if line.phase() == ServicePhase::AwaitingPromotion => {
                format!("{}, waiting for promotion", line.text)
            }
            // The error at the end has the details of a failure.
            Some(last) if line.cause() == v1::FailureCause::Unspecified => format!("{}: {last}", line.text),
            _ => line.text.clone(),
        };
        Self { is_busy, time_left_ms: line.time_left_ms, ..Self::busy(&line.name, phase, &text) }
    }

    pub fn log_line(&self, now_ms: u64) -> String {
        let Self { name, phase, .. } = self;
        format!("{} {phase:PHASE_WIDTH$} {name}   {}", rfc3339(now_ms), self.text_with_deadline())
            .trim_end()
            .to_owned()
    }

    fn text_with_deadline(&self) -> String {
        match self.time_left_ms {
            0 => self.text.clone(),
            left_ms => format!("{} (waits at most {} more)", self.text, duration::age_ms(left_ms)),
        }
    }
}

struct Row {
    entry: Entry,
    busy_ms: u64,
}

#[derive(Default)]
pub struct Board {
    rows: Vec<Row>,
    steady_ms: u64,
}

impl Board {
    /// `steady_ms` counts from the board's creation.
    pub fn advance(&mut self, steady_ms: u64) {
        for row in self.rows.iter_mut().filter(|row| row.entry.is_busy) {
            row.busy_ms += steady_ms.saturating_sub(self.steady_ms);
        }
        self.steady_ms = steady_ms;
    }

    /// Returns false if the board had this entry already. Only its deadline may have come closer.
    pub fn set(&mut self, entry: &Entry) -> bool {
        let Some(row) = self.rows.iter_mut().find(|row| row.entry.name == entry.name) else {
            self.rows.push(Row { entry: entry.clone(), busy_ms: 0 });
            return true;
        };
        row.entry.time_left_ms = entry.time_left_ms;
        std::mem::replace(&mut row.entry, entry.clone()) != *entry
    }

    pub fn table(&self) -> Vec<String> {
        self.fitted(usize::MAX, usize::MAX)
    }

    /// If the services do not all fit, the busy ones come first. A long text continues on further lines, as far as the height allows.
    pub fn fitted(&self, width: usize, height: usize) -> Vec<String> {
        let mut shown = Vec::from_iter(&self.rows);
        if shown.len() > height {
            shown.sort_by_key(|row| !row.entry.is_busy);
            shown.truncate(height.saturating_sub(1));
        }
        let longest = self.rows.iter().map(|row| row.entry.name.chars().count()).max().unwrap_or_default();
        let hidden = self.rows.len() - shown.len();
        let mut spare = if hidden > 0 { 0 } else { height - shown.len() };
        let mut lines = Vec::new();
        for row in shown {
            let wrapped = wrap(&row.line(longest.min(width / 2)), width, spare);
            spare -= wrapped.len() - 1;
            lines.extend(wrapped);
        }
        lines.extend((hidden > 0).then(|| shorten(&format!("… and {hidden} more"), width)));
        lines.truncate(height);
        lines
    }
}

impl Row {
    fn line(&self, name_width: usize) -> String {
        let Entry { name, phase, .. } = &self.entry;
        let time = if self.busy_ms < 1_000 { String::new() } else { duration::age_ms(self.busy_ms) };
        let text = self.entry.text_with_deadline();
        format!("{:name_width$}  {phase:PHASE_WIDTH$} {time:>6}  {text}", shorten(name, name_width))
            .trim_end()
            .to_owned()
    }
}

/// Breaks a line between words into at most `spare` further ones.
fn wrap(line: &str, width: usize, spare: usize) -> Vec<String> {
    let mut lines = Vec::new();
    let mut rest = line.to_owned();
    while lines.len() < spare
        && width > 2 * INDENT.len()
        && let Some((limit, _)) = rest.char_indices().nth(width)
    {
        let space = rest.get(..limit).and_then(|start| start.rfind(' ')).filter(|at| *at > INDENT.len());
        let next = format!("{INDENT}{}", rest.split_off(space.unwrap_or(limit)).trim_start());
        lines.push(std::mem::replace(&mut rest, next).trim_end().to_owned());
    }
    lines.push(shorten(&rest, width));
    lines
}

fn shorten(text: &str, width: usize) -> String {
    if text.chars().count() <= width {
        return text.to_owned();
    }
    text.chars().take(width.saturating_sub(1)).chain(['…']).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn board() -> Board {
        let mut board = Board::default();
        board.set(&Entry::busy("db", "starting", ""));
        board.set(&Entry::busy("web", "waiting", "waiting for db"));
        board.advance(2_000);
        board.set(&Entry { is_busy: false, ..Entry::busy("db", "done", "1 of 1 running") });
        board.advance(15_000);
        board
    }

    #[test]
    fn columns_align_and_a_finished_service_keeps_its_time() {
        let expected =
            ["db   done             2s  1 of 1 running", "web  waiting         15s  waiting for db"];
        assert_eq!(board().table(), expected);
    }

    #[test]
    fn small_terminal_shows_the_busy_services() {
        let mut board = board();
        board.set(&Entry::busy("api", "pulling", ""));
        assert_eq!(board.fitted(13, 2), ["web  waiting…", "… and 2 more"]);
        assert!(board.fitted(1, 0).is_empty());
    }

    #[test]
    fn cause_and_deadline_continue_on_the_next_lines() {
        let mut board = Board::default();
        let entry = |time_left_ms| Entry {
            time_left_ms,
            ..Entry::busy("web", "starting", "the container listens on port 3456")
        };
        assert!(board.set(&entry(90_000)) && !board.set(&entry(30_000)));
        let expected = [
            "web  starting             the container",
            "    listens on port 3456 (waits at most",
            "    30s more)",
        ];
        assert_eq!(board.fitted(40, 3), expected);
        assert_eq!(board.fitted(40, 1), ["web  starting             the container…"]);
    }

    #[test]
    fn pipe_gets_each_change_once_without_control_characters() {
        let mut board = board();
        let entry = Entry::busy("web", "starting", "a\n\x1b[2J");
        assert!(board.set(&entry));
        assert!(!board.set(&entry));
        assert_eq!(entry.log_line(1), r"1970-01-01T00:00:00.001Z starting     web   a\n\u{1b}[2J");
    }
}
