//! Rules for nodes: admission, registration, status, membership in Raft, leaving.

use super::{Step, encryption, eviction, key_generations};
use crate::limits::{MAX_HOSTNAME_BYTES, MAX_MESSAGE_BYTES, MAX_NODES, MAX_VERSION_BYTES};
use crate::size;
use crate::tables::Session;
use crate::{AdmitNode, NoteEngine, NoteIncarnation, Refusal, RegisterNode, Reply};
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use swarm_model::{
    Absence, ManagerInfo, Node, NodeId, NodeState, NodeStatus, RESCHEDULE_LEVEL, Role, SERVICES_LEVEL,
    SessionId, check_label_limits,
};

pub fn check_admission(step: &Step<'_>, admit: &AdmitNode) -> Result<(), Refusal> {
    check_texts(&admit.hostname, &admit.version)?;
    encryption::check_features(step.state, &admit.hostname, admit.features)?;
    check_label_limits(&admit.labels).map_err(|e| Refusal::Invalid(e.to_string()))?;
    size::check_object("the node", size::of_node(&admit.hostname, &admit.labels))?;
    let nodes = &step.state.tables.nodes;
    if nodes.contains_key(&admit.node) {
        return Err(Refusal::NodeExists(admit.node));
    }
    if nodes.len() >= MAX_NODES && eviction::node_to_evict(step.state).is_none() {
        return Err(Refusal::Limit { what: "nodes".into(), limit: MAX_NODES });
    }
    match admit.role {
        Role::Manager => check_features(step, &admit.hostname, admit.features),
        Role::Worker => Ok(()),
    }
}

/// A manager must know every command that may be in the log.
pub fn check_features(step: &Step<'_>, host: &str, features: u32) -> Result<(), Refusal> {
    let needed = step.state.feature_level();
    if features < needed {
        return Err(Refusal::TooOld { host: host.into(), features, needed });
    }
    Ok(())
}

fn check_texts(hostname: &str, version: &str) -> Result<(), Refusal> {
    size::check_text("the host name", hostname, MAX_HOSTNAME_BYTES)?;
    size::check_text("the version", version, MAX_VERSION_BYTES)
}

pub fn admit(step: &mut Step<'_>, admit: &AdmitNode) -> Result<Reply, Refusal> {
    check_admission(step, admit)?;
    Ok(insert(step, admit, None))
}

/// The caller must have checked `admit` with `check_admission`.
pub fn insert(step: &mut Step<'_>, admit: &AdmitNode, manager: Option<ManagerInfo>) -> Reply {
    if step.state.tables.nodes.len() >= MAX_NODES
        && let Some(evicted) = eviction::node_to_evict(step.state)
    {
        step.state.remove_node(evicted, &mut step.events);
    }
    let node = Node {
        id: admit.node,
        hostname: admit.hostname.clone(),
        role: admit.role,
        availability: admit.availability,
        labels: admit.labels.clone(),
        addr: admit.addr,
        data_path_addr: admit.data_path_addr,
        version: admit.version.clone(),
        status: NodeStatus { state: NodeState::Pending, message: String::new(), since_ms: step.wall_ms },
        manager,
        joined_ms: step.wall_ms,
        revision: step.index,
        features: admit.features,
        incarnation: None,
        engine: None,
        keeps_stuck_tasks: false,
        reboot_announced_ms: None,
        is_cut_off: false,
        tunnel: None,
        announced_stop: false,
        last_absence: None,
    };
    put(step, node)
}

pub fn put(step: &mut Step<'_>, node: Node) -> Reply {
    let id = node.id;
    step.state.put_node(node, &mut step.events);
    step.state.tables.nodes.get(&id).map_or(Reply::Done, |node| Reply::Node(Arc::clone(node)))
}

/// A copy of the record, to be changed. Rejected if the node has left.
pub fn active_node_copy(step: &Step<'_>, id: NodeId) -> Result<Node, Refusal> {
    active_node(step, id).map(|node| Node::clone(&node))
}

