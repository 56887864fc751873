//! Reads which targets do not respond to the router. The calling thread must be in the router's namespace.

use super::filter;
use crate::KernelError;
use crate::netlink::socket::NetlinkSocket;
use crate::netlink::uapi::NFT_FAMILY_IPV4;
use crate::netlink::wire::Messages;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use swarm_overlay::mesh::{INSIDE_TABLE, SET_CALLED, SET_RESPONDED};

/// Empty if the router has no table.
pub fn stalled_targets() -> Result<BTreeSet<Ipv4Addr>, KernelError> {
    let mut socket = NetlinkSocket::filter()?;
    let called = read_addresses(&mut socket, SET_CALLED)?;
    Ok(&called - &read_addresses(&mut socket, SET_RESPONDED)?)
}

fn read_addresses(socket: &mut NetlinkSocket, set: &str) -> Result<BTreeSet<Ipv4Addr>, KernelError> {
    let request =
        |messages: &mut Messages| filter::get_elements(messages, NFT_FAMILY_IPV4, INSIDE_TABLE, set);
    let answers = socket.dump_or_nothing(request, "read the router's recent targets")?;
    let keys = answers.iter().flat_map(|answer| filter::element_keys(&answer.body));
    Ok(keys.filter_map(|key| <[u8; 4]>::try_from(key).ok()).map(Ipv4Addr::from).collect())
}
