//! Receives the kernel's notifications about changes, and keeps them until a scope's actor checks them.

pub mod arrival;
pub mod cached;
pub mod inbox;
pub mod receive;
pub mod sandbox_listeners;
