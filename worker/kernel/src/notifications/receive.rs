//! Receives the kernel's notifications about links, addresses, routes, neighbors and nftables.

use crate::KernelError;
use crate::netfilter::{admissions, filter, guard_sets};
use crate::netlink::read::{self, Link};
use crate::netlink::uapi::*;
use crate::netlink::{socket, wire};
use ipnet::IpNet;
use netlink_sys::Socket;
use nix::errno::Errno;
use nix::libc;
use nix::sys::socket::{MsgFlags, recv};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, RawFd};
use swarm_overlay::esp::{GUARD_TABLE, GuardElement};
use swarm_overlay::{
    Allowed, EXPOSED_PORT_PREFIX, FORWARDING_TABLE, FilterElement, GATEWAY_BRIDGE, GATEWAY_PORT_PREFIX,
    NetnsPath, Route, Scope, TABLE,
};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// The size of `struct nfgenmsg`, which precedes the attributes of a netfilter message.
const NFGENMSG_BYTES: usize = 4;

/// A netlink socket that receives the notifications of one namespace.
pub struct EventSocket(Socket);

/// The namespace a notification came from.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// The scope's own namespace.
    Scope,
    Sandbox(NetnsPath),
}

/// One notification. `index` is the index of an interface.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Notification {
    Link {
        link: Box<Link>,
        gone: bool,
    },
    Address {
        index: u32,
        address: IpNet,
        gone: bool,
    },
    Route {
        index: u32,
        route: Route,
        gone: bool,
    },
    Neighbour {
        entry: read::Neighbour,
        gone: bool,
    },
    Element {
        element: Allowed,
        gone: bool,
    },
    Admission {
        element: FilterElement,
        gone: bool,
    },
    GuardElement {
        element: GuardElement,
        gone: bool,
    },
    /// The setting `forwarding` of an existing interface changed.
    Forwarding {
        index: u32,
        value: u32,
    },
    /// A rule, chain or table of ours changed.
    Rules,
    /// Notifications were lost, so anything may have changed.
    Lost,
}

/// Groups for a scope's own namespace. Addresses and forwarding matter on the gateway bridge only.
const SCOPE_GROUPS: [u32; 4] = [GROUP_LINK, GROUP_NEIGH, GROUP_IPV4_ADDR, GROUP_IPV4_SETTINGS];
/// Groups for all interfaces of a namespace, and their addresses and routes.
const INTERFACE_GROUPS: [u32; 5] =
    [GROUP_LINK, GROUP_IPV4_ADDR, GROUP_IPV6_ADDR, GROUP_IPV4_ROUTE, GROUP_IPV6_ROUTE];
/// Groups for the host's namespace: what [`HostFacts`](swarm_overlay::HostFacts) are read from.
const HOST_GROUPS: [u32; 4] = [GROUP_LINK, GROUP_IPV4_ADDR, GROUP_IPV6_ADDR, GROUP_IPV4_ROUTE];

impl EventSocket {
    /// Opens both sockets of a scope (rtnetlink, nftables) in the calling thread's namespace.
    pub fn for_scope(scope: Scope) -> Result<[Self; 2], KernelError> {
        // The host's namespace has many neighbor entries, and none is ours. An overlay's namespace does not forward IP packets.
        let unneeded = if matches!(scope, Scope::Overlay(_)) { GROUP_IPV4_SETTINGS } else { GROUP_NEIGH };
        let groups = SCOPE_GROUPS.into_iter().filter(|group| *group != unneeded);
        let route = Self::open(libc::NETLINK_ROUTE, groups)?;
        Ok([route, Self::for_rules()?])
    }

    pub fn for_interfaces() -> Result<Self, KernelError> {
        Self::open(libc::NETLINK_ROUTE, INTERFACE_GROUPS.into_iter())
    }

    /// When a next-hop object is deleted, the kernel does not report the IPv4 routes that go with it.
    pub(super) fn for_interfaces_and_next_hops() -> Result<Self, KernelError> {
        Self::open(libc::NETLINK_ROUTE, INTERFACE_GROUPS.into_iter().chain([GROUP_NEXT_HOP]))
    }

    /// Notifications about everything that leads packets into an interface, or lets them out of it.
    pub fn for_routing() -> Result<Self, KernelError> {
        let groups =
            INTERFACE_GROUPS.into_iter().chain([GROUP_IPV4_RULE, GROUP_IPV6_RULE, GROUP_IPV4_SETTINGS]);
        Self::open(libc::NETLINK_ROUTE, groups)
    }

    pub fn for_links() -> Result<Self, KernelError> {
        Self::open(libc::NETLINK_ROUTE, [GROUP_LINK].into_iter())
    }

    pub fn for_host() -> Result<Self, KernelError> {
        Self::open(libc::NETLINK_ROUTE, HOST_GROUPS.into_iter())
    }

