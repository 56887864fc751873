//! Writes lines as systemd's journal expects them: with their priority, and without a time, because the journal adds its own.

use nix::sys::stat::fstat;
use tracing::Level;

/// True if what this process writes to stderr goes to the journal.
pub fn reads_stderr() -> bool {
    let journal_stream = std::env::var("JOURNAL_STREAM").unwrap_or_default();
    fstat(std::io::stderr())
        .is_ok_and(|stderr_stat| journal_stream == format!("{}:{}", stderr_stat.st_dev, stderr_stat.st_ino))
}

/// The prefix for a line of this level (sd-daemon(3)).
pub fn priority(level: Level) -> &'static str {
    match level {
        Level::ERROR => "<3>",
        Level::WARN => "<4>",
        Level::INFO => "<6>",
        Level::DEBUG | Level::TRACE => "<7>",
    }
}

/// Removes the timestamp, and the spaces after it, from the start of a text line. A JSON line is returned unchanged.
pub fn without_time(line: &str) -> &str {
    match line.split_once(' ') {
        Some((time, rest)) if time.starts_with(|c: char| c.is_ascii_digit()) => rest.trim_start(),
        _ => line,
    }
}

#[cfg(test)]
#[test]
fn line_for_the_journal_has_no_time() {
    let line = "2026-03-01T10:00:00.5Z  WARN swarmd: the disk is full\n";
    assert_eq!(without_time(line), "WARN swarmd: the disk is full\n");
    assert_eq!(without_time("{\"a\": 1}\n"), "{\"a\": 1}\n");
}
