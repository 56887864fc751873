//! Starts and stops the worker of a member, and on a manager also the manager and its port.

pub mod cancellation;
mod copied_state;
pub mod fatal;
pub mod joining;
pub mod launcher;
pub mod locked;
pub mod machine;
pub mod manager_server;
mod renewals;
pub mod running;
