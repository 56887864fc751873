//! Writes the log to stderr, as text or JSON.
//!
//! A separate thread writes the lines from a bounded queue, so a slow reader does not slow the daemon down. When the queue is full,
//! lines are dropped.

mod journal;
mod recent;
mod repeats;

pub use journal::reads_stderr as is_read_by_journal;
pub use recent::recent_lines;

use crate::args::LogFormat;
use anyhow::{Context, bail};
use repeats::{REPORT_EVERY, Repeats};
use std::io::{self, Write};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::time::Instant;
use tracing::{Level, Metadata};
use tracing_subscriber::filter::{FilterExt, LevelFilter, Targets};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::{Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;

const QUEUED_LINES: usize = 4096;

/// Selects the log lines that are written.
pub struct LogFilter {
    targets: Targets,
    /// Limits repeated lines. `None`: no limit.
    repeats: Option<Repeats>,
}

/// The filter for a `--log-level`.
///
/// # Errors
/// The level is not known.
pub fn filter(given: &str) -> anyhow::Result<LogFilter> {
    let unknown = || format!("unknown log level {given:?}, expected error, warn, info, debug or trace");
    let mut level = normalize(given)?;
    let is_single_word = !level.contains(['=', ',']);
    if is_single_word {
        level.make_ascii_lowercase();
        // The parser would read an unknown word as the name of a module, and the log would contain only lines of that module.
        level.parse::<LevelFilter>().with_context(unknown)?;
    }
    let targets = directives(&level).parse().with_context(unknown)?;
    // With `debug`, `trace` or a filter by module, an operator wants to see every line.
    let repeats = matches!(level.as_str(), "error" | "warn" | "info").then(Repeats::default);
    Ok(LogFilter { targets, repeats })
}

/// Rewrites the parts of a filter as the parser expects them. The parser would read a mistyped part as the name of a module, and nothing
/// else would be logged.
fn normalize(given: &str) -> anyhow::Result<String> {
    if given.contains(';') {
        bail!(
            "log level {given:?} contains a semicolon; separate the parts with a comma, as in `info,swarm_worker=debug`"
        );
    }
    let parts = given.split(',').map(str::trim).filter(|part| !part.is_empty());
    if parts.clone().next().is_none() {
        bail!("the log level is empty: expected error, warn, info, debug or trace");
    }
    // The modules of a crate called `swarm-worker` are called `swarm_worker`.
    let normalize_part = |part: &str| match part.split_once('=') {
        Some((module, level)) => format!("{}={}", module.trim().replace('-', "_"), level.trim()),
        None => part.to_owned(),
    };
    Ok(parts.map(normalize_part).collect::<Vec<_>>().join(","))
}

/// # Errors
/// Logging was already started.
pub fn start(format: LogFormat, LogFilter { targets, repeats }: LogFilter) -> anyhow::Result<()> {
    let layer =
        tracing_subscriber::fmt::layer().with_writer(LogWriter::start(repeats.clone())).with_ansi(false);
    let formatted = match format {
        LogFormat::Text => layer.boxed(),
        LogFormat::Json => layer.json().boxed(),
    };
    let filtered = match repeats {
        Some(repeats) => formatted.with_filter(targets.and(repeats)).boxed(),
        None => formatted.with_filter(targets).boxed(),
    };
    tracing_subscriber::registry().with(filtered).try_init().context("cannot start logging")
}

/// Turns the value of `--log-level` into a filter. If the value is only a level, our own crates log at that level, but libraries
/// that log much write only warnings or errors. To see more of a library, an operator sets a filter by module, which is used
/// unchanged. If it names only modules, the others log at `info`: otherwise not even their errors would be logged.
///
/// `openraft::raft` logs an error when a call finds that Raft has ended. That is normal while Raft is being stopped, and the caller
/// gets the error anyway.
fn directives(level: &str) -> String {
    match level {
        "error" => "error,openraft::raft=off".to_owned(),
        "warn" | "info" | "debug" | "trace" => {
            format!(
                "{level},openraft=error,openraft::raft=off,h2=warn,hyper=warn,tower=warn,rustls=warn,sled=warn"
            )
        }
        filter => {
            let filter = with_kernel_crate(filter);
            let has_level = filter.split(',').any(|part| part.parse::<LevelFilter>().is_ok());
            if has_level { filter } else { format!("{},{filter}", directives("info")) }
        }
    }
}

/// The worker's kernel code has a crate of its own, `swarm_kernel`. A filter for `swarm_worker` covers it too, unless it names both:
/// the added part comes first, so that a later part overrides it.
fn with_kernel_crate(filter: &str) -> String {
    let is_for_worker = |part: &&str| *part == "swarm_worker" || part.starts_with("swarm_worker=");
    match filter.split(',').map(str::trim).find(is_for_worker) {
        Some(part) => format!("{},{filter}", part.replacen("swarm_worker", "swarm_kernel", 1)),
        None => filter.to_owned(),
    }
}

/// Sends each complete line to the thread that writes the log.
#[derive(Clone)]
struct LogWriter {
    queue: SyncSender<Line>,
    priority: &'static str,
}

struct Line {
    /// The journal's priority prefix, such as `<3>`.
    priority: &'static str,
    text: String,
}

impl LogWriter {
    fn start(repeats: Option<Repeats>) -> Self {
        let (queue, lines) = sync_channel::<Line>(QUEUED_LINES);
        // If the thread cannot start, the queue is disconnected, and `write` then writes to stderr itself.
        let _ = std::thread::Builder::new()
            .name("log".into())
            .spawn(move || write_queued(&lines, repeats.as_ref()));
        Self { queue, priority: journal::priority(Level::INFO) }
    }
}

/// Writes the lines from the queue, and regularly logs how many repeated lines were left out.
fn write_queued(lines: &Receiver<Line>, repeats: Option<&Repeats>) {
    let (mut last_report, to_journal) = (Instant::now(), journal::reads_stderr());
    loop {
        match lines.recv_timeout(REPORT_EVERY.saturating_sub(last_report.elapsed())) {
            Ok(Line { priority, text }) => {
                // An error is ignored, because there is nowhere to report it.
                let _ = if to_journal {
                    io::stderr().write_all(format!("{priority}{}", journal::without_time(&text)).as_bytes())
                } else {
                    io::stderr().write_all(text.as_bytes())
                };
                recent::keep(text.into_bytes());
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
        if last_report.elapsed() >= REPORT_EVERY {
            if let Some(repeats) = repeats {
                repeats.report();
            }
            last_report = Instant::now();
        }
    }
}

impl Write for LogWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match self.queue.try_send(Line { priority: self.priority, text: plain(line) }) {
            Ok(()) | Err(TrySendError::Full(_)) => {}
            Err(TrySendError::Disconnected(line)) => io::stderr().write_all(line.text.as_bytes())?,
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl MakeWriter<'_> for LogWriter {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        self.clone()
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> Self {
        Self { priority: journal::priority(*event.level()), ..self.clone() }
    }
}

/// Escapes control characters, which may come from a name, a message or another program, so that one event is always one line.
fn plain(line: &[u8]) -> String {
    let text = String::from_utf8_lossy(line);
    let text = text.strip_suffix('\n').unwrap_or(&text);
    // Only JSON lines begin with a brace. Text lines begin with the time.
    match text.starts_with('{') {
        true => swarm_model::escape_json(text) + "\n",
        false => format!("{}\n", swarm_model::Escaped(text)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_in_log_lines_are_escaped() {
        let line = "2026-03-01 INFO node h1\n ERROR forged \u{9b}2J\u{202e}\n".as_bytes();
        assert_eq!(plain(line), "2026-03-01 INFO node h1\\n ERROR forged \\u{9b}2J\\u{202e}\n");
        let line = "{\"message\":\"a\\nb\u{9b}\"}\n".as_bytes();
        assert_eq!(plain(line), "{\"message\":\"a\\nb\\u009b\"}\n");
    }

    #[test]
    fn level_alone_leaves_out_lines_of_libraries() {
        for level in ["error", "warn", "info", "debug", "trace"] {
            let wanted = filter(level).unwrap();
            let is_written = |target, level| wanted.targets.would_enable(target, &level);
            assert!(is_written("swarmd", Level::ERROR));
            assert!(
                !is_written("openraft::replication", Level::WARN),
                "at {level}, openraft logs each failed connection"
            );
            assert!(is_written("openraft::core", Level::ERROR));
            assert_eq!(is_written("swarm_raft", Level::WARN), level != "error");
        }
        assert!(filter("warn,openraft=info").unwrap().targets.would_enable("openraft::core", &Level::INFO));
        assert!(filter("smoke").is_err());
        let debugs =
            |text: &str| filter(text).unwrap().targets.would_enable("swarm_worker::session", &Level::DEBUG);
        assert_eq!(["info,", " info , swarm-worker = debug "].map(debugs), [false, true]);
        assert!(filter("info,").unwrap().targets.would_enable("swarmd", &Level::INFO));
        assert!(filter("info;swarm_worker=debug").is_err() && filter(" , ").is_err());
    }

    #[test]
    fn modules_that_a_filter_leaves_out_log_as_usual() {
        let logs = |text: &str, target, level| filter(text).unwrap().targets.would_enable(target, &level);
        for text in ["swarm-worker=debug", "swarm_wroker=debug", "inof,openraft=debug"] {
            assert!(logs(text, "swarmd", Level::INFO) && !logs(text, "swarmd", Level::DEBUG), "{text}");
        }
        assert!(logs("openraft=debug", "openraft::core", Level::DEBUG));
        assert!(!logs("off,swarm_worker=debug", "swarmd", Level::ERROR));
    }

    #[test]
    fn filter_for_the_worker_covers_its_kernel_code() {
        let debugs = |text: &str, target| filter(text).unwrap().targets.would_enable(target, &Level::DEBUG);
        assert!(debugs("info,swarm_worker=debug", "swarm_kernel::esp"));
        assert!(debugs("info,swarm_worker=debug", "swarm_worker::session"));
        assert!(!debugs("swarm_worker=debug,swarm_kernel=info", "swarm_kernel::esp"));
    }
}
