//! Lists the interfaces of a namespace with their addresses and routes.

use crate::KernelError;
use crate::netlink::query::{dump_addresses, links};
use crate::netlink::read;
use crate::netlink::routes::read_all;
use crate::netlink::socket::NetlinkSocket;
use ipnet::IpNet;
use std::collections::BTreeMap;
use std::net::IpAddr;
use swarm_overlay::GATEWAY_BRIDGE;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InterfaceState {
    pub name: String,
    /// Administratively up, as after `ip link set … up`.
    pub is_up: bool,
    /// The carrier is on, or the driver does not report it.
    pub has_carrier: bool,
    /// swarmd created this interface.
    pub is_ours: bool,
    /// The sysctl `disable_ipv6` is set.
    pub is_ipv6_disabled: bool,
    pub addresses: Vec<IpNet>,
    /// The addresses that the kernel does not use, because another machine had them already.
    pub refused: Vec<IpAddr>,
    /// Destinations of the routes through it, of all routing tables.
    pub routes: Vec<IpNet>,
    /// The gateways of the default routes through this interface.
    pub gateways: Vec<IpAddr>,
}

/// The interfaces in the calling thread's namespace.
pub fn interfaces() -> Result<Vec<InterfaceState>, KernelError> {
    let mut socket = NetlinkSocket::route()?;
    let mut addresses: BTreeMap<u32, Vec<IpNet>> = BTreeMap::new();
    let mut refused: BTreeMap<u32, Vec<IpAddr>> = BTreeMap::new();
    for answer in dump_addresses(&mut socket)? {
        let Some((index, address)) = read::address(&answer.body) else { continue };
        addresses.entry(index).or_default().push(address);
        if read::is_refused_address(&answer.body) {
            refused.entry(index).or_default().push(address.addr());
        }
    }
    let mut routes: BTreeMap<u32, Vec<IpNet>> = BTreeMap::new();
    let mut gateways: BTreeMap<u32, Vec<IpAddr>> = BTreeMap::new();
    for route in read_all(&mut socket)? {
        let is_default = route.to.prefix_len() == 0;
        for hop in &route.hops {
            routes.entry(hop.interface).or_default().push(route.to);
            if is_default && let Some(gateway) = hop.via {
                gateways.entry(hop.interface).or_default().push(gateway);
            }
        }
    }
    let all = links(&mut socket)?.into_iter().map(|link| InterfaceState {
        is_up: link.up,
        has_carrier: link.operational,
        is_ours: link.name == GATEWAY_BRIDGE || link.alias.starts_with("swarmd "),
        is_ipv6_disabled: link.is_ipv6_disabled,
        addresses: addresses.remove(&link.index).unwrap_or_default(),
        refused: refused.remove(&link.index).unwrap_or_default(),
        routes: routes.remove(&link.index).unwrap_or_default(),
        gateways: gateways.remove(&link.index).unwrap_or_default(),
        name: link.name,
    });
    Ok(all.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    /// The interfaces of a new namespace in which the script has run.
    fn listed(script: &str) -> Vec<InterfaceState> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("ns");
        let ns = swarm_netns::NetNs::create(&path).unwrap();
        let listed = ns.run(|| {
            assert!(Command::new("sh").args(["-ec", script]).status().unwrap().success());
            interfaces().unwrap()
        });
        swarm_netns::remove(&path).unwrap();
        listed.unwrap()
    }

    fn of<'a>(all: &'a [InterfaceState], name: &str) -> &'a InterfaceState {
        all.iter().find(|one| one.name == name).unwrap()
    }

    #[test]
    fn interfaces_are_listed_with_addresses_and_routes() {
        // The kernel processes a carrier change in the background, up to a second later.
        let script = "ip link add a0 type veth peer name a1; ip addr add 192.0.2.1/24 dev a0; ip link set a0 up; \
                      ip link set a1 up alias 'swarmd x'; ip route add 198.51.100.0/24 via 192.0.2.9; ip route add default via 192.0.2.8; \
                      ip link add d0 type bridge; sysctl -qw net.ipv6.conf.d0.disable_ipv6=1; \
                      timeout 60 sh -c 'until ip link show up | grep -q \"a0@.*state UP\"; do sleep 0.1; done'";
        let all = listed(script);
        let a0 = of(&all, "a0");
        assert!(a0.is_up && a0.has_carrier && !a0.is_ours, "{a0:?}");
        assert!(a0.addresses.contains(&"192.0.2.1/24".parse().unwrap()), "{a0:?}");
        assert!(a0.routes.contains(&"198.51.100.0/24".parse().unwrap()), "{a0:?}");
        assert_eq!(a0.gateways, ["192.0.2.8".parse::<IpAddr>().unwrap()]);
        assert!(of(&all, "a1").is_ours && !of(&all, "d0").is_up);
        assert!(of(&all, "d0").is_ipv6_disabled && !a0.is_ipv6_disabled);
    }

    #[test]
    fn address_of_another_machine_is_listed_as_refused() {
        let script = "ip link add a0 type veth peer name a1; ip link set a0 up; ip link set a1 up; \
                      ip addr add fd00::1/64 dev a0 nodad; ip addr add fd00::1/64 dev a1; \
                      timeout 60 sh -c 'until ip addr show dev a1 dadfailed | grep -q fd00::1; do sleep 0.1; done'";
        let all = listed(script);
        let (a0, a1) = (of(&all, "a0"), of(&all, "a1"));
        assert_eq!(
            (a0.refused.as_slice(), a1.refused.as_slice()),
            (&[][..], &["fd00::1".parse().unwrap()][..])
        );
        assert!(a1.addresses.contains(&"fd00::1/64".parse().unwrap()), "{a1:?}");
    }
}
