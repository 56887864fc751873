//! Limits repeated log lines, so that a lasting fault or a repair that is needed again and again does not fill the log.
//!
//! Lines are compared by a hash of their fields. In addition, the number of lines from one place in the code (callsite) is limited.
//! Lines that are left out are counted, and the count is logged once a minute.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::fmt::{self, Write};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_model::{TokenBucket, TokenRate};
use tracing::field::{Field, Visit};
use tracing::{Event, Metadata};
use tracing_subscriber::layer::{Context, Filter};

/// The same line is written this many times before repeats are left out.
const WRITTEN_BEFORE_COUNTING: u32 = 10;
/// Time between two reports of how many lines were left out.
pub(super) const REPORT_EVERY: Duration = Duration::from_secs(60);
/// How many lines a callsite may write, whatever their text.
const CALLSITE_RATE: TokenRate = TokenRate { burst: 100, refill: 1, period: Duration::from_secs(10) };
/// The maximum number of different lines that are remembered.
const MAX_REMEMBERED: usize = 1024;
/// Longest text of a line in a report.
const MAX_TEXT_BYTES: usize = 300;

/// A log filter that leaves out repeated lines. All clones share one history.
#[derive(Clone, Default)]
pub(super) struct Repeats(Arc<Mutex<History>>);

#[derive(Default)]
struct History {
    lines: HashMap<u64, Line>,
    /// The key is the hash of the callsite. The map needs no limit, because the program has a fixed number of callsites.
    callsites: HashMap<u64, Callsite>,
}

struct Line {
    times_written: u32,
    last_written: Instant,
    suppressed: Suppressed,
}

struct Callsite {
    lines: TokenBucket<Instant>,
    suppressed: Suppressed,
}

struct LineHashes {
    /// Hash of the callsite and the fields.
    line: u64,
    callsite: u64,
}

#[derive(Default)]
struct Suppressed {
    count: u32,
    /// The text of the first line that was left out.
    text: String,
}

impl Suppressed {
    fn add(&mut self, describe: impl FnOnce() -> String) {
        if self.count == 0 {
            self.text = describe();
        }
        self.count = self.count.saturating_add(1);
    }

    fn take(&mut self) -> Option<Self> {
        Some(std::mem::take(self)).filter(|suppressed| suppressed.count > 0)
    }
}

impl History {
    /// Counts a line. Returns true if it is to be written.
    fn record(&mut self, hashes: LineHashes, now: Instant, describe: impl Fn() -> String) -> bool {
        self.record_line(hashes.line, now, &describe) && self.record_callsite(hashes.callsite, now, &describe)
    }

    /// Returns false if this line was repeated too often.
    fn record_line(&mut self, hash: u64, now: Instant, describe: impl FnOnce() -> String) -> bool {
        let is_recent = |line: &Line| now.saturating_duration_since(line.last_written) < REPORT_EVERY;
        if self.lines.len() >= MAX_REMEMBERED && !self.lines.contains_key(&hash) {
            self.lines.retain(|_, line| is_recent(line));
            // Forgetting all lines does little harm: some of them are written again.
            if self.lines.len() >= MAX_REMEMBERED {
                self.lines.clear();
            }
        }
        let fresh = Line { times_written: 0, last_written: now, suppressed: Suppressed::default() };
        let line = self.lines.entry(hash).or_insert(fresh);
        // A line above its limit is written again only after a quiet minute, and only if no repeat waits for the next report.
        let has_been_quiet = line.suppressed.count == 0 && !is_recent(line);
        if line.times_written < WRITTEN_BEFORE_COUNTING || has_been_quiet {
            line.times_written = line.times_written.saturating_add(1);
            line.last_written = now;
            return true;
        }
        line.suppressed.add(describe);
        false
    }

    /// Returns false if the callsite has written too many lines.
    fn record_callsite(&mut self, hash: u64, now: Instant, describe: impl FnOnce() -> String) -> bool {
        let fresh = Callsite { lines: TokenBucket::full(now), suppressed: Suppressed::default() };
        let callsite = self.callsites.entry(hash).or_insert(fresh);
        if callsite.lines.try_take(1, CALLSITE_RATE, now) {
            return true;
        }
        callsite.suppressed.add(describe);
        false
    }

    /// Returns the counts since the last call and resets them: first those of repeated lines, then those of lines above the limit
    /// of their callsite.
    fn take_suppressed(&mut self, now: Instant) -> (Vec<Suppressed>, Vec<Suppressed>) {
        let mut repeated = Vec::new();
        for line in self.lines.values_mut() {
            if let Some(suppressed) = line.suppressed.take() {
                repeated.push(suppressed);
                // The report contains the text of the line, so the line counts as written now.
                line.last_written = now;
            }
        }
        let above_limit = self.callsites.values_mut().filter_map(|callsite| callsite.suppressed.take());
        (repeated, above_limit.collect())
    }
}

impl Repeats {
    /// Logs how many lines were left out. Must not be called while a line is being written.
    pub(super) fn report(&self) {
        let (lines, callsites) = self.0.lock().take_suppressed(Instant::now());
        for Suppressed { count, text } in lines {
            tracing::warn!("repeated {count} times in the last minute: {text}");
        }
        for Suppressed { count, text } in callsites {
            tracing::warn!("{count} more lines like this one in the last minute: {text}");
        }
    }
}

