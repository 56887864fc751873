//! Records when this node last had contact with each other node, for the checks of control ports and of the data path.
//! Also records the packet sizes that hosts announced when they connected to the gossip port, and the tunnels' probes of that port.

use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;
use swarm_health::tunnels::Probe;
use swarm_model::NodeId;
use tokio::sync::watch;
use tokio::time::Instant;

/// The maximum number of announcements that wait to be read. Further ones are ignored: the nodes are asked regularly
/// anyway.
const MAX_ANNOUNCED: usize = 1024;
/// The same limit for probes, which are repeated too.
const MAX_PORT_PROBES: usize = 1024;

/// The last time of each kind of contact with another node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Contact {
    /// A message of the other node arrived.
    pub heard: Option<Instant>,
    /// The other node answered a probe that was sent for a check.
    pub answered: Option<Instant>,
    /// The other node answered such a probe through a third node.
    pub relayed: Option<Instant>,
    /// The other node did not answer a regular probe directly.
    pub missed: Option<Instant>,
    /// This node heard that the other has started.
    pub started: Option<Instant>,
    /// The last answer to a regular probe, and how long it took.
    pub round_trip: Option<(Instant, Duration)>,
    /// A frame of the other node arrived on the data path.
    pub greeted: Option<Instant>,
}

#[derive(Debug, Default)]
pub(crate) struct Contacts {
    nodes: Mutex<BTreeMap<NodeId, Contact>>,
    to_ask: watch::Sender<BTreeSet<NodeId>>,
    to_greet: watch::Sender<BTreeSet<NodeId>>,
    /// Addresses of callers, with the bytes that a packet of their connection can carry after its IP header.
    announced: watch::Sender<BTreeSet<(IpAddr, u32)>>,
    port_probes: watch::Sender<BTreeSet<Probe>>,
}

impl Contacts {
    pub(crate) fn of(&self, node: &NodeId) -> Contact {
        self.nodes.lock().get(node).copied().unwrap_or_default()
    }

    /// Updates the contact times of a node. `change` gets the current time.
    pub(super) fn note(&self, node: NodeId, change: impl FnOnce(&mut Contact, Instant)) {
        change(self.nodes.lock().entry(node).or_default(), Instant::now());
    }

    pub(super) fn retain(&self, is_member: impl Fn(&NodeId) -> bool) {
        self.nodes.lock().retain(|node, _| is_member(node));
    }

    /// Asks gossip to probe these nodes now.
    pub(crate) fn ask(&self, nodes: impl IntoIterator<Item = NodeId>) {
        add(&self.to_ask, nodes);
    }

    /// Waits for nodes to probe.
    pub(super) async fn to_ask(&self) -> BTreeSet<NodeId> {
        take(&self.to_ask).await
    }

    /// Asks the check of the data path to send a frame to these nodes soon.
    pub(crate) fn greet(&self, nodes: impl IntoIterator<Item = NodeId>) {
        add(&self.to_greet, nodes);
    }

    /// Waits for nodes to send a hello frame to on the data path.
    pub(crate) async fn to_greet(&self) -> BTreeSet<NodeId> {
        take(&self.to_greet).await
    }

    pub(super) fn note_announced(&self, caller: IpAddr, payload: u32) {
        if self.announced.borrow().len() < MAX_ANNOUNCED {
            add(&self.announced, [(caller, payload)]);
        }
    }

    /// Waits for connections to the port for gossip. Returns the callers' addresses, with the bytes that a packet of each connection
    /// can carry after its IP header.
    pub(crate) async fn announced(&self) -> BTreeSet<(IpAddr, u32)> {
        take(&self.announced).await
    }

    pub(super) fn note_port_probe(&self, probe: Probe) {
        if self.port_probes.borrow().len() < MAX_PORT_PROBES {
            add(&self.port_probes, [probe]);
        }
    }

    /// Waits for the probes that check whether gossip would work without the tunnels.
    pub(crate) async fn port_probes(&self) -> BTreeSet<Probe> {
        take(&self.port_probes).await
    }

    pub(crate) fn note_greeted(&self, node: NodeId) {
        self.note(node, |contact, now| contact.greeted = Some(now));
    }
}

fn add<T: Ord>(set: &watch::Sender<BTreeSet<T>>, more: impl IntoIterator<Item = T>) {
    set.send_if_modified(|set| {
        let before = set.len();
        set.extend(more);
        set.len() > before
    });
}

/// Waits until the set is not empty, and empties it.
async fn take<T>(set: &watch::Sender<BTreeSet<T>>) -> BTreeSet<T> {
    // The sender is borrowed, so waiting cannot fail.
    drop(set.subscribe().wait_for(|set| !set.is_empty()).await);
    set.send_replace(BTreeSet::new())
}
