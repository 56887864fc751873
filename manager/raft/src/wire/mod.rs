//! Transports Raft messages between managers over gRPC.

mod append_stream;
mod client;
mod connection;
mod connections;
pub(crate) mod envelope;
mod heartbeat_stream;
mod probe;
mod round_trip;
mod server;
mod snapshot;
pub(crate) mod validate;
pub(crate) mod vote;

pub use client::Network;
pub use connection::PeerConnection;
pub use connections::{ConnectionPurpose, PeerConnections};
pub use heartbeat_stream::HeartbeatPause;
pub use probe::refuses_calls;
pub use round_trip::measure_round_trip;
pub use server::{RaftService, RaftServiceParts};