/// The record of a node that has not left.
pub fn active_node(step: &Step<'_>, id: NodeId) -> Result<Arc<Node>, Refusal> {
    let node = step.state.tables.nodes.get(&id).ok_or_else(|| Refusal::NodeNotFound(id.to_string()))?;
    match node.status.state {
        NodeState::Disconnected => Err(Refusal::NodeLeft(id)),
        NodeState::Pending | NodeState::Ready | NodeState::Unknown | NodeState::Down => Ok(Arc::clone(node)),
    }
}

pub fn register(step: &mut Step<'_>, register: &RegisterNode) -> Result<Reply, Refusal> {
    check_texts(&register.hostname, &register.version)?;
    let mut node = active_node_copy(step, register.node)?;
    encryption::check_features(step.state, &register.hostname, register.features)?;
    size::check_object("the node", size::of_node(&register.hostname, &node.labels))?;
    node.hostname.clone_from(&register.hostname);
    node.addr = register.addr;
    node.data_path_addr = register.data_path_addr;
    node.version.clone_from(&register.version);
    let has_other_level = core::mem::replace(&mut node.features, register.features) != register.features;
    if node.features < SERVICES_LEVEL {
        node.engine = None;
    }
    node.announced_stop = false;
    set_state(&mut node, NodeState::Ready, "", step.wall_ms);
    note_absence(step, &mut node);
    let session = Session { id: register.session, manager: register.manager };
    step.state.tables.sessions.insert(node.id, session);
    let reply = put(step, node);
    if has_other_level {
        step.state.label_tasks_on(register.node, &mut step.events);
    }
    Ok(reply)
}

/// Rejects a report from an earlier session, because the node's daemon may have started again since.
pub fn check_session(step: &Step<'_>, node: NodeId, session: SessionId) -> Result<(), Refusal> {
    match step.state.session(&node) {
        Some(current) if current.id == session => Ok(()),
        Some(_) | None => Err(Refusal::SessionSuperseded(node)),
    }
}

pub fn note_incarnation(step: &mut Step<'_>, note: &NoteIncarnation) -> Result<Reply, Refusal> {
    let mut node = active_node_copy(step, note.node)?;
    check_session(step, note.node, note.session)?;
    if node.incarnation != Some(note.incarnation) {
        node.incarnation = Some(note.incarnation);
        put(step, node);
    }
    Ok(Reply::Done)
}

pub fn note_engine(step: &mut Step<'_>, note: &NoteEngine) -> Result<Reply, Refusal> {
    let mut node = active_node_copy(step, note.node)?;
    check_session(step, note.node, note.session)?;
    if let Some(engine) = &note.engine {
        size::check_object("the engine", size::of_engine(engine))?;
    }
    if node.engine != note.engine {
        node.engine.clone_from(&note.engine);
        note_absence(step, &mut node);
        put(step, node);
    }
    Ok(Reply::Done)
}

/// Records whether the node's daemon is expected back. Its tasks count as running in the meantime.
pub fn set_grace(
    step: &mut Step<'_>,
    id: NodeId,
    session: SessionId,
    has_grace: bool,
) -> Result<Reply, Refusal> {
    let mut node = active_node_copy(step, id)?;
    check_session(step, id, session)?;
    node.announced_stop = has_grace;
    put(step, node);
    Ok(Reply::Done)
}

pub fn set_cut_off(step: &mut Step<'_>, id: NodeId, is_cut_off: bool) -> Result<Reply, Refusal> {
    let node = Node { is_cut_off, ..active_node_copy(step, id)? };
    put(step, node);
    Ok(Reply::Done)
}

