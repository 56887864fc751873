//! Keeps the other managers' last responses, so that callers need not wait for managers that are silent.

use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use swarm_model::ManagerPeer;
use swarm_proto::v1::SurveyResponse;

/// Responses older than this are not used. Without a quorum, managers are asked about once a second.
const MAX_AGE: Duration = Duration::from_secs(3);

pub type Answers = Vec<(ManagerPeer, SurveyResponse)>;

#[derive(Default)]
pub struct LastAnswers {
    answers: Mutex<Option<(Instant, Answers)>>,
    /// The Raft IDs of the managers that respond to the leader. Without a leader: only this manager's own.
    heard: Mutex<BTreeSet<u64>>,
    /// The Raft IDs of the managers that respond to others, but not to the leader.
    cut_off: Mutex<BTreeSet<u64>>,
}

impl LastAnswers {
    pub fn note(&self, answers: Answers) {
        *self.answers.lock() = Some((Instant::now(), answers));
    }

    /// The last responses. `None` if they are too old.
    pub fn recent(&self) -> Option<Answers> {
        let last = self.answers.lock();
        last.as_ref().filter(|(at, _)| at.elapsed() < MAX_AGE).map(|(_, answers)| answers.clone())
    }

    pub fn note_leader_report(&self, heard: BTreeSet<u64>, cut_off: BTreeSet<u64>) {
        *self.heard.lock() = heard;
        *self.cut_off.lock() = cut_off;
    }

    pub fn cut_off(&self) -> BTreeSet<u64> {
        self.cut_off.lock().clone()
    }

    /// Empty until this manager has asked the leader once.
    pub fn heard(&self) -> BTreeSet<u64> {
        self.heard.lock().clone()
    }
}
