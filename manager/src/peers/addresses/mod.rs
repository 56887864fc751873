//! Keeps track of the addresses at which managers can be reached.
//!
//! Each manager announces its own address to the others in a greeting, which works without a quorum. It counts how
//! often its address has changed, so the others can tell which address is the newest, in whatever order they hear of
//! them. Connecting tries the announced address and the one on record at once. The certificate shows which manager
//! responds, so a wrong address does no harm.
//!
//! The leader writes the address of another manager into Raft's membership once it has connected there, and its own
//! address once another manager has connected to it. The record of nodes is then updated from Raft's membership. A
//! voter keeps its Raft ID when it moves.

mod book;
mod last_known;
mod raft_addresses;
mod receive_hello;
mod send_hellos;

pub use book::{AddressBook, AdvertisedAddress};
pub use last_known::last_known_address;
pub use receive_hello::receive_greeting;
pub use send_hellos::{FoundManager, check_future_address, greet_others, identify_manager};

use crate::peers::{Peers, epochs};
use parking_lot::Mutex;
use std::net::SocketAddr;
use swarm_identity::random;
use swarm_model::NodeId;
use swarm_proto::ManagerAddress;
use swarm_proto::v1;
use tokio::sync::{Notify, watch};

/// Maximum number of addresses of other managers that are read from one greeting. A cluster has far fewer managers.
const MAX_HINTS: usize = 64;

pub struct Addresses {
    own: watch::Sender<AdvertisedAddress>,
    /// Addresses (`HOST:PORT`) of other managers that the operator gave, in addition to those on record.
    seeds: Mutex<Vec<String>>,
    /// A random number generated at startup. It differs from that of another process that runs on a copy of this
    /// manager's files.
    run_id: u64,
    /// Set, with the reason, once another process with this manager's identity is the valid one.
    duplicate: watch::Sender<Option<String>>,
    /// Wakes `greet_others`, because an address is new.
    changed: Notify,
}

impl Addresses {
    pub fn new(own: SocketAddr, moves: u64) -> Self {
        Self {
            own: watch::Sender::new(AdvertisedAddress { addr: own, moves }),
            seeds: Mutex::default(),
            run_id: u64::from_be_bytes(random::bytes()),
            duplicate: watch::Sender::new(None),
            changed: Notify::new(),
        }
    }

    pub fn own(&self) -> AdvertisedAddress {
        *self.own.borrow()
    }

    /// Changes this manager's address and tells the others.
    pub fn set_own(&self, addr: SocketAddr, moves: u64) {
        self.own.send_replace(AdvertisedAddress { addr, moves });
        self.changed.notify_one();
    }

    /// Sets the addresses that the operator gave, and greets the managers there at once.
    pub fn set_seeds(&self, seeds: Vec<String>) {
        *self.seeds.lock() = seeds;
        self.changed.notify_one();
    }

    pub fn seeds(&self) -> Vec<String> {
        self.seeds.lock().clone()
    }

    /// Waits until another process with this manager's identity turns out to be the valid one. Returns the
    /// reason.
    pub async fn duplicate(&self) -> String {
        let mut duplicate = self.duplicate.subscribe();
        let reason = duplicate.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
        match reason {
            Some(reason) => reason,
            None => std::future::pending().await,
        }
    }
}

/// This manager's greeting: its epoch, its address, and the addresses of others that it knows.
pub fn greeting(peers: &Peers) -> v1::Greeting {
    let others = peers.links.book().all().into_iter();
    let lineage = epochs::lineage(peers);
    v1::Greeting {
        epoch: lineage.epoch.as_u64(),
        past: swarm_proto::past(&lineage),
        own: Some(to_proto(peers.own_id(), peers.addresses.own())),
        life: peers.addresses.run_id,
        others: others.map(|(node, address)| to_proto(node, address)).collect(),
    }
}

/// The address of another manager: the one it announced, or the one on record.
pub fn known_address(peers: &Peers, node: NodeId) -> Option<ManagerAddress> {
    let recorded = || {
        let addr =
            peers.replica.read(|state| state.node(&node)?.manager.as_ref().map(|manager| manager.addr))?;
        Some(AdvertisedAddress { addr, moves: 0 })
    };
    peers.links.book().advertised(node).or_else(recorded).map(|address| to_proto(node, address))
}

fn to_proto(node: NodeId, address: AdvertisedAddress) -> ManagerAddress {
    ManagerAddress { node: node.to_string(), addr: address.addr.to_string(), moves: address.moves }
}

/// Stores the address that a manager announced itself. The caller must have received it over a connection that was
/// checked for that manager's certificate.
fn note_announced_address(peers: &Peers, node: NodeId, address: Option<ManagerAddress>) {
    let Some(address) = address else { return };
    let Ok(addr) = address.addr.parse() else { return };
    if !is_other_manager(peers, node) {
        return;
    }
    if peers.links.book().set(node, AdvertisedAddress { addr, moves: address.moves }) {
        peers.links.forget(node);
    }
}

/// Stores addresses that a manager reported about others. They are only additional addresses to try. True:
/// something is new.
fn note_hints(peers: &Peers, hints: impl IntoIterator<Item = ManagerAddress>) -> bool {
    let mut has_new_hint = false;
    for hint in hints.into_iter().take(MAX_HINTS) {
        // Entries that cannot be parsed are skipped; the rest is still useful.
        let (Ok(node), Ok(addr)) = (hint.node.parse(), hint.addr.parse()) else { continue };
        if is_other_manager(peers, node) {
            has_new_hint |= peers.links.book().add_hint(node, AdvertisedAddress { addr, moves: hint.moves });
        }
    }
    has_new_hint
}

/// Whether the node is a manager on record, and not this one.
fn is_other_manager(peers: &Peers, node: NodeId) -> bool {
    node != peers.own_id()
        && peers.replica.read(|state| state.node(&node).is_some_and(|node| node.manager.is_some()))
}
