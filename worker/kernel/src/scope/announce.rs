//! Sends gratuitous ARP and unsolicited neighbor advertisements.
//!
//! `core/overlay/src/announce.rs` decides which addresses are announced.
//!
//! Errors are only logged, because a neighbor that missed an announcement learns the MAC later by itself.

use super::open::{NetlinkScope, SandboxNamespace};
use crate::KernelError;
use crate::netlink::query::link_at;
use nix::sys::socket::{MsgFlags, send};
use std::net::IpAddr;
use std::os::fd::AsRawFd;
use swarm_model::MacAddr;
use swarm_netns::{Instruction, NetNs};
use swarm_overlay::{Act, Op, announcement};

/// A socket filter that drops every frame: these sockets only send.
const DROP_ALL: [Instruction; 1] = [(0x06, 0, 0, 0)];

/// Announces addresses to all sandboxes on a bridge.
pub fn announce(netlink: &mut NetlinkScope, ops: &[Op]) {
    let scope = netlink.scope;
    if let Err(error) = try_announce(netlink, ops) {
        tracing::warn!(%scope, %error, "could not announce a changed MAC address to the sandboxes");
    }
}

fn try_announce(netlink: &mut NetlinkScope, ops: &[Op]) -> Result<(), KernelError> {
    let scope = netlink.scope;
    let addresses = ops.iter().filter_map(|op| match op.act {
        Act::Announce(ip, mac) => Some((ip, mac)),
        _ => None,
    });
    // A sandbox that waits for this address sends as soon as it gets the announcement. By then the guard must let the reply in.
    netlink.guard_loader.admit_new_nodes()?;
    let here = netlink.here()?;
    let bridge = here.bridge_index(scope)?;
    send_all(&here.ns, bridge, addresses)
}

/// Announces the addresses of a macvlan interface to its Ethernet segment, where another host may have used them before.
pub fn announce_interface(sandbox: &mut SandboxNamespace, index: u32, ops: &[Op]) {
    if let Err(error) = try_announce_interface(sandbox, index, ops) {
        tracing::warn!(%error, "could not announce the addresses of a macvlan interface");
    }
}

fn try_announce_interface(sandbox: &mut SandboxNamespace, index: u32, ops: &[Op]) -> Result<(), KernelError> {
    let own = link_at(&mut sandbox.route, index)?;
    let Some(mac) = own.and_then(|link| link.mac) else { return Ok(()) };
    let addresses = ops.iter().filter_map(|op| match &op.act {
        Act::AddAddress(_, _, address) => Some((address.addr(), mac)),
        _ => None,
    });
    send_all(&sandbox.ns, index, addresses)
}

fn send_all(
    ns: &NetNs,
    interface: u32,
    addresses: impl Iterator<Item = (IpAddr, MacAddr)>,
) -> Result<(), KernelError> {
    let socket = ns.run(|| swarm_netns::packet_socket(interface, &DROP_ALL))?;
    let socket = socket.map_err(|e| KernelError::io("open a socket for frames", e))?;
    for (ip, mac) in addresses {
        send(socket.as_raw_fd(), &announcement(ip, mac), MsgFlags::empty())
            .map_err(|e| KernelError::io("send a frame", e.into()))?;
    }
    Ok(())
}
