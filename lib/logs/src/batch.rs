//! Reads and writes the lines of a `LogBatch`.

use crate::timestamp::Timestamp;
use swarm_engine::log::Channel;
use swarm_os::now_ns;
use swarm_proto::v1::{LogBatch, LogSource};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Line<'a> {
    /// An index into the batch's sources.
    pub source: usize,
    /// A line on [`Channel::Server`] says why a log is incomplete.
    pub channel: Channel,
    pub time: Timestamp,
    /// Lacks its newline if it ends the log, or if a very long line continues in the next one.
    pub text: &'a [u8],
}

impl<'a> Line<'a> {
    /// The first line, and the bytes after it.
    pub(crate) fn split(bytes: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let (&[s0, s1, s2, s3, l0, l1, l2, l3, channel, time @ ..], rest) =
            bytes.split_first_chunk::<39>()?;
        let (text, rest) = rest.split_at_checked(u32::from_be_bytes([l0, l1, l2, l3]) as usize)?;
        let source = u32::from_be_bytes([s0, s1, s2, s3]) as usize;
        Some((Self { source, channel: channel.into(), time: Timestamp(time), text }, rest))
    }

    pub fn append_to(&self, lines: &mut Vec<u8>) {
        lines.extend_from_slice(&(self.source as u32).to_be_bytes());
        lines.extend_from_slice(&(self.text.len() as u32).to_be_bytes());
        lines.push(self.channel as u8);
        lines.extend_from_slice(&self.time.0);
        lines.extend_from_slice(self.text);
    }
}

pub fn lines(batch: &LogBatch) -> impl Iterator<Item = Line<'_>> {
    std::iter::successors(Line::split(&batch.lines), |&(_, rest)| Line::split(rest)).map(|(line, _)| line)
}

/// Tells a merge not to wait for this input any longer.
pub fn live() -> LogBatch {
    LogBatch { is_live: true, ..LogBatch::default() }
}

/// Says why a log is incomplete.
pub fn problem(source: LogSource, message: &str) -> LogBatch {
    let mut batch = LogBatch { sources: vec![source], ..live() };
    let time = Timestamp::from_ns(now_ns());
    Line { source: 0, channel: Channel::Server, time, text: message.as_bytes() }.append_to(&mut batch.lines);
    batch
}

/// The message for users about a line on [`Channel::Server`].
pub fn describe_problem(source: &LogSource, line: &Line<'_>) -> String {
    // A problem of the whole node has the same text for all services, so that callers can report it once.
    let service = if source.container.is_empty() {
        String::new()
    } else {
        format!("service {}: ", source.service_name)
    };
    format!("node {}: {service}{}", source.hostname, String::from_utf8_lossy(line.text))
}

/// A container's ID as Docker's client shows it.
pub fn short_id(source: &LogSource) -> &str {
    source.container.get(..12).unwrap_or(&source.container)
}

#[cfg(test)]
#[test]
fn problem_of_a_container_names_its_service() {
    for (container, expected) in [("", "node h2: failed"), ("3fa2", "node h2: service web: failed")] {
        let source = LogSource {
            container: container.into(),
            service_name: "web".into(),
            hostname: "h2".into(),
            ..LogSource::default()
        };
        let batch = problem(source.clone(), "failed");
        assert_eq!(describe_problem(&source, &lines(&batch).next().unwrap()), expected);
    }
}
