//! Reports a container that has lost a socket of swarmd.

use crate::{Finding, NodeRef, Severity};
use alloc::format;

/// The container mounts an earlier file of the socket at `target`. `reason` says why swarmd could not replace it.
pub fn outdated_socket_mount(node: &NodeRef, container: &str, target: &str, reason: &str) -> Finding {
    let host = &node.hostname;
    Finding {
        object: format!("{container}:{target}"),
        what: format!(
            "Container \"{container}\" on {host} has an outdated mount of swarmd's socket at {target}: {reason}."
        ),
        breaks: format!("\"{container}\" cannot reach the Docker API."),
        fix: format!("Recreate container \"{container}\". If it is a task, force an update of its service."),
        ..Finding::on(node, "docker-socket-mount", Severity::Broken)
    }
}
