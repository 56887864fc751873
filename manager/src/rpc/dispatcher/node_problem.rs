//! Decides when a problem that a node reports about itself, such as a certificate that is not renewed, is written
//! into the node's record.

use std::time::Duration;
use swarm_model::{Escaped, Node, NodeState};
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// Minimum interval between writes. Each write is a Raft entry, so if a message keeps changing, some versions of it are
/// never written.
const WRITE_INTERVAL: Duration = Duration::from_secs(10);
const MAX_CHARACTERS: usize = 200;

#[derive(Default)]
pub struct ProblemReport {
    /// The last reported message. `None` if there was none, or the node has an older release.
    message: Option<String>,
    write_task: Option<JoinHandle<()>>,
    next_write: Option<Instant>,
}

impl ProblemReport {
    /// Control characters are escaped here, because older releases print the recorded message as it is.
    pub fn update(&mut self, sentence: &str) {
        // The first truncation limits the work. The second is needed because escaping makes the text longer.
        let truncated: String = sentence.chars().take(MAX_CHARACTERS).collect();
        self.message = Some(Escaped(&truncated).to_string().chars().take(MAX_CHARACTERS).collect());
    }

    /// The message to write now, if a Ready node's record has another one.
    pub fn to_write(&self, record: Option<&Node>, now: Instant) -> Option<String> {
        let message = self.message.as_ref()?;
        let is_too_early = self.next_write.is_some_and(|at| now < at);
        if is_too_early || self.write_task.as_ref().is_some_and(|task| !task.is_finished()) {
            return None;
        }
        let status = &record?.status;
        (status.state == NodeState::Ready && status.message != *message).then(|| message.clone())
    }

    pub fn write_started(&mut self, task: JoinHandle<()>, now: Instant) {
        self.write_task = Some(task);
        self.next_write = Some(now + WRITE_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(state: NodeState, message: &str) -> Node {
        let cluster = crate::testing::with_managers(&[1]);
        let mut node = cluster.nodes().next().unwrap().clone();
        (node.status.state, node.status.message) = (state, message.into());
        node
    }

    #[tokio::test]
    async fn message_is_written_once_and_not_too_often() {
        let (now, mut report) = (Instant::now(), ProblemReport::default());
        let ready = record(NodeState::Ready, "");
        assert_eq!(report.to_write(Some(&ready), now), None, "an older release reports no messages");
        report.update("no\u{1b}[31m disk");
        let due = report.to_write(Some(&ready), now).unwrap();
        assert_eq!(due, "no\\u{1b}[31m disk");
        assert_eq!(report.to_write(Some(&record(NodeState::Ready, &due)), now), None);
        assert_eq!(report.to_write(Some(&record(NodeState::Unknown, "")), now), None);
        let task = tokio::spawn(async {});
        while !task.is_finished() {
            tokio::task::yield_now().await;
        }
        report.write_started(task, now);
        report.update(&"x".repeat(5_000));
        assert_eq!(report.to_write(Some(&ready), now + WRITE_INTERVAL / 2), None);
        assert_eq!(report.to_write(Some(&ready), now + WRITE_INTERVAL).unwrap().len(), MAX_CHARACTERS);
        // The problem is gone, but the record still has it.
        report.update("");
        assert_eq!(
            report.to_write(Some(&record(NodeState::Ready, "x")), now + WRITE_INTERVAL),
            Some(String::new())
        );
    }
}
