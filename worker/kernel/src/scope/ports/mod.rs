//! Creates, repairs and deletes ports.
//!
//! Most ports are veth pairs with one end on a bridge of ours and the other in a sandbox. `macvlan.rs` and
//! `exposed.rs` make the others, and `tap.rs` adds the taps of virtual machines.

pub mod exposed;
pub mod inside;
pub mod macvlan;
pub mod tap;
pub mod waiting;

use super::entries::Failures;
use super::open::{NetlinkScope, WITHOUT_IPV6, check_added};
use crate::KernelError;
use crate::netlink::messages;
use crate::netlink::query::index_of;
use crate::netlink::socket::NetlinkSocket;
use crate::netlink::wire::Messages;
use inside::{name_taken, set_inside};
use nix::errno::Errno;
use std::os::fd::AsRawFd;
use swarm_model::MacAddr;
use swarm_netns::NetNs;
use swarm_overlay::{Op, PortLink, PortName, Scope};
use waiting::wait_until_operational;

/// The group of interfaces that are about to be deleted. No other program is likely to use this number.
const DELETED_GROUP: u32 = 0x7377_6d64;
/// The kernel's lock on network devices is held while a group is deleted: about 1 ms for each interface.
const MAX_DELETED_TOGETHER: usize = 64;

pub fn add(netlink: &mut NetlinkScope, port: PortName, link: &PortLink) -> Result<(), KernelError> {
    if let Some(parent) = &link.parent {
        return macvlan::add(netlink, port, link, parent);
    }
    if link.inside.is_lent() {
        return add_lent(netlink, port, link);
    }
    if port.is_exposed() {
        exposed::ensure(netlink, port, link)?
    } else {
        add_veth(netlink, port, link)?
    }
    let index = index_of(&mut netlink.sandbox(&link.inside.sandbox)?.route, &link.inside.ifname)?;
    if let Some(index) = index {
        netlink.inner.insert(port, (link.inside.sandbox.clone(), index));
    }
    set_inside(netlink, port, link, None)?;
    if port.is_exposed() {
        exposed::wait_until_operational(netlink, port)?;
    }
    let scope = netlink.scope;
    let here = netlink.here()?;
    wait_until_operational(&mut here.route, port.as_str())?;
    // A bridge without ports has no carrier. That matters only for the gateway bridge, because no other bridge has an IP address.
    if scope == Scope::Gateway { wait_until_operational(&mut here.route, scope.bridge()) } else { Ok(()) }
}

/// Creates the veth pair of a port on its bridge.
fn add_veth(netlink: &mut NetlinkScope, port: PortName, link: &PortLink) -> Result<(), KernelError> {
    let scope = netlink.scope;
    let sandbox = netlink.refresh_sandbox(&link.inside.sandbox)?.ns.as_raw_fd();
    let here = netlink.here()?;
    let bridge = here.bridge_index(scope)?;
    let mut batch = Messages::default();
    messages::add_port(&mut batch, port, link, Some(bridge), sandbox);
    messages::set_port_host(&mut batch, port, link, bridge);
    let failures = here.route.run(batch)?;
    // The name of either end may be taken. Only a conflict in the sandbox gets its own error.
    let exists = failures.iter().any(|failure| failure.index == 0 && failure.errno == Errno::EEXIST);
    if exists && index_of(&mut netlink.sandbox(&link.inside.sandbox)?.route, &link.inside.ifname)?.is_some() {
        return Err(name_taken(&link.inside));
    }
    check_added(failures, scope, format!("create the interface {} in a sandbox", link.inside.ifname))
}

