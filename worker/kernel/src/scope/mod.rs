//! Reads and changes one scope of the kernel: the gateway, the macvlan interfaces, or a network.
//!
//! `observe` reads a scope into a segment, and `execute` carries out operations on it. Both use the sockets that `open` keeps.

pub mod announce;
pub mod entries;
pub mod execute;
pub mod forwarding;
pub mod observe;
pub mod observe_sandbox;
mod old_programs;
pub mod open;
pub mod ports;
pub mod translate;
