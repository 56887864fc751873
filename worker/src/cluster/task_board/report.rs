//! Finds the tasks whose status the managers have not recorded yet.

use super::{KnownTask, TaskBoard};
use crate::cluster::assignment::Assignments;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{TaskId, TaskStatus};
use tokio_util::sync::CancellationToken;

/// The pause after a report. Changes that follow each other closely are reported together.
const PAUSE: Duration = Duration::from_millis(20);

/// The maximum number of tasks in one report. The rest follow as these are recorded, so a report costs the same however
/// many tasks change.
const MAX_REPORTED: usize = 512;

/// Tasks with the status that they should have.
pub(crate) type Outdated = Vec<(TaskId, TaskStatus)>;

impl TaskBoard {
    /// Reports outdated records until the worker stops.
    pub(crate) async fn report(self: Arc<Self>, assignments: Arc<Assignments>, stop: CancellationToken) {
        let (mut changes, mut revisions) = (self.changes.subscribe(), assignments.watch());
        loop {
            tokio::select! {
                Ok(()) = changes.changed() => {}
                Ok(()) = revisions.changed() => {}
                () = stop.cancelled() => return,
                else => return,
            }
            changes.mark_unchanged();
            revisions.mark_unchanged();
            let outdated = self.find_outdated(&assignments);
            self.outdated.send_if_modified(|reported| {
                let changed = *reported != outdated;
                *reported = outdated;
                changed
            });
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Returns the tasks whose status differs from the managers' record. Also forgets tasks that are no longer assigned.
    fn find_outdated(&self, assignments: &Assignments) -> Outdated {
        let mut tasks = self.tasks.lock();
        if tasks.is_empty() {
            return Outdated::new();
        }
        assignments.read(|assigned| {
            tasks.retain(|id, _| assigned.tasks.contains_key(id));
            let level = assigned.settings.feature_level;
            let outdated = |(id, known): (&TaskId, &KnownTask)| {
                let recorded = &assigned.tasks.get(id)?.status;
                let status = known.status.as_ref().filter(|status| *status != recorded)?;
                Some((*id, status.to_record(recorded, level)?))
            };
            tasks.iter().filter_map(outdated).take(MAX_REPORTED).collect()
        })
    }
}
