//! Recognizes a server that was made from a worker's snapshot, before it starts the worker's tasks and even if no manager responds.

use super::fatal::FatalError;
use crate::host;
use crate::state_dir::StateDir;
use crate::state_dir::node_json::Membership;
use std::net::IpAddr;
use std::time::Duration;
use std::{fs, io};
use swarm_model::Role;

/// A hypervisor gives each virtual machine another one.
const MACHINE_ID: &str = "/sys/class/dmi/id/product_uuid";
const ADDRESS_POLL: Duration = Duration::from_secs(2);

/// Marks this host as a copy, or withdraws that mark. Other hardware alone is not enough, because a provider may move a server with its
/// address. A manager is never judged here, because its snapshot may be all that is left of a cluster.
pub fn check_machine(state: &StateDir, member: &Membership, fatal: &FatalError) -> io::Result<()> {
    let address = member.data_path;
    let reason =
        format!("this is another machine than the node's, and it lacks the node's address {address}");
    let mark = state.copy_mark();
    let is_other_machine = note_machine(state);
    if host::has(address) {
        return mark.withdraw(&reason);
    }
    if is_other_machine && member.role == Role::Worker {
        mark.set(&reason)?;
    }
    if mark.has_reason(&reason) {
        tokio::spawn(restart_with_address(address, state.clone(), reason, fatal.clone()));
    }
    Ok(())
}

/// Returns true if the files were on another machine before. It says so only once, so that an operator can overrule the verdict.
pub fn note_machine(state: &StateDir) -> bool {
    let Ok(current) = fs::read_to_string(MACHINE_ID) else { return false };
    let file = state.worker().join("machine");
    let known = fs::read_to_string(&file).ok();
    if known.as_ref() != Some(&current)
        && let Err(error) = swarm_os::write_atomically(&file, current.as_bytes(), 0o600)
    {
        tracing::debug!(%error, "cannot note this machine's ID");
    }
    known.is_some_and(|known| known != current)
}

/// The address of a VPN, or of an interface that is attached later, may appear after the daemon's start.
async fn restart_with_address(address: IpAddr, state: StateDir, reason: String, fatal: FatalError) {
    while state.copy_mark().has_reason(&reason) {
        if host::has(address) {
            return fatal.report(format!(
                "this host has got the node's address {address}, so swarmd starts again as that node"
            ));
        }
        tokio::time::sleep(ADDRESS_POLL).await;
    }
}
