//! Checks whether other hosts can send VXLAN packets to this node's data-path address.
//!
//! The check fires if a manager sees this node at an address that the host does not have: then a NAT gateway translates its
//! packets. It clears when an operator has said where the data path is reached.

use super::NodeAddresses;
use crate::commands::rejoin_behind_nat;
use crate::{Finding, Interface, NodeRef, Severity};
use alloc::format;
use core::net::IpAddr;

/// A NAT gateway translates this node's data-path address, and others are told the inner one.
pub(crate) const TRANSLATED: &str = "data-path-translated";

/// `seen_at`: where others see this node. Empty if an operator has said where its data path is reached.
pub(super) fn check(
    node: &NodeRef,
    addresses: NodeAddresses,
    interfaces: &[Interface],
    seen_at: &[IpAddr],
) -> Option<Finding> {
    let is_local =
        |ip: IpAddr| ip.is_loopback() || interfaces.iter().any(|interface| interface.address(ip).is_some());
    let own = addresses.data_path;
    if !is_local(own) {
        return None;
    }
    let outer = seen_at.iter().find(|ip| !is_local(**ip))?;
    let host = &node.hostname;
    Some(Finding {
        what: format!(
            "{host} is behind a NAT gateway: other nodes see it at {outer}, but send VXLAN packets to {own}."
        ),
        breaks: format!("Containers on {host} cannot reach containers on hosts beyond that gateway."),
        fix: format!(
            "On {host}: `{}`. If all hosts can reach {own} directly, use that address instead.",
            rejoin_behind_nat(*outer)
        ),
        ..Finding::on(node, TRANSLATED, Severity::Risk)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::node;

    #[test]
    fn host_behind_nat_is_found_by_the_address_that_others_see() {
        let eth0 = Interface { addresses: ["10.0.0.2/24".parse().unwrap()].into(), ..Interface::default() };
        let found = |data_path: &str, seen_at: &[&str]| {
            let own = data_path.parse().unwrap();
            let seen_at: alloc::vec::Vec<IpAddr> = seen_at.iter().map(|ip| ip.parse().unwrap()).collect();
            let addresses = NodeAddresses { control: own, data_path: own };
            check(&node(), addresses, core::slice::from_ref(&eth0), &seen_at).map(|finding| finding.fix)
        };
        let fix = found("10.0.0.2", &["10.0.0.2", "203.0.113.2"]).unwrap();
        assert!(fix.contains("--data-path-advertise-addr 203.0.113.2 "), "{fix}");
        assert_eq!(found("10.0.0.2", &["10.0.0.2", "127.0.0.1"]), None);
        assert_eq!(found("10.0.0.2", &[]), None, "the operator has said where the node is reached");
        assert_eq!(found("10.0.0.3", &["203.0.113.2"]), None, "the address itself is lost");
    }
}
