//! Creates, deletes and observes macvlan interfaces: interfaces in sandboxes that share a parent interface of the host.
//!
//! They have no end on the host that could be listed, so every sandbox is searched each time: see `Scope::Macvlan`.

use super::inside::{name_taken, set_inside};
use super::waiting::wait_until_operational;
use crate::KernelError;
use crate::netlink::messages;
use crate::netlink::query::{index_of, link_of, links};
use crate::netlink::read::Link;
use crate::netlink::socket::{Failure, NetlinkSocket};
use crate::netlink::wire::Messages;
use crate::scope::observe::port_without_addresses;
use crate::scope::observe_sandbox::ObservedSandbox;
use crate::scope::open::NetlinkScope;
use nix::errno::Errno;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::sync::Arc;
use swarm_model::{MacvlanMode, Parent};
use swarm_netns::NetNs;
use swarm_overlay::{Inside, NetnsPath, Port, PortLink, PortName, Segment};

pub fn add(
    netlink: &mut NetlinkScope,
    port: PortName,
    link: &PortLink,
    parent: &Parent,
) -> Result<(), KernelError> {
    let sandbox = netlink.refresh_sandbox(&link.inside.sandbox)?.ns.as_raw_fd();
    let here = netlink.here()?;
    let found = link_of(&mut here.route, &parent.ifname)?;
    let found = found.ok_or_else(|| KernelError::NoParent { ifname: parent.ifname.clone() })?;
    let mut batch = Messages::default();
    messages::add_macvlan(&mut batch, link, found.index, parent.mode, sandbox);
    if let Some(failure) = here.route.run(batch)?.into_iter().next() {
        return Err(refused(failure, link, parent, &found));
    }
    let inside = &mut netlink.sandbox(&link.inside.sandbox)?.route;
    let index = index_of(inside, &link.inside.ifname)?;
    if let Some(index) = index {
        netlink.inner.insert(port, (link.inside.sandbox.clone(), index));
    }
    set_inside(netlink, port, link, None)?;
    wait_until_operational(&mut netlink.sandbox(&link.inside.sandbox)?.route, &link.inside.ifname)
}

fn refused(failure: Failure, link: &PortLink, parent: &Parent, found: &Link) -> KernelError {
    let (ifname, mode) = (parent.ifname.clone(), parent.mode);
    let why = match failure.errno {
        Errno::EEXIST => return name_taken(&link.inside),
        Errno::EBUSY => "it is already part of a bridge or bond",
        Errno::EINVAL if link.mtu > found.mtu => "its MTU is smaller than the network's",
        Errno::EINVAL if found.loopback => "it is not an Ethernet interface",
        Errno::EINVAL => {
            "mode passthru needs exclusive use of the interface, and another macvlan interface uses it"
        }
        _ => return failure.into_error(format!("create an interface on {ifname}")),
    };
    KernelError::ParentRefused { ifname, mode, why }
}

pub fn delete(netlink: &mut NetlinkScope, port: PortName) -> Result<(), KernelError> {
    let Some((path, index)) = netlink.inner.remove(&port) else { return Ok(()) };
    // If the sandbox is gone, so is the interface.
    let Ok(sandbox) = netlink.sandbox(&path) else { return Ok(()) };
    let mut batch = Messages::default();
    messages::delete_index(&mut batch, index);
    sandbox.route.run_ignoring(batch, &[Errno::ENODEV], &format!("delete the interface {port}"))
}

/// Reads the macvlan interfaces of all sandboxes on this host. That includes sandboxes that should have none, because a sandbox may have
/// been disconnected from its network while no daemon ran.
pub fn observe(netlink: &mut NetlinkScope, want: &Segment) -> Result<Segment, KernelError> {
    let Some(here) = netlink.open()? else { return Ok(Segment::default()) };
    let parents = links(&mut here.route)?;
    let observed = netlink.observe_sandboxes(want);
    let mut segment = Segment { namespace: true, ..Segment::default() };
    for (path, sandbox) in &observed {
        for (name, link) in own_interfaces(&sandbox.links) {
            netlink.inner.insert(name, (path.clone(), link.index));
            let wanted = want.ports.get(&name);
            segment.ports.insert(name, Arc::new(port(path, sandbox, link, &parents, wanted)));
        }
    }
    let others = netlink.sandbox_names().into_iter().filter(|path| !observed.contains_key(path));
    for path in others.collect::<Vec<NetnsPath>>() {
        let Ok(links) = read_links(&path) else { continue };
        for (name, link) in own_interfaces(&links) {
            netlink.inner.insert(name, (path.clone(), link.index));
            segment.ports.insert(name, Arc::new(unwanted_port(&path, link)));
        }
    }
    Ok(segment)
}

/// The macvlan interfaces that we made, with the names of their ports.
fn own_interfaces(links: &[Link]) -> impl Iterator<Item = (PortName, &Link)> {
    let on_parent = links.iter().filter(|link| link.macvlan.is_some());
    on_parent.filter_map(|link| Some((PortName::from_kernel(link.alias.strip_prefix("swarmd ")?)?, link)))
}

fn read_links(path: &NetnsPath) -> Result<Vec<Link>, KernelError> {
    let mut route = NetNs::open(Path::new(&**path))?.run(NetlinkSocket::route)??;
    links(&mut route)
}

/// A port that is not wanted. It will be deleted, so only its existence counts.
fn unwanted_port(path: &NetnsPath, link: &Link) -> Port {
    let inside = Inside { sandbox: path.clone(), ifname: Arc::from(link.name.as_str()) };
    port_without_addresses(link_without_host_end(inside, link))
}

fn link_without_host_end(inside: Inside, link: &Link) -> PortLink {
    PortLink {
        inside,
        mac: link.mac.unwrap_or(swarm_model::MacAddr([0; 6])),
        mtu: link.mtu,
        host_mtu: link.mtu,
        plugged: true,
        up: link.up,
        isolated: false,
        hairpin: false,
        tap: None,
        parent: None,
    }
}

fn port(
    path: &NetnsPath,
    observed: &ObservedSandbox,
    link: &Link,
    parents: &[Link],
    wanted: Option<&Arc<Port>>,
) -> Port {
    let (addresses, routes) = observed.addresses_and_routes(link, wanted);
    let wanted = wanted.map(|port| &port.link);
    let inside = Inside { sandbox: path.clone(), ifname: Arc::from(link.name.as_str()) };
    let parent = parents.iter().find(|parent| Some(parent.index) == link.peer);
    let parent = parent.zip(link.macvlan).map(|(p, mode)| Parent { ifname: p.name.clone(), mode });
    let found = link_without_host_end(inside, link);
    // Two values come from the parent and cannot be wrong, so they are reported as wanted: the MTU if 0 is wanted, and the MAC in mode
    // passthru.
    let mtu = if wanted.is_some_and(|wanted| wanted.mtu == 0) { 0 } else { link.mtu };
    let mac = match wanted {
        Some(wanted) if link.macvlan == Some(MacvlanMode::Passthru) => wanted.mac,
        _ => found.mac,
    };
    Port {
        addresses,
        routes,
        allowed: Default::default(),
        link: PortLink { mtu, host_mtu: mtu, mac, parent, up: link.up && observed.loopback_up, ..found },
    }
}
