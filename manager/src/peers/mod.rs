//! Stores what this manager knows of the other managers, and connects to them. May import `replica`.

pub mod addresses;
mod cut_off_managers;
pub mod epochs;
mod findings;
mod last_answers;
mod leadership;
mod links;
mod members;
mod no_answer_reports;
mod no_leader;
mod own_files;
mod quorum;
mod reachability;
pub mod survey;

pub use cut_off_managers::{CutOffManagers, find_cut_off_managers, probe_managers};
pub use epochs::OtherEpochs;
pub use findings::{FindingReports, collect_findings};
pub use last_answers::LastAnswers;
pub use leadership::{Leader, leader, leader_now, wait_for_leader, while_it_leads};
pub use links::Links;
pub use members::{all_managers, managers_below_level, next_leader, stays_manager, voter_nodes};
pub use no_answer_reports::{NoAnswerReport, NoAnswerReports};
pub use no_leader::{NoLeaderReason, explain_missing_leader};
pub use own_files::{check_files, wait_until_replaceable};
pub use quorum::{Quorum, describe_quorum, others_have_quorum, round_trips, too_far};
pub use reachability::{
    ManagerReachability, describe_problem, leader_report, quorum, quorum_and_leader, quorum_and_losses,
    reachabilities, reachability_without_survey,
};

use crate::replica::StateReplica;
use addresses::Addresses;
use std::sync::Arc;
use swarm_identity::Credentials;
use swarm_model::NodeId;
use swarm_raft::RaftNode;

/// Everything that is needed to ask and to respond to other managers.
pub struct Peers {
    pub replica: Arc<StateReplica>,
    pub raft: RaftNode,
    pub links: Links,
    pub addresses: Addresses,
    /// Epochs of this cluster that other managers are in.
    pub other_epochs: OtherEpochs,
    pub last_answers: LastAnswers,
    pub cut_off_managers: CutOffManagers,
    pub credentials: Credentials,
    /// The feature level that this manager announces. The manager stops if the cluster uses a higher one.
    pub features: u32,
    /// Held while the Raft membership changes: one change at a time.
    pub membership_lock: tokio::sync::Mutex<()>,
}

impl Peers {
    /// This manager's own node ID.
    pub fn own_id(&self) -> NodeId {
        self.credentials.peer().node
    }
}
