//! Rules for what operators change about nodes: role, availability, labels, removal.
//!
//! Demotions that would cost the quorum are rejected here, so two requests at the same time cannot both succeed. Only the records
//! are known here, not which managers can be reached; the leader checks that before it changes Raft.

use super::node::{active_node, check_features, put};
use super::{Step, key_generations};
use crate::size;
use crate::{Refusal, Reply, UpdateNode};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use swarm_model::{Availability, Node, NodeId, NodeState, NodeUpdate, Role, check_label_limits, majority};

pub fn update(step: &mut Step<'_>, command: &UpdateNode) -> Result<Reply, Refusal> {
    let before = active_node(step, command.node)?;
    if let Some(expected) = command.if_revision.filter(|expected| *expected != before.revision) {
        let host = before.hostname.clone();
        return Err(Refusal::NodeChanged { host, expected, found: before.revision });
    }
    let mut node = apply_update(&before, &command.update, step.wall_ms)?;
    size::check_object("the node", size::of_node(&node.hostname, &node.labels))?;
    match (before.role, node.role) {
        (Role::Manager, Role::Worker) => check_demotion(step, &before)?,
        (Role::Worker, Role::Manager) => check_features(step, &node.hostname, node.features)?,
        (Role::Manager, Role::Manager) | (Role::Worker, Role::Worker) => {}
    }
    if node == *before {
        return Ok(Reply::Node(before));
    }
    node.revision = step.index;
    Ok(put(step, node))
}

fn apply_update(before: &Node, update: &NodeUpdate, now_ms: u64) -> Result<Node, Refusal> {
    let mut node = before.clone();
    for label in &update.labels_remove {
        if node.labels.remove(label).is_none() {
            return Err(Refusal::LabelNotFound { host: node.hostname, label: label.clone() });
        }
    }
    node.labels.extend(update.labels_add.clone());
    check_label_limits(&node.labels).map_err(|e| Refusal::Invalid(e.to_string()))?;
    node.role = update.role.unwrap_or(node.role);
    if update.keeps_stuck_tasks && update.availability != Some(Availability::Drain) {
        return Err(Refusal::Invalid("only a drain can keep the tasks that cannot move".into()));
    }
    if update.prepares_reboot && matches!(update.availability, None | Some(Availability::Active)) {
        return Err(Refusal::Invalid("only a paused or drained node can prepare a reboot".into()));
    }
    if let Some(availability) = update.availability {
        node.reboot_announced_ms = update.prepares_reboot.then_some(now_ms);
        node.availability = availability;
        node.keeps_stuck_tasks = update.keeps_stuck_tasks;
    }
    Ok(node)
}

/// The remaining managers must have a quorum without this one. A manager without a vote can be demoted as long as a
/// voter remains.
fn check_demotion(step: &Step<'_>, demoted: &Node) -> Result<(), Refusal> {
    let stays = |node: &&Node| node.id != demoted.id && node.role == Role::Manager && node.votes();
    let remaining: Vec<&Node> = step.state.nodes().filter(stays).collect();
    if remaining.is_empty() {
        return Err(Refusal::LastManager(demoted.hostname.clone()));
    }
    let away: Vec<String> = remaining
        .iter()
        .filter(|node| node.status.state != NodeState::Ready)
        .map(|node| node.hostname.clone())
        .collect();
    let ready = remaining.len() - away.len();
    let needed = majority(remaining.len());
    if !demoted.votes() || ready >= needed {
        return Ok(());
    }
    Err(Refusal::QuorumAtRisk { host: demoted.hostname.clone(), left: remaining.len(), ready, needed, away })
}

pub fn remove(step: &mut Step<'_>, id: NodeId, force: bool) -> Result<Reply, Refusal> {
    let node = step.state.node(&id).ok_or_else(|| Refusal::NodeNotFound(id.to_string()))?;
    let has_left = node.status.state == NodeState::Disconnected;
    if node.manager.is_some() || (node.role == Role::Manager && !has_left) {
        return Err(Refusal::NodeIsManager(node.hostname.clone()));
    }
    let gone = has_left || node.status.state == NodeState::Down;
    if !gone && !force {
        return Err(Refusal::NodeNotDown(node.hostname.clone()));
    }
    step.state.remove_node(id, &mut step.events);
    key_generations::mark_newest_exposed(step);
    Ok(Reply::Done)
}
