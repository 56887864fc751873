//! Keeps the last lines of the log in memory, for bug reports.

use parking_lot::Mutex;
use std::collections::VecDeque;

/// Enough for a few hundred lines.
const MAX_BYTES: usize = 96 * 1024;

static RECENT: Mutex<RecentLines> = Mutex::new(RecentLines { lines: VecDeque::new(), bytes: 0 });

struct RecentLines {
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
}

impl RecentLines {
    fn keep(&mut self, line: Vec<u8>) {
        self.bytes += line.len();
        self.lines.push_back(line);
        while self.bytes > MAX_BYTES
            && let Some(oldest) = self.lines.pop_front()
        {
            self.bytes -= oldest.len();
        }
    }

    fn text(&self) -> String {
        self.lines.iter().map(|line| String::from_utf8_lossy(line)).collect()
    }
}

/// Keeps a line, which ends with a line break.
pub fn keep(line: Vec<u8>) {
    RECENT.lock().keep(line);
}

/// The last lines, the newest last.
pub fn recent_lines() -> String {
    RECENT.lock().text()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_lines_are_kept() {
        let mut recent = RecentLines { lines: VecDeque::new(), bytes: 0 };
        for number in 0..100_000 {
            recent.keep(format!("{number}\n").into_bytes());
        }
        let text = recent.text();
        assert!(text.ends_with("\n99999\n") && text.len() <= MAX_BYTES && text.len() > MAX_BYTES - 10);
        recent.keep(vec![b'x'; MAX_BYTES + 1]);
        assert_eq!(recent.text(), "");
        recent.keep(b"after\n".to_vec());
        assert_eq!(recent.text(), "after\n");
    }
}
