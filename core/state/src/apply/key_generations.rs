//! Rules for the cluster's key generations. The proposer draws the secrets.

use super::Step;
use crate::{AddKeyGeneration, Event, Refusal, Reply};
use alloc::sync::Arc;

/// Rejected unless the proposer knew the newest generation. So if two managers propose the next generation at the same time, only
/// one is added.
pub fn add(step: &mut Step<'_>, new: &AddKeyGeneration) -> Result<Reply, Refusal> {
    let created_ms = step.wall_ms;
    let Some(cluster) = &mut step.state.tables.cluster else { return Err(Refusal::NoCluster) };
    let newest = cluster.ring.newest();
    if newest != new.after {
        return Err(Refusal::NotNewestGeneration { newest });
    }
    Arc::make_mut(cluster).ring.add_generation(created_ms, new.gossip.clone(), new.pairs.clone());
    step.events.push(Event::KeyGenerationsChanged);
    Ok(Reply::Done)
}

/// Marks the newest generation as known to somebody outside the cluster: a node that has left or was removed, or managers that
/// a recovery has left behind. Does nothing if there is no generation yet.
pub fn mark_newest_exposed(step: &mut Step<'_>) {
    let Some(cluster) = &mut step.state.tables.cluster else { return };
    if cluster.ring.newest() > 0 && !cluster.ring.newest_is_exposed {
        Arc::make_mut(cluster).ring.newest_is_exposed = true;
        step.events.push(Event::KeyGenerationsChanged);
    }
}
