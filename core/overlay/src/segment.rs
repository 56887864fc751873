//! The state of one scope, usually a bridge with everything on it, either as desired or as observed. Both have the same
//! type, so that they can be compared.
//!
//! All subnets of a network share one VNI and one bridge. Sandboxes get an on-link route for each subnet, so no
//! router is needed between them. The bridge answers ARP and neighbor discovery for endpoints on other hosts
//! (`neigh_suppress`), and nothing is flooded to other hosts.

use crate::guard::Guard;
use crate::rules::Allowed;
use crate::{FilterElements, Forwarding, NetnsPath, PortName, Rules, SharedMap};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use core::net::IpAddr;
use ipnet::{IpNet, Ipv4Net};
use swarm_model::{MacAddr, Parent, Vni, mac_for_ip};

/// Empty by default, as on a host that never had this network.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Segment {
    /// The network's namespace exists. Always true for the gateway, which is in the daemon's own namespace.
    pub namespace: bool,
    pub bridge: Option<Bridge>,
    /// Overlays only.
    pub vxlan: Option<Vxlan>,
    /// The nftables tables. [`Rules::wrong`] if observed tables are incomplete or of another version.
    pub rules: Option<Rules>,
    pub ports: BTreeMap<PortName, Arc<Port>>,
    /// Elements of the port check without a port here, or with another MAC than the port's. Only observed, never
    /// desired.
    pub strays: BTreeSet<Allowed>,
    /// The elements of the filter, if `rules` has one.
    pub admitted: FilterElements,
    /// Forwarding entries for endpoints of other hosts.
    pub fdb: SharedMap<MacAddr, FdbEntry>,
    /// The guard of the data path. It belongs to the gateway's segment, because VXLAN packets leave from the daemon's
    /// own namespace.
    pub guard: Option<Arc<Guard>>,
    /// The addresses of endpoints on other hosts, with the MACs that the bridge answers to ARP requests and neighbor
    /// solicitations.
    pub neighbours: SharedMap<IpAddr, MacAddr>,
    /// Devices have the BPF programs of an earlier release, which forward frames past the bridge. Only observed, never desired.
    pub has_old_programs: bool,
    /// Only the gateway's segment has this; `None` while no sandbox needs external access.
    pub forwarding: Option<Forwarding>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bridge {
    pub mtu: u32,
    pub up: bool,
    /// The gateway's own address; none on overlays.
    pub address: Option<Ipv4Net>,
    /// Without a MAC of its own, a bridge takes that of one of its ports, and the kernel drops all its neighbor
    /// entries whenever that changes.
    pub mac: MacAddr,
    /// True if the bridge has all these settings: no spanning tree, no forward delay, no multicast snooping. On
    /// the bridges of networks also: frames are not passed to the IP firewall.
    pub tuned: bool,
}

impl Bridge {
    /// The bridge of a network. No frame is sent to or from the bridge itself, so all these bridges have the same MAC.
    pub fn of_network(mtu: u32) -> Self {
        Self { mtu, up: true, address: None, mac: MacAddr([0x02, 0x44, 0, 0, 0, 1]), tuned: true }
    }

    pub fn of_gateway(mtu: u32, address: Ipv4Net) -> Self {
        let mac = mac_for_ip(address.addr().into());
        Self { mtu, up: true, address: Some(address), mac, tuned: true }
    }

