//! The findings about the cluster itself, with their texts.

use super::{
    ClusterFacts, ManagerFacts, NO_SESSION, NODE_DOWN, NodeFacts, PENDING_MS, QUORUM_LOST,
    ROOT_EXPIRY_WARNING_MS, ROTATION_MS, SILENT_MANAGER, SharedName,
};
use crate::commands::{
    examine, force_new_cluster, rejoin_with_address, remove_manager, remove_node, remove_pending_node,
    rename_host, replace_node, replace_root_ca, restart_daemon, show_node,
};
use crate::listing::name_some;
use crate::membership::renewal_failure;
use crate::{Finding, NodeRef, Severity};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use swarm_model::{NodeId, NodeState};

/// The maximum number of nodes that a sentence names.
const MAX_NAMED: usize = 5;
const DAY_MS: u64 = 24 * 3_600_000;

const FREE_SPACE: &str = "Free up space on these disks.";
const KERNEL_LOG: &str = "Check the kernel log on these hosts for disk errors.";
const CONNECT_MANAGERS: &str = "These hosts are up. Allow TCP port 2377 between all managers.";
const FIND_MANAGERS: &str = "Start the managers that are down, and allow TCP port 2377 between all managers.";

/// A forced recovery makes the manager that runs it the only one. The command refuses if another manager has
/// newer data.
fn start_managers(hosts: &str) -> String {
    format!(
        "Start {hosts}, or run `{}` there. Only if they are permanently lost, run on one of the remaining managers: `{}`",
        restart_daemon(),
        force_new_cluster()
    )
}

impl ClusterFacts {
    pub(super) fn dead_node(&self, node: &NodeFacts) -> Finding {
        let host = self.name(&node.node);
        let mut breaks = match node.endpoints {
            0 => "No containers on this node can use cluster networks.".to_string(),
            1 => "Its endpoint is reachable only if the host itself is still up.".to_string(),
            many => format!("Its {many} endpoints are reachable only if the host itself is still up."),
        };
        if node.is_manager {
            breaks = format!("{breaks} {}", self.tolerated_losses());
        }
        if node.has_old_certificate {
            breaks += " The root CA rotation is waiting for this node.";
        }
        Finding {
            what: format!("{host} is not responding."),
            breaks,
            fix: self.dead_node_fix(node),
            // A record that still says Ready does not show when the node went down. `ClusterCheck::check` replaces 0 with the time at which
            // it first had this finding.
            since_ms: if node.state == NodeState::Ready { 0 } else { node.since_ms },
            ..Finding::on(&node.node, NODE_DOWN, Severity::Broken)
        }
    }

    fn dead_node_fix(&self, node: &NodeFacts) -> String {
        let reference = self.reference(&node.node);
        let remove = if node.may_have_backups {
            replace_node(&reference)
        } else if node.is_manager {
            remove_manager(&reference)
        } else {
            remove_node(&reference)
        };
        let mut fix = format!("Start the host, or run `{}` there.", restart_daemon());
        if node.is_manager {
            // Nodes do not find a manager at a new address if an operator gave the old one explicitly.
            fix += &format!(
                " If its address has changed, run there, with its new address and the address of another manager: `{}`.",
                rejoin_with_address()
            );
        }
        format!("{fix} If it is permanently lost, run on a manager: `{remove}`")
    }

    /// The node runs, but its manager does not answer.
    pub(super) fn silent_manager(&self, node: &NodeFacts) -> Finding {
        let host = self.name(&node.node);
        if self.managers.cut_off.contains(&node.node.id) {
            return self.cut_off_manager(node);
        }
        let open_port = format!(
            "Allow TCP port 2377 on {host} from the other managers. If its address has changed, run there, with its new address and the \
             address of another manager: `{}`",
            rejoin_with_address()
        );
        Finding {
            what: format!(
                "The manager on {host} is not responding to the other managers, although the host is up."
            ),
            breaks: self.tolerated_losses(),
            fix: self.managers.latency_fix().unwrap_or(open_port),
            ..Finding::on(&node.node, SILENT_MANAGER, Severity::Risk)
        }
    }

    fn cut_off_manager(&self, node: &NodeFacts) -> Finding {
        let host = self.name(&node.node);
        Finding {
            what: format!("The manager on {host} runs, but has no path to the leader."),
            breaks: self.tolerated_losses(),
            fix: format!("Check the route and TCP port 2377 between {host} and the leader."),
            ..Finding::on(&node.node, SILENT_MANAGER, Severity::Risk)
        }
    }

    /// Names a node in a command, so that no other node can be meant.
    fn reference(&self, node: &NodeRef) -> String {
        if self.has_own_name(node) { node.hostname.clone() } else { node.id.to_string() }
    }

    /// Names a node in a sentence.
    fn name(&self, node: &NodeRef) -> String {
        match self.has_own_name(node) {
            true => node.hostname.clone(),
            false => format!("{} ({})", node.hostname, node.id),
        }
    }

    fn has_own_name(&self, node: &NodeRef) -> bool {
        !self.shared_names.iter().any(|shared| shared.hostname == node.hostname)
    }

