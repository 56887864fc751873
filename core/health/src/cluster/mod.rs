//! Finds problems of the cluster itself, as its managers see them: dead nodes, missing managers, full networks, services that do not run.
//!
//! A node or manager is reported after it has been missing for [`LASTS_MS`], because each restart of a daemon looks
//! like that for a moment. The finding clears as soon as the node or manager is back. Restarts do not cause the other
//! problems.

mod addresses;
mod backups;
mod findings;
mod jobs;
mod managers;
mod releases;
mod services;

use crate::reboot::{advise_waiting, is_reboot_current, unfinished_reboot};
use crate::receivers::{dead_monitor, dead_webhook};
use crate::{Finding, NodeRef};
pub use addresses::AddressShortage;
use addresses::full_network;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
pub use backups::{BackupFacts, captured_apart_note, unprotected_note};
use findings::{legacy_finding, no_leader, shared_name, without_session};
pub use jobs::{JOB_FAILED, JobProblem};
pub use managers::{ManagerRoundTrip, is_too_far};
use managers::{half_done_change, pending_promotion};
pub use releases::ReleaseFacts;
pub use services::{
    SERVICE_FAILS, SERVICE_HOOK_FAILED, SERVICE_UPDATE_PAUSED, ServiceFacts, ServiceTrouble, service_down,
    shared_writes_note, slow_start_note, waiting_canaries_note,
};
pub(crate) use services::{SERVICE_UNPLACED, VOLUME_HIDDEN};
use services::{scheduling_paused, unhealthy_service};
use swarm_model::{NodeId, NodeState};

/// The code of the finding that a node is dead.
const NODE_DOWN: &str = "node-down";
pub(crate) const QUORUM_LOST: &str = "quorum-lost";
/// Findings that a node, its manager or its session is missing.
pub(crate) const MISSING: [&str; 3] = [NODE_DOWN, SILENT_MANAGER, NO_SESSION];
const SILENT_MANAGER: &str = "manager-silent";
const NO_SESSION: &str = "no-session";
/// How long a node or manager must be missing before it is reported.
pub const LASTS_MS: u64 = 5_000;
/// How long an admitted node may take to connect. Normally it takes seconds.
const PENDING_MS: u64 = 60_000;
/// How long a promotion may take. `swarmctl node promote` waits a little longer, and then points to `doctor`.
const PROMOTION_MS: u64 = 25_000;
/// How long a root CA rotation may take. Nodes that run renew their certificates within a minute or two.
const ROTATION_MS: u64 = 10 * 60_000;
/// A root CA that expires within this time should be replaced.
const ROOT_EXPIRY_WARNING_MS: u64 = 30 * 24 * 3_600_000;

#[derive(Debug, Clone, Default)]
pub struct ClusterFacts {
    pub now_ms: u64,
    pub nodes: Vec<NodeFacts>,
    pub managers: ManagerFacts,
    /// When the root CA rotation began.
    pub rotation_since_ms: Option<u64>,
    /// When the root CA expires.
    pub root_until_ms: Option<u64>,
    /// The host names that several nodes have.
    pub shared_names: Vec<SharedName>,
    /// Networks that have rejected an endpoint and still have no free address: name and subnets.
    pub full_networks: Vec<(String, String)>,
    pub shortages: Vec<AddressShortage>,
    /// Only the services that do not run as they should.
    pub services: Vec<ServiceFacts>,
    pub releases: Vec<ReleaseFacts>,
    pub backups: Vec<BackupFacts>,
    pub is_scheduling_paused: bool,
    /// Why the webhook, and the outside monitor, have not accepted their last calls.
    pub webhook_failure: Option<String>,
    pub monitor_failure: Option<String>,
    /// The nodes that prepare a reboot, and since when.
    pub reboots: Vec<(NodeRef, u64)>,
}

/// A host name that several nodes have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharedName {
    pub hostname: String,
    /// The nodes with this name that are running. Others may be records of hosts that are gone.
    pub running: Vec<NodeId>,
}

