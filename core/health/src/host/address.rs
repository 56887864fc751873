//! Checks that this node's own addresses exist and can be used.
//!
//! The check fires if an address is gone, if its interface is down or has no carrier, or if the kernel does not use the
//! address because another machine had it first (IPv6). It clears when the address can be used again, or when swarmd has
//! moved the node to another address. The control address may belong to a gateway that forwards connections (NAT), so it
//! counts as gone only if the host had it before.

use super::duplicate::DUPLICATE_ADDRESS;
use super::lost::{UnusablePeer, version};
use crate::commands::{add_address, add_address_again, rejoin_with_address, set_up};
use crate::{Finding, Interface, NodeRef, Severity};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::IpAddr;
use ipnet::IpNet;

/// The maximum number of remembered addresses.
const MAX_SEEN: usize = 16;

/// This node's addresses. Often both are the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeAddresses {
    /// For managers and gossip.
    pub control: IpAddr,
    /// The source address of VXLAN packets.
    pub data_path: IpAddr,
}

/// Where an address was when it could last be used.
#[derive(Debug, Clone)]
struct LastSeen {
    interface: String,
    address: IpNet,
    /// The gateway of the default route. The kernel removes the route together with the interface's last
    /// address.
    gateway: Option<IpAddr>,
}

impl LastSeen {
    fn new(interface: &Interface, address: IpNet, earlier: Option<&Self>) -> Self {
        // An interface that is down keeps its IPv4 address but loses its routes, so keep the gateway that was seen earlier.
        let earlier = earlier.filter(|earlier| earlier.interface == interface.name);
        let gateway = static_gateway(interface, address.addr()).or_else(|| earlier?.gateway);
        Self { interface: interface.name.clone(), address, gateway }
    }
}

/// The gateway that an operator would have to restore together with `ip`. Link-local gateways do not count: routers
/// announce them, and the kernel learns them again by itself.
fn static_gateway(interface: &Interface, ip: IpAddr) -> Option<IpAddr> {
    let is_announced =
        |gateway: &IpAddr| matches!(gateway, IpAddr::V6(gateway) if gateway.is_unicast_link_local());
    let mut gateways = interface.gateways.iter().copied();
    gateways.find(|gateway| gateway.is_ipv4() == ip.is_ipv4() && !is_announced(gateway))
}

#[derive(Debug, Clone, Default)]
pub(super) struct AddressCheck {
    seen: BTreeMap<IpAddr, LastSeen>,
}

impl AddressCheck {
    pub(super) fn check(
        &mut self,
        node: &NodeRef,
        addresses: NodeAddresses,
        interfaces: &[Interface],
    ) -> Vec<Finding> {
        let NodeAddresses { control, data_path } = addresses;
        if self.seen.len() > MAX_SEEN {
            self.seen.retain(|ip, _| [control, data_path].contains(ip));
        }
        let mut found = Vec::new();
        if control == data_path {
            found.extend(self.check_one(node, data_path, Use::Both, interfaces));
        } else {
            found.extend(self.check_one(node, control, Use::Control, interfaces));
            found.extend(self.check_one(node, data_path, Use::DataPath, interfaces));
        }
        found
    }

    /// If a host with IPv4 and IPv6 loses the address that this node has used, swarmd moves the node to the other one. Nodes that have
    /// only the lost IP version are out of reach then.
    pub(super) fn check_replaced(
        &self,
        node: &NodeRef,
        addresses: NodeAddresses,
        interfaces: &[Interface],
        unusable: &[UnusablePeer],
    ) -> Option<Finding> {
        let own = addresses.data_path;
        let is_other_version = |ip: IpAddr| ip.is_ipv4() != own.is_ipv4();
        if !unusable.iter().any(|peer| is_other_version(peer.address)) {
            return None;
        }
        let has_lost_other_version = |name: &str| {
            let Some(interface) = interfaces.iter().find(|interface| interface.name == name) else {
                return false;
            };
            !interface.addresses.iter().any(|address| is_other_version(address.addr()))
        };
        let lost = self
            .seen
            .values()
            .find(|seen| is_other_version(seen.address.addr()) && has_lost_other_version(&seen.interface))?;
        let (host, ip) = (&node.hostname, lost.address.addr());
        Some(Finding {
            object: ip.to_string(),
            what: format!(
                "{host} has lost its address {ip}, which was on {}, and uses {own} instead.",
                lost.interface
            ),
            breaks: format!(
                "Sandboxes on {host} cannot reach those on hosts that have only {}.",
                version(ip)
            ),
            fix: add_address(lost.address, &lost.interface, lost.gateway),
            ..Finding::on(node, "address-gone", Severity::Broken)
        })
    }

