//! Checks the interfaces, addresses and default route in a sandbox.
//!
//! swarmd restores its own interfaces within two seconds. If two readings in a row find them changed, another program
//! keeps changing them, and only then the check fires. An address of another endpoint fires on any interface, and
//! clears when it is removed. A sandbox that has disabled IPv6 on an interface needs no IPv6 address there.

use super::SandboxReading;
use crate::commands::remove_foreign_address;
use crate::{Finding, NodeRef, Severity};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use ipnet::IpNet;

/// An interface that swarmd has given to a sandbox.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GivenInterface {
    pub name: String,
    pub network: String,
    pub addresses: Vec<IpNet>,
}

/// An address in the sandbox that belongs to another endpoint of its networks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForeignAddress {
    pub address: IpNet,
    /// The interface in the sandbox.
    pub interface: String,
    /// The endpoint's name.
    pub owner: String,
}

pub(super) fn check(node: &NodeRef, reading: &SandboxReading) -> Vec<Finding> {
    let (host, sandbox) = (&node.hostname, &reading.name);
    let mut found: Vec<Finding> =
        reading.given.iter().filter_map(|given| check_given(node, reading, given)).collect();
    found.extend(reading.foreign.iter().map(|ForeignAddress { address, interface, owner }| Finding {
        object: format!("{sandbox} {}", address.addr()),
        what: format!(
            "Sandbox \"{sandbox}\" on {host} has the address {}, which belongs to \"{owner}\", on its interface {interface}.",
            address.addr()
        ),
        breaks: format!("\"{sandbox}\" cannot reach \"{owner}\" because it delivers packets for that address to itself."),
        fix: remove_foreign_address(reading.workload(), *address, interface),
        ..Finding::on(node, "foreign-address", Severity::Broken)
    }));
    let has_default = |route: &IpNet| route.prefix_len() == 0 && route.addr().is_ipv4();
    let leads_outside = reading
        .interfaces
        .iter()
        .any(|interface| interface.is_up && interface.routes.iter().any(has_default));
    if reading.needs_default_route && !leads_outside {
        found.push(Finding {
            object: sandbox.clone(),
            what: format!("Sandbox \"{sandbox}\" on {host} has no default route, although swarmd added one."),
            breaks: format!("\"{sandbox}\" cannot reach external networks."),
            fix: restored(sandbox),
            ..Finding::on(node, "no-default-route", Severity::Broken)
        });
    }
    found
}

fn check_given(node: &NodeRef, reading: &SandboxReading, given: &GivenInterface) -> Option<Finding> {
    let GivenInterface { name, network, addresses } = given;
    let held = reading.interfaces.iter().find(|interface| interface.name == *name);
    let state = match held {
        None => "is gone".into(),
        Some(interface) if !interface.is_up => "is down".into(),
        Some(interface) => {
            let mut needed =
                addresses.iter().filter(|address| address.addr().is_ipv4() || !interface.is_ipv6_disabled);
            let missing = needed.find(|address| interface.address(address.addr()).is_none())?;
            format!("lacks its address {}", missing.addr())
        }
    };
    let (host, sandbox) = (&node.hostname, &reading.name);
    Some(Finding {
        object: format!("{sandbox} {name}"),
        what: format!(
            "The interface {name} of sandbox \"{sandbox}\" on {host} {state}, although swarmd configured it."
        ),
        breaks: format!("\"{sandbox}\" is disconnected from network \"{network}\"."),
        fix: restored(sandbox),
        ..Finding::on(node, "sandbox-interface", Severity::Broken)
    })
}

fn restored(sandbox: &str) -> String {
    format!(
        "Stop the program in \"{sandbox}\" that changes its interfaces and routes. swarmd then restores them."
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sandbox::tests::healthy;
    use crate::tests::{codes, node};

    #[test]
    fn changed_interfaces_are_named_with_what_is_wrong() {
        let state = |change: fn(&mut SandboxReading)| {
            let mut read = healthy();
            change(&mut read);
            let found = check(&node(), &read);
            assert_eq!(codes(&found), ["sandbox-interface"]);
            found[0].what.clone()
        };
        assert!(state(|read| read.interfaces[0].name = "other".into()).contains("is gone"));
        assert!(state(|read| read.interfaces[0].is_up = false).contains("is down"));
        assert!(state(|read| read.interfaces[0].addresses.clear()).contains("lacks its address 10.0.1.5"));
    }

    #[test]
    fn interface_with_ipv6_disabled_needs_only_its_ipv4_address() {
        let mut read = healthy();
        read.given[0].addresses.push("fd00::5/64".parse().unwrap());
        assert!(check(&node(), &read)[0].what.contains("lacks its address fd00::5"));
        read.interfaces[0].is_ipv6_disabled = true;
        assert!(check(&node(), &read).is_empty());
        read.interfaces[0].addresses.clear();
        assert!(check(&node(), &read)[0].what.contains("lacks its address 10.0.1.5"));
    }

    #[test]
    fn address_of_another_endpoint_is_found_on_any_interface() {
        let address = "10.0.1.7/32".parse().unwrap();
        let foreign = [ForeignAddress { address, interface: "lo".into(), owner: "db".into() }].into();
        let found = check(&node(), &SandboxReading { foreign, ..healthy() });
        assert_eq!(codes(&found), ["foreign-address"]);
        assert_eq!(found[0].fix, "swarmctl sandbox exec web -- ip address del 10.0.1.7/32 dev lo");
    }

    #[test]
    fn default_route_is_needed_only_where_swarmd_gives_one() {
        let mut read = healthy();
        read.interfaces[1].routes.clear();
        assert_eq!(codes(&check(&node(), &read)), ["no-default-route"]);
        read.needs_default_route = false;
        assert!(check(&node(), &read).is_empty());
    }
}
