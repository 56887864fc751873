//! Decides whether a kernel notification contradicts the desired state.
//!
//! The kernel also reports this daemon's own steps. Most of these notifications agree with the desired state, so the
//! kernel is not read again for them. [`Event::Rules`] and [`Event::Lost`] do not say what changed, so they always count
//! as a contradiction. The reconciler ignores them for a short time after its own steps.

use crate::esp::GuardElement;
use crate::{Allowed, FOR_SANDBOXES, FdbEntry, FilterElement, PortName, Route, Segment};
use alloc::string::String;
use core::net::IpAddr;
use ipnet::IpNet;
use swarm_model::MacAddr;

/// One notification: the current state of an object, or that it is gone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    BridgeGone,
    Bridge {
        mtu: u32,
        up: bool,
    },
    VxlanGone,
    Vxlan {
        mtu: u32,
        up: bool,
        on_bridge: bool,
    },
    PortGone(PortName),
    Port {
        port: PortName,
        mtu: u32,
        up: bool,
        on_bridge: bool,
    },
    InsideGone(PortName),
    Inside {
        port: PortName,
        ifname: String,
        mac: Option<MacAddr>,
        mtu: u32,
        up: bool,
    },
    Loopback {
        up: bool,
    },
    /// The tap that a port is joined with.
    Tap {
        port: PortName,
        ifname: String,
        mtu: u32,
        up: bool,
        gone: bool,
    },
    /// The end of an exposed port in the host's namespace.
    ExposedEnd {
        port: PortName,
        ifname: String,
        mtu: u32,
        /// The end is up, and answers no ARP requests.
        up: bool,
        gone: bool,
    },
    /// An address of the gateway bridge.
    BridgeAddress {
        address: IpNet,
        gone: bool,
    },
    Address {
        port: PortName,
        address: IpNet,
        gone: bool,
    },
    Route {
        port: PortName,
        route: Route,
        gone: bool,
    },
    /// An entry in the VXLAN device's table.
    Fdb {
        mac: MacAddr,
        vtep: Option<IpAddr>,
        gone: bool,
    },
    /// A static entry in the bridge's table. It points to the VXLAN device if `remote`, otherwise to a port.
    BridgeFdb {
        mac: MacAddr,
        remote: bool,
        gone: bool,
    },
    Neighbour {
        ip: IpAddr,
        mac: Option<MacAddr>,
        permanent: bool,
        gone: bool,
    },
    /// An element of the port check: the port may send from this MAC and address.
    Element {
        element: Allowed,
        gone: bool,
    },
    /// An element of the bridge's filter.
    Admission {
        element: FilterElement,
        gone: bool,
    },
    /// An element of one of the guard's sets.
    GuardElement {
        element: GuardElement,
        gone: bool,
    },
    /// `net.ipv4.ip_forward` changed.
    HostForwarding,
    /// Whether packets from the gateway bridge are forwarded.
    BridgeForwarding {
        on: bool,
    },
    /// The setting `forwarding` of another interface.
    InterfaceForwarding {
        index: u32,
        value: u32,
    },
    /// One of our rules, chains, sets or tables changed.
    Rules,
    /// Notifications were lost, so anything may have changed.
    Lost,
}

