//! The name server of each sandbox, at 127.0.0.11 inside it.
//!
//! It answers names of the sandbox's networks itself. Other names it forwards to the host's resolvers, from the host's own namespace, or in a
//! container to the engine's name server, unless that has outdated resolvers (`overlay: dns/forward_order.rs`).
//!
//! If all networks of a sandbox or container are internal, unknown names get NXDOMAIN. No query from it may leave the host, and this answer
//! saves its programs from waiting for a timeout. A container engine is not asked either, because it would forward the names even then.
//!
//! The daemon opens the sockets and loads the rules (`upkeep.rs`, `sandbox_names.rs`), and the standby answers (`server.rs`). Only virtual
//! machines get their answers from the daemon.

mod answerer;
pub(crate) mod engine;
mod engine_server;
mod forward;
pub(crate) mod fuzz;
mod health;
mod inside_client;
mod message;
pub(crate) mod podman;
mod pool;
mod reply;
mod resolvers;
mod sandbox_names;
mod server;
mod service;
mod sockets;
mod tcp;
mod turns;
mod upkeep;
mod upstream;

pub(crate) use answerer::Answerer;
pub(crate) use engine_server::EngineServer;
pub(crate) use sandbox_names::SandboxNames;
pub(crate) use server::serve;
pub(crate) use service::NameService;
#[cfg(test)]
pub(crate) use upkeep::CONNTRACK_TURN;
pub(crate) use upkeep::ServerUpkeep;