pub fn set_status(
    step: &mut Step<'_>,
    id: NodeId,
    to: NodeState,
    message: &str,
    session: Option<&SessionId>,
) -> Result<Reply, Refusal> {
    size::check_text("the message", message, MAX_MESSAGE_BYTES)?;
    let mut node = active_node_copy(step, id)?;
    if let Some(session) = session {
        check_session(step, id, *session)?;
    }
    let from = node.status.state;
    if !is_transition_allowed(from, to) {
        return Err(Refusal::NodeTransition { node: id, from, to });
    }
    if (from, node.status.message.as_str()) == (to, message) {
        return Ok(Reply::Done);
    }
    set_state(&mut node, to, message, step.wall_ms);
    note_absence(step, &mut node);
    put(step, node);
    Ok(Reply::Done)
}

/// Call this before the changed record is stored.
fn note_absence(step: &Step<'_>, node: &mut Node) {
    let is_away = |node: &Node| {
        node.status.state == NodeState::Down || node.engine.as_ref().is_none_or(|engine| engine.is_away)
    };
    let was_away = step.state.node(&node.id).is_none_or(is_away);
    if step.state.feature_level() < RESCHEDULE_LEVEL || was_away == is_away(node) {
        return;
    }
    node.last_absence = match was_away {
        true => node.last_absence.map(|absence| Absence { ended_ms: Some(step.wall_ms), ..absence }),
        false => Some(Absence { began_ms: step.wall_ms, ended_ms: None }),
    };
}

/// Pending → Ready ⇄ Unknown → Down → Ready. Pending and Ready nodes can also become Down directly. A node only becomes
/// `Disconnected` by leaving, and stays so unless the cluster is recovered on that node.
fn is_transition_allowed(from: NodeState, to: NodeState) -> bool {
    use NodeState::{Disconnected, Down, Pending, Ready, Unknown};
    match (from, to) {
        (_, Disconnected) | (Disconnected, _) => false,
        (Pending, Pending | Ready | Down) => true,
        (Pending, Unknown) | (Ready | Unknown | Down, Pending) => false,
        (Ready | Unknown, Ready | Unknown | Down) => true,
        (Down, Ready | Down) => true,
        (Down, Unknown) => false,
    }
}

pub fn set_state(node: &mut Node, state: NodeState, message: &str, wall_ms: u64) {
    if node.status.state != state {
        node.status.since_ms = wall_ms;
    }
    node.status.state = state;
    node.status.message = message.into();
}

pub fn set_manager(step: &mut Step<'_>, id: NodeId, manager: Option<&ManagerInfo>) -> Result<Reply, Refusal> {
    // Leaving has already removed the node from the managers. Removing it again is not an error.
    if manager.is_none() && step.state.node(&id).is_some_and(|node| node.manager.is_none()) {
        return Ok(Reply::Done);
    }
    let mut node = active_node_copy(step, id)?;
    if let Some(manager) = manager {
        if node.role != Role::Manager {
            return Err(Refusal::NotAManager(id));
        }
        let has_same_raft_id = |other: &&Arc<Node>| {
            other.id != id && other.manager.as_ref().is_some_and(|m| m.raft_id == manager.raft_id)
        };
        if let Some(other) = step.state.tables.nodes.values().find(has_same_raft_id) {
            return Err(Refusal::RaftIdTaken { raft_id: manager.raft_id, node: other.id });
        }
    }
    if node.manager.as_ref() != manager {
        node.manager = manager.cloned();
        put(step, node);
    }
    Ok(Reply::Done)
}

pub fn leave(step: &mut Step<'_>, id: NodeId) -> Result<Reply, Refusal> {
    let mut node = match active_node_copy(step, id) {
        // The node repeats its request because the first response was lost.
        Err(Refusal::NodeLeft(_)) => return Ok(Reply::Done),
        other => other?,
    };
    for endpoint in step.state.endpoint_ids_of_node(&id) {
        step.state.remove_endpoint(endpoint, &mut step.events);
    }
    step.state.remove_tasks_on(id, &mut step.events);
    step.state.tables.sessions.remove(&id);
    node.manager = None;
    node.engine = None;
    node.tunnel = None;
    set_state(&mut node, NodeState::Disconnected, "left the cluster", step.wall_ms);
    put(step, node);
    key_generations::mark_newest_exposed(step);
    Ok(Reply::Done)
}
