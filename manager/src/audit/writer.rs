//! The thread that writes the audit log.

use super::file::{Files, Limits};
use super::record::missing;
use super::stream_quota::StreamQuota;
use super::{LineCounters, Message, OTHERS};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot};

/// Pause after a write, during which more lines can gather. The first line after a quiet time is written at once.
const GATHER: Duration = Duration::from_millis(3);
/// Maximum number of lines in one write.
const MAX_BATCH_LINES: usize = 64;
/// How often the log says how many rejections were not written.
const REFUSAL_REPORT_INTERVAL: Duration = Duration::from_secs(1);
const STREAMS: &str = "streams.log";

pub struct Writer {
    /// The calls of operators and users.
    operators: LogFile,
    /// The calls of nodes, and rate-limited rejections.
    others: LogFile,
    /// The records that `stream_quota` keeps out of `operators`.
    streams: LogFile,
    stream_quota: StreamQuota,
    counters: Arc<LineCounters>,
    /// When the log last said how many rejections were not written.
    refusals_reported_at: Option<Instant>,
}

/// A log file and whether it can be written.
struct LogFile {
    files: Files,
    /// Keeps a series of failures from being logged more than once.
    has_last_write_failed: bool,
}

/// The lines of the next write.
#[derive(Default)]
struct Batch {
    operators: Vec<String>,
    others: Vec<String>,
    streams: Vec<String>,
    flush_waiters: Vec<oneshot::Sender<()>>,
}

impl Batch {
    fn add(&mut self, message: Message, quota: &mut StreamQuota) {
        match message {
            Message::Record(record) if record.belongs_to_others_file() => self.others.push(record.line()),
            Message::Record(record) if !quota.admits(&record, Instant::now()) => {
                self.streams.push(record.line())
            }
            Message::Record(record) => self.operators.push(record.line()),
            Message::Flush(done) => self.flush_waiters.push(done),
        }
    }

    fn lines(&self) -> usize {
        self.operators.len() + self.others.len() + self.streams.len()
    }
}

impl Writer {
    pub fn new(dir: &Path, name: &'static str, counters: Arc<LineCounters>) -> Self {
        let file = |name| LogFile {
            files: Files::new(dir.to_owned(), name, Limits::default()),
            has_last_write_failed: false,
        };
        Self {
            operators: file(name),
            others: file(OTHERS),
            streams: file(STREAMS),
            stream_quota: StreamQuota::default(),
            counters,
            refusals_reported_at: None,
        }
    }

    /// Runs until the last sender is gone. Writes waiting lines together.
    pub fn run(mut self, mut messages: mpsc::Receiver<Message>) {
        while let Some(first) = messages.blocking_recv() {
            let mut batch = Batch::default();
            batch.add(first, &mut self.stream_quota);
            while batch.lines() < MAX_BATCH_LINES
                && let Ok(message) = messages.try_recv()
            {
                batch.add(message, &mut self.stream_quota);
            }
            let lines = batch.lines();
            self.write_batch(batch);
            // Pause only after a partial batch. An empty batch wrote nothing, and after a full one more lines may be waiting.
            if (1..MAX_BATCH_LINES).contains(&lines) {
                gather();
            }
        }
    }

    fn write_batch(&mut self, batch: Batch) {
        self.write_lost_count();
        let is_flush = !batch.flush_waiters.is_empty();
        self.write_refusal_counts(is_flush);
        let counters = &self.counters;
        for (file, lines) in [
            (&mut self.operators, &batch.operators),
            (&mut self.others, &batch.others),
            (&mut self.streams, &batch.streams),
        ] {
            let count = lines.len() as u64;
            let is_written = file.append(lines);
            if is_written {
                counters.written.fetch_add(count, Ordering::Relaxed);
            } else {
                counters.lose(count);
            }
        }
        for done in batch.flush_waiters {
            // The receiver may have given up.
            let _ = done.send(());
        }
    }

    /// Records how many lines were lost. The number is kept until it is in the file.
    fn write_lost_count(&mut self) {
        let lost = self.counters.lost.load(Ordering::Relaxed);
        if lost == 0 {
            return;
        }
        let line = missing(None, lost, "the audit log could not keep up, or its disk is full");
        if self.operators.append(&[line]) {
            self.counters.lost.fetch_sub(lost, Ordering::Relaxed);
        }
    }

    fn write_refusal_counts(&mut self, is_flush: bool) {
        let now = Instant::now();
        let was_just_reported = self
            .refusals_reported_at
            .is_some_and(|at| now.saturating_duration_since(at) < REFUSAL_REPORT_INTERVAL);
        if was_just_reported && !is_flush {
            return;
        }
        self.refusals_reported_at = Some(now);
        // The counts are kept until they are in the file.
        let unreported = self.counters.refusals.lock().unreported();
        let line = |(who, count): &(String, u64)| {
            missing(Some(who), *count, "further refusals of this caller were not written")
        };
        let lines: Vec<String> = unreported.iter().map(line).collect();
        if self.others.append(&lines) {
            self.counters.refusals.lock().mark_written(&unreported);
        }
    }
}

#[allow(
    clippy::disallowed_methods,
    reason = "New lines do not wake this thread during the pause: waking it costs more than writing them"
)]
fn gather() {
    std::thread::sleep(GATHER);
}

impl LogFile {
    /// Appends lines and returns whether that worked. The daemon's log mentions a failure once.
    fn append(&mut self, lines: &[String]) -> bool {
        if lines.is_empty() {
            return true;
        }
        let result = self.files.append(&lines.join("\n"));
        if let Err(error) = &result
            && !self.has_last_write_failed
        {
            let path = self.files.path();
            tracing::error!(%error, path = %path.display(), "cannot write the audit log; its records are counted as lost");
        }
        self.has_last_write_failed = result.is_err();
        result.is_ok()
    }
}