impl SharedName {
    /// `nodes`: each node's name and id, and whether it is running.
    pub fn find<'a>(nodes: impl Iterator<Item = (&'a str, NodeId, bool)>) -> Vec<Self> {
        let mut nodes: Vec<_> = nodes.collect();
        nodes.sort_unstable();
        let shared = nodes.chunk_by(|(one, ..), (other, ..)| one == other).filter(|same| same.len() > 1);
        shared.filter_map(Self::of).collect()
    }

    fn of(same: &[(&str, NodeId, bool)]) -> Option<Self> {
        let (hostname, ..) = same.first()?;
        let running = same.iter().filter(|(.., is_running)| *is_running).map(|(_, id, _)| *id);
        Some(Self { hostname: (*hostname).into(), running: running.collect() })
    }
}

#[derive(Debug, Clone)]
pub struct NodeFacts {
    pub node: NodeRef,
    pub state: NodeState,
    /// Since when the node is in this state.
    pub since_ms: u64,
    pub endpoints: usize,
    pub is_manager: bool,
    /// The node is ready and was promoted, but is no voter yet.
    pub awaits_vote: bool,
    pub may_have_backups: bool,
    /// Gossip still reaches the node, so its host and its swarmd are running.
    pub is_alive: bool,
    /// True while the root CA is being replaced and this node still uses a certificate of the old one.
    pub has_old_certificate: bool,
    /// A node of an older release describes its problem in this sentence. Newer ones report findings.
    pub trouble: String,
}

#[derive(Debug, Clone, Default)]
pub struct ManagerFacts {
    pub voters: usize,
    /// While a change of managers is half done: the old and the new voters, which both need a majority.
    pub joint_voters: Vec<BTreeSet<NodeId>>,
    /// Voters that do not answer.
    pub away: BTreeSet<NodeId>,
    /// Those in `away` that answer other managers, but not the leader.
    pub cut_off: BTreeSet<NodeId>,
    /// The leader that the other managers follow, if this one has no path to it.
    pub leader_out_of_reach: Option<NodeId>,
    /// Voters that answer, but whose disks are full. They report that themselves.
    pub full: BTreeSet<NodeId>,
    /// Voters that answer, but store no changes because their disks do not answer.
    pub hanging: BTreeSet<NodeId>,
    /// Voters that answer, but neither vote nor store changes because their files were restored from a snapshot.
    pub outdated: BTreeSet<NodeId>,
    /// There has been no leader for longer than an election takes.
    pub is_leaderless: bool,
    pub leader: Option<NodeId>,
    /// From this manager to the others that respond.
    pub round_trips: Vec<ManagerRoundTrip>,
}

/// Which nodes responded during an examination (a run of `swarmctl doctor`). Empty if no node was queried.
#[derive(Debug, Clone, Default)]
pub struct Answers {
    pub answered: BTreeSet<NodeId>,
    /// Nodes that should answer, and do not.
    pub silent: BTreeSet<NodeId>,
}

impl ManagerFacts {
    /// How many more managers can be lost. `None`: the quorum is lost already, or no voters are known.
    fn spare_voters(&self) -> Option<usize> {
        let unable: BTreeSet<&NodeId> =
            [&self.away, &self.full, &self.hanging, &self.outdated].into_iter().flatten().collect();
        self.spare_without(&unable)
    }

    fn spare_without(&self, unable: &BTreeSet<&NodeId>) -> Option<usize> {
        let spare = |voters: usize, lost: usize| {
            voters.saturating_sub(lost).checked_sub(swarm_model::majority(voters))
        };
        let lost_in = |set: &BTreeSet<NodeId>| unable.iter().filter(|node| set.contains(node)).count();
        let joint = self.joint_voters.iter().map(|set| spare(set.len(), lost_in(set)));
        joint.min().unwrap_or_else(|| spare(self.voters, unable.len()))
    }

    /// Whether the majority needs full followers. They accept a healthy leader's changes while their reserve lasts.
    fn depends_on_reserve(&self) -> bool {
        let unable: BTreeSet<&NodeId> =
            [&self.away, &self.hanging, &self.outdated].into_iter().flatten().collect();
        let is_healthy = |leader: NodeId| !unable.contains(&leader) && !self.full.contains(&leader);
        let has_majority = self.spare_without(&unable).is_some();
        !self.has_quorum() && has_majority && !self.is_leaderless && self.leader.is_some_and(is_healthy)
    }

    /// Also true if no voters are known, because nothing shows a loss then.
    fn has_quorum(&self) -> bool {
        self.voters == 0 || self.spare_voters().is_some()
    }
}

