//! Confines a user with the deployer role to one stack.
//!
//! [`StackScope::admit`] checks commands instead of requests, so no API or kind of request can bypass it. The leader calls it, and
//! `apply` rejects the command if the stack has changed in between. The other methods of [`StackScope`] limit what a request reads.
//!
//! A rejection is the same for an object of another stack as for one that does not exist.
//!
//! Entry points:
//!
//! - `aliases.rs`: a deployer's DNS aliases
//! - `uploads.rs`: the disk space of its uploads
//! - `history.rs`: its releases
#![no_std]

extern crate alloc;

mod aliases;
mod allow_list;
mod backups;
mod collisions;
mod commands;
mod history;
mod read_socket;
mod scope;
#[cfg(test)]
mod tests;
mod uploads;
mod violation;
mod volumes;

pub use read_socket::SocketView;
pub use scope::{StackScope, network_outside_stack};
pub use uploads::UploadLedger;
