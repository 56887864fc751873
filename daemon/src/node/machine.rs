//! Recognizes a server that was made from a worker's snapshot, before it starts the worker's tasks and even if no manager responds.

use crate::host;
use crate::state_dir::StateDir;
use crate::state_dir::node_json::Membership;
use std::fs;
use swarm_model::Role;

/// A hypervisor gives each virtual machine another one.
const MACHINE_ID: &str = "/sys/class/dmi/id/product_uuid";

/// Returns why this host is a copy. Other hardware alone is not enough, because a provider may move a server with its address. A manager
/// is never judged here, because its snapshot may be all that is left of a cluster.
pub fn check_machine(state: &StateDir, member: &Membership) -> Option<String> {
    let current = fs::read_to_string(MACHINE_ID).ok()?;
    let file = state.worker().join("machine");
    let known = fs::read_to_string(&file).ok();
    if known.as_ref() == Some(&current) {
        return None;
    }
    // The ID is noted even for a copy, so that an operator can overrule the verdict.
    if let Err(error) = swarm_os::write_atomically(&file, current.as_bytes(), 0o600) {
        tracing::debug!(%error, "cannot note this machine's ID");
    }
    let address = member.data_path;
    (known.is_some() && member.role == Role::Worker && !host::has(address)).then(|| {
        format!("this is another machine than the node's, and it lacks the node's address {address}")
    })
}
