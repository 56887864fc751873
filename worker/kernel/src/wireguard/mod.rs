//! Sets up the host's WireGuard device, with the kernel's driver or with wireguard-go. `swarm_overlay::tunnels` says what is wanted.
//!
//! All functions block. Everything that they make keeps working without the daemon.

mod configuration;
mod link;
mod probe_sender;
mod routing;

pub use configuration::PrivateKey;
pub use link::{StartProgram, check_port, check_support};
pub use probe_sender::ProbeSender;
pub use routing::ensure_routing;

use crate::KernelError;
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::{NodeId, TunnelKey};
use swarm_overlay::tunnels::{ObservedPeer, Routing, TunnelTarget, peer_changes};

/// Returns the peers as they were before any change.
pub fn ensure_device(
    target: &TunnelTarget,
    key: &PrivateKey,
    unreachable: &BTreeSet<NodeId>,
    start: StartProgram,
) -> Result<BTreeMap<TunnelKey, ObservedPeer>, KernelError> {
    let driver = link::ensure(target, start)?;
    let peers = driver.ensure_identity(key, target.encryption.port)?;
    driver.change_peers(&peer_changes(target, &peers, unreachable))?;
    Ok(peers)
}

/// wireguard-go exits when its device is deleted.
pub fn remove() -> Result<(), KernelError> {
    ensure_routing(&Routing::default())?;
    link::delete()
}