    pub(super) fn tolerated_losses(&self) -> String {
        match self.managers.spare_voters() {
            None if self.managers.depends_on_reserve() => "The quorum depends on full disks.".to_string(),
            None => "The cluster has lost quorum.".to_string(),
            Some(0) => "If one more manager fails, the cluster loses quorum.".to_string(),
            Some(1) => "The cluster can tolerate the loss of one more manager.".to_string(),
            Some(more) => format!("The cluster can tolerate the loss of {more} more managers."),
        }
    }

    /// The finding that the quorum is lost; `None` if the managers that still work are a majority. `away` are the managers that have been
    /// missing for long enough.
    pub(super) fn no_quorum(&self, away: &[&NodeFacts]) -> Option<Finding> {
        let ManagerFacts { voters, full, hanging, outdated, .. } = &self.managers;
        let away_ids = away.iter().map(|node| &node.node.id);
        let unable = away_ids.chain(full).chain(hanging).chain(outdated).collect();
        if self.managers.spare_without(&unable).is_some() {
            return None;
        }
        let named = |managers: &BTreeSet<NodeId>| {
            hosts(self.nodes.iter().filter(|node| managers.contains(&node.node.id)))
        };
        let mut why = Vec::new();
        if !away.is_empty() {
            why.push(format!(
                "no response from {} of {voters} ({})",
                away.len(),
                hosts(away.iter().copied())
            ));
        }
        if !full.is_empty() {
            why.push(format!("the disk is full on {}", named(full)));
        }
        if !hanging.is_empty() {
            why.push(format!("the disk is not responding on {}", named(hanging)));
        }
        if !outdated.is_empty() {
            why.push(format!("{} cannot vote after being restored to an earlier state", named(outdated)));
        }
        // Only one fix is shown. Managers that are away come before full disks, and those before disks that hang.
        let fix = if away.is_empty() && !full.is_empty() {
            FREE_SPACE.to_string()
        } else if away.is_empty() && !hanging.is_empty() {
            KERNEL_LOG.to_string()
        } else {
            self.reconnect_managers(away)
        };
        Some(quorum_lost(&why.join(", and "), &fix))
    }

    /// For this manager, that is the same as a lost quorum.
    pub(super) fn no_path_to(&self, leader: NodeId) -> Finding {
        let known = self.nodes.iter().find(|node| node.node.id == leader);
        let leader = known.map_or_else(|| leader.to_string(), |node| self.name(&node.node));
        Finding {
            what: format!("This manager has no path to the leader {leader}, which the others follow."),
            breaks: "Changes work only through the other managers. Running containers are not affected."
                .into(),
            fix: format!("Check the route and TCP port 2377 between this host and {leader}."),
            ..Finding::new(QUORUM_LOST, Severity::Broken)
        }
    }

    /// Advises to start only the managers that do not run.
    fn reconnect_managers(&self, away: &[&NodeFacts]) -> String {
        let (running, down): (Vec<&NodeFacts>, Vec<&NodeFacts>) =
            away.iter().partition(|node| self.managers.is_running(node));
        if running.is_empty() {
            start_managers("these hosts")
        } else if down.is_empty() {
            self.managers.latency_fix().unwrap_or_else(|| CONNECT_MANAGERS.into())
        } else {
            start_managers(&hosts(down.into_iter()))
        }
    }

    pub(super) fn quorum_on_reserve(&self) -> Finding {
        let full = hosts(self.nodes.iter().filter(|node| self.managers.full.contains(&node.node.id)));
        Finding {
            what: format!("The quorum depends on managers whose disks are full: {full}."),
            breaks: "Changes succeed only until these managers have used up their reserve.".into(),
            fix: FREE_SPACE.into(),
            ..Finding::new("quorum-disks-full", Severity::Broken)
        }
    }

    /// The manager responds, but does not count toward the quorum.
    pub(super) fn unable_manager(&self, node: &NodeFacts) -> Option<Finding> {
        let (id, host) = (&node.node.id, self.name(&node.node));
        let (what, fix, code, severity) = if self.managers.outdated.contains(id) {
            let what = format!("The disk of manager {host} was restored to an earlier state.");
            let fix = "No action is needed. The manager rejoins as soon as the other managers have quorum without it.";
            (what, fix.to_string(), "manager-outdated", Severity::Risk)
        } else if self.managers.hanging.contains(id) {
            let what = format!("The disk of manager {host} is not responding.");
            let fix = format!("Check the kernel log on {host} for disk errors.");
            (what, fix, "manager-disk-hangs", Severity::Broken)
        } else {
            return None;
        };
        let breaks = format!("The manager cannot store changes. {}", self.tolerated_losses());
        Some(Finding { what, breaks, fix, ..Finding::on(&node.node, code, severity) })
    }