    /// Notifications about nftables rules, also those of other programs.
    pub fn for_rules() -> Result<Self, KernelError> {
        Self::open(libc::NETLINK_NETFILTER, [GROUP_NFTABLES].into_iter())
    }

    /// Notifications about the settings of interfaces.
    pub fn for_settings() -> Result<Self, KernelError> {
        Self::open(libc::NETLINK_ROUTE, [GROUP_IPV4_SETTINGS].into_iter())
    }

    fn open(protocol: i32, groups: impl Iterator<Item = u32>) -> Result<Self, KernelError> {
        let socket = subscribed_socket(protocol, groups);
        socket.map(Self).map_err(|e| KernelError::io("listen to the kernel's notifications", e))
    }

    /// Makes the socket awaitable. Must be called within a tokio runtime.
    #[allow(
        deprecated,
        reason = "its successor needs unsafe code; the descriptor is owned here, so it stays open"
    )]
    pub fn into_async(self) -> Result<AsyncFd<Self>, KernelError> {
        AsyncFd::with_interest(self, Interest::READABLE)
            .map_err(|e| KernelError::io("listen to the kernel's notifications", e))
    }

    /// True if no notification is waiting, and none was lost.
    pub fn is_quiet(&self) -> bool {
        recv(self.0.as_raw_fd(), &mut [0], MsgFlags::MSG_DONTWAIT) == Err(Errno::EAGAIN)
    }

    /// Empties the queue, unless notifications keep arriving.
    pub fn discard_pending(&self) {
        const MAX_DISCARDED: usize = 65_536;
        for _ in 0..MAX_DISCARDED {
            if self.discard(&mut [0]).is_err() {
                break;
            }
        }
    }

    /// Takes one message off the queue and ignores it.
    pub fn discard(&self, buffer: &mut [u8]) -> Result<(), Errno> {
        match recv(self.0.as_raw_fd(), buffer, MsgFlags::MSG_DONTWAIT) {
            Ok(_) | Err(Errno::ENOBUFS | Errno::EINTR) => Ok(()),
            Err(e) => Err(e),
        }
    }

    /// Takes one message off the queue. Returns false if it is only about links of ours: our ports and the gateway bridge, which change
    /// with every sandbox. Messages about addresses and routes always return true.
    pub fn receive_foreign_change(&self, buffer: &mut [u8]) -> Result<bool, Errno> {
        match recv(self.0.as_raw_fd(), buffer, MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_TRUNC) {
            // A message that is too long for the buffer, or was lost, may be about anything.
            Ok(length) => Ok(buffer.get(..length).is_none_or(is_foreign_change)),
            Err(Errno::ENOBUFS) => Ok(true),
            Err(Errno::EINTR) => Ok(false),
            Err(e) => Err(e),
        }
    }

    /// Takes one message about rules off the queue. Returns true if it may be about a table that is not ours.
    pub fn receive_foreign_table(&self, buffer: &mut [u8]) -> Result<bool, Errno> {
        match recv(self.0.as_raw_fd(), buffer, MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_TRUNC) {
            Ok(length) => Ok(buffer.get(..length).is_none_or(is_foreign_table)),
            Err(Errno::ENOBUFS) => Ok(true),
            Err(Errno::EINTR) => Ok(false),
            Err(e) => Err(e),
        }
    }

    /// Receives the notifications of one message. The result is empty if none of them is known here.
    pub fn receive(&self, buffer: &mut [u8]) -> Result<Vec<Notification>, Errno> {
        match recv(self.0.as_raw_fd(), buffer, MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_TRUNC) {
            Ok(length) if length > buffer.len() => Ok(vec![Notification::Lost]),
            Ok(length) => {
                let bytes = buffer.get(..length).unwrap_or_default();
                Ok(wire::split(bytes).filter_map(|m| parse_notification(m.kind, m.body)).collect())
            }
            Err(Errno::ENOBUFS) => Ok(vec![Notification::Lost]),
            Err(Errno::EINTR) => Ok(Vec::new()),
            Err(e) => Err(e),
        }
    }
}

fn subscribed_socket(protocol: i32, groups: impl Iterator<Item = u32>) -> std::io::Result<Socket> {
    let socket = Socket::new(protocol)?;
    socket.bind_auto()?;
    socket.set_nonblocking(true)?;
    socket::grow_receive_buffer(&socket);
    for group in groups {
        socket.add_membership(group)?;
    }
    Ok(socket)
}

/// Waits until another program's nftables table has changed.
pub async fn foreign_table_changed(rules: &AsyncFd<EventSocket>, buffer: &mut [u8]) {
    while let Ok(mut ready) = rules.readable().await {
        if let Ok(Ok(true)) = ready.try_io(|socket| Ok(socket.get_ref().receive_foreign_table(buffer)?)) {
            return;
        }
    }
    // The socket failed, so no change will be reported anymore.
    std::future::pending().await
}

