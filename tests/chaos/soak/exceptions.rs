//! The reasons for which a request may fail. Every other failed request is a problem.

use super::journal::clock;
use super::plan::Harm;
use super::visitors::{Kind, Request};
use anyhow::{Result, ensure};
use std::collections::BTreeMap;
use std::ops::Range;

/// The time in which the other servers stop sending requests to lost containers.
const DETECTION_MS: u64 = 6_000;
/// The time in which a repaired server serves again.
const RETURN_MS: u64 = 20_000;
/// The same after a pause. The server has to learn which tasks have been replaced.
const RESUME_MS: u64 = 3_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exception {
    /// The visitor has called a server that is off, or cut off.
    ServerAway,
    /// Containers were lost without warning a moment ago.
    ContainersLost,
    /// The request needs the only database, which the operator or a fault has stopped.
    DatabaseAway,
    /// A restore has announced that it stops the first service until its migration has run.
    Restoring,
}

/// A fault as it happened.
#[derive(Debug, Clone)]
pub struct Strike {
    pub harm: Harm,
    pub server: usize,
    pub time_ms: Range<u64>,
    /// The repair begins no earlier than this.
    pub repair_ms: u64,
}

impl Strike {
    pub fn harms_containers(&self) -> bool {
        !matches!(self.harm, Harm::KillDaemon | Harm::StopDaemon | Harm::CutControl | Harm::Delay { .. })
    }

    fn excuse(&self, request: &Request) -> Option<Exception> {
        let Range { start, end } = self.time_ms;
        let during = |from, to| request.time_ms.end >= from && request.time_ms.start <= to;
        match self.harm {
            Harm::Reboot | Harm::Partition if request.server == self.server => {
                during(start, end + RETURN_MS).then_some(Exception::ServerAway)
            }
            Harm::Pause if request.server == self.server => {
                during(start, end + RESUME_MS).then_some(Exception::ServerAway)
            }
            Harm::Reboot | Harm::Partition | Harm::Pause => {
                during(start, start + DETECTION_MS).then_some(Exception::ContainersLost)
            }
            // An engine stops its former containers when it starts.
            Harm::KillEngine => {
                during(self.repair_ms, end + DETECTION_MS).then_some(Exception::ContainersLost)
            }
            Harm::KillDaemon
            | Harm::StopDaemon
            | Harm::CutControl
            | Harm::Delay { .. }
            | Harm::FullDisk { .. } => None,
        }
    }
}

/// The events of one round that can excuse a failed request.
pub struct Circumstances {
    pub strike: Option<Strike>,
    pub has_stopped_database: bool,
    /// The times of the restores.
    pub restores_ms: Vec<Range<u64>>,
}

impl Circumstances {
    /// A server that is cut off serves the version that it knows. Every other response must have the right one.
    pub fn is_judged(&self, request: &Request) -> bool {
        self.excuse(request)
            .is_none_or(|exception| request.result.is_ok() && exception != Exception::ServerAway)
    }

    pub fn excuse(&self, request: &Request) -> Option<Exception> {
        let by_fault = self.strike.as_ref().and_then(|strike| strike.excuse(request));
        let overlaps =
            |time: &Range<u64>| request.time_ms.end >= time.start && request.time_ms.start <= time.end;
        by_fault.or(match request.kind {
            Kind::Order if self.has_stopped_database => Some(Exception::DatabaseAway),
            Kind::Page | Kind::Api if self.restores_ms.iter().any(overlaps) => Some(Exception::Restoring),
            _ => None,
        })
    }
}

/// Reports the failed ones among these requests, with one line for each visitor.
pub fn check_none_failed(requests: &[Request]) -> Result<()> {
    let mut failed: BTreeMap<(Kind, usize), Vec<&Request>> = BTreeMap::new();
    for request in requests.iter().filter(|request| request.result.is_err()) {
        failed.entry((request.kind, request.server)).or_default().push(request);
    }
    let lines: String = failed.values().map(|failed| describe(failed)).collect();
    ensure!(lines.is_empty(), "requests have failed:{lines}");
    Ok(())
}

fn describe(failed: &[&Request]) -> String {
    let Request { kind, server, time_ms, result, .. } = failed[0];
    let first = clock(time_ms.start);
    let last = clock(failed[failed.len() - 1].time_ms.start);
    let error = result.clone().unwrap_or_else(|error| error);
    format!("\n    {} × {kind:?} at h{server}, sent {first} to {last}: {error}", failed.len())
}
