//! Decides which address to use while the host's addresses change. Pure functions.
//!
//! A cable that was unplugged, or a network service that restarts, takes an address away for some seconds. If the node then moved to
//! whatever address is left, it could cut itself off. So the rules are, in this order:
//! 1. The node goes back to an address that it has used before.
//! 2. An address that the host still has is kept.
//! 3. If the interface of the lost address has another one, that is a new lease, and the node moves there.
//! 4. An address of another interface is used only if a manager responds there.
//! 5. Otherwise the lost address is kept, until the host has it again.

use super::HostAddress;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// Addresses that this node has used for one purpose, with their interfaces. The preferred one comes first, the current one last.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsedAddresses(Vec<HostAddress>);

/// The maximum number of remembered addresses. The oldest is forgotten first.
const MAX_USED: usize = 4;

impl UsedAddresses {
    /// Notes the address in use. If the host does not have it, its interface is not known, and nothing changes.
    fn note(&mut self, ip: IpAddr, host: &[HostAddress]) {
        let Some(in_use) = host.iter().find(|address| address.ip == ip) else { return };
        match self.0.iter().position(|used| used.ip == ip) {
            // If the node returns to an earlier address, the addresses that it has used since are forgotten.
            Some(at) => self.0.truncate(at),
            None if self.0.len() >= MAX_USED => {
                self.0.remove(0);
            }
            None => {}
        }
        self.0.push(in_use.clone());
    }

    fn interface_of(&self, ip: IpAddr) -> Option<&str> {
        self.0.iter().find(|used| used.ip == ip).map(|used| used.interface.as_str())
    }

    /// An address that was used before `current` and that the host has again.
    fn returned(&self, current: IpAddr, host: &[HostAddress]) -> Option<IpAddr> {
        let earlier = self.0.iter().take_while(|used| used.ip != current);
        earlier.map(|used| used.ip).find(|ip| host.iter().any(|address| address.ip == *ip))
    }
}

/// The addresses and routes in this host's kernel.
pub trait HostNetwork {
    /// The addresses that another host could reach.
    fn addresses(&self) -> &[HostAddress];
    fn has_interface(&self, name: &str) -> bool;
    /// The source address of packets to `to`; `None` if there is no route.
    fn source_towards(&self, to: IpAddr) -> Option<IpAddr>;
}

/// The inputs for choosing an address, besides the address in use.
pub struct Surroundings<'a> {
    pub network: &'a dyn HostNetwork,
    /// The other managers.
    pub managers: &'a [IpAddr],
    /// An address from which a manager was reached just now.
    pub proven: Option<IpAddr>,
}

/// The address to use from now on, and the one that would be used if a manager answered there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Followed {
    pub ip: IpAddr,
    pub candidate: Option<IpAddr>,
}

impl Surroundings<'_> {
    /// `interface`: the one that the operator named for this purpose, if any.
    pub fn follow(&self, interface: Option<&str>, current: IpAddr, used: &mut UsedAddresses) -> Followed {
        let host = self.network.addresses();
        let followed = self.choose(interface, current, used);
        used.note(followed.ip, host);
        followed
    }

    /// Applies the rules at the top of this file.
    fn choose(&self, interface: Option<&str>, current: IpAddr, used: &UsedAddresses) -> Followed {
        let host = self.network.addresses();
        let decided = |ip| Followed { ip, candidate: None };
        if let Some(ip) = used.returned(current, host) {
            return decided(ip);
        }
        if host.iter().any(|address| address.ip == current) {
            return decided(current);
        }
        // After a reboot, an interface may have another name.
        let exists = |name: &&str| self.network.has_interface(name);
        let named_interface = interface.filter(exists);
        let towards_managers = self.managers.iter().find_map(|manager| self.source(*manager));
        let expected_interface = named_interface.or_else(|| used.interface_of(current).filter(exists));
        let new_lease = match expected_interface {
            Some(name) => self.address_on(name, current),
            None if towards_managers.is_none() => self.any_address(current),
            // The route to a manager offers an address, which rule 4 checks below.
            None => None,
        };
        if let Some(ip) = new_lease {
            return decided(ip);
        }
        // If the operator named an interface, the node never moves to another one.
        if named_interface.is_some() {
            return decided(current);
        }
        match towards_managers {
            Some(ip) if self.proven == Some(ip) => decided(ip),
            candidate => Followed { ip: current, candidate },
        }
    }

    /// The address of an interface that replaces `lost`. If there are several, as with the virtual addresses of keepalived, the kernel's
    /// routes decide.
    fn address_on(&self, interface: &str, lost: IpAddr) -> Option<IpAddr> {
        let on_interface: Vec<IpAddr> = self
            .network
            .addresses()
            .iter()
            .filter(|address| address.interface == interface)
            .map(|address| address.ip)
            .collect();
        let mut routed = self.managers.iter().chain([&lost]).filter_map(|to| self.source(*to));
        let same_family = on_interface.iter().copied().find(|ip| ip.is_ipv4() == lost.is_ipv4());
        routed.find(|ip| on_interface.contains(ip)).or(same_family)
    }

    /// The address to use if the interface that had `lost` is not known, and no route leads to a manager. That is the source address
    /// towards `lost`, or else the host's only address of the same family.
    fn any_address(&self, lost: IpAddr) -> Option<IpAddr> {
        let mut same_family = self
            .network
            .addresses()
            .iter()
            .map(|address| address.ip)
            .filter(|ip| ip.is_ipv4() == lost.is_ipv4());
        let only_address = match (same_family.next(), same_family.next()) {
            (Some(ip), None) => Some(ip),
            _ => None,
        };
        self.source(lost).or(only_address)
    }

    /// The source address of packets to `to`, if other hosts could reach it.
    fn source(&self, to: IpAddr) -> Option<IpAddr> {
        let ip = self.network.source_towards(to)?;
        self.network.addresses().iter().any(|address| address.ip == ip).then_some(ip)
    }
}
