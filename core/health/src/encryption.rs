//! Reports nodes that encrypted packets do not reach. The probes that test each key detect this.

use crate::commands::Traffic;
use crate::firewall::accept_both_ways;
use crate::{Finding, NodeRef, Severity};
use alloc::format;
use core::net::IpAddr;

/// Both nodes report it, because a probe shows only that it did not come back.
pub(crate) const ESP_LOST: &str = "encrypted-lost";

/// No probe comes back from the other node. The addresses are those of the data path.
pub fn encrypted_lost(node: &NodeRef, addr: IpAddr, other: NodeRef, other_addr: IpAddr) -> Finding {
    let (host, there) = (&node.hostname, &other.hostname);
    Finding {
        what: format!("Encrypted packets (ESP) between {host} and {there} are lost."),
        breaks: format!("Containers on {host} and {there} cannot reach each other on encrypted networks."),
        fix: accept_both_ways(Traffic::Esp, (host, addr), (there, other_addr)),
        other: Some(other.clone()),
        ..Finding::on(node, ESP_LOST, Severity::Broken)
    }
}
