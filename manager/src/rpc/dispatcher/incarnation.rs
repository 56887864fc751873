//! Decides when a node's incarnation is written into its record. The other nodes learn it from there, because they need
//! it to derive the keys that they share with the node.

use std::time::Duration;
use swarm_model::{Incarnation, Node};
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// Minimum interval between writes. Each write is a Raft entry and is sent to other nodes.
const WRITE_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Default)]
pub struct IncarnationReport {
    /// The last reported value. `None` if the node encrypts nothing or has an older release.
    reported: Option<Incarnation>,
    write_task: Option<JoinHandle<()>>,
    next_write: Option<Instant>,
}

impl IncarnationReport {
    pub fn update(&mut self, incarnation: Incarnation) {
        self.reported = Some(incarnation);
    }

    /// The value to write now, if the record has another one.
    pub fn to_write(&self, record: Option<&Node>, now: Instant) -> Option<Incarnation> {
        let is_too_early = self.next_write.is_some_and(|at| now < at);
        if is_too_early || self.write_task.as_ref().is_some_and(|task| !task.is_finished()) {
            return None;
        }
        let reported = self.reported?;
        (record?.incarnation != Some(reported)).then_some(reported)
    }

    pub fn write_started(&mut self, task: JoinHandle<()>, now: Instant) {
        self.write_task = Some(task);
        self.next_write = Some(now + WRITE_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn incarnation_is_written_once_and_not_too_often() {
        let cluster = crate::testing::with_managers(&[1]);
        let mut record = cluster.nodes().next().unwrap().clone();
        let (now, mut report) = (Instant::now(), IncarnationReport::default());
        assert_eq!(report.to_write(Some(&record), now), None);
        let [first, second] = [1, 2].map(|n| Incarnation([n; 16]));
        report.update(first);
        assert_eq!(report.to_write(None, now), None);
        assert_eq!(report.to_write(Some(&record), now), Some(first));
        let task = tokio::spawn(async {});
        while !task.is_finished() {
            tokio::task::yield_now().await;
        }
        report.write_started(task, now);
        record.incarnation = Some(first);
        report.update(second);
        assert_eq!(report.to_write(Some(&record), now + WRITE_INTERVAL / 2), None);
        assert_eq!(report.to_write(Some(&record), now + WRITE_INTERVAL), Some(second));
        record.incarnation = Some(second);
        assert_eq!(report.to_write(Some(&record), now + WRITE_INTERVAL), None);
    }
}
