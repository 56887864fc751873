//! Checks that no other machine uses the address of this node, or of a node that seems dead.
//!
//! The check fires if another machine answers a probe for this node's address, or if two machines answer for that of the
//! other node. It clears when they no longer do. Some routers answer for every address (proxy ARP), so a machine that
//! answers for all probed addresses does not count.

use crate::commands::restart_daemon;
use crate::{Finding, NodeRef, Severity};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::Ipv4Addr;
use swarm_model::MacAddr;

pub(crate) const DUPLICATE_ADDRESS: &str = "duplicate-address";

/// The answers to probes on one of this host's interfaces.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddressProbe {
    pub interface: String,
    pub mac: MacAddr,
    /// This node's address on the interface.
    pub own: Ipv4Addr,
    /// The other nodes that were probed.
    pub others: Vec<ProbedNode>,
    /// Each address with the MAC of a machine that holds it, without this host.
    pub holders: Vec<(Ipv4Addr, MacAddr)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProbedNode {
    pub node: NodeRef,
    pub address: Ipv4Addr,
    /// Gossip suspects the node, or considers it dead. Two answers for a healthy node may come from two of its own
    /// interfaces.
    pub is_doubted: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct DuplicateCheck {
    found: Vec<Finding>,
}

impl DuplicateCheck {
    /// `None`: no probe was sent this time.
    pub(super) fn check(&mut self, node: &NodeRef, probes: Option<&[AddressProbe]>) -> Vec<Finding> {
        if let Some(probes) = probes {
            self.found = probes.iter().flat_map(|probe| probe.findings(node)).collect();
        }
        self.found.clone()
    }
}

impl AddressProbe {
    fn findings(&self, node: &NodeRef) -> Vec<Finding> {
        let mut found = Vec::new();
        if let Some(mac) = self.holders_of(self.own).first() {
            found.push(self.own_address_finding(node, *mac));
        }
        for other in self.others.iter().filter(|other| other.is_doubted) {
            // One holder is the node itself, so it takes two for a duplicate.
            if let [first, second, ..] = self.holders_of(other.address).as_slice() {
                found.push(other.shared_address_finding(node, *first, *second));
            }
        }
        found
    }

    /// The other machines that hold this address, without routers that answer for every address.
    fn holders_of(&self, ip: Ipv4Addr) -> Vec<MacAddr> {
        let answering = self.holders.iter().filter(|(held, _)| *held == ip).map(|(_, mac)| *mac);
        answering.filter(|mac| !self.answers_for_all_probed(*mac)).collect()
    }

    fn answers_for_all_probed(&self, mac: MacAddr) -> bool {
        let mut probed = self.others.iter().map(|other| other.address).chain([self.own]);
        probed.all(|ip| self.holders.contains(&(ip, mac)))
    }

    fn own_address_finding(&self, node: &NodeRef, other: MacAddr) -> Finding {
        let Self { interface, mac, own, .. } = self;
        let host = &node.hostname;
        Finding {
            object: own.to_string(),
            what: format!(
                "Another machine, with the MAC {other}, also uses {own}, the address of {host} ({interface}, MAC {mac})."
            ),
            breaks: breaks(host),
            fix: format!(
                "Give the machine with the MAC {other} another address. To find it, check the switch that {interface} is connected to, or your \
                 list of virtual machines."
            ),
            ..Finding::on(node, DUPLICATE_ADDRESS, Severity::Broken)
        }
    }
}

impl ProbedNode {
    fn shared_address_finding(&self, by: &NodeRef, first: MacAddr, second: MacAddr) -> Finding {
        let (host, address) = (&self.node.hostname, self.address);
        Finding {
            other: Some(self.node.clone()),
            object: address.to_string(),
            what: format!(
                "{host} is not responding, and two network interfaces, with the MACs {first} and {second}, use its address {address}."
            ),
            breaks: breaks(host),
            fix: format!(
                "Give the machine whose MAC does not belong to {host} another address. If both belong to {host}, swarmd is not responding there. \
                 Run on that host: `{}`",
                restart_daemon()
            ),
            ..Finding::on(by, DUPLICATE_ADDRESS, Severity::Broken)
        }
    }
}

fn breaks(host: &str) -> String {
    format!("Packets for {host} go to the other machine, so {host} and its containers are unreachable.")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{codes, node};
    use alloc::vec;
    use swarm_model::NodeId;

    const OWN: u8 = 1;

    fn ip(number: u8) -> Ipv4Addr {
        Ipv4Addr::new(10, 88, 0, number)
    }

    fn mac(number: u8) -> MacAddr {
        MacAddr([2, 0, 0, 0, 0, number])
    }

    /// Probes this node, h2, and h3, which seems dead. `holders`: the last numbers of addresses and MACs.
    fn found(holders: &[(u8, u8)]) -> Vec<Finding> {
        let other = |number: u8, is_doubted| ProbedNode {
            node: NodeRef { id: NodeId::from_random([number; 16]), hostname: format!("h{number}") },
            address: ip(number),
            is_doubted,
        };
        let probe = AddressProbe {
            interface: "eth0".into(),
            mac: mac(OWN),
            own: ip(OWN),
            others: vec![other(2, false), other(3, true)],
            holders: holders.iter().map(|(held, by)| (ip(*held), mac(*by))).collect(),
        };
        DuplicateCheck::default().check(&node(), Some(&[probe]))
    }

    #[test]
    fn machine_with_this_nodes_address_is_named_with_both_macs() {
        assert!(found(&[(2, 2), (3, 3)]).is_empty());
        let all = found(&[(OWN, 9), (2, 2), (3, 3)]);
        assert_eq!(codes(&all), [DUPLICATE_ADDRESS]);
        for fact in ["02:00:00:00:00:09", "02:00:00:00:00:01", "eth0", "10.88.0.1"] {
            assert!(all[0].what.contains(fact), "{all:?}");
        }
        assert!(all[0].fix.contains("MAC 02:00:00:00:00:09 another address"), "{all:?}");
    }

    #[test]
    fn address_of_a_silent_node_may_have_only_one_holder() {
        let all = found(&[(2, 2), (3, 3), (3, 9)]);
        assert_eq!(
            (codes(&all), all[0].other.as_ref().unwrap().hostname.as_str()),
            (vec![DUPLICATE_ADDRESS], "h3")
        );
        assert!(
            found(&[(2, 2), (2, 8), (3, 3)]).is_empty(),
            "h2 is well, and has two interfaces on this network"
        );
    }

    #[test]
    fn router_that_answers_for_every_address_is_not_reported() {
        assert!(found(&[(OWN, 9), (2, 9), (3, 9), (2, 2), (3, 3)]).is_empty());
    }

    #[test]
    fn finding_stays_until_the_next_probe() {
        let mut check = DuplicateCheck { found: found(&[(OWN, 9), (2, 2)]) };
        assert_eq!(check.check(&node(), None).len(), 1);
        assert!(check.check(&node(), Some(&[])).is_empty());
    }
}
