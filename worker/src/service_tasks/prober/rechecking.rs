//! Repeats the requests of a running site, while the leader wants to know whether an update behind it breaks it.

use super::{ProbedContainer, with_gate};
use crate::context::WorkerContext;
use futures::future::join_all;
use std::sync::Arc;
use swarm_services::{Probe, Rechecks};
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
            let pause = self.with_rechecks(host, |rechecks| rechecks.note(probe, result, began.elapsed()));
            sleep(pause.unwrap_or_default()).await;
        }
    }

    /// Wakes the task's runner if the report changes.
    fn with_rechecks<T>(&self, host: &WorkerContext, act: impl FnOnce(&mut Rechecks) -> T) -> Option<T> {
        let report = || with_gate(host, self.task, |gate| gate.rechecks.as_ref().and_then(Rechecks::report));
        let before = report();
        let result = with_gate(host, self.task, |gate| gate.rechecks.as_mut().map(act));
        if report() != before {
            host.task_board.note_container_event(&self.id);
        }
        result
    }
}
