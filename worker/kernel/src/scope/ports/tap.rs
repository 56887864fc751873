//! Creates tap devices for virtual machines and connects each with the inner end of its port, which is in the host's namespace.
//!
//! Monitors such as QEMU open a tap by its name in the host's namespace, while a network's bridge is in a namespace of its own. So a veth
//! pair leads to that bridge, and traffic control redirects every frame between the veth's end on the host and the tap. With a bridge
//! instead, the frames would pass the host's `br_netfilter` and other programs' firewall rules. The port check applies as for sandboxes.
//!
//! The device also has an alternative name made from its endpoint's id. swarmd finds and removes the device by that name, so users can
//! choose any first name.

use crate::KernelError;
use crate::netlink::query::link_of;
use crate::netlink::read::Link;
use crate::netlink::socket::NetlinkSocket;
use crate::netlink::uapi::*;
use crate::netlink::wire::{self, Messages};
use crate::netlink::{messages, tc};
use nix::errno::Errno;
use std::sync::Arc;
use swarm_overlay::{PortLink, PortName};

const NEW_LINK_PROPERTY: u16 = 108;
const IFLA_PROP_LIST: u16 = 52;
const IFLA_ALT_IFNAME: u16 = 53;

/// Makes sure that a port's tap exists and is connected with the port's inner end, whose index is `inner`. `route` and the calling thread
/// must be in the host's namespace.
pub fn connect_to_port(
    route: &mut NetlinkSocket,
    port: PortName,
    link: &PortLink,
    inner: u32,
) -> Result<(), KernelError> {
    let (Some(name), Some(alt_name)) = (&link.tap, port.tap()) else { return Ok(()) };
    // A new tap begins with the alternative name as its name. `set` renames it.
    let device = match link_of(route, alt_name.as_str())? {
        Some(device) => device,
        None => {
            swarm_netns::make_tap(alt_name.as_str())
                .map_err(|e| KernelError::io(format!("create the tap {name}"), e))?;
            link_of(route, alt_name.as_str())?.ok_or_else(|| not_found(name))?
        }
    };
    set(route, port, link, name, &device)?;
    for redirect in redirects(device.index, inner) {
        if installed_redirect(route, redirect.from)? != Some(redirect) {
            install(route, redirect)?;
        }
    }
    Ok(())
}

/// Sends every frame that arrives at interface `from` out at interface `to`. `how` is [`tc::REDIRECT`] or [`tc::MIRROR`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct FrameRedirect {
    from: u32,
    to: u32,
    how: u32,
}

/// The two redirects between a tap and the port's inner end.
///
/// Frames from the tap are copied. For the kernel, the original frame belongs to the socket of the program that wrote it, which is in this
/// namespace. So the guard would treat the resulting VXLAN packet like one that a program sent. A copy belongs to no socket.
fn redirects(tap: u32, inner: u32) -> [FrameRedirect; 2] {
    [
        FrameRedirect { from: tap, to: inner, how: tc::MIRROR },
        FrameRedirect { from: inner, to: tap, how: tc::REDIRECT },
    ]
}

fn not_found(name: &str) -> KernelError {
    KernelError::Refused { act: format!("find the tap {name}"), errno: Errno::ENODEV, text: String::new() }
}

/// Sets name, alias and MTU and sets the device up. The kernel processes the batch in one call, so a crash of the daemon cannot separate
/// the new name from the alternative name by which the device is found.
fn set(
    route: &mut NetlinkSocket,
    port: PortName,
    link: &PortLink,
    name: &str,
    device: &Link,
) -> Result<(), KernelError> {
    let mut batch = Messages::default();
    if device.name != name && device.up {
        messages::set_down(&mut batch, device.index);
    }
    let name_message = batch.len();
    messages::change_link(&mut batch, device.index, (device.name != name).then_some(name));
    batch.attr(IFLA_IFALIAS, port.ifalias().as_bytes()).attr_u32(IFLA_MTU, link.mtu);
    let alt_name_message = batch.len();
    batch.begin(NEW_LINK_PROPERTY, 0, &messages::link_header(device.index, 0, 0));
    let list = batch.open(IFLA_PROP_LIST);
    batch.attr_text(IFLA_ALT_IFNAME, port.tap().unwrap_or(port).as_str());
    batch.close(list);
    messages::no_link_local(&mut batch, name);
    messages::set_up(&mut batch, name);
    let is_harmless = |index: usize, errno: Errno| match errno {
        // The device has its alternative name already.
        Errno::EEXIST => index == alt_name_message,
        // The host has no IPv6.
        Errno::EAFNOSUPPORT => true,
        _ => false,
    };
    match route.run(batch)?.into_iter().find(|f| !is_harmless(f.index, f.errno)) {
        None => Ok(()),
        Some(f) if f.index == name_message && f.errno == Errno::EEXIST => {
            Err(KernelError::TapTaken { name: name.to_owned() })
        }
        Some(failure) => Err(failure.into_error(format!("set up the tap {name}"))),
    }
}

