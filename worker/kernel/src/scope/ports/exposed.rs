//! Exposed ports: ports with an end in the host's namespace, where other programs can configure it.
//!
//! CNI's plugin `bandwidth` limits the rate there. The port is a veth pair between the sandbox and the host's namespace. The network's
//! bridge is in another namespace, so a macvlan interface on the host end is the bridge's port. In mode `passthru` the macvlan interface
//! receives every frame that arrives at the host end, and sends all its frames through the host end. Traffic control on the host end
//! applies in both directions. Taps are connected by redirecting frames with traffic control. That is not possible here: an interface has
//! only one queueing discipline for incoming frames, and the plugin needs that one.
//!
//! The kernel gives broadcast frames to the host as well. So the host end answers no ARP requests, has no IPv6, and accepts no IPv4 packet
//! (`rp_filter`: no route leads there).

use crate::netlink::messages;
use crate::netlink::port_links::{other_end, port_of_host_end};
use crate::netlink::query::{link_at, link_of, links};
use crate::netlink::read::Link;
use crate::netlink::socket::NetlinkSocket;
use crate::netlink::wire::Messages;
use crate::scope::open::{NetlinkScope, check_added};
use crate::{KernelError, sysctl};
use nix::errno::Errno;
use std::collections::BTreeMap;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use swarm_model::MacvlanMode;
use swarm_overlay::{Desired, HOST_NETNS, NetnsPath, PortLink, PortName};

fn host_netns() -> NetnsPath {
    Arc::from(HOST_NETNS)
}

/// The host ends of all exposed ports on this host.
pub fn host_ends(netlink: &mut NetlinkScope) -> Result<BTreeMap<PortName, Link>, KernelError> {
    let all = links(&mut netlink.refresh_sandbox(&host_netns())?.route)?;
    Ok(all.into_iter().filter_map(|link| Some((port_of_host_end(&link)?, link))).collect())
}

/// The host end of one port. `inside` are the interfaces of its sandbox; the inner end among them has the host end's
/// index. If the inner end is not there, the host end is found by its name.
fn host_end(
    netlink: &mut NetlinkScope,
    port: PortName,
    inside: &[Link],
) -> Result<Option<Link>, KernelError> {
    let host = &mut netlink.refresh_sandbox(&host_netns())?.route;
    let index = inside.iter().find(|link| link.alias == port.ifalias()).and_then(|link| link.peer);
    let is_host_end = |link: &Link| port_of_host_end(link) == Some(port);
    if let Some(index) = index
        && let Some(end) = link_at(host, index)?.filter(is_host_end)
    {
        return Ok(Some(end));
    }
    Ok(link_of(host, port.as_str())?.filter(is_host_end))
}

/// True if the host end is as it should be. `plug` is the macvlan interface that connects it to the network's bridge.
pub fn is_right(port: PortName, end: &Link, plug: &Link) -> bool {
    let carries_plug = plug.macvlan == Some(MacvlanMode::Passthru) && plug.peer == Some(end.index);
    let is_configured = end.up && end.no_arp && end.mtu == plug.mtu && end.name == port.as_str();
    carries_plug && is_configured && sysctl::is_closed_to_ip(port.as_str())
}

/// Makes sure that an exposed port exists on its bridge. Interfaces that are correct are kept, so that other programs' settings on them are
/// not lost.
pub fn ensure(netlink: &mut NetlinkScope, port: PortName, link: &PortLink) -> Result<(), KernelError> {
    let inside = links(&mut netlink.refresh_sandbox(&link.inside.sandbox)?.route)?;
    let (end, is_new) = match host_end(netlink, port, &inside)? {
        Some(end) if other_end(&inside, port, &end).is_some() => (end, false),
        missing_or_wrong => (add_veth(netlink, port, link, missing_or_wrong)?, true),
    };
    let act = format!("configure the interface {port} on the host");
    let done =
        set_host_end(netlink, port, link, &end, &act).and_then(|()| plug_in(netlink, port, link, &end));
    if done.is_err() && is_new {
        // Later passes find a host end only by its port on the bridge. Without that port they would never delete it.
        delete(port)?;
    }
    done
}

