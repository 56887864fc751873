//! Asks the kernel for the links, addresses and routes of a socket's namespace.

use super::read::Link;
use super::socket::{Answer, NetlinkSocket};
use super::uapi::*;
use super::wire::Messages;
use super::{messages, read};
use crate::KernelError;
use ipnet::IpNet;
use std::collections::{BTreeMap, BTreeSet};

/// Index of an interface by its name; `None` when there is none.
pub fn index_of(route: &mut NetlinkSocket, name: &str) -> Result<Option<u32>, KernelError> {
    Ok(link_of(route, name)?.map(|link| link.index))
}

/// An interface by its name; `None` when there is none.
pub fn link_of(route: &mut NetlinkSocket, name: &str) -> Result<Option<read::Link>, KernelError> {
    let mut request = Messages::default();
    messages::get_link(&mut request, name);
    ask_for_link(route, request)
}

/// An interface by its index; `None` when there is none.
pub fn link_at(route: &mut NetlinkSocket, index: u32) -> Result<Option<read::Link>, KernelError> {
    let mut request = Messages::default();
    messages::get_link_at(&mut request, index);
    ask_for_link(route, request)
}

fn ask_for_link(route: &mut NetlinkSocket, request: Messages) -> Result<Option<read::Link>, KernelError> {
    let answer = route.get(request, "look up an interface")?;
    Ok(answer.and_then(|a| read::link(&a.body)))
}

/// All links of the socket's namespace.
pub fn links(route: &mut NetlinkSocket) -> Result<Vec<Link>, KernelError> {
    let request = |m: &mut Messages| {
        // The kernel would add up the counters of each link over all CPUs.
        m.begin(GET_LINK, 0, &messages::link_header(0, 0, 0)).attr_u32(IFLA_EXT_MASK, WITHOUT_COUNTERS);
    };
    Ok(route.dump(request, "read the interfaces")?.iter().filter_map(|a| read::link(&a.body)).collect())
}

/// All addresses of the socket's namespace, by interface.
pub fn addresses(route: &mut NetlinkSocket) -> Result<BTreeMap<u32, BTreeSet<IpNet>>, KernelError> {
    let mut found: BTreeMap<u32, BTreeSet<IpNet>> = BTreeMap::new();
    for (index, address) in dump_addresses(route)?.iter().filter_map(|a| read::address(&a.body)) {
        found.entry(index).or_default().insert(address);
    }
    Ok(found)
}

/// Every address, as answers.
pub fn dump_addresses(route: &mut NetlinkSocket) -> Result<Vec<Answer>, KernelError> {
    let request = |m: &mut Messages| {
        m.begin(GET_ADDR, 0, &[AF_UNSPEC, 0, 0, 0, 0, 0, 0, 0]);
    };
    route.dump(request, "read the addresses")
}

/// Every route of every table, as answers.
pub fn dump_routes(route: &mut NetlinkSocket) -> Result<Vec<Answer>, KernelError> {
    let request = |m: &mut Messages| {
        m.begin(GET_ROUTE, 0, &[0; 12]);
    };
    route.dump(request, "read the routes")
}

/// Dumps the rules, routes or neighbors of one address family. All three requests have a header of 12 bytes that
/// begins with the family.
pub fn dump_family(
    route: &mut NetlinkSocket,
    kind: u16,
    family: u8,
    act: &str,
) -> Result<Vec<Answer>, KernelError> {
    let request = |messages: &mut Messages| {
        messages.begin(kind, 0, &[family, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
    };
    route.dump(request, act)
}