impl<S> Filter<S> for Repeats {
    fn enabled(&self, _: &Metadata<'_>, _: &Context<'_, S>) -> bool {
        true
    }

    fn event_enabled(&self, event: &Event<'_>, _: &Context<'_, S>) -> bool {
        let mut callsite = DefaultHasher::new();
        event.metadata().callsite().hash(&mut callsite);
        let mut line = Digest(DefaultHasher::new());
        line.0.write_u64(callsite.finish());
        event.record(&mut line);
        let describe = || {
            let mut text = LineText::default();
            event.record(&mut text);
            text.0
        };
        let hashes = LineHashes { line: line.0.finish(), callsite: callsite.finish() };
        self.0.lock().record(hashes, Instant::now(), describe)
    }
}

/// Hashes the fields of a line, without its time.
struct Digest(DefaultHasher);

impl Visit for Digest {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        // Writing into a hasher never fails.
        let _ = write!(self, "{field}={value:?};");
    }
}

impl Write for Digest {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.write(text.as_bytes());
        Ok(())
    }
}

/// The text of a line for the report, cut off at `MAX_TEXT_BYTES`.
#[derive(Default)]
struct LineText(String);

impl Visit for LineText {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let gap = if self.0.is_empty() { "" } else { " " };
        // An error only means that the text is full.
        let _ = match field.name() {
            "message" => write!(self, "{gap}{value:?}"),
            name => write!(self, "{gap}{name}={value:?}"),
        };
    }
}

impl Write for LineText {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let room = MAX_TEXT_BYTES.saturating_sub(self.0.len());
        for (offset, character) in text.char_indices() {
            if offset + character.len_utf8() > room {
                break;
            }
            self.0.push(character);
        }
        if text.len() <= room { Ok(()) } else { Err(fmt::Error) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(lines: &mut History, line: u64, now: Instant) -> bool {
        lines.record(LineHashes { line, callsite: line }, now, || format!("line {line}"))
    }

    /// The same line every half second for an hour, as when another program undoes a repair each time.
    #[test]
    fn repeated_line_is_written_ten_times_and_then_counted() {
        let (mut lines, start) = (History::default(), Instant::now());
        let (mut written, mut told, mut counted) = (0, 0, 0);
        for half in 0..7_200 {
            let now = start + Duration::from_millis(500) * half;
            written += u32::from(record(&mut lines, 1, now));
            if half % 120 == 119 {
                let (lines, callsites) = lines.take_suppressed(now);
                assert!(callsites.is_empty() && lines.iter().all(|suppressed| suppressed.text == "line 1"));
                (told, counted) = (told + lines.len(), counted + lines.iter().map(|l| l.count).sum::<u32>());
            }
        }
        assert_eq!((written, told, written + counted), (10, 60, 7_200));
        assert!(record(&mut lines, 2, start), "a different line was left out");
    }

    #[test]
    fn lines_of_one_callsite_are_limited() {
        let (mut lines, start) = (History::default(), Instant::now());
        let hour = (0..7_200u32).map(|half| (u64::from(half), start + Duration::from_millis(500) * half));
        let written = hour
            .filter(|(line, now)| {
                lines.record(LineHashes { line: *line, callsite: 0 }, *now, || format!("line {line}"))
            })
            .count();
        assert!((100 + 350..=100 + 360).contains(&written), "{written}");
        let (lines, callsites) = lines.take_suppressed(start);
        assert_eq!((lines.len(), callsites.len()), (0, 1));
        assert_eq!(callsites[0].count as usize + written, 7_200);
    }

    #[test]
    fn number_of_remembered_lines_is_limited() {
        let (mut lines, now) = (History::default(), Instant::now());
        assert!((0..10_000).all(|digest| record(&mut lines, digest, now)));
        assert!(lines.lines.len() <= MAX_REMEMBERED);
    }

    #[test]
    fn left_out_lines_are_reported_with_their_count() {
        use tracing_subscriber::layer::{Layer, SubscriberExt};
        let written = Arc::new(Mutex::new(Vec::new()));
        let sink = written.clone();
        let make = move || Sink(sink.clone());
        let lines = tracing_subscriber::fmt::layer().with_writer(make).with_ansi(false);
        let repeats = Repeats::default();
        let subscriber = tracing_subscriber::registry().with(lines.with_filter(repeats.clone()));
        tracing::subscriber::with_default(subscriber, || {
            for round in 0..100 {
                tracing::warn!(host = "h2", "no answer");
                tracing::warn!(round, "another");
            }
            repeats.report();
            repeats.report();
        });
        let text = String::from_utf8(written.lock().clone()).unwrap();
        assert_eq!((text.matches("no answer").count(), text.matches("another").count()), (11, 100));
        assert_eq!(
            text.matches("repeated 90 times in the last minute: no answer host=\"h2\"").count(),
            1,
            "{text}"
        );
    }

    #[test]
    fn long_text_is_cut_between_characters() {
        let mut text = LineText::default();
        assert!(write!(text, "{}", "ä".repeat(MAX_TEXT_BYTES)).is_err());
        assert_eq!(text.0, "ä".repeat(MAX_TEXT_BYTES / 2));
    }

    struct Sink(Arc<Mutex<Vec<u8>>>);

    impl std::io::Write for Sink {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().extend(bytes);
            Ok(bytes.len())
        }
        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }
}