    /// True if the kernel keeps the neighbor entries when the bridge is changed to `want`. It drops them if the
    /// MAC changes, and may drop them when the settings of an untuned bridge are corrected.
    pub fn keeps_neighbours(&self, want: Option<&Self>) -> bool {
        self.tuned && want.is_none_or(|want| self.mac == want.mac)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Vxlan {
    pub vni: Vni,
    /// Outer UDP destination port.
    pub port: u16,
    /// Outer source address; unspecified when the device has none.
    pub local: IpAddr,
    /// The device learns no entries from received packets.
    pub nolearning: bool,
    pub mtu: u32,
    pub up: bool,
    /// The device is on the bridge, with these settings: the bridge answers ARP requests and neighbor solicitations
    /// instead of sending them to the device, learns no MACs from it, and floods nothing to it.
    pub on_bridge: bool,
}

impl Vxlan {
    /// True if the device can be changed into the other without being created anew.
    pub fn same_device(&self, other: &Self) -> bool {
        let identity = |v: &Self| (v.vni, v.port, v.local, v.nolearning);
        identity(self) == identity(other)
    }
}

/// The interface of a sandbox, and its host end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Port {
    pub link: PortLink,
    /// Addresses of the interface inside the sandbox.
    pub addresses: BTreeSet<IpNet>,
    /// Routes through the interface inside the sandbox, with our protocol number. They include one for the subnet of
    /// each address, because the kernel is told to add none itself (`noprefixroute`). So a route deleted by hand is
    /// noticed and restored.
    pub routes: BTreeSet<Route>,
    /// The source addresses that the port check accepts together with the port's MAC.
    pub allowed: BTreeSet<IpAddr>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PortLink {
    pub inside: Inside,
    pub mac: MacAddr,
    /// MTU of the end inside the sandbox. For a macvlan interface, 0 means the MTU of its parent.
    pub mtu: u32,
    pub host_mtu: u32,
    /// The host end is up and on its bridge. For an exposed port also: its end in the host's namespace is as it should
    /// be.
    pub plugged: bool,
    /// The end inside the sandbox is up, and so is the sandbox's loopback interface.
    pub up: bool,
    /// The port exchanges no frames with other isolated ports.
    pub isolated: bool,
    /// A frame may leave by the port it came from. That way a sandbox can reach its own published port.
    pub hairpin: bool,
    /// For a virtual machine: the tap that is joined with the inner end. Frames are passed from one to the other in
    /// both directions, past the host's network stack. An observed tap is `None` unless all of this holds.
    pub tap: Option<Arc<str>>,
    /// For macvlan: the host's interface that the port is on. Such a port has no host end and no bridge.
    pub parent: Option<Parent>,
}

impl PortLink {
    /// True if the interface can be changed into the other without being created anew.
    pub fn same_device(&self, other: &Self) -> bool {
        self.inside.sandbox == other.inside.sandbox && self.parent == other.parent
    }
}

/// Where the inner end of a port is, and its name there.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Inside {
    /// Empty if unknown, because the inner end was not found where it should be.
    pub sandbox: NetnsPath,
    pub ifname: Arc<str>,
}

impl Inside {
    /// Stands in place of a sandbox while the interface is lent to a container engine.
    ///
    /// When the engine asks for an interface, the container's namespace does not exist yet. So the inner end is
    /// created in the daemon's own namespace, and the engine moves it into the container and later back. In the meantime,
    /// only the host end of such a port is checked.
    const LENT: &str = "lent";

    pub fn lent(ifname: Arc<str>) -> Self {
        Self { sandbox: Arc::from(Self::LENT), ifname }
    }

    pub fn is_lent(&self) -> bool {
        *self.sandbox == *Self::LENT
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Route {
    /// The gateway; `None` for a route on the link. This field comes first so that routes on the link sort first:
    /// routes through a gateway need them.
    pub via: Option<IpAddr>,
    pub to: IpNet,
}

/// A forwarding entry of one MAC in both tables. One netlink message to the VXLAN device writes both
/// (`NTF_SELF|NTF_MASTER`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FdbEntry {
    /// The host in the VXLAN device's table (`self`).
    pub vtep: Option<IpAddr>,
    /// The MAC is in the bridge's table too (`master`), as a static entry for the VXLAN device.
    pub bridged: bool,
}

impl Segment {
    /// Every element of the port check.
    pub fn allowed(&self) -> impl Iterator<Item = Allowed> + '_ {
        self.ports.keys().flat_map(|name| self.allowed_of(name)).chain(self.strays.iter().copied())
    }

    /// The elements of the port check for one port.
    pub(crate) fn allowed_of(&self, name: &PortName) -> impl Iterator<Item = Allowed> + '_ {
        let name = *name;
        let port = self.ports.get(&name).into_iter();
        port.flat_map(move |port| {
            port.allowed.iter().map(move |ip| Allowed { port: name, mac: port.link.mac, ip: *ip })
        })
    }

    /// Returns a port for changing it in an observed or simulated state.
    pub fn port_mut(&mut self, name: &PortName) -> Option<&mut Port> {
        self.ports.get_mut(name).map(Arc::make_mut)
    }

    /// Like [`Segment::port_mut`], for all ports.
    pub fn ports_mut(&mut self) -> impl Iterator<Item = &mut Port> {
        self.ports.values_mut().map(Arc::make_mut)
    }

    /// True if this is an element of the port check.
    pub fn allows(&self, element: &Allowed) -> bool {
        let of_port = |port: &Arc<Port>| port.link.mac == element.mac && port.allowed.contains(&element.ip);
        self.ports.get(&element.port).is_some_and(of_port) || self.strays.contains(element)
    }
}
