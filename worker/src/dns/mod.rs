//! The name server of each sandbox, at 127.0.0.11 inside it.
//!
//! It answers names of the sandbox's networks itself. Other names it forwards to the host's resolvers, from the daemon's own namespace, or in a
//! container to the engine's name server.
//!
//! If all networks of a sandbox or container are internal, unknown names get NXDOMAIN. No query from it may leave the host, and this answer
//! saves its programs from waiting for a timeout. A container engine is not asked either, because it would forward the names even then.

pub(crate) mod engine;
mod engine_names;
mod engine_server;
mod forward;
pub(crate) mod fuzz;
mod health;
mod message;
pub(crate) mod podman;
mod pool;
mod reply;
mod resolvers;
mod server;
mod sockets;
mod tcp;
mod turns;
mod upkeep;
mod upstream;

use crate::cluster::assignment::Assignments;
use crate::cluster::gossip::Liveness;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The state that the name servers of all sandboxes share.
pub(crate) struct NameService {
    pub(crate) assignments: Arc<Assignments>,
    pub(crate) liveness: Arc<Liveness>,
    pub(crate) forwarder: Forwarder,
    pub(crate) queries: Queries,
    pub(crate) engine_names: EngineNames,
    pub(crate) aardvark: podman::AardvarkConfig,
}

/// Counts the queries of all sandboxes since the daemon started.
#[derive(Default)]
pub(crate) struct Queries {
    answered: AtomicU64,
    forwarded: AtomicU64,
}

impl Queries {
    /// Queries answered here, and queries forwarded.
    pub(crate) fn counts(&self) -> (u64, u64) {
        (self.answered.load(Ordering::Relaxed), self.forwarded.load(Ordering::Relaxed))
    }

    fn count(&self, action: &message::QueryAction) {
        match action {
            message::QueryAction::Reply(_) => self.answered.fetch_add(1, Ordering::Relaxed),
            message::QueryAction::Forward => self.forwarded.fetch_add(1, Ordering::Relaxed),
            message::QueryAction::Drop => return,
        };
    }
}

pub(crate) use engine_names::{ContainerNetworks, EngineNames, SearchedNetwork};
pub(crate) use forward::{ForwardTo, Forwarder};
pub(crate) use server::{Answerer, Context, DnsNetworks};
pub(crate) use upkeep::ServerUpkeep;
