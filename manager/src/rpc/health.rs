//! Keeps the list of everything that is wrong in the cluster, from what nodes report and what this manager knows.

use crate::peers::survey;
use crate::rpc::ManagerContext;
use crate::rpc::backup_status::backup_facts;
use crate::rpc::unhealthy_releases::unhealthy_releases;
use crate::rpc::unhealthy_services::unhealthy_services;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_health::host::MANAGER_DISK_FULL;
use swarm_health::{
    AddressShortage, Answers, ClusterCheck, ClusterFacts, ClusterFinding, ClusterReport, Finding,
    LoginChecks, ManagerFacts, NodeFacts, NodeRef, QUESTIONS_LEVEL, SharedName, merge,
};
use swarm_model::{DnsName, Node, NodeId, NodeState};
use swarm_os::now_ms;
use swarm_state::State;
use swarm_state::losses::Presence;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// How often the list is rebuilt if no node reports anything.
const INTERVAL: Duration = Duration::from_secs(2);
/// Pause after each update, so that changes within this time lead to one further update.
const SETTLE: Duration = Duration::from_millis(200);

pub type FindingList = Arc<Vec<ClusterFinding>>;

#[derive(Default)]
pub struct ClusterHealth {
    check: Mutex<ClusterCheck>,
    findings: watch::Sender<FindingList>,
    /// The nodes that are dead according to [`Self::findings`].
    dead: Mutex<BTreeSet<NodeId>>,
    pub logins: Mutex<LoginChecks>,
}

impl ClusterHealth {
    /// Returns the findings of the whole cluster, the worst first, without asking any node.
    pub fn findings(&self) -> FindingList {
        self.findings.borrow().clone()
    }

    /// True if a finding says that this node is dead.
    pub fn names_dead(&self, node: NodeId) -> bool {
        self.dead.lock().contains(&node)
    }

    pub fn watch(&self) -> watch::Receiver<FindingList> {
        self.findings.subscribe()
    }

    /// Checks the cluster again after nodes were queried. Returns the findings, and the nodes that are dead.
    ///
    /// `newer` has the reports of the nodes that responded, and `silent` the nodes that did not. A node's own findings are listed only if
    /// `is_selected` accepts the node.
    pub fn examined(
        &self,
        ctx: &ManagerContext,
        newer: BTreeMap<NodeId, Vec<Finding>>,
        silent: BTreeSet<NodeId>,
        is_selected: impl Fn(&NodeId) -> bool,
    ) -> (Vec<ClusterFinding>, BTreeSet<NodeId>) {
        let answers = Answers { answered: newer.keys().copied().collect(), silent };
        let mut reports = ctx.findings.all(Instant::now());
        reports.extend(newer);
        let ClusterReport { findings, dead } = self.run_check(ctx, &reports, &answers);
        reports.retain(|node, _| is_selected(node));
        (merge(findings, reports.into_values().flatten().collect(), &dead), dead)
    }

    /// Rebuilds the list from the reports that nodes have sent on their own. Queries no node.
    fn refresh(&self, ctx: &ManagerContext) {
        let reports = ctx.findings.all(Instant::now());
        let ClusterReport { findings: cluster_findings, dead } =
            self.run_check(ctx, &reports, &Answers::default());
        let findings = merge(cluster_findings, reports.into_values().flatten().collect(), &dead);
        *self.dead.lock() = dead;
        self.findings.send_if_modified(|shown| {
            let changed = **shown != findings;
            if changed {
                *shown = Arc::new(findings);
            }
            changed
        });
    }

    fn run_check(
        &self,
        ctx: &ManagerContext,
        reports: &BTreeMap<NodeId, Vec<Finding>>,
        answers: &Answers,
    ) -> ClusterReport {
        let facts = facts(ctx, reports, answers);
        self.check.lock().check(&facts, answers)
    }
}

/// Keeps [`ClusterHealth`] up to date until stopped.
pub async fn watch_cluster(ctx: Arc<ManagerContext>, stop: CancellationToken) {
    let mut reports = ctx.findings.watch();
    let work = async {
        loop {
            ctx.health.refresh(&ctx);
            tokio::time::sleep(SETTLE).await;
            tokio::select! {
                () = tokio::time::sleep(INTERVAL) => {}
                Ok(()) = reports.changed() => {}
            }
        }
    };
    stop.run_until_cancelled(work).await;
}

/// Reads only what may be wrong, so that the check costs little in a large cluster.
fn facts(ctx: &ManagerContext, reports: &BTreeMap<NodeId, Vec<Finding>>, answers: &Answers) -> ClusterFacts {
    let (managers, silent) = (manager_facts(ctx, reports, answers), &answers.silent);
    let now_ms = now_ms();
    let refused = ctx.replica.address_refusals().recent(now_ms);
    let mut facts = ctx.replica.read(|state| {
        let not_renewed: BTreeSet<NodeId> = state.not_renewed().map(|node| node.id).collect();
        let is_suspect = |node: &&Node| {
            // A node of an older release reports its problem in its status message.
            let has_problem_message = node.features < QUESTIONS_LEVEL && !node.status.message.is_empty();
            let ManagerFacts { away, full, hanging, outdated, .. } = &managers;
            let has_known_problem = [away, full, hanging, outdated, &not_renewed, silent]
                .iter()
                .any(|nodes| nodes.contains(&node.id));
            node.status.state != NodeState::Ready || has_problem_message || has_known_problem
        };
        let facts_of = |node| node_facts(state, node, &not_renewed);
        let cluster = state.cluster();
        ClusterFacts {
            now_ms,
            nodes: state.nodes().filter(is_suspect).map(facts_of).collect(),
            rotation_since_ms: cluster.and_then(|cluster| Some(cluster.rotation.as_ref()?.started_ms)),
            shared_names: SharedName::find(
                state
                    .nodes()
                    .map(|node| (node.hostname.as_str(), node.id, node.status.state == NodeState::Ready)),
            ),
            root_until_ms: ctx.peers.credentials.root_until_ms(),
            full_networks: refused.iter().filter_map(|name| full_network(state, name)).collect(),
            shortages: shortages(state),
            services: unhealthy_services(state, now_ms),
            releases: unhealthy_releases(state, now_ms),
            backups: backup_facts(state, now_ms),
            is_scheduling_paused: state.is_scheduling_paused(),
            managers,
        }
    });
    // Gossip matters only for nodes that seem to be lost: it shows whether their hosts still run.
    if !silent.is_empty() || facts.nodes.iter().any(|node| node.state != NodeState::Ready) {
        let alive = ctx.local_gossip.alive();
        facts.nodes.iter_mut().for_each(|node| node.is_alive = alive.contains(&node.node.id));
    }
    facts
}

