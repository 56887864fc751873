//! Repeats the requests of a running site, while the leader wants to know whether an update behind it breaks it.

use super::{ProbedContainer, with_gate};
use crate::context::WorkerContext;
use futures::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use swarm_services::{Probe, ProbeFailure, Rechecks};
use tokio::time::{Instant, sleep};

impl ProbedContainer {
    /// Runs until it is dropped.
    pub(super) async fn recheck(self, host: Arc<WorkerContext>, probes: Vec<Probe>) {
        join_all(probes.iter().map(|probe| self.repeat(&host, probe))).await;
    }

    async fn repeat(&self, host: &WorkerContext, probe: &Probe) {
        while let Some(within) = self.with_rechecks(host, |rechecks| rechecks.timeout(probe)) {
            let began = Instant::now();
            let result = self.attempt(probe, within).await;
            let noted = self.with_rechecks(host, |rechecks| note(rechecks, probe, result, began.elapsed()));
            let (pause, has_news) = noted.unwrap_or_default();
            if has_news {
                host.task_board.note_container_event(&self.id);
            }
            sleep(pause).await;
        }
    }

    fn with_rechecks<T>(&self, host: &WorkerContext, act: impl FnOnce(&mut Rechecks) -> T) -> Option<T> {
        with_gate(host, self.task, |gate| gate.rechecks.as_mut().map(act))
    }
}

/// Returns the pause before the next attempt, and whether the report has changed.
fn note(
    rechecks: &mut Rechecks,
    probe: &Probe,
    result: Result<(), ProbeFailure>,
    took: Duration,
) -> (Duration, bool) {
    let before = rechecks.report();
    let pause = rechecks.note(probe, result, took);
    (pause, rechecks.report() != before)
}
