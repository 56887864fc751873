//! Keeps a member's role, certificate, addresses and lock as the cluster wants them.

pub mod addresses;
pub mod certificate;
mod known_managers;
pub mod lock;
mod role;

use crate::daemon::{Daemon, Phase};
use crate::node::running::RunningNode;
use std::sync::Arc;

/// Marks this host as a member, and starts the tasks that keep it up to date.
pub fn become_member(daemon: &Arc<Daemon>, running: Arc<RunningNode>) {
    daemon.upkeep_tasks.spawn(role::maintain(daemon.clone(), running.clone()));
    daemon.upkeep_tasks.spawn(certificate::maintain(daemon.clone(), running.clone()));
    daemon.upkeep_tasks.spawn(addresses::maintain(daemon.clone(), running.clone()));
    daemon.upkeep_tasks.spawn(lock::maintain(daemon.clone(), running.clone()));
    daemon.set_phase(Phase::Member(running));
}