/// Remembers since when nodes and managers are missing, and the last findings.
#[derive(Debug, Clone, Default)]
pub struct ClusterCheck {
    missing_since_ms: BTreeMap<NodeId, u64>,
    leaderless_since_ms: Option<u64>,
    joint_since_ms: Option<u64>,
    promoted_since_ms: BTreeMap<NodeId, u64>,
    last: Vec<Finding>,
}

/// The result of a check.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterReport {
    pub findings: Vec<Finding>,
    /// Nodes that count as dead. Without a quorum: the managers that do not answer.
    pub dead: BTreeSet<NodeId>,
}

impl ClusterCheck {
    pub fn check(&mut self, facts: &ClusterFacts, answers: &Answers) -> ClusterReport {
        self.record_absences(facts, answers);
        let has_lasted = |since_ms: u64| facts.now_ms.saturating_sub(since_ms) >= LASTS_MS;
        // A node that ignores an examination is reported at once. Any other must have been missing for a while.
        let is_lost = |id: &NodeId| {
            answers.silent.contains(id) || self.missing_since_ms.get(id).copied().is_some_and(has_lasted)
        };
        let lost: Vec<&NodeFacts> = facts.nodes.iter().filter(|node| is_lost(&node.node.id)).collect();
        // While all managers answer, they may just be electing a leader.
        // So a missing leader counts at once only if a node is silent.
        let has_silent_node = !answers.silent.is_empty();
        let is_leaderless =
            self.leaderless_since_ms.is_some_and(|since| has_silent_node || has_lasted(since));

        let mut report = ClusterReport::default();
        match facts.managers.leader_out_of_reach {
            // Nothing else is reported about nodes, because this manager's records are out of date.
            Some(leader) => report.findings.push(facts.no_path_to(leader)),
            None => report.add_missing(facts, &lost, answers),
        }
        if is_leaderless && !report.findings.iter().any(|finding| finding.code == QUORUM_LOST) {
            report.findings.push(no_leader(&facts.managers));
        }
        if self.joint_since_ms.is_some_and(has_lasted) && facts.managers.has_quorum() {
            report.findings.push(half_done_change(&facts.tolerated_losses()));
        }
        report.findings.extend(facts.managers.high_latency());
        let is_overdue = |node: &&NodeFacts| {
            self.promoted_since_ms
                .get(&node.node.id)
                .is_some_and(|since| facts.now_ms >= since + PROMOTION_MS)
        };
        report
            .findings
            .extend(facts.nodes.iter().filter(is_overdue).map(|node| pending_promotion(&node.node)));
        report.findings.extend(facts.nodes.iter().filter_map(|node| facts.pending(node)));
        report.findings.extend(facts.nodes.iter().filter_map(legacy_finding));
        report.findings.extend(facts.rotation(&report.dead));
        report.findings.extend(facts.root_expiry());
        report.findings.extend(facts.shared_names.iter().filter_map(shared_name));
        report.findings.extend(facts.full_networks.iter().map(full_network));
        let is_not_full =
            |shortage: &&AddressShortage| !facts.full_networks.iter().any(|(name, _)| shortage.is_of(name));
        report.findings.extend(facts.shortages.iter().filter(is_not_full).map(AddressShortage::finding));
        report.findings.extend(facts.is_scheduling_paused.then(scheduling_paused));
        report.findings.extend(facts.services.iter().map(unhealthy_service));
        report.findings.extend(facts.backups.iter().map(BackupFacts::finding));
        report.findings.extend(facts.releases.iter().filter_map(|release| release.finding(&facts.services)));
        report.findings.extend(facts.webhook_failure.as_deref().map(dead_webhook));
        report.findings.extend(facts.monitor_failure.as_deref().map(dead_monitor));
        let reboots = facts.reboots.iter().filter(|(node, _)| !report.dead.contains(&node.id));
        report
            .findings
            .extend(reboots.filter_map(|(node, at_ms)| unfinished_reboot(node, *at_ms, facts.now_ms)));
        facts.explain_by_reboots(&mut report.findings);
        // A finding without a time of its own gets the time at which it first appeared.
        for finding in report.findings.iter_mut().filter(|finding| finding.since_ms == 0) {
            let earlier = self.last.iter().find(|earlier| earlier.is_same_as(finding));
            finding.since_ms = earlier.map_or(facts.now_ms, |earlier| earlier.since_ms);
        }
        self.last.clone_from(&report.findings);
        report
    }