/// Creates a port for a container engine, which moves the inner end into the container itself.
///
/// When the engine asks for the interface, the container's namespace does not exist yet. So the inner end is created in the daemon's
/// namespace, without addresses. The engine moves it, and then sets its addresses and sets it up.
fn add_lent(netlink: &mut NetlinkScope, port: PortName, link: &PortLink) -> Result<(), KernelError> {
    let scope = netlink.scope;
    let own = NetNs::current()?;
    let mut host = NetlinkSocket::route()?;
    // An interface with this name is a leftover: no other endpoint has the name.
    let mut batch = Messages::default();
    messages::delete_link(&mut batch, &link.inside.ifname);
    host.run_ignoring(batch, &[Errno::ENODEV], "delete a conflicting interface")?;
    let here = netlink.here()?;
    let bridge = here.bridge_index(scope)?;
    let mut batch = Messages::default();
    messages::add_port(&mut batch, port, link, Some(bridge), own.as_raw_fd());
    messages::set_port_host(&mut batch, port, link, bridge);
    check_added(here.route.run(batch)?, scope, format!("create the interface {}", link.inside.ifname))?;
    let mut batch = Messages::default();
    messages::set_alias(&mut batch, &link.inside.ifname, port);
    host.run_ignoring(batch, &WITHOUT_IPV6, &format!("mark the interface {}", link.inside.ifname))
}

pub fn set(
    netlink: &mut NetlinkScope,
    port: PortName,
    link: &PortLink,
    current_mac: MacAddr,
) -> Result<(), KernelError> {
    let scope = netlink.scope;
    if port.is_exposed() {
        exposed::ensure(netlink, port, link)?;
    } else if link.parent.is_none() {
        let here = netlink.here()?;
        let bridge = here.bridge_index(scope)?;
        let mut batch = Messages::default();
        messages::set_port_host(&mut batch, port, link, bridge);
        here.route.run_ignoring(batch, &WITHOUT_IPV6, &format!("configure the port {port}"))?;
    }
    if link.inside.is_lent() {
        netlink.inner.remove(&port);
        return Ok(());
    }
    let new_mac = (link.mac != current_mac).then_some(link.mac);
    set_inside(netlink, port, link, new_mac)
}

/// Deletes ports. After deleting an interface, the kernel waits until no CPU uses it anymore, which takes 10 to 20 ms. For the
/// interfaces of a group it waits only once, so several ports are deleted as a group.
pub fn delete(netlink: &mut NetlinkScope, ops: &[Op]) -> Failures {
    let ports = ops.iter().enumerate().filter_map(|(index, op)| Some((index, op.act.port()?)));
    let ports: Vec<(usize, PortName)> = ports.collect();
    if netlink.scope == Scope::Macvlan {
        let mut failures = Vec::new();
        for (index, port) in ports {
            if let Err(error) = macvlan::delete(netlink, port) {
                failures.push((index, error));
            }
        }
        return failures;
    }
    ports.chunks(MAX_DELETED_TOGETHER).flat_map(|group| delete_together(netlink, group)).collect()
}

fn delete_together(netlink: &mut NetlinkScope, ports: &[(usize, PortName)]) -> Failures {
    let mut failures = Vec::new();
    for (index, port) in ports {
        netlink.inner.remove(port);
        if port.is_exposed()
            && let Err(error) = exposed::delete(*port)
        {
            failures.push((*index, error));
        }
    }
    if let Err(error) = delete_host_ends(netlink, ports) {
        // An error of the whole group is reported for its first operation.
        failures.push((ports.first().map_or(0, |(index, _)| *index), error));
    }
    for (index, port) in ports {
        if let Err(error) = tap::delete(*port) {
            failures.push((*index, error));
        }
    }
    failures
}

fn delete_host_ends(netlink: &mut NetlinkScope, ports: &[(usize, PortName)]) -> Result<(), KernelError> {
    let route = &mut netlink.here()?.route;
    let mut batch = Messages::default();
    if let [(_, port)] = ports {
        messages::delete_link(&mut batch, port.as_str());
        return route.run_ignoring(batch, &[Errno::ENODEV], &format!("delete the port {port}"));
    }
    for (_, port) in ports {
        let index = index_of(route, port.as_str())?;
        if let Some(index) = index {
            messages::set_group(&mut batch, index, DELETED_GROUP);
        }
    }
    messages::delete_group(&mut batch, DELETED_GROUP);
    route.run_ignoring(batch, &[Errno::ENODEV], &format!("delete {} ports", ports.len()))
}
