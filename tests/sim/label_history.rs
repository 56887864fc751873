//! Records how clients write and read the labels of nodes, and checks in the end that the history is linearizable. Some
//! writes depend on a revision. Reads go to any manager, which answers once it has applied the log up to a read index.

use crate::calls::Sender;
use crate::world::World;
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::{Labels, NodeId, NodeUpdate, RequestId, Revision};
use swarm_state::{Command, Refusal, Reply, State, UpdateNode};
use swarm_tests::linear::{Answer, Call, History, Op, Returned, Violation, check_history};

const LABEL: &str = "sim";

#[derive(Default)]
pub struct LabelHistory {
    calls: Vec<Call>,
    pending_writes: BTreeMap<RequestId, PendingWrite>,
    /// The ids of all label requests so far.
    requests: BTreeSet<RequestId>,
    pending_reads: Vec<PendingRead>,
    /// The revision and label at the last read of each node.
    last_reads: BTreeMap<NodeId, (Revision, Option<String>)>,
    /// The last revision at which a node changed for another reason than its label.
    changed_otherwise: BTreeMap<NodeId, Revision>,
    /// A logical clock, which advances with every recorded event.
    now: u64,
}

struct PendingWrite {
    node: NodeId,
    op: Op,
    begun: u64,
}

struct PendingRead {
    replica: usize,
    node: NodeId,
    /// The answer must include all entries up to this index.
    index: Revision,
    begun: u64,
}

impl LabelHistory {
    fn tick(&mut self) -> u64 {
        self.now += 1;
        self.now
    }

    pub fn has_sent(&self, request: &RequestId) -> bool {
        self.requests.contains(request)
    }

    fn record(&mut self, node: NodeId, op: Op, (invoked_us, answer): (u64, Option<Answer>)) {
        let at_us = self.tick();
        let returned = answer.map(|answer| Returned { at_us, answer });
        self.calls.push(Call { client: 0, key: format!("label of {node}"), op, invoked_us, returned });
    }

    pub fn record_answer(&mut self, request: &RequestId, reply: &Reply) {
        let Some(PendingWrite { node, op, begun }) = self.pending_writes.remove(request) else { return };
        match reply {
            // Only the label has changed since the expected revision, so this is a refused swap.
            Reply::Refused(Refusal::NodeChanged { expected, .. })
                if self.changed_otherwise.get(&node).is_none_or(|revision| revision <= expected) =>
            {
                self.record(node, op, (begun, Some(Answer::Refused)));
            }
            // Refused for a reason that has nothing to do with the label (nothing was changed).
            Reply::Refused(_) => {}
            _ => self.record(node, op, (begun, Some(Answer::Done))),
        }
    }

    pub fn record_unknown(&mut self, request: &RequestId) {
        if let Some(PendingWrite { node, op, begun }) = self.pending_writes.remove(request) {
            self.record(node, op, (begun, None));
        }
    }

    /// Drops the reads at this replica, which get no answer any more.
    pub fn drop_reads_at(&mut self, replica: usize) {
        self.pending_reads.retain(|read| read.replica != replica);
    }

    fn record_read(&mut self, node: NodeId, begun: u64, state: &State) {
        let Some(record) = state.node(&node) else { return };
        let value = record.labels.get(LABEL).cloned();
        self.last_reads.insert(node, (record.revision, value.clone()));
        self.record(node, Op::Read, (begun, Some(Answer::Value(value))));
    }
}

impl World {
    /// Notes which nodes the newest entry changed, unless it only wrote a label.
    pub fn note_other_changes(&mut self, command: &Command) {
        if matches!(command, Command::UpdateNode(asked) if asked.update.role.is_none()) {
            return;
        }
        let end = self.log.end();
        let changed = self.log.truth.nodes().filter(|node| node.revision == end);
        self.label_history.changed_otherwise.extend(changed.map(|node| (node.id, end)));
    }

    pub fn write_label(&mut self) {
        let at = self.rng.below(self.workers.len());
        let node = self.workers[at].node;
        let begun = self.label_history.tick();
        let value = format!("v{begun}");
        let seen = self.label_history.last_reads.get(&node).filter(|_| self.rng.percent(70)).cloned();
        let (if_revision, op) = match seen {
            Some((revision, from)) => (Some(revision), Op::Swap { from, to: value.clone() }),
            None => (None, Op::Write(value.clone())),
        };
        let update =
            NodeUpdate { labels_add: Labels::from([(LABEL.to_owned(), value)]), ..NodeUpdate::default() };
        let request =
            self.send(Sender::Nobody, Command::UpdateNode(UpdateNode { node, update, if_revision }));
        self.label_history.requests.insert(request);
        self.label_history.pending_writes.insert(request, PendingWrite { node, op, begun });
    }

    /// Starts a read at a random manager that reaches the leader. The answer must include everything that is in the
    /// log now.
    pub fn read_label(&mut self) {
        let (replica, worker) = (self.rng.below(self.replicas.len()), self.rng.below(self.workers.len()));
        if self.has_quorum()
            && self.replicas[replica].is_reached()
            && self.membership.contains(self.replicas[replica].raft_id)
        {
            let (node, index, begun) = (self.workers[worker].node, self.log.end(), self.label_history.tick());
            self.label_history.pending_reads.push(PendingRead { replica, node, index, begun });
        }
    }

    /// Answers the reads whose manager has applied enough entries.
    pub fn answer_reads(&mut self) {
        let is_applied = |read: &mut PendingRead| self.replicas[read.replica].state.revision() >= read.index;
        let answerable: Vec<PendingRead> =
            self.label_history.pending_reads.extract_if(.., is_applied).collect();
        for PendingRead { replica, node, begun, .. } in answerable {
            self.label_history.record_read(node, begun, &self.replicas[replica].state);
        }
    }

    /// Reads every label once more and checks the whole history.
    pub fn check_label_history(&mut self) -> Result<(), String> {
        let nodes: Vec<NodeId> = self.workers.iter().map(|worker| worker.node).collect();
        for replica in self.replicas.iter().filter(|replica| replica.up) {
            for node in &nodes {
                let begun = self.label_history.tick();
                self.label_history.record_read(*node, begun, &replica.state);
            }
        }
        let calls = std::mem::take(&mut self.label_history.calls);
        match check_history(&History { calls }) {
            Ok(checked) => {
                *self.tally.entry("label calls checked".to_owned()).or_default() += checked.calls as u64;
                Ok(())
            }
            Err(violations) => {
                Err(violations.iter().map(Violation::to_string).collect::<Vec<_>>().join("\n"))
            }
        }
    }
}