/// Creates the veth pair, in place of a host end that leads elsewhere. Returns the new host end.
fn add_veth(
    netlink: &mut NetlinkScope,
    port: PortName,
    link: &PortLink,
    existing: Option<Link>,
) -> Result<Link, KernelError> {
    let sandbox = netlink.sandbox(&link.inside.sandbox)?.ns.clone();
    let host = &mut netlink.sandbox(&host_netns())?.route;
    let mut batch = Messages::default();
    if let Some(end) = existing {
        messages::delete_index(&mut batch, end.index);
    }
    // An interface with this name is a leftover: no other endpoint has the name.
    messages::delete_link(&mut batch, port.as_str());
    host.run_ignoring(batch, &[Errno::ENODEV], "delete a conflicting interface")?;
    let mut batch = Messages::default();
    messages::add_port(&mut batch, port, link, None, sandbox.as_raw_fd());
    let act = format!("create the interface {} in a sandbox", link.inside.ifname);
    match host.run(batch)?.into_iter().next() {
        None => {}
        Some(failure) if failure.errno == Errno::EEXIST => {
            return Err(super::inside::name_taken(&link.inside));
        }
        Some(failure) => return Err(failure.into_error(act)),
    }
    link_of(host, port.as_str())?.ok_or(KernelError::Refused {
        act,
        errno: Errno::ENODEV,
        text: String::new(),
    })
}

/// Sets the host end up. Before that, closes it to the host's IP stack.
fn set_host_end(
    netlink: &mut NetlinkScope,
    port: PortName,
    link: &PortLink,
    end: &Link,
    act: &str,
) -> Result<(), KernelError> {
    let host = &mut netlink.sandbox(&host_netns())?.route;
    let mut batch = Messages::default();
    if end.name != port.as_str() {
        // Kernels before 6.2 rename an interface only while it is down.
        messages::set_down(&mut batch, end.index);
    }
    messages::set_exposed_end(&mut batch, port, end, link.host_mtu);
    host.run_all(batch, act)?;
    sysctl::close_to_ip(port.as_str())?;
    let mut batch = Messages::default();
    messages::set_up_without_arp(&mut batch, end.index);
    host.run_all(batch, act)
}

/// Puts a macvlan interface of the host end on the network's bridge, unless it is there.
fn plug_in(
    netlink: &mut NetlinkScope,
    port: PortName,
    link: &PortLink,
    end: &Link,
) -> Result<(), KernelError> {
    let scope = netlink.scope;
    let act = format!("connect the interface {port} to its network");
    let here = netlink.here()?;
    let (bridge, overlay) = (here.bridge_index(scope)?, here.ns.clone());
    let existing = link_of(&mut here.route, port.as_str())?;
    let is_on_end =
        |existing: &Link| existing.macvlan == Some(MacvlanMode::Passthru) && existing.peer == Some(end.index);
    if !existing.as_ref().is_some_and(is_on_end) {
        let mut batch = Messages::default();
        if let Some(wrong) = existing {
            messages::delete_index(&mut batch, wrong.index);
        }
        here.route.run_ignoring(batch, &[Errno::ENODEV], &act)?;
        let mut batch = Messages::default();
        messages::add_exposed_plug(&mut batch, port, end.index, link.host_mtu, overlay.as_raw_fd());
        netlink.sandbox(&host_netns())?.route.run_all(batch, &act)?;
    }
    let mut batch = Messages::default();
    messages::set_port_host(&mut batch, port, link, bridge);
    check_added(netlink.here()?.route.run(batch)?, scope, act)
}

/// Waits until the host end can send.
pub fn wait_until_operational(netlink: &mut NetlinkScope, port: PortName) -> Result<(), KernelError> {
    super::waiting::wait_until_operational(&mut netlink.sandbox(&host_netns())?.route, port.as_str())
}

/// Deletes the host end. The interface in the sandbox and the port on the bridge go with it.
pub fn delete(port: PortName) -> Result<(), KernelError> {
    let mut batch = Messages::default();
    messages::delete_link(&mut batch, port.as_str());
    let act = format!("delete the interface {port} on the host");
    NetlinkSocket::route()?.run_ignoring(batch, &[Errno::ENODEV], &act)
}

/// Deletes the host ends that belong to no desired port. An earlier daemon may have left one if it was killed before the port was on its
/// bridge.
pub fn delete_strays(desired: &Desired) -> Result<(), KernelError> {
    let mut route = NetlinkSocket::route()?;
    let is_desired =
        |port: PortName| desired.segments.values().any(|segment| segment.ports.contains_key(&port));
    let mut batch = Messages::default();
    for link in links(&mut route)? {
        if let Some(port) = port_of_host_end(&link)
            && !is_desired(port)
        {
            messages::delete_index(&mut batch, link.index);
        }
    }
    route.run_ignoring(batch, &[Errno::ENODEV], "delete interfaces of a previous daemon")
}
