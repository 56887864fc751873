//! Waits for work that the kernel does in the background after a change.

use crate::KernelError;
use crate::netlink::messages;
use crate::netlink::query::link_of;
use crate::netlink::socket::NetlinkSocket;
use crate::netlink::uapi::ROUTE_LOCAL;
use crate::netlink::wire::Messages;
use ipnet::IpNet;
use std::convert::Infallible;
use swarm_overlay::{Act, Op};

const MAX_WAIT_MS: usize = 200;

/// Waits until an interface can send.
///
/// The kernel processes a carrier change in the background. Until then the interface drops what it should send, and the first ARP request
/// would be lost. Since Linux 6.8 the kernel processes the change at once when it is asked for the link. Earlier kernels take some
/// milliseconds.
pub fn wait_until_operational(route: &mut NetlinkSocket, name: &str) -> Result<(), KernelError> {
    let is_operational = || link_of(route, name).map(|link| link.is_none_or(|link| link.operational));
    if !wait_until(is_operational)? {
        tracing::warn!(name, "an interface is not operational yet; its first packets may be lost");
    }
    Ok(())
}

/// Waits until new IPv6 addresses accept packets.
///
/// The kernel accepts packets for a new IPv6 address only after the step for duplicate detection. It takes this step in the background,
/// even if detection is disabled. Without this wait, the first packets would be dropped.
pub fn wait_until_local(route: &mut NetlinkSocket, ops: &[Op]) {
    for op in ops {
        let Act::AddAddress(_, inside, IpNet::V6(address)) = &op.act else { continue };
        let is_local = |route: &mut NetlinkSocket| {
            let mut request = Messages::default();
            messages::get_route(&mut request, address.addr().into());
            // If there is no route to the address yet, the kernel returns an error. Then the address is not in use yet either.
            let answer = route.get(request, "look up the route to an address").ok().flatten();
            // `rtmsg` has the route's type at byte 7.
            answer.is_some_and(|a| a.body.get(7) == Some(&ROUTE_LOCAL))
        };
        let Ok(in_use) = wait_until(|| Ok::<_, Infallible>(is_local(route)));
        // If a container engine set the interface up, the kernel has added this link-local address itself, with duplicate detection. So
        // there is no warning for it.
        if !in_use && !address.addr().is_unicast_link_local() {
            tracing::warn!(%address, ifname = %inside.ifname, "an address is not in use yet");
            return;
        }
    }
}

/// Asks once a millisecond. Returns false if the kernel is not done after [`MAX_WAIT_MS`].
fn wait_until<E>(mut is_done: impl FnMut() -> Result<bool, E>) -> Result<bool, E> {
    for _ in 0..MAX_WAIT_MS {
        if is_done()? {
            return Ok(true);
        }
        // A poll without descriptors sleeps, here for a millisecond.
        let _ = nix::poll::poll(&mut [], 1u8);
    }
    Ok(false)
}
