//! Collects what the checks of this node find, and starts all checks at once when somebody asks for an examination.
//!
//! Each check is a task in `crate::diagnosis::health` that loops: wait with [`Check::due`], read, and report what `swarm_health` decides.

use crate::config::DockerConfig;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use swarm_health::{Area, Board, Finding, NodeRef};
use tokio::sync::watch;
use tokio::time::timeout;

/// The findings of this node.
pub struct HealthBoard {
    /// This node, as findings name it.
    pub node: NodeRef,
    board: Mutex<Board>,
    /// Rises with each change of the findings.
    version: watch::Sender<u64>,
    /// The number of the last examination that was asked for.
    examination: watch::Sender<u64>,
    /// The last examination that each running check has taken part in.
    done: watch::Sender<BTreeMap<Area, u64>>,
}

/// The result of [`HealthBoard::examine`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Examination {
    /// All findings of this node, worst first.
    pub findings: Vec<Finding>,
    /// Checks that did not finish in time. Their findings are from an earlier time.
    pub unfinished: Vec<Area>,
}

/// Why a check runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Due {
    /// The interval has passed.
    Interval,
    /// Somebody waits for the result, so the check may also do what is too expensive to do all the time.
    Examination,
}

impl HealthBoard {
    pub fn new(node: NodeRef, engine: Option<&DockerConfig>) -> Arc<Self> {
        Arc::new(Self {
            node,
            board: Mutex::new(Board::new(engine.map(|engine| engine.socket.display().to_string()))),
            version: watch::Sender::new(0),
            examination: watch::Sender::new(0),
            done: watch::Sender::default(),
        })
    }

    /// All findings of this node, worst first.
    pub fn findings(&self) -> Vec<Finding> {
        self.board.lock().findings()
    }

    /// Changes whenever the findings do.
    pub fn watch(&self) -> watch::Receiver<u64> {
        self.version.subscribe()
    }

    /// Runs all checks now, and waits until they are done or the time is over.
    pub async fn examine(&self, within: Duration) -> Examination {
        let mut done = self.done.subscribe();
        let mut number = 0;
        self.examination.send_modify(|last| {
            *last += 1;
            number = *last;
        });
        let all_done = done.wait_for(|done| done.values().all(|last| *last >= number));
        // The result is dropped here, because it would block the checks that report.
        drop(timeout(within, all_done).await);
        let if_unfinished = |(area, last): (&Area, &u64)| (*last < number).then_some(*area);
        let unfinished = self.done.borrow().iter().filter_map(if_unfinished).collect();
        Examination { findings: self.findings(), unfinished }
    }

    /// Registers a check. An area has only one.
    pub fn check(self: &Arc<Self>, area: Area) -> Check {
        let examinations = self.examination.subscribe();
        let last_seen = *examinations.borrow();
        let check = Check {
            board: self.clone(),
            area,
            examinations,
            last_seen,
            done: last_seen,
            reported: Vec::new(),
        };
        check.mark_done();
        check
    }

    /// Replaces the findings of one check. New ones get the current time.
    fn set(&self, area: Area, mut findings: Vec<Finding>) {
        let now = swarm_os::since_epoch();
        findings.iter_mut().for_each(|finding| finding.since_ms = ms(now));
        if self.board.lock().set(area, findings) {
            self.version.send_modify(|version| *version += 1);
        }
    }
}

/// Milliseconds as the checks count them.
pub(crate) fn ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// A running check. When it is dropped, its findings are removed, and examinations no longer wait for it.
pub struct Check {
    board: Arc<HealthBoard>,
    area: Area,
    examinations: watch::Receiver<u64>,
    /// The number of the newest examination when this check last began to run.
    last_seen: u64,
    /// The number of the newest examination that has the result of this check.
    done: u64,
    /// The last report.
    reported: Vec<Finding>,
}

impl Check {
    /// Waits until the check has to run: after the interval, or at once for an examination.
    pub async fn due(&mut self, interval: Duration) -> Due {
        let last = self.last_seen;
        drop(timeout(interval, self.examinations.wait_for(|number| *number > last)).await);
        self.last_seen = *self.examinations.borrow();
        if self.last_seen > last { Due::Examination } else { Due::Interval }
    }

    /// Replaces the findings of this check. Leave `since_ms` 0: a finding gets the time of the first report that had it. Costs little
    /// if nothing has changed, so a check may report after each event.
    pub fn report(&mut self, findings: Vec<Finding>) {
        if findings != self.reported {
            self.reported.clone_from(&findings);
            self.board.set(self.area, findings);
        }
        if self.done != self.last_seen {
            self.done = self.last_seen;
            self.mark_done();
        }
    }

    fn mark_done(&self) {
        self.board.done.send_modify(|done| {
            done.insert(self.area, self.done);
        });
    }
}

impl Drop for Check {
    fn drop(&mut self) {
        self.board.set(self.area, Vec::new());
        self.board.done.send_modify(|done| {
            done.remove(&self.area);
        });
    }
}

#[cfg(test)]
mod tests;