    fn check_one(
        &mut self,
        node: &NodeRef,
        ip: IpAddr,
        used_for: Use,
        interfaces: &[Interface],
    ) -> Option<Finding> {
        let holder = interfaces.iter().find_map(|interface| Some((interface, interface.address(ip)?)));
        let finding = if let Some((interface, address)) = holder {
            let seen = LastSeen::new(interface, address, self.seen.get(&ip));
            let problem = interface_problem(node, interface, ip, &seen);
            self.seen.insert(ip, seen);
            problem?
        } else if let Some(seen) = self.seen.get(&ip) {
            lost_address(node, ip, seen, interfaces)
        } else if used_for == Use::Control {
            // The host never had this address, so it may be that of a NAT gateway.
            return None;
        } else {
            let host = &node.hostname;
            let what = format!("{host} does not have its address {ip}.");
            let fix = format!("Add this address to an interface of {host}. {}", rejoin_hint(host));
            address_gone(node, ip, what, fix)
        };
        Some(Finding { breaks: used_for.breaks(&node.hostname), ..finding })
    }
}

/// The finding about an address that the host had earlier, and that no interface has now.
fn lost_address(node: &NodeRef, ip: IpAddr, seen: &LastSeen, interfaces: &[Interface]) -> Finding {
    let (host, name) = (&node.hostname, &seen.interface);
    let Some(interface) = interfaces.iter().find(|interface| interface.name == *name) else {
        let what = format!("{host} has lost its interface {name}, which had the address {ip}.");
        return address_gone(node, ip, what, format!("Restore interface {name}. {}", rejoin_hint(host)));
    };
    // An interface that is set down loses its IPv6 addresses.
    if let Some(down) = interface_problem(node, interface, ip, seen) {
        return down;
    }
    // The fix restores the default route only if that is gone too.
    let lost_gateway = if static_gateway(interface, ip).is_some() { None } else { seen.gateway };
    let what = format!("{host} has lost its address {ip}, which was on {name}.");
    address_gone(node, ip, what, add_address(seen.address, name, lost_gateway))
}

fn address_gone(node: &NodeRef, ip: IpAddr, what: String, fix: String) -> Finding {
    Finding { object: ip.to_string(), what, fix, ..Finding::on(node, "address-gone", Severity::Broken) }
}

