//! Diagnostics for operators: this node's health, its traffic and the path of its packets. Nothing else depends on them.

pub mod describe;
pub mod figures;
mod firewalls;
pub mod health;
mod host_usage;
pub mod membership;
pub mod misconfigurations;
mod policy_counts;
pub mod reboot;
pub mod requests;
pub mod status;
pub mod trace;
pub mod traffic;