fn install(
    route: &mut NetlinkSocket,
    FrameRedirect { from, to, how }: FrameRedirect,
) -> Result<(), KernelError> {
    let mut batch = Messages::default();
    batch.begin(tc::DEL_QDISC, 0, &tc::header(from, 0, tc::INGRESS, 0));
    let act = "connect a tap to its port";
    // Usually the interface has no queueing discipline yet.
    route.run_ignoring(batch, &[Errno::ENOENT, Errno::EINVAL], act)?;
    let mut batch = Messages::default();
    batch.begin(tc::NEW_QDISC, CREATE | EXCLUSIVE, &tc::header(from, tc::INGRESS_HANDLE, tc::INGRESS, 0));
    batch.attr_text(tc::KIND, "ingress");
    batch.begin(tc::NEW_FILTER, CREATE | EXCLUSIVE, &tc::header(from, 0, tc::INGRESS_HANDLE, tc::EVERYTHING));
    batch.attr_text(tc::KIND, "u32");
    let options = batch.open(tc::OPTIONS);
    // A terminal selector without keys matches every frame.
    batch.attr(tc::U32_SELECTOR, &[1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
    let actions = batch.open(tc::U32_ACTIONS);
    // In a list of actions, the attribute type is the action's position.
    let first = batch.open(1);
    batch.attr_text(tc::ACTION_KIND, "mirred");
    let mirred = batch.open(tc::ACTION_OPTIONS);
    // `tc_mirred`: index, capabilities, verdict, two reference counts, kind of redirect, target interface.
    let parameters = [0, 0, tc::STOLEN, 0, 0, how, to].map(u32::to_ne_bytes);
    batch.attr(tc::MIRRED_PARAMETERS, parameters.as_flattened());
    batch.close(mirred);
    batch.close(first);
    batch.close(actions);
    batch.close(options);
    route.run_all(batch, act)
}

/// The redirect installed at an interface, if any.
fn installed_redirect(route: &mut NetlinkSocket, from: u32) -> Result<Option<FrameRedirect>, KernelError> {
    let request = |m: &mut Messages| {
        m.begin(tc::GET_FILTER, 0, &tc::header(from, 0, tc::INGRESS_HANDLE, 0));
    };
    match route.dump(request, "read the redirects of a tap") {
        Ok(answers) => Ok(answers.iter().find_map(|answer| read_redirect(from, &answer.body))),
        // Without a queueing discipline there are no filters.
        Err(e) if matches!(e.errno(), Some(Errno::EINVAL | Errno::ENOENT | Errno::EOPNOTSUPP)) => Ok(None),
        Err(e) => Err(e),
    }
}

/// Parses a filter that [`install`] made.
fn read_redirect(from: u32, body: &[u8]) -> Option<FrameRedirect> {
    // The attributes follow the 20 bytes of `tcmsg`. The offsets in `parameters` are those of `tc_mirred`.
    let options = wire::attr(body, 20, tc::OPTIONS)?;
    let (_, first) = wire::attrs(wire::attr(options, 0, tc::U32_ACTIONS)?, 0).next()?;
    let parameters = wire::attr(wire::attr(first, 0, tc::ACTION_OPTIONS)?, 0, tc::MIRRED_PARAMETERS)?;
    Some(FrameRedirect { from, to: wire::u32_at(parameters, 24)?, how: wire::u32_at(parameters, 20)? })
}

/// The name of a port's tap if it exists, is up, and is connected in both directions. `links` are all links of the host.
pub fn observe(route: &mut NetlinkSocket, port: PortName, links: &[Link], inner: &Link) -> Option<Arc<str>> {
    let alias = port.ifalias();
    let device = links.iter().find(|link| link.alias == alias && port_of_tap(link).is_some())?;
    if !device.up || device.mtu != inner.mtu {
        return None;
    }
    for redirect in redirects(device.index, inner.index) {
        let installed = installed_redirect(route, redirect.from).ok()?;
        if installed != Some(redirect) {
            return None;
        }
    }
    Some(Arc::from(device.name.as_str()))
}

/// The port that this tap belongs to, if it is one of ours.
pub fn port_of_tap(link: &Link) -> Option<PortName> {
    let port = PortName::from_kernel(link.alias.strip_prefix("swarmd ")?)?;
    (link.kind == "tun" && port.tap().is_some()).then_some(port)
}

/// Deletes the tap, even if a virtual machine has it open. The calling thread must be in the host's namespace.
pub fn delete(port: PortName) -> Result<(), KernelError> {
    let Some(name) = port.tap() else { return Ok(()) };
    let mut batch = Messages::default();
    messages::delete_link(&mut batch, name.as_str());
    NetlinkSocket::route()?.run_ignoring(batch, &[Errno::ENODEV], &format!("delete the tap of port {port}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn any_bytes_are_read_without_panic(body: Vec<u8>) {
            let _ = read_redirect(1, &body);
        }
    }

    #[test]
    fn only_devices_with_our_alias_are_our_taps() {
        let port = PortName::of_tap(swarm_model::Id::from_random([7; 16]));
        let link = |kind: &str, alias: String| Link { kind: kind.into(), alias, ..Link::default() };
        assert_eq!(port_of_tap(&link("tun", port.ifalias())), Some(port));
        assert_eq!(port_of_tap(&link("veth", port.ifalias())), None);
        assert_eq!(port_of_tap(&link("tun", "swarmd eth0".into())), None);
        assert_eq!(port_of_tap(&link("tun", String::new())), None);
    }
}