fn rejoin_hint(host: &str) -> String {
    format!("If the address of {host} has changed permanently, run `{}`", rejoin_with_address())
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Use {
    Control,
    DataPath,
    Both,
}

impl Use {
    fn breaks(self, host: &str) -> String {
        match self {
            Self::Control => format!("Managers and other nodes cannot reach {host}."),
            Self::DataPath => format!("Sandboxes on {host} cannot reach those on other hosts."),
            Self::Both => format!(
                "Other nodes cannot reach {host}, and its sandboxes cannot reach those on other hosts."
            ),
        }
    }
}

/// Why `ip` cannot be used on this interface; `None` if it can.
fn interface_problem(node: &NodeRef, interface: &Interface, ip: IpAddr, seen: &LastSeen) -> Option<Finding> {
    let (host, name) = (&node.hostname, &interface.name);
    let finding = |code: &str, what: String, fix: String| Finding {
        object: ip.to_string(),
        what,
        fix,
        ..Finding::on(node, code, Severity::Broken)
    };
    if !interface.is_up {
        let missing_address = interface.address(ip).is_none().then_some(seen.address);
        return Some(finding(
            "interface-down",
            format!("The interface {name} of {host}, which has the address {ip}, is down."),
            set_up(name, missing_address, seen.gateway),
        ));
    }
    if !interface.has_carrier {
        return Some(finding(
            "no-carrier",
            format!("The interface {name} of {host}, which has the address {ip}, has no carrier."),
            format!("Check the cable, the switch port or the virtual network that {name} is connected to."),
        ));
    }
    if interface.refused.contains(&ip) {
        let command = add_address_again(interface.address(ip)?, name);
        return Some(finding(
            DUPLICATE_ADDRESS,
            format!(
                "Another machine had the address {ip} first, so the kernel of {host} does not use it on {name}."
            ),
            format!("Assign a different address to the other machine. Then run on {host}: `{command}`"),
        ));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{codes, node};
    use alloc::vec;

    fn addresses(control: &str, data_path: &str) -> NodeAddresses {
        NodeAddresses { control: control.parse().unwrap(), data_path: data_path.parse().unwrap() }
    }

    fn eth0(address: &str) -> Interface {
        let addresses = vec![address.parse().unwrap()];
        Interface { name: "eth0".into(), is_up: true, has_carrier: true, addresses, ..Interface::default() }
    }

    #[test]
    fn lost_address_is_named_with_the_command_that_brings_it_back() {
        let (mut check, one) = (AddressCheck::default(), addresses("10.88.0.1", "10.88.0.1"));
        assert!(check.check(&node(), one, &[eth0("10.88.0.1/24")]).is_empty());
        let gone = Interface { addresses: vec![], ..eth0("10.88.0.1/24") };
        let found = check.check(&node(), one, &[gone]);
        assert_eq!(
            (codes(&found), found[0].fix.as_str()),
            (vec!["address-gone"], "ip address add 10.88.0.1/24 dev eth0")
        );
        // The kernel removes the default route with the address, so the command brings it back too.
        let routed = Interface { gateways: vec!["10.88.0.9".parse().unwrap()], ..eth0("10.88.0.1/24") };
        assert!(check.check(&node(), one, &[routed]).is_empty());
        let gone = Interface { addresses: vec![], ..eth0("10.88.0.1/24") };
        assert_eq!(
            check.check(&node(), one, &[gone])[0].fix,
            "ip address add 10.88.0.1/24 dev eth0 && ip route replace default via 10.88.0.9 dev eth0"
        );
        let found = check.check(&node(), one, &[]);
        assert!(found[0].what.contains("lost its interface eth0"), "{found:?}");
        assert!(check.check(&node(), one, &[eth0("10.88.0.1/24")]).is_empty());
    }

    #[test]
    fn interface_that_is_down_is_the_cause_even_without_its_address() {
        let (mut check, one) = (AddressCheck::default(), addresses("fd00::1", "fd00::1"));
        assert!(check.check(&node(), one, &[eth0("fd00::1/64")]).is_empty());
        let down = Interface { is_up: false, has_carrier: false, addresses: vec![], ..eth0("fd00::1/64") };
        let found = check.check(&node(), one, &[down]);
        assert_eq!(
            (codes(&found), found[0].fix.as_str()),
            (vec!["interface-down"], "ip link set eth0 up && ip address replace fd00::1/64 dev eth0")
        );
        let unplugged = Interface { has_carrier: false, ..eth0("fd00::1/64") };
        assert_eq!(codes(&check.check(&node(), one, &[unplugged])), ["no-carrier"]);
    }

    #[test]
    fn address_that_another_machine_had_first_is_named() {
        let refused = Interface { refused: vec!["fd00::1".parse().unwrap()], ..eth0("fd00::1/64") };
        let found = AddressCheck::default().check(&node(), addresses("fd00::1", "fd00::1"), &[refused]);
        assert_eq!(codes(&found), [DUPLICATE_ADDRESS]);
        assert!(found[0].fix.ends_with("; ip address add fd00::1/64 dev eth0`"), "{found:?}");
    }

    #[test]
    fn control_address_of_a_nat_gateway_is_not_reported() {
        let (mut check, nat) = (AddressCheck::default(), addresses("203.0.113.7", "10.88.0.1"));
        assert!(check.check(&node(), nat, &[eth0("10.88.0.1/24")]).is_empty());
        // VXLAN packets cannot leave from an address that the host does not have.
        assert_eq!(codes(&check.check(&node(), nat, &[eth0("10.88.0.2/24")])), ["address-gone"]);
    }

    #[test]
    fn lost_address_is_named_although_the_node_uses_another_ip_version() {
        let (mut check, [four, six]) = (AddressCheck::default(), ["10.88.0.1", "fd00::1"]);
        let both = Interface {
            addresses: vec!["10.88.0.1/24".parse().unwrap(), "fd00::1/64".parse().unwrap()],
            gateways: vec!["10.88.0.9".parse().unwrap()],
            ..eth0("10.88.0.1/24")
        };
        let peer = UnusablePeer { node: node(), address: "10.88.0.2".parse().unwrap() };
        assert!(check.check(&node(), addresses(four, four), core::slice::from_ref(&both)).is_empty());
        let left = [eth0("fd00::1/64")];
        assert!(check.check(&node(), addresses(six, six), &left).is_empty());
        assert!(check.check_replaced(&node(), addresses(six, six), &left, &[]).is_none());
        let found =
            check.check_replaced(&node(), addresses(six, six), &left, core::slice::from_ref(&peer)).unwrap();
        assert_eq!(
            found.fix,
            "ip address add 10.88.0.1/24 dev eth0 && ip route replace default via 10.88.0.9 dev eth0"
        );
        assert!(check.check_replaced(&node(), addresses(six, six), &[both], &[peer]).is_none());
    }

    #[test]
    fn node_that_moved_to_another_address_is_healthy() {
        let mut check = AddressCheck::default();
        assert!(
            check.check(&node(), addresses("10.88.0.1", "10.88.0.1"), &[eth0("10.88.0.1/24")]).is_empty()
        );
        assert!(
            check.check(&node(), addresses("10.88.0.9", "10.88.0.9"), &[eth0("10.88.0.9/24")]).is_empty()
        );
    }
}
