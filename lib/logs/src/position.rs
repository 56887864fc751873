//! Resumes a container's log without losing or repeating a line.
//!
//! The engine can only start at a time. Lines may share a time, and times ascend only within stdout and within stderr, so each of the two
//! has its own mark.

use crate::batch::Line;
use crate::timestamp::Timestamp;
use swarm_engine::log::Channel;
use swarm_proto::v1;

/// Call this once a log is open. When it is opened again, a tail would leave out lines that were written in between.
pub fn drop_tail(options: &mut v1::LogOptions, opened_ns: u64) {
    if options.tail.take() == Some(0) {
        options.since_ns = options.since_ns.max(opened_ns);
    }
}

/// How much of a container's log was delivered. The default is nothing.
#[derive(Debug, Clone, Copy, Default)]
pub struct Position(Option<[Mark; 2]>);

#[derive(Debug, Clone, Copy)]
struct Mark {
    time: Timestamp,
    /// How many lines had this time.
    lines: u32,
}

impl Position {
    pub(crate) fn advance(&mut self, line: &Line<'_>) {
        if line.channel != Channel::Server {
            self.0.get_or_insert([Mark { time: line.time, lines: 0 }; 2]);
        }
        if let Some(mark) = self.mark(line.channel) {
            let earlier = if mark.time == line.time { mark.lines } else { 0 };
            *mark = Mark { time: line.time, lines: earlier.saturating_add(1) };
        }
    }

    /// True if the line was delivered before. Call this on a copy, for each line of the log that is read again.
    pub(crate) fn skips(&mut self, line: &Line<'_>) -> bool {
        let Some(mark) = self.mark(line.channel) else { return false };
        if line.time == mark.time && mark.lines > 0 {
            mark.lines -= 1;
        } else if line.time >= mark.time {
            // All further lines are new, even if the clock is set back.
            *mark = Mark { time: Timestamp::EPOCH, lines: 0 };
            return false;
        }
        true
    }

    /// Where reading has to begin again.
    pub(crate) fn earliest(&self) -> Option<Timestamp> {
        self.0.map(|[stdout, stderr]| stdout.time.min(stderr.time))
    }

    pub fn latest(&self) -> Option<Timestamp> {
        self.0.map(|[stdout, stderr]| stdout.time.max(stderr.time))
    }

    fn mark(&mut self, channel: Channel) -> Option<&mut Mark> {
        let [stdout, stderr] = self.0.as_mut()?;
        match channel {
            Channel::Stdout => Some(stdout),
            Channel::Stderr => Some(stderr),
            Channel::Server => None,
        }
    }
}

impl From<&v1::LogPosition> for Position {
    fn from(position: &v1::LogPosition) -> Self {
        let mark = |mark: v1::LogMark| Mark { time: Timestamp::from_ns(mark.time_ns), lines: mark.lines };
        Self(position.stdout.zip(position.stderr).map(|(stdout, stderr)| [mark(stdout), mark(stderr)]))
    }
}

impl From<&Position> for v1::LogPosition {
    fn from(position: &Position) -> Self {
        let mark = |mark: Mark| Some(v1::LogMark { time_ns: mark.time.ns(), lines: mark.lines });
        let [stdout, stderr] = position.0.map(|marks| marks.map(mark)).unwrap_or_default();
        Self { stdout, stderr }
    }
}
