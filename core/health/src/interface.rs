//! An interface, as the checks of the host and of sandboxes read it.

use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;
use ipnet::IpNet;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Interface {
    pub name: String,
    /// The interface is set up, as by `ip link set up`. It may still have no carrier.
    pub is_up: bool,
    /// The other end of the cable, or of the virtual link, is there.
    pub has_carrier: bool,
    /// Made by swarmd.
    pub is_ours: bool,
    /// The sysctl `disable_ipv6` is set.
    pub is_ipv6_disabled: bool,
    pub addresses: Vec<IpNet>,
    /// The addresses that the kernel does not use, because another machine had them already. Only IPv6 has
    /// this.
    pub refused: Vec<IpAddr>,
    /// Destinations of the routes through it.
    pub routes: Vec<IpNet>,
    /// The gateways of the default routes through this interface.
    pub gateways: Vec<IpAddr>,
}

impl Interface {
    /// The address with its prefix length, if the interface has it.
    pub fn address(&self, ip: IpAddr) -> Option<IpNet> {
        self.addresses.iter().find(|address| address.addr() == ip).copied()
    }
}