    /// Notes since when each node, and the leader, has been missing. Forgets those that are back.
    fn record_absences(&mut self, facts: &ClusterFacts, answers: &Answers) {
        let is_missing = |node: &&NodeFacts| facts.is_missing(node, answers);
        let missing: BTreeSet<NodeId> =
            facts.nodes.iter().filter(is_missing).map(|node| node.node.id).collect();
        self.missing_since_ms.retain(|node, _| missing.contains(node));
        for node in &missing {
            self.missing_since_ms.entry(*node).or_insert(facts.now_ms);
        }
        let promoted = facts.nodes.iter().filter(|node| node.awaits_vote).map(|node| node.node.id);
        let promoted_since = |id| (id, self.promoted_since_ms.get(&id).copied().unwrap_or(facts.now_ms));
        self.promoted_since_ms = promoted.map(promoted_since).collect();
        let since = |earlier: Option<u64>, holds: bool| holds.then_some(earlier.unwrap_or(facts.now_ms));
        self.leaderless_since_ms = since(self.leaderless_since_ms, facts.managers.is_leaderless);
        self.joint_since_ms = since(self.joint_since_ms, !facts.managers.joint_voters.is_empty());
    }
}

impl ClusterReport {
    /// Adds the findings about `lost`, the nodes that have been missing for long enough, and about managers that cannot vote.
    fn add_missing(&mut self, facts: &ClusterFacts, lost: &[&NodeFacts], answers: &Answers) {
        let is_away = |node: &NodeFacts| facts.managers.away.contains(&node.node.id);
        if facts.managers.depends_on_reserve() {
            self.findings.push(facts.quorum_on_reserve());
        } else if !facts.managers.has_quorum() {
            let away: Vec<&NodeFacts> = lost.iter().copied().filter(|node| is_away(node)).collect();
            // `has_quorum` counts every manager that is away now, `no_quorum` only those that have been away for long enough.
            // Once that confirms the loss, nothing else is reported here: without a quorum, node records are out of date.
            if let Some(finding) = facts.no_quorum(&away) {
                self.findings.push(finding);
                self.dead.extend(away.iter().map(|node| node.node.id));
                return;
            }
        }
        self.findings.extend(facts.nodes.iter().filter_map(|node| facts.unable_manager(node)));
        for node in lost {
            let id = &node.node.id;
            let has_session = node.state == NodeState::Ready || answers.answered.contains(id);
            let runs = facts.managers.is_running(node);
            // The records say that a node is ready for a few seconds after it goes down.
            let has_just_died = answers.silent.contains(id) && !runs;
            let only_lacks_session = node.is_alive && !is_away(node) && !has_session;
            let only_manager_is_silent = node.is_manager && (has_session || runs) && !has_just_died;
            if only_lacks_session {
                self.findings.push(without_session(node));
            } else if only_manager_is_silent {
                self.findings.push(facts.silent_manager(node));
            } else {
                self.findings.push(facts.dead_node(node));
                self.dead.insert(*id);
            }
        }
    }
}

impl ClusterFacts {
    fn explain_by_reboots(&self, findings: &mut [Finding]) {
        let current = self.reboots.iter().filter(|(_, at_ms)| is_reboot_current(*at_ms, self.now_ms));
        for (node, _) in current {
            let has_data_there = |service: &&ServiceFacts| matches!(&service.trouble, ServiceTrouble::VolumeLost { host, .. } if *host == node.hostname);
            let waiting: Vec<&String> =
                self.services.iter().filter(has_data_there).map(|service| &service.name).collect();
            let is_explained = |finding: &&mut Finding| match finding.code.as_str() {
                NODE_DOWN => finding.node.as_ref() == Some(node),
                code => code == SERVICE_UNPLACED && waiting.contains(&&finding.object),
            };
            findings
                .iter_mut()
                .filter(is_explained)
                .for_each(|finding| advise_waiting(finding, &node.hostname));
        }
    }

    fn is_missing(&self, node: &NodeFacts, answers: &Answers) -> bool {
        let is_away = self.managers.away.contains(&node.node.id);
        match node.state {
            // A node that has just come back answers before its record changes.
            NodeState::Down | NodeState::Unknown => is_away || !answers.answered.contains(&node.node.id),
            NodeState::Ready => is_away,
            NodeState::Pending | NodeState::Disconnected => false,
        }
    }
}

#[cfg(test)]
mod tests;
