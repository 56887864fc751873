//! Reads the facts about nodes, managers, services, releases and backups that a manager has without asking.

use crate::peers::{round_trips, survey, voter_nodes};
use crate::rpc::ManagerContext;
use crate::rpc::backup_status::backup_facts;
use crate::rpc::unhealthy_releases::unhealthy_releases;
use crate::rpc::unhealthy_services::unhealthy_services;
use std::collections::{BTreeMap, BTreeSet};
use swarm_health::host::MANAGER_DISK_FULL;
use swarm_health::{
    AddressShortage, Answers, ClusterFacts, ClusterFinding, Finding, ManagerFacts, ManagerRoundTrip,
    NodeFacts, NodeRef, QUESTIONS_LEVEL, SharedName, two_managers,
};
use swarm_model::{DnsName, Node, NodeId, NodeState, Role};
use swarm_os::now_ms;
use swarm_state::State;
use swarm_state::losses::Presence;

/// Reads only what may be wrong, so that the check costs little in a large cluster.
pub(super) fn facts(
    ctx: &ManagerContext,
    reports: &BTreeMap<NodeId, Vec<Finding>>,
    answers: &Answers,
) -> ClusterFacts {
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
            node.status.state != NodeState::Ready
                || has_problem_message
                || has_known_problem
                || awaits_vote(node)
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
            webhook_failure: state
                .notifications()
                .webhook
                .as_ref()
                .and_then(|webhook| webhook.failure.clone()),
            monitor_failure: state
                .notifications()
                .monitor
                .as_ref()
                .and_then(|monitor| monitor.failure.clone()),
            reboots: state.nodes().filter_map(announced_reboot).collect(),
            managers,
        }
    });
    // Gossip matters only for nodes that seem to be lost: it shows whether their hosts still run.
    if !silent.is_empty()
        || !facts.managers.away.is_empty()
        || facts.nodes.iter().any(|node| node.state != NodeState::Ready)
    {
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

fn announced_reboot(node: &Node) -> Option<(NodeRef, u64)> {
    let announced_ms = node.reboot_announced_ms?;
    Some((NodeRef { id: node.id, hostname: node.hostname.clone() }, announced_ms))
}

fn awaits_vote(node: &Node) -> bool {
    node.role == Role::Manager && node.status.state == NodeState::Ready && !node.votes()
}

fn node_facts(state: &State, node: &Node, not_renewed: &BTreeSet<NodeId>) -> NodeFacts {
    let is_old_release = node.features < QUESTIONS_LEVEL;
    NodeFacts {
        node: NodeRef { id: node.id, hostname: node.hostname.clone() },
        state: node.status.state,
        since_ms: node.status.since_ms,
        endpoints: state.endpoints_of(&node.id).count(),
        is_manager: node.votes(),
        awaits_vote: awaits_vote(node),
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
    ManagerFacts {
        voters: status.voters.len(),
        joint_voters: joint_voters(&status),
        away,
        cut_off: voter_nodes(&status, &ctx.peers.last_answers.cut_off()),
        leader_out_of_reach: survey::leader_out_of_reach(
            ctx.me().node,
            surveys.iter().map(|(_, answer)| answer),
        )
        .filter(|_| is_leaderless),
        full,
        hanging,
        outdated,
        is_leaderless,
        leader,
        round_trips: ctx.replica.read(|state| own_round_trips(ctx, state)),
    }
}

fn joint_voters(status: &swarm_raft::Status) -> Vec<BTreeSet<NodeId>> {
    let sets = status.voter_sets.0.iter().filter(|_| status.voter_sets.is_joint());
    sets.map(|set| voter_nodes(status, set)).collect()
}

fn own_round_trips(ctx: &ManagerContext, state: &State) -> Vec<ManagerRoundTrip> {
    let Some(me) = state.node(&ctx.me().node) else { return Vec::new() };
    let from = NodeRef { id: me.id, hostname: me.hostname.clone() };
    round_trips(&ctx.raft, state)
        .into_iter()
        .map(|(to, time)| ManagerRoundTrip { from: from.clone(), to, time })
        .collect()
}

/// A manager with a full disk stores no changes.
fn stops_manager(finding: &Finding) -> bool {
    finding.code == MANAGER_DISK_FULL
}

pub(super) fn check_manager_count(state: &State, others: &[ClusterFinding]) -> Option<Finding> {
    if state.managers().len() != 2 {
        return None;
    }
    // Neither the number of managers nor the proposed promotion depends on which managers respond.
    let losses = state.losses(|_| Presence::Answers);
    let workers = losses.promotion.iter().flat_map(|promotion| &promotion.workers);
    let to_promote: Vec<&str> = workers.map(|(host, _)| host.as_str()).collect();
    two_managers(losses.voters, &to_promote, others)
}
