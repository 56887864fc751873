//! Both ends of the Unix socket on which the daemon controls a proxy process.

mod client;
mod message;
mod server;
#[cfg(test)]
mod tests;

pub use client::{ControlError, ProxyClient};
pub use message::{FileId, Listeners, ProxySetup};
pub use server::{report_failure, serve};
