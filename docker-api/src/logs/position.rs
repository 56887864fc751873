//! Resumes a log where the last chunk ended.

use hyper::body::Bytes;
use swarm_engine::log::{Splitter, frame};
use swarm_model::typed::number;

/// A reader's position in a log. Each request begins after the last complete entry, so a truncated entry is sent again.
pub struct Position {
    /// The engine's query, without `follow`.
    query: Vec<String>,
    is_terminal: bool,
}

impl Position {
    pub fn new(query: &str, is_terminal: bool) -> Self {
        let parts = query.split('&').filter(|part| !part.starts_with("follow="));
        Self { query: parts.map(str::to_owned).collect(), is_terminal }
    }

    pub fn query(&self) -> String {
        self.query.join("&")
    }

    /// The whole entries of a piece. The next query begins after them.
    pub fn entries(&mut self, piece: &[u8]) -> Vec<Bytes> {
        let mut splitter = Splitter::new(self.is_terminal);
        splitter.add(piece);
        let (mut entries, mut last) = (Vec::new(), None);
        while let Some((channel, entry)) = splitter.next_entry() {
            last = time_after(&entry).or(last);
            entries.push(frame(channel, &entry, self.is_terminal));
        }
        if let Some(since) = last {
            self.query.retain(|part| !part.starts_with("since=") && !part.starts_with("tail="));
            self.query.extend([format!("since={since}"), "tail=all".to_owned()]);
        }
        entries
    }
}

/// The first nanosecond after the entry's timestamp, in seconds since 1970.
fn time_after(entry: &[u8]) -> Option<String> {
    let time = entry.split(|byte| *byte == b' ').next()?;
    let time = std::str::from_utf8(time).ok()?;
    let (seconds, fraction) = time.trim_end_matches('Z').split_once('.').unwrap_or((time, "0"));
    let epoch_seconds = crate::timestamp::rfc3339(&format!("{}Z", seconds.trim_end_matches('Z')))? / 1000;
    let nanos: i64 = number(&format!("{fraction:0<9}"))?;
    let (epoch_seconds, nanos) =
        if nanos >= 999_999_999 { (epoch_seconds + 1, 0) } else { (epoch_seconds, nanos + 1) };
    Some(format!("{epoch_seconds}.{nanos:09}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_engine::log::Channel;

    #[test]
    fn next_request_starts_after_the_last_complete_entry() {
        let entry = |text: &str| frame(Channel::Stdout, text.as_bytes(), false);
        let [first, second] =
            ["2026-12-22T04:14:17.044000000Z a\n", "2026-12-22T04:14:18.999999999Z b\n"].map(entry);
        let mut position = Position::new("stdout=1&follow=1&timestamps=1&tail=5", false);
        assert_eq!(position.query(), "stdout=1&timestamps=1&tail=5");
        let cut = [&first[..], &second[..10]].concat();
        assert_eq!(position.entries(&cut), std::slice::from_ref(&first));
        assert_eq!(position.query(), "stdout=1&timestamps=1&since=1797912857.044000001&tail=all");
        assert_eq!(position.entries(&second), [second]);
        assert!(position.query().contains("since=1797912859.000000000"), "{}", position.query());
        let before = position.query();
        assert!(position.entries(b"").is_empty());
        assert_eq!(position.query(), before);
    }
}
