//! Rules for continuing a cluster with one manager, after the others were lost or from a backup.

use super::node::{check_admission, insert, put, set_state};
use super::{Step, backups, key_generations, volume_move};
use crate::{Event, Refusal, ReplaceManagers, Reply};
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{Node, NodeState, Role};

const NOT_HEARD: &str = "not heard of since the cluster was recovered";
const SUPERSEDED: &str = "was a manager before the cluster was recovered without it";

/// Replaces all managers by one survivor. Other nodes, networks, endpoints and tokens stay. The epoch changes.
/// Managers and workers that were left behind see the new epoch when they connect to this cluster. So do other managers with which
/// the cluster was continued separately.
pub fn replace_managers(step: &mut Step<'_>, replace: &ReplaceManagers) -> Result<Reply, Refusal> {
    let ReplaceManagers { survivor, manager, random, fork } = replace;
    if survivor.role != Role::Manager {
        return Err(Refusal::NotAManager(survivor.node));
    }
    let known = step.state.node(&survivor.node).cloned();
    if known.is_none() {
        check_admission(step, survivor)?;
    }
    demote_others(step, survivor.node);
    mark_others_unknown(step, survivor.node);
    if let Some(fork) = fork {
        backups::note_fork(step, fork);
    }
    if let Some(cluster) = &mut step.state.tables.cluster {
        let cluster = Arc::make_mut(cluster);
        cluster.set_lineage(cluster.lineage().after_recovery(*random));
        step.events.push(Event::SettingsChanged);
    }
    key_generations::mark_newest_exposed(step);
    volume_move::abort_after_recovery(step);
    backups::restore::fail_after_recovery(step);
    let Some(mut node) = known else { return Ok(insert(step, survivor, Some(manager.clone()))) };
    node.role = Role::Manager;
    node.addr = survivor.addr;
    node.data_path_addr = survivor.data_path_addr;
    node.manager = Some(manager.clone());
    node.revision = step.index;
    if node.status.state == NodeState::Disconnected {
        set_state(&mut node, NodeState::Down, "", step.wall_ms);
    }
    Ok(put(step, node))
}

/// Ready nodes become Unknown until they open a session: no node has a session with the survivor yet, and a backup may be old.
fn mark_others_unknown(step: &mut Step<'_>, survivor: swarm_model::NodeId) {
    let was_ready = |node: &&Node| node.id != survivor && node.status.state == NodeState::Ready;
    let others: Vec<Node> = step.state.nodes().filter(was_ready).cloned().collect();
    for mut node in others {
        node.revision = step.index;
        set_state(&mut node, NodeState::Unknown, NOT_HEARD, step.wall_ms);
        put(step, node);
    }
}

/// Makes every manager except the survivor a worker.
fn demote_others(step: &mut Step<'_>, survivor: swarm_model::NodeId) {
    let was_manager =
        |node: &&Node| node.id != survivor && (node.role == Role::Manager || node.manager.is_some());
    let others: Vec<Node> = step.state.nodes().filter(was_manager).cloned().collect();
    for mut node in others {
        node.role = Role::Worker;
        node.manager = None;
        node.revision = step.index;
        if node.status.state != NodeState::Disconnected {
            set_state(&mut node, NodeState::Down, SUPERSEDED, step.wall_ms);
        }
        put(step, node);
    }
}