fn shortages(state: &State) -> Vec<AddressShortage> {
    let fixed = state.open_networks().filter(|network| !state.can_grow(network));
    let networks = fixed.map(|network| (Some(network.name().as_str()), state.network_usage(network)));
    let all = networks.chain([(None, state.pool_usage())]);
    all.filter_map(|(network, usage)| AddressShortage::find(network, usage.used, usage.capacity)).collect()
}

/// The name and the subnets of this network, if it is still full.
fn full_network(state: &State, name: &DnsName) -> Option<(String, String)> {
    let network = state.network_named(name).filter(|network| state.is_full(network))?;
    let subnets: Vec<String> = network.subnets.iter().map(|subnet| subnet.cidr.to_string()).collect();
    Some((network.name().to_string(), subnets.join(" and ")))
}

fn node_facts(state: &State, node: &Node, not_renewed: &BTreeSet<NodeId>) -> NodeFacts {
    let is_old_release = node.features < QUESTIONS_LEVEL;
    NodeFacts {
        node: NodeRef { id: node.id, hostname: node.hostname.clone() },
        state: node.status.state,
        since_ms: node.status.since_ms,
        endpoints: state.endpoints_of(&node.id).count(),
        is_manager: node.votes(),
        may_have_backups: state.backup_settings().repository.is_some()
            && state.volumes().any(|volume| volume.node == node.id),
        is_alive: false,
        has_old_certificate: not_renewed.contains(&node.id),
        trouble: if is_old_release { node.status.message.clone() } else { String::new() },
    }
}

/// Finds the managers that are unreachable or cannot store changes. `answers` is empty unless nodes have just been queried.
fn manager_facts(
    ctx: &ManagerContext,
    reports: &BTreeMap<NodeId, Vec<Finding>>,
    answers: &Answers,
) -> ManagerFacts {
    let status = ctx.raft.status();
    let in_contact_with_leader = ctx.peers.last_answers.heard();
    let election = swarm_raft::Timing::LEADER_SILENCE + ctx.raft.timing().election_delay();
    let before_election = std::time::Instant::now().checked_sub(election);
    let is_leaderless = before_election.is_some_and(|time| ctx.peers.other_epochs.lacked_quorum_at(time));
    let surveys = ctx.peers.last_answers.recent().unwrap_or_default();
    let mut reached_from_here: BTreeSet<NodeId> = surveys.iter().map(|(peer, _)| peer.node).collect();
    if ctx.peers.other_epochs.lacks_quorum() {
        // There is no leader to report on the managers, so this manager has asked them itself. With a quorum, these
        // responses do not count: one may have come over the node's session while its manager port is unreachable.
        reached_from_here.extend(&answers.answered);
    }
    let is_reachable = |raft_id: u64, node: NodeId| {
        if answers.silent.contains(&node) {
            return false;
        }
        // Until this manager has asked the leader once, it assumes that all managers are reachable.
        if raft_id == status.id || in_contact_with_leader.is_empty() {
            return true;
        }
        in_contact_with_leader.contains(&raft_id) || reached_from_here.contains(&node)
    };
    let mut away = BTreeSet::new();
    let mut full = BTreeSet::new();
    for (raft_id, member) in &status.voters {
        let Ok(node) = member.node.parse::<NodeId>() else { continue };
        if !is_reachable(*raft_id, node) {
            away.insert(node);
        }
        if reports.get(&node).is_some_and(|findings| findings.iter().any(stops_manager)) {
            full.insert(node);
        }
    }
    let own_survey = survey::own_survey(&ctx.peers);
    let mut hanging = BTreeSet::new();
    let mut outdated = BTreeSet::new();
    let others = surveys.iter().map(|(peer, answer)| (peer.node, answer));
    for (node, answer) in others.chain([(ctx.me().node, &own_survey)]) {
        let problem = survey::storage_problem(answer);
        if problem == Some(Presence::DiskHangs) {
            hanging.insert(node);
        } else if problem == Some(Presence::Outdated) {
            outdated.insert(node);
        }
    }
    let leader = status.leader.as_ref().and_then(|(_, member)| member.node.parse().ok());
    ManagerFacts { voters: status.voters.len(), away, full, hanging, outdated, is_leaderless, leader }
}

/// A manager with a full disk stores no changes.
fn stops_manager(finding: &Finding) -> bool {
    finding.code == MANAGER_DISK_FULL
}