/// True if the kernel has to be read again, because the event contradicts the desired state.
pub fn contradicts(event: &Event, want: &Segment) -> bool {
    match event {
        Event::Lost | Event::Rules => true,
        Event::BridgeGone => want.bridge.is_some(),
        Event::Bridge { mtu, up } => want.bridge.as_ref().is_some_and(|b| (b.mtu, b.up) != (*mtu, *up)),
        Event::HostForwarding => want.forwarding.is_some(),
        Event::BridgeForwarding { on } => !on && want.forwarding.is_some(),
        Event::InterfaceForwarding { index, value } => {
            let wanted = want.forwarding.as_ref().is_some_and(|wanted| wanted.interfaces.contains(index));
            wanted && *value != FOR_SANDBOXES
        }
        Event::VxlanGone => want.vxlan.is_some(),
        Event::Vxlan { mtu, up, on_bridge } => {
            want.vxlan.as_ref().is_some_and(|v| (v.mtu, v.up, v.on_bridge) != (*mtu, *up, *on_bridge))
        }
        Event::Fdb { .. } | Event::BridgeFdb { .. } | Event::Neighbour { .. } => {
            contradicts_entry(event, want)
        }
        Event::Element { element, gone } => is_missing_or_unwanted(want.allows(element), *gone),
        Event::Admission { element, gone } => is_missing_or_unwanted(want.admitted.contains(element), *gone),
        Event::GuardElement { element, gone } => want
            .guard
            .as_ref()
            .is_some_and(|guard| is_missing_or_unwanted(guard.elements.contains(element), *gone)),
        Event::BridgeAddress { address, gone } => {
            let wanted = want.bridge.as_ref().and_then(|b| b.address).map(IpNet::V4);
            is_missing_or_unwanted(wanted == Some(*address), *gone)
        }
        _ => contradicts_port(event, want),
    }
}

fn is_missing_or_unwanted(is_wanted: bool, is_gone: bool) -> bool {
    let exists = !is_gone;
    exists != is_wanted
}

fn contradicts_entry(event: &Event, want: &Segment) -> bool {
    match event {
        Event::Fdb { mac, gone: true, .. } => want.fdb.contains_key(mac),
        Event::Fdb { mac, vtep, gone: false } => want.fdb.get(mac).is_none_or(|entry| entry.vtep != *vtep),
        // When an entry moves to a port, the kernel reports the new entry, but not that the old one is gone.
        Event::BridgeFdb { mac, remote, gone } => {
            let wanted = want.fdb.get(mac).is_some_and(|entry: &FdbEntry| entry.bridged);
            let points_to_vxlan = *remote && !*gone;
            wanted != points_to_vxlan
        }
        Event::Neighbour { ip, gone: true, .. } => want.neighbours.contains_key(ip),
        Event::Neighbour { ip, mac, permanent, gone: false } => match want.neighbours.get(ip) {
            Some(wanted) => !*permanent || *mac != Some(*wanted),
            // The kernel learns dynamic entries by itself, so only a permanent one is unwanted.
            None => *permanent,
        },
        _ => false,
    }
}

fn contradicts_port(event: &Event, want: &Segment) -> bool {
    let port_of = |port: &PortName| want.ports.get(port);
    match event {
        Event::PortGone(port) | Event::InsideGone(port) => port_of(port).is_some(),
        Event::Port { port, mtu, up, on_bridge } => {
            port_of(port).is_none_or(|p| p.link.host_mtu != *mtu || !up || !on_bridge)
        }
        Event::Inside { port, ifname, mac, mtu, up } => port_of(port).is_some_and(|p| {
            let link = &p.link;
            // A wanted MTU of 0 means the MTU of a macvlan interface's parent, so any value is right.
            let has_wrong_mtu = link.mtu != *mtu && link.mtu != 0;
            *link.inside.ifname != **ifname || mac.is_some_and(|m| m != link.mac) || has_wrong_mtu || !up
        }),
        Event::Loopback { up } => !up && !want.ports.is_empty(),
        Event::Tap { port, ifname, mtu, up, gone } => port_of(port).is_some_and(|p| {
            let has_wrong_name = p.link.tap.as_deref() != Some(ifname.as_str());
            *gone || !up || has_wrong_name || p.link.mtu != *mtu
        }),
        Event::ExposedEnd { port, ifname, mtu, up, gone } => port_of(port)
            .is_some_and(|p| *gone || !up || port.as_str() != ifname.as_str() || p.link.host_mtu != *mtu),
        Event::Address { port, address, gone } => {
            port_of(port).is_some_and(|p| is_missing_or_unwanted(p.addresses.contains(address), *gone))
        }
        Event::Route { port, route, gone } => {
            port_of(port).is_some_and(|p| is_missing_or_unwanted(p.routes.contains(route), *gone))
        }
        _ => false,
    }
}
