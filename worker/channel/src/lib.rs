//! The Unix sockets on which the daemon controls its helper processes, the proxy and the standby.
//!
//! Each helper has its own socket, in a directory that only root can enter. It responds there until it exits, so a daemon finds every
//! helper that an earlier daemon has started.

mod connection;
mod frame;

pub use connection::{Connection, SocketDirectory, accept_next, accept_parent};
pub use frame::Frame;