    pub(super) fn pending(&self, node: &NodeFacts) -> Option<Finding> {
        let is_overdue = self.now_ms.saturating_sub(node.since_ms) >= PENDING_MS;
        let (host, reference) = (self.name(&node.node), self.reference(&node.node));
        (node.state == NodeState::Pending && is_overdue).then(|| Finding {
            what: format!("{host} has joined the cluster, but never connected to a manager."),
            breaks: "No containers on this node can use cluster networks.".into(),
            fix: format!(
                "Run `{}` on {host} to see why. If it is permanently lost, run on a manager: `{}`",
                show_node(),
                remove_pending_node(&reference)
            ),
            since_ms: node.since_ms,
            ..Finding::on(&node.node, "node-pending", Severity::Broken)
        })
    }

    /// `dead`: nodes that have a finding already, and so are not named again.
    pub(super) fn rotation(&self, dead: &BTreeSet<NodeId>) -> Option<Finding> {
        let since_ms =
            self.rotation_since_ms.filter(|since| self.now_ms.saturating_sub(*since) >= ROTATION_MS)?;
        let waits = |node: &&NodeFacts| node.has_old_certificate && !dead.contains(&node.node.id);
        let waiting = hosts(self.nodes.iter().filter(waits));
        (!waiting.is_empty()).then(|| Finding {
            what: format!("The root CA rotation is still waiting for {waiting}."),
            breaks: "Certificates from the old root CA are accepted until the rotation completes.".into(),
            fix: format!(
                "Run `{}` on these hosts to see why they have not renewed their certificates.",
                show_node()
            ),
            since_ms,
            ..Finding::new("root-rotation", Severity::Risk)
        })
    }

    pub(super) fn root_expiry(&self) -> Option<Finding> {
        let until_ms = self.root_until_ms?;
        let left_ms = until_ms.saturating_sub(self.now_ms);
        // During a rotation, a new root CA is replacing this one already.
        if left_ms >= ROOT_EXPIRY_WARNING_MS || self.rotation_since_ms.is_some() {
            return None;
        }
        let what = match left_ms / DAY_MS {
            0 if left_ms == 0 => "The cluster's root CA has expired.".to_string(),
            0 => "The cluster's root CA expires in less than a day.".to_string(),
            1 => "The cluster's root CA expires in 1 day.".to_string(),
            days => format!("The cluster's root CA expires in {days} days."),
        };
        Some(Finding {
            what,
            breaks: "All certificates expire with it, and nodes without a valid certificate cannot connect."
                .into(),
            fix: replace_root_ca(),
            ..Finding::new("root-ca-expires", if left_ms == 0 { Severity::Broken } else { Severity::Risk })
        })
    }
}

/// The finding that there is no leader, if all managers answer or it is not known which are missing.
pub(super) fn no_leader(managers: &ManagerFacts) -> Finding {
    quorum_lost("no leader is elected", managers.latency_fix().as_deref().unwrap_or(FIND_MANAGERS))
}

fn quorum_lost(why: &str, fix: &str) -> Finding {
    Finding {
        what: format!("The managers have no quorum: {why}."),
        breaks: "Nothing can be created, updated or removed. Running containers are not affected.".into(),
        fix: fix.into(),
        ..Finding::new(QUORUM_LOST, Severity::Broken)
    }
}

/// The node runs, and no manager has a session with it.
pub(super) fn without_session(node: &NodeFacts) -> Finding {
    let host = &node.node.hostname;
    Finding {
        what: format!("{host} is running, but has no session with a manager."),
        breaks: format!(
            "No new containers on {host} can attach to cluster networks. Running containers are not affected."
        ),
        fix: format!(
            "Allow TCP port 2377 on the managers from {host}. Run `{}` on {host} for details.",
            examine()
        ),
        since_ms: node.since_ms,
        ..Finding::on(&node.node, NO_SESSION, Severity::Broken)
    }
}

/// A node of an older release reports a sentence instead of findings.
pub(super) fn legacy_finding(node: &NodeFacts) -> Option<Finding> {
    if node.state != NodeState::Ready {
        return None;
    }
    renewal_failure(&node.node, &node.trouble)
}

/// `None` if at most one of the nodes with this name is running: the record of a lost host may have the name of its successor.
pub(super) fn shared_name(shared: &SharedName) -> Option<Finding> {
    let SharedName { hostname, running } = shared;
    let [first, _, ..] = running.as_slice() else { return None };
    let ids: Vec<String> = running.iter().map(ToString::to_string).collect();
    Some(Finding {
        object: hostname.clone(),
        what: format!(
            "{} running nodes have the hostname \"{hostname}\": {}.",
            running.len(),
            name_some(ids.iter().map(String::as_str), MAX_NAMED)
        ),
        breaks: format!("Commands that refer to {hostname} by name are rejected. Use the node ID instead."),
        fix: format!(
            "Give each host a unique name. On all but one of them, run with a new NAME: `{}`. `{}` shows the node ID of a host",
            rename_host(),
            show_node()
        ),
        ..Finding::on(
            &NodeRef { id: *first, hostname: hostname.clone() },
            "duplicate-hostname",
            Severity::Risk,
        )
    })
}

fn hosts<'a>(nodes: impl Iterator<Item = &'a NodeFacts>) -> String {
    name_some(nodes.map(|node| node.node.hostname.as_str()), MAX_NAMED)
}
