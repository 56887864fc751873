//! Decides which records of streams go to `audit.log`. One command can open thousands of streams, whose records must not rotate the history
//! away. The others go to `streams.log`.

use super::record::Record;
use std::collections::HashMap;
use std::time::{Duration, Instant};

const PERIOD: Duration = Duration::from_secs(3600);
/// Records with the same caller, operation and target, in one period.
const MAX_REPEATS: u32 = 10;
/// Records of one caller and one kind of operation, in one period.
const MAX_PER_KIND: u32 = 300;

/// The operations that share a quota. The record of a stream's end has the kind of its start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum StreamKind {
    Command,
    Forward,
    /// Logs and lists of processes.
    Read,
    Copy,
    Volume,
    Image,
}

#[derive(Default)]
pub struct StreamQuota {
    began: Option<Instant>,
    /// By caller and kind, so that a caller's logs cannot displace its commands.
    used: HashMap<(String, StreamKind), Used>,
}

#[derive(Default)]
struct Used {
    total: u32,
    /// By `what` and `object`.
    repeats: HashMap<(String, Option<String>), u32>,
}

impl StreamQuota {
    /// Counts the record, and returns whether `audit.log` gets it.
    pub fn admits(&mut self, record: &Record, now: Instant) -> bool {
        let Some(kind) = record.stream_kind else { return true };
        if self.began.is_none_or(|began| now.saturating_duration_since(began) >= PERIOD) {
            *self = Self { began: Some(now), used: HashMap::new() };
        }
        let used = self.used.entry((record.who.who.clone(), kind)).or_default();
        if used.total >= MAX_PER_KIND {
            return false;
        }
        let what = super::record::cut(&record.what).to_owned();
        let repeats = used.repeats.entry((what, record.object.clone())).or_default();
        if *repeats >= MAX_REPEATS {
            return false;
        }
        *repeats += 1;
        used.total += 1;
        true
    }
}

#[cfg(test)]
#[test]
fn repeated_streams_leave_audit_log_to_new_targets_and_callers() {
    use super::record::{CallerInfo, CallerKind, Outcome};
    use crate::access::Method;
    use StreamKind::{Command, Forward, Read};
    let (mut quota, start) = (StreamQuota::default(), Instant::now());
    let mut admits = |who: &str, kind: StreamKind, what: &str, now: Instant| {
        let who = CallerInfo {
            who: who.into(),
            from: String::new(),
            person: None,
            via: None,
            kind: CallerKind::User,
        };
        let (method, what, outcome) = (Method::OpenStream.name(), what.to_owned(), Outcome::Done);
        quota.admits(
            &Record {
                at_ms: 1,
                who,
                method,
                what,
                object: None,
                outcome,
                error: None,
                took_ms: 0,
                stream_kind: Some(kind),
            },
            now,
        )
    };
    assert_eq!((0..2000).filter(|_| admits("ci", Forward, "forward port 80", start)).count(), 10);
    assert_eq!(
        (0..2000).filter(|number| admits("ci", Read, &format!("end of: {number}"), start)).count(),
        300
    );
    assert!(admits("ci", Forward, "forward port 81", start) && admits("anna", Read, "end of: 1", start));
    assert!(admits("ci", Command, "end of: exec sh", start));
    assert!(admits("ci", Forward, "forward port 80", start + PERIOD));
}
