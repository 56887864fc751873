//! Both ends of the Unix socket on which the daemon controls a proxy process.
//!
//! Each proxy has its own socket, in a directory that only root can enter. It responds there until it exits, so a daemon finds every
//! proxy that an earlier daemon has started.

mod channel;
mod client;
mod message;
mod server;
#[cfg(test)]
mod tests;

pub use client::{ControlError, ProxyClient};
pub use message::{FileId, Listeners, ProxySetup};
pub use server::{report_failure, serve};
