//! Groups volume records by node. A node that was removed is known only from these records.

use std::borrow::Cow;
use std::collections::BTreeMap;
use swarm_model::{NodeId, NodeState, Purpose, Volume};
use swarm_state::State;
use tonic::Status;

/// A current or former node that holds volumes.
#[derive(Debug, Clone)]
pub struct Holder {
    pub id: NodeId,
    pub hostname: String,
    /// `None` if the node has left or was removed.
    pub state: Option<NodeState>,
    pub volumes: Vec<Volume>,
}

impl Holder {
    pub fn holds(&self, name: &str) -> bool {
        self.volumes.iter().any(|volume| volume.name == name)
    }
}

/// Sorted by ID. The volumes of global services are on members only.
pub fn holders(state: &State) -> Vec<Holder> {
    let volumes: Vec<Volume> = if state.has_slots() {
        state.volumes().chain(state.global_volumes()).cloned().collect()
    } else {
        state.services().flat_map(|service| state.volumes_of(service)).map(Cow::into_owned).collect()
    };
    let mut holders: BTreeMap<NodeId, Holder> = BTreeMap::new();
    for volume in volumes {
        let node = state.node(&volume.node);
        let holder = holders.entry(volume.node).or_insert_with(|| Holder {
            id: volume.node,
            hostname: node.map_or(&volume.hostname, |node| &node.hostname).clone(),
            state: node.map(|node| node.status.state).filter(|state| *state != NodeState::Disconnected),
            volumes: Vec::new(),
        });
        holder.volumes.push(volume);
    }
    holders.into_values().collect()
}

/// The holders with this hostname, or else those whose ID starts with `reference`.
pub fn matching(mut holders: Vec<Holder>, reference: &str) -> Result<Vec<Holder>, Status> {
    let is_named = |holder: &Holder| holder.hostname.eq_ignore_ascii_case(reference);
    if holders.iter().any(is_named) {
        holders.retain(is_named);
        return Ok(holders);
    }
    holders.retain(|holder| holder.id.as_str().starts_with(&reference.to_ascii_lowercase()));
    if !holders.is_empty() {
        Purpose::Change.check_prefix(reference).map_err(|e| Status::invalid_argument(e.to_string()))?;
    }
    Ok(holders)
}

/// For error messages.
pub fn ids<'a>(holders: impl IntoIterator<Item = &'a Holder>) -> String {
    holders.into_iter().map(|holder| holder.id.as_str()).collect::<Vec<_>>().join(", ")
}
