//! Translates the kernel's notifications into events of one scope.
//!
//! Whether an event matters is decided by `swarm_overlay::contradicts`.

use super::open::NetlinkScope;
use super::ports::tap;
use crate::netlink::port_links::port_of_host_end;
use crate::netlink::read;
use crate::netlink::read::Link;
use crate::netlink::uapi::*;
use crate::notifications::receive::{Notification, Source};
use swarm_overlay::{
    BRIDGE, Event, GATEWAY_BRIDGE, GATEWAY_PORT_PREFIX, HOST_NETNS, NetnsPath, PortName, Scope, VXLAN,
};

impl NetlinkScope {
    /// Translates a notification into an event of this scope. `None` if it is about nothing of ours.
    pub fn translate(&self, source: &Source, notification: &Notification) -> Option<Event> {
        match (source, notification) {
            (_, Notification::Lost) => Some(Event::Lost),
            // Macvlan interfaces have no bridge, so no rules of ours apply to them.
            (_, Notification::Rules | Notification::Element { .. } | Notification::GuardElement { .. })
                if self.scope == Scope::Macvlan =>
            {
                None
            }
            (_, Notification::Rules) => Some(Event::Rules),
            (_, Notification::Element { element, gone }) => {
                Some(Event::Element { element: *element, gone: *gone })
            }
            (_, Notification::Admission { element, gone }) => {
                Some(Event::Admission { element: *element, gone: *gone })
            }
            (_, Notification::GuardElement { element, gone }) => {
                Some(Event::GuardElement { element: *element, gone: *gone })
            }
            (Source::Scope, Notification::Link { link, gone }) => self.translate_link(link, *gone),
            (Source::Scope, Notification::Neighbour { entry, gone }) => {
                self.translate_neighbour(entry, *gone)
            }
            (Source::Scope, Notification::Address { index, address, gone }) => {
                let is_gateway_bridge = self.scope == Scope::Gateway && self.known_bridge() == Some(*index);
                is_gateway_bridge.then_some(Event::BridgeAddress { address: *address, gone: *gone })
            }
            (Source::Scope, Notification::Forwarding { index, value }) => {
                let event = match (*index, *value) {
                    (EVERY_INTERFACE, _) => Event::HostForwarding,
                    (index, value) if self.known_bridge() == Some(index) => {
                        Event::BridgeForwarding { on: value != 0 }
                    }
                    (index, value) => Event::InterfaceForwarding { index, value },
                };
                (self.scope == Scope::Gateway).then_some(event)
            }
            (Source::Scope, Notification::Route { .. }) => None,
            (Source::Sandbox(path), _) => self.translate_inside(path, notification),
        }
    }

    fn translate_link(&self, link: &Link, gone: bool) -> Option<Event> {
        let on_bridge = link.master.is_some() && link.master == self.known_bridge();
        let (mtu, up) = (link.mtu, link.up);
        match (self.scope, link.name.as_str(), gone) {
            (Scope::Macvlan, _, _) => None,
            (Scope::Gateway, GATEWAY_BRIDGE, true) | (Scope::Overlay(_), BRIDGE, true) => {
                Some(Event::BridgeGone)
            }
            (Scope::Gateway, GATEWAY_BRIDGE, false) | (Scope::Overlay(_), BRIDGE, false) => {
                Some(Event::Bridge { mtu, up })
            }
            (Scope::Overlay(_), VXLAN, true) => Some(Event::VxlanGone),
            (Scope::Overlay(_), VXLAN, false) => Some(Event::Vxlan { mtu, up, on_bridge }),
            (Scope::Gateway, name, _) if !name.starts_with(GATEWAY_PORT_PREFIX) => None,
            (_, name, true) => PortName::from_kernel(name).map(Event::PortGone),
            (_, name, false) if matches!(link.kind.as_str(), "veth" | "macvlan") => {
                PortName::from_kernel(name).map(|port| Event::Port { port, mtu, up, on_bridge })
            }
            _ => None,
        }
    }

    fn translate_neighbour(&self, entry: &read::Neighbour, gone: bool) -> Option<Event> {
        let on_vxlan = self.known_vxlan() == Some(entry.index);
        match (entry.family, entry.mac) {
            (AF_BRIDGE, Some(mac)) if entry.in_bridge => {
                entry.is_static().then_some(Event::BridgeFdb { mac, remote: on_vxlan, gone })
            }
            (AF_BRIDGE, Some(mac)) if on_vxlan => Some(Event::Fdb { mac, vtep: entry.to, gone }),
            (AF_INET | AF_INET6, mac) if self.known_bridge() == Some(entry.index) => {
                let permanent = entry.state & NUD_PERMANENT != 0;
                Some(Event::Neighbour { ip: entry.to?, mac, permanent, gone })
            }
            _ => None,
        }
    }

    fn translate_inside(&self, path: &NetnsPath, notification: &Notification) -> Option<Event> {
        let port_at = |index: u32| self.inner_port(path, index);
        match notification {
            Notification::Link { link, gone }
                if **path == *HOST_NETNS && port_of_host_end(link).is_some() =>
            {
                let port = port_of_host_end(link)?;
                let (ifname, mtu) = (link.name.clone(), link.mtu);
                // A host end that answers ARP requests must be set up again, like one that is down.
                let up = link.up && link.no_arp;
                Some(Event::ExposedEnd { port, ifname, mtu, up, gone: *gone })
            }
            Notification::Link { link, gone: false } if link.loopback => {
                Some(Event::Loopback { up: link.up })
            }
            Notification::Link { link, gone } if tap::port_of_tap(link).is_some() => {
                let port = tap::port_of_tap(link)?;
                Some(Event::Tap { port, ifname: link.name.clone(), mtu: link.mtu, up: link.up, gone: *gone })
            }
            Notification::Link { link, gone: true } => port_at(link.index).map(Event::InsideGone),
            Notification::Link { link, gone: false } => Some(Event::Inside {
                port: port_at(link.index)?,
                ifname: link.name.clone(),
                mac: link.mac,
                mtu: link.mtu,
                up: link.up,
            }),
            Notification::Address { index, address, gone } => {
                Some(Event::Address { port: port_at(*index)?, address: *address, gone: *gone })
            }
            Notification::Route { index, route, gone } => {
                Some(Event::Route { port: port_at(*index)?, route: *route, gone: *gone })
            }
            Notification::Neighbour { .. }
            | Notification::Element { .. }
            | Notification::Admission { .. }
            | Notification::GuardElement { .. }
            | Notification::Forwarding { .. }
            | Notification::Rules
            | Notification::Lost => None,
        }
    }
}
