//! Sets up the inner end of a port in its sandbox: its name, MAC, addresses and routes.

use super::tap;
use super::waiting::wait_until_local;
use crate::KernelError;
use crate::netlink::messages;
use crate::netlink::query::index_of;
use crate::netlink::uapi::{DEL_ADDR, DEL_ROUTE, NEW_ADDR, NEW_ROUTE};
use crate::netlink::wire::Messages;
use crate::scope::announce;
use crate::scope::entries::Failures;
use crate::scope::open::NetlinkScope;
use nix::errno::Errno;
use swarm_model::MacAddr;
use swarm_overlay::{Act, Inside, Op, PortLink, PortName, Scope};

/// Errors that are ignored inside a sandbox. There, the neighbor table of a missing address family gives ENOENT.
const IGNORED_INSIDE: [Errno; 2] = [Errno::EAFNOSUPPORT, Errno::ENOENT];

/// Sets up the inner end. `mac` is `None` unless it must change.
pub fn set_inside(
    netlink: &mut NetlinkScope,
    port: PortName,
    link: &PortLink,
    mac: Option<MacAddr>,
) -> Result<(), KernelError> {
    let index = inner_index(netlink, port, &link.inside)?;
    let sandbox = netlink.sandbox(&link.inside.sandbox)?;
    let name: &str = &link.inside.ifname;
    let act = format!("configure the interface {name} in a sandbox");
    let new_name = (index_of(&mut sandbox.route, name)? != Some(index)).then_some(name);
    let end = messages::InnerEnd { index, new_name, new_mac: mac };
    let mut batch = Messages::default();
    messages::set_port_inside(&mut batch, port, link, end);
    messages::set_neighbour_requests(&mut batch, index);
    match sandbox.route.run_ignoring(batch, &IGNORED_INSIDE, &act) {
        Ok(()) => {}
        // Kernels before 6.2 rename an interface only while it is down.
        Err(e) if e.errno() == Some(Errno::EBUSY) => {
            let mut batch = Messages::default();
            messages::set_down(&mut batch, index);
            messages::set_port_inside(&mut batch, port, link, end);
            messages::set_neighbour_requests(&mut batch, index);
            sandbox.route.run_ignoring(batch, &IGNORED_INSIDE, &act)?;
        }
        Err(e) if e.errno() == Some(Errno::EEXIST) => return Err(name_taken(&link.inside)),
        Err(e) => return Err(e),
    }
    tap::connect_to_port(&mut sandbox.route, port, link, index)
}

pub fn name_taken(inside: &Inside) -> KernelError {
    KernelError::NameTaken { ifname: inside.ifname.to_string(), sandbox: inside.sandbox.to_string() }
}

fn inner_index(netlink: &mut NetlinkScope, port: PortName, inside: &Inside) -> Result<u32, KernelError> {
    if let Some((_, index)) = netlink.inner.get(&port) {
        return Ok(*index);
    }
    let found = index_of(&mut netlink.sandbox(&inside.sandbox)?.route, &inside.ifname)?;
    let index = found.ok_or_else(|| KernelError::Refused {
        act: format!("find the interface {} in a sandbox", inside.ifname),
        errno: Errno::ENODEV,
        text: String::new(),
    })?;
    netlink.inner.insert(port, (inside.sandbox.clone(), index));
    Ok(index)
}

/// Changes the addresses and routes of one port in one batch.
pub fn change_inside(netlink: &mut NetlinkScope, ops: &[Op]) -> Failures {
    try_inside(netlink, ops).unwrap_or_else(|error| vec![(0, error)])
}

fn try_inside(netlink: &mut NetlinkScope, ops: &[Op]) -> Result<Failures, KernelError> {
    // All operations are about the same port.
    let Some((port, inside)) = ops.iter().find_map(|op| inner_end_of(&op.act)) else { return Ok(Vec::new()) };
    let index = inner_index(netlink, port, inside)?;
    let mut batch = Messages::default();
    for op in ops {
        match &op.act {
            Act::AddAddress(_, _, address) => messages::address(&mut batch, NEW_ADDR, index, *address),
            Act::DeleteAddress(_, _, address) => messages::address(&mut batch, DEL_ADDR, index, *address),
            Act::PutRoute(_, _, route) => messages::route(&mut batch, NEW_ROUTE, index, route),
            Act::DeleteRoute(_, _, route) => messages::route(&mut batch, DEL_ROUTE, index, route),
            _ => {}
        }
    }
    let scope = netlink.scope;
    let sandbox = netlink.sandbox(&inside.sandbox)?;
    let failures = sandbox.route.run(batch)?;
    if failures.is_empty() {
        wait_until_local(&mut sandbox.route, ops);
        if scope == Scope::Macvlan {
            announce::announce_interface(sandbox, index, ops);
        }
    }
    let is_harmless = |index: usize, errno: Errno| ops.get(index).is_some_and(|op| is_done(&op.act, errno));
    let errors = failures.into_iter().filter(|f| !is_harmless(f.index, f.errno));
    Ok(errors.map(|f| (f.index, f.into_error(format!("set up {} in a sandbox", inside.ifname)))).collect())
}

fn inner_end_of(act: &Act) -> Option<(PortName, &Inside)> {
    match act {
        Act::AddAddress(port, inside, _)
        | Act::DeleteAddress(port, inside, _)
        | Act::PutRoute(port, inside, _)
        | Act::DeleteRoute(port, inside, _) => Some((*port, inside)),
        _ => None,
    }
}

/// Whether this error means that the operation had nothing left to do.
fn is_done(act: &Act, errno: Errno) -> bool {
    match act {
        Act::DeleteAddress(..) | Act::DeleteRoute(..) => {
            matches!(errno, Errno::ENOENT | Errno::ENODEV | Errno::ESRCH | Errno::EADDRNOTAVAIL)
        }
        // The sandbox has disabled IPv6 on this interface.
        Act::AddAddress(_, _, address) if errno == Errno::EACCES => address.addr().is_ipv6(),
        Act::PutRoute(_, _, route) if errno == Errno::EACCES => route.to.addr().is_ipv6(),
        // Deleting an address may delete our route with it, so the route is added again after the address. If our route still exists, it is
        // the desired one, because a different route would have been deleted before.
        Act::PutRoute(..) => errno == Errno::EEXIST,
        _ => false,
    }
}