impl AsRawFd for EventSocket {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_raw_fd()
    }
}

impl AsFd for EventSocket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

fn is_foreign_change(bytes: &[u8]) -> bool {
    let is_port = |name: &str| name.starts_with(GATEWAY_PORT_PREFIX) || name.starts_with(EXPOSED_PORT_PREFIX);
    let ours = |name: &str| is_port(name) || name == GATEWAY_BRIDGE;
    wire::split(bytes).any(|m| match m.kind {
        NEW_LINK | DEL_LINK => read::link(m.body).is_none_or(|link| !ours(&link.name)),
        _ => true,
    })
}

fn is_foreign_table(bytes: &[u8]) -> bool {
    let table = |body| wire::attr(body, NFGENMSG_BYTES, NFTA_ELEMS_TABLE).map(wire::text);
    let ours = |body| matches!(table(body), Some(TABLE | GUARD_TABLE | FORWARDING_TABLE));
    // This message ends each transaction, and names no table.
    let new_generation = NFT | NFT_NEW_GEN;
    wire::split(bytes).any(|m| m.kind != new_generation && !ours(m.body))
}

pub fn parse_notification(kind: u16, body: &[u8]) -> Option<Notification> {
    match kind {
        NEW_LINK | DEL_LINK => {
            // A bridge reports changes of its ports a second time, as AF_BRIDGE messages.
            if body.first() != Some(&AF_UNSPEC) {
                return None;
            }
            Some(Notification::Link { link: Box::new(read::link(body)?), gone: kind == DEL_LINK })
        }
        NEW_ADDR | DEL_ADDR => {
            let (index, address) = read::address(body)?;
            Some(Notification::Address { index, address, gone: kind == DEL_ADDR })
        }
        NEW_ROUTE | DEL_ROUTE => {
            let (index, route) = read::route(body)?;
            Some(Notification::Route { index, route, gone: kind == DEL_ROUTE })
        }
        NEW_NEIGH | DEL_NEIGH => {
            Some(Notification::Neighbour { entry: read::neighbour(body)?, gone: kind == DEL_NEIGH })
        }
        NEW_SETTINGS => {
            read::changed_forwarding(body).map(|(index, value)| Notification::Forwarding { index, value })
        }
        // The high byte of a netfilter message's type is the subsystem, and the low byte is the type within it.
        _ if (kind & 0xff00) == NFT => nftables(kind & 0xff, body),
        _ => None,
    }
}

fn nftables(kind: u16, body: &[u8]) -> Option<Notification> {
    // In messages about a table or a part of it, the first attribute is the table's name.
    let table = wire::attr(body, NFGENMSG_BYTES, NFTA_ELEMS_TABLE).map(wire::text);
    let is_watched = matches!(table, Some(TABLE | GUARD_TABLE | FORWARDING_TABLE));
    match kind {
        NFT_NEW_GEN => None,
        _ if !is_watched => None,
        NFT_NEW_SETELEM | NFT_DEL_SETELEM if table == Some(GUARD_TABLE) => {
            let element = guard_sets::read_event(body)?;
            Some(Notification::GuardElement { element, gone: kind == NFT_DEL_SETELEM })
        }
        NFT_NEW_SETELEM | NFT_DEL_SETELEM => {
            let gone = kind == NFT_DEL_SETELEM;
            match filter::read_event_element(body) {
                Some(element) => Some(Notification::Element { element, gone }),
                None => Some(Notification::Admission { element: admissions::read(body).next()?, gone }),
            }
        }
        _ => Some(Notification::Rules),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::netlink::messages;
    use crate::netlink::wire::Messages;
    use swarm_overlay::PortName;

    fn has_foreign_change(names: &[&str]) -> bool {
        let mut messages = Messages::default();
        names.iter().for_each(|name| messages::delete_link(&mut messages, name));
        messages.pieces(1, usize::MAX, 0, 0).iter().any(|piece| is_foreign_change(&piece.bytes))
    }

    #[test]
    fn changes_of_our_own_ports_are_ignored() {
        let port = PortName::of_gateway(swarm_model::Id::from_random([7; 16]));
        assert!(!has_foreign_change(&[port.as_str()]));
        assert!(!has_foreign_change(&[port.as_str(), GATEWAY_BRIDGE]));
        assert!(!has_foreign_change(&[PortName::of_exposed(swarm_model::Id::from_random([7; 16])).as_str()]));
        assert!(has_foreign_change(&["eth0"]));
        assert!(has_foreign_change(&[port.as_str(), "eth0"]));
        assert!(has_foreign_change(&[""]));
    }

    proptest::proptest! {
        #[test]
        fn any_bytes_are_read_without_panic(bytes: Vec<u8>) {
            let _ = (is_foreign_change(&bytes), is_foreign_table(&bytes));
        }
    }
}
