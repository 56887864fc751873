//! Holds the values that this node reports to its manager besides its endpoints. The session sends every change at once.

use crate::config::NodeAddresses;
use swarm_model::{NodeTunnel, Revision};
use tokio::sync::watch;

pub(crate) struct NodeReport {
    /// This node's current addresses.
    pub(crate) addresses: watch::Sender<NodeAddresses>,
    /// The root CA that issued this node's certificate (SHA-256 of the root's DER).
    pub(crate) trusted: watch::Sender<Option<[u8; 32]>>,
    /// A problem of this node; empty if none.
    pub(crate) trouble: watch::Sender<String>,
    /// The revision that the kernel matches, with its load-balancing rules; 0 if none yet.
    pub(crate) programmed: watch::Sender<Revision>,
    /// `None` while encryption is off.
    pub(crate) tunnel: watch::Sender<Option<NodeTunnel>>,
}

impl NodeReport {
    pub(crate) fn new(addresses: NodeAddresses) -> Self {
        Self {
            addresses: watch::Sender::new(addresses),
            trusted: watch::Sender::new(None),
            trouble: watch::Sender::default(),
            programmed: watch::Sender::new(0),
            tunnel: watch::Sender::new(None),
        }
    }
}
