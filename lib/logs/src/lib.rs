//! The logs of services, from the engines to `swarmctl` and the Docker API socket.
//!
//! A node decodes the logs of a service's containers and merges them into one stream. It finds new containers itself, because a crashing
//! one may be gone before a manager hears of it. A client merges the streams of the nodes. Lines travel in batches all the way, so a line
//! costs no allocation, message or system call.
//!
//! Entry points:
//!
//! - `reader.rs`: reads a service's logs
//! - `merge.rs`: merges several logs into one

pub mod batch;
mod cluster;
mod decode;
mod merge;
mod node_reader;
mod polling;
mod position;
mod reader;
#[cfg(test)]
mod tests;
pub mod timestamp;

pub use cluster::LogCluster;
pub use decode::{Decoder, engine_query};
pub use merge::Merge;
pub use position::{Position, drop_tail};
pub use reader::LogReader;
