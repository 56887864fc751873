//! Rules for switching encryption, and for the nodes' tunnels. The leader decides when a phase ends.

use super::{Step, node, ports};
use crate::query::encryption::has_identity;
use crate::{AdvanceEncryption, Event, NoteTunnel, Refusal, Reply, State};
use alloc::boxed::Box;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{
    ClusterSettings, Encryption, EncryptionPhase, EncryptionSwitch, HostPort, Node, NodeState, Protocol,
    SettingsChange, TUNNELS_LEVEL, some_of,
};

/// `settings` are those after the change.
pub fn check_change(
    state: &State,
    change: &SettingsChange,
    settings: &ClusterSettings,
) -> Result<(), Refusal> {
    let before = state.encryption();
    let port = settings.encryption.port;
    if before.phase.has_tunnels() {
        return if port == before.port { Ok(()) } else { Err(Refusal::EncryptionPortInUse) };
    }
    if change.encrypts != Some(true) {
        return Ok(());
    }
    settings.check_encryption_port().map_err(|e| Refusal::Invalid(e.to_string()))?;
    if !ports::is_unclaimed(state, HostPort { protocol: Protocol::Udp, port }) {
        return Err(Refusal::EncryptionPortPublished(port));
    }
    let members = state.nodes().filter(|node| node.status.state != NodeState::Disconnected);
    let too_old: Vec<String> =
        members.filter(|node| node.features < TUNNELS_LEVEL).map(|node| node.hostname.clone()).collect();
    if too_old.is_empty() { Ok(()) } else { Err(Refusal::TooOldForTunnels { hosts: some_of(&too_old) }) }
}

/// An older node would send clear text.
pub fn check_features(state: &State, host: &str, features: u32) -> Result<(), Refusal> {
    if features < TUNNELS_LEVEL && state.encryption().phase.has_tunnels() {
        return Err(Refusal::TooOldForTunnels { hosts: host.into() });
    }
    Ok(())
}

/// A running switch only changes its direction, because the nodes must first catch up with its phase.
pub fn begin_switch(step: &mut Step<'_>, turns_on: bool) {
    let running_since_ms = step.state.running_switch().map(|running| running.began_ms);
    let began_ms = running_since_ms.unwrap_or(step.wall_ms);
    let switch = EncryptionSwitch { turns_on, is_running: true, began_ms, failure: Vec::new() };
    let Encryption { phase, step: last_step, .. } = step.state.encryption();
    match phase.next(turns_on) {
        _ if running_since_ms.is_some() => record_switch(step, switch),
        Some(next) => enter(step, next, switch),
        // The first node of a new cluster has yet to confirm.
        None if turns_on && last_step == 0 => enter(step, phase, switch),
        None => record_switch(step, EncryptionSwitch { is_running: false, ..switch }),
    }
}

pub fn advance(step: &mut Step<'_>, advance: &AdvanceEncryption) -> Reply {
    let current = step.state.encryption();
    let is_meant =
        |switch: &&EncryptionSwitch| switch.turns_on == advance.turns_on && current.step == advance.step;
    let Some(mut switch) = step.state.running_switch().filter(is_meant).cloned() else { return Reply::Done };
    if !advance.failure.is_empty() {
        switch.turns_on = !switch.turns_on;
        switch.failure.clone_from(&advance.failure);
    }
    match current.phase.next(switch.turns_on) {
        Some(phase) => enter(step, phase, switch),
        None => record_switch(step, EncryptionSwitch { is_running: false, ..switch }),
    }
    Reply::Done
}

/// Nodes do not confirm `Off`, because nothing uses their tunnels by then.
fn enter(step: &mut Step<'_>, phase: EncryptionPhase, switch: EncryptionSwitch) {
    let moves_traffic = step.state.encryption().phase.uses_tunnels() != phase.uses_tunnels();
    if let Some(cluster) = step.state.tables.cluster.as_mut().map(Arc::make_mut) {
        cluster.settings.encryption.phase = phase;
        cluster.settings.encryption.step = step.index;
        cluster.encryption_switch = Some(EncryptionSwitch { is_running: phase.has_tunnels(), ..switch });
    }
    step.events.push(Event::SettingsChanged);
    if moves_traffic {
        announce_addresses(step);
    }
    if !phase.has_tunnels() {
        forget_tunnels(step, |node| node.tunnel.is_some());
    }
}

/// Some nodes have another address inside the tunnels than outside them.
fn announce_addresses(step: &mut Step<'_>) {
    for node in step.state.nodes() {
        if node.tunnel_identity().is_some_and(|own| own.addr != node.addr || own.addr != node.data_path_addr)
        {
            step.events.extend([Event::PeerChanged(node.id), Event::MemberChanged(node.id)]);
        }
        if node.is_hidden_by_nat() {
            step.events.push(Event::EdgeNodeChanged(node.id));
        }
    }
}

pub fn note_tunnel(step: &mut Step<'_>, note: &NoteTunnel) -> Result<Reply, Refusal> {
    let reporter = node::active_node_copy(step, note.node)?;
    node::check_session(step, note.node, note.session)?;
    let Some(record) = step.state.tunnel_to_record(&reporter, &note.report) else { return Ok(Reply::Done) };
    if let Some(claim) = record.identity.filter(|claim| Some(*claim) != reporter.tunnel_identity()) {
        forget_tunnels(step, |other| other.id != note.node && has_identity(other, &claim));
    }
    node::put(step, Node { tunnel: Some(Box::new(record)), ..reporter });
    Ok(Reply::Done)
}

fn forget_tunnels(step: &mut Step<'_>, is_selected: impl Fn(&Node) -> bool) {
    let nodes: Vec<Node> = step.state.nodes().filter(|node| is_selected(node)).cloned().collect();
    for node in nodes {
        node::put(step, Node { tunnel: None, ..node });
    }
}

fn record_switch(step: &mut Step<'_>, switch: EncryptionSwitch) {
    if let Some(cluster) = &mut step.state.tables.cluster {
        Arc::make_mut(cluster).encryption_switch = Some(switch);
    }
}
