//! Reads conntrack entries and deletes outdated ones, in the calling thread's namespace. `core/overlay/src/table/flow.rs`
//! says why.

use crate::KernelError;
use crate::netlink::routes;
use crate::netlink::socket::{Answer, NetlinkSocket};
use crate::netlink::uapi::NESTED;
use crate::netlink::wire::{self, Messages};
use ipnet::{IpNet, Ipv4Net};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use swarm_model::Protocol;
use swarm_overlay::engine_dns::bypasses_server;
use swarm_overlay::mesh::{Flow, Table};

/// `NFNL_SUBSYS_CTNETLINK` with `IPCTNL_MSG_CT_GET` and `IPCTNL_MSG_CT_DELETE`.
const GET: u16 = 0x101;
const DELETE: u16 = 0x102;
/// `nfgenmsg` for IPv4.
const IPV4: [u8; 4] = [2, 0, 0, 0];
/// The size of `nfgenmsg`, which precedes the attributes.
const NFGENMSG_BYTES: usize = 4;
/// `CTA_STATUS`, `CTA_STATUS_MASK`, and in them `IPS_SEEN_REPLY`.
const STATUS: u16 = 3;
const STATUS_MASK: u16 = 26;
const SEEN_REPLY: u32 = 1 << 1;
/// `CTA_TUPLE_ORIG`, `CTA_TUPLE_REPLY`; in them `CTA_TUPLE_IP`, `CTA_TUPLE_PROTO`; in those source, destination and protocol.
const ORIGINAL: u16 = 1;
const REPLY: u16 = 2;
const TUPLE_IP: u16 = 1;
const TUPLE_PROTO: u16 = 2;
const IP_SOURCE: u16 = 1;
const IP_DESTINATION: u16 = 2;
const PROTO_NUMBER: u16 = 1;
const PROTO_SOURCE: u16 = 2;
const PROTO_DESTINATION: u16 = 3;
const TCP: u8 = Protocol::Tcp.number();
const UDP: u8 = Protocol::Udp.number();

/// The entries to read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Selection {
    All,
    /// Only the entries without an answer, which are few. Kernels before 5.18 send all.
    Unanswered,
}

/// A setting `net.netfilter.nf_conntrack_…` of the namespace. `None` if it tracks no connections.
pub fn conntrack_setting(name: &str) -> Option<u32> {
    let text = std::fs::read_to_string(format!("/proc/sys/net/netfilter/nf_conntrack_{name}"));
    text.ok()?.trim().parse().ok()
}

/// Deletes the entries of flows that the rules of published ports or virtual IPs now send to another target. Call it after the rules
/// have changed from `previous` to `current`.
///
/// Keeps and returns the outdated TCP connections that have no reply yet: the reply may be on the way, and deleting the entry would break
/// the connection. Pass them to [`delete_unanswered`] a moment later.
pub fn delete_outdated_flows(
    current: Option<&Table>,
    previous: Option<&Table>,
) -> Result<BTreeSet<Flow>, KernelError> {
    let mut unanswered = BTreeSet::new();
    let redirects = || [current, previous].into_iter().flatten().flat_map(|table| &table.redirects);
    if redirects().next().is_none() {
        return Ok(unanswered);
    }
    let has_datagrams = redirects().any(|redirect| redirect.to.protocol() != Some(Protocol::Tcp));
    let selection = if has_datagrams { Selection::All } else { Selection::Unanswered };
    let own = own_addresses()?;
    let is_local = |ip: Ipv4Addr| own.iter().any(|net| net.contains(&IpAddr::V4(ip)));
    delete_flows(selection, |flow| {
        if !flow.is_outdated(current, previous, &is_local) {
            return false;
        }
        if flow.protocol == Protocol::Tcp && !flow.is_answered {
            unanswered.insert(*flow);
            return false;
        }
        true
    })?;
    Ok(unanswered)
}

/// Deletes the entries of those connections that still have no answer. The caller's next attempt then gets a target by the current rules.
pub fn delete_unanswered(connections: &BTreeSet<Flow>) -> Result<(), KernelError> {
    delete_flows(Selection::Unanswered, |flow| connections.contains(flow))
}

/// Deletes the entries of flows that began while the gateway's rules were missing, so that their packets are masqueraded from now on. New
/// flows are masqueraded in any case, so an error is only logged.
pub fn delete_untranslated_flows(gateway: Ipv4Net) {
    if let Err(error) = delete_flows(Selection::All, |flow| flow.is_untranslated(gateway)) {
        tracing::warn!(%error, "flows that began while rules were missing may continue without masquerading");
    }
}

/// Deletes the entries of UDP flows that leave from these ports, so that each continues from another port,
/// and packets to these ports reach the program that uses them now.
pub fn delete_flows_from(gateway: Ipv4Net, ports: &BTreeSet<u16>) -> Result<(), KernelError> {
    if ports.is_empty() {
        Ok(())
    } else {
        delete_flows(Selection::All, |flow| flow.leaves_from(gateway, ports))
    }
}

/// Deletes the entries of DNS queries that do not go to `target`, where the NAT rules for its address send new ones.
pub fn delete_bypassing_queries(target: SocketAddrV4) -> Result<(), KernelError> {
    delete_flows(Selection::All, |flow| bypasses_server(flow, target))
}

/// The open TCP connections that were redirected to one of these targets.
pub fn connections_to(targets: &BTreeSet<Ipv4Addr>) -> Result<Vec<Flow>, KernelError> {
    let entries = read_entries(Selection::All)?;
    let flows = entries.iter().filter_map(|entry| parse_flow(&entry.body));
    Ok(flows.filter(|flow| flow.is_connection_to(targets)).collect())
}

fn read_entries(selection: Selection) -> Result<Vec<Answer>, KernelError> {
    // The kernel walks through the entries of all namespaces, which takes 20 ms and more, even if this one has none.
    if conntrack_setting("count") == Some(0) {
        return Ok(Vec::new());
    }
    let request = |messages: &mut Messages| {
        messages.begin(GET, 0, &IPV4);
        if selection == Selection::Unanswered {
            messages.attr(STATUS, &[0; 4]).attr(STATUS_MASK, &SEEN_REPLY.to_be_bytes());
        }
    };
    NetlinkSocket::filter()?.dump(request, "read the connection tracking table")
}

fn delete_flows(
    selection: Selection,
    mut should_delete: impl FnMut(&Flow) -> bool,
) -> Result<(), KernelError> {
    let entries = read_entries(selection)?;
    let mut batch = Messages::default();
    for entry in &entries {
        let Some(flow) = parse_flow(&entry.body) else { continue };
        if should_delete(&flow)
            && let Some(original) = wire::attr(&entry.body, NFGENMSG_BYTES, ORIGINAL)
        {
            batch.begin(DELETE, 0, &IPV4).attr(ORIGINAL | NESTED, original);
        }
    }
    // The kernel reports an error for an entry that has expired in the meantime. That error is ignored.
    if batch.is_empty() { Ok(()) } else { NetlinkSocket::filter()?.run(batch).map(drop) }
}

/// The addresses and subnets that this namespace delivers locally.
fn own_addresses() -> Result<Vec<IpNet>, KernelError> {
    let routes = routes::read_all(&mut NetlinkSocket::route()?)?;
    Ok(routes.into_iter().filter(|route| route.is_local).map(|route| route.to).collect())
}

/// `None` unless the entry is about TCP or UDP.
fn parse_flow(body: &[u8]) -> Option<Flow> {
    let (protocol, from, to) = parse_tuple(wire::attr(body, NFGENMSG_BYTES, ORIGINAL)?)?;
    let (_, answered_by, answered_to) = parse_tuple(wire::attr(body, NFGENMSG_BYTES, REPLY)?)?;
    let status = u32::from_be_bytes(wire::attr(body, NFGENMSG_BYTES, STATUS)?.try_into().ok()?);
    Some(Flow { protocol, from, to, answered_by, answered_to, is_answered: status & SEEN_REPLY != 0 })
}

/// Protocol, source and destination.
fn parse_tuple(tuple: &[u8]) -> Option<(Protocol, SocketAddrV4, SocketAddrV4)> {
    let (ip, ports) = (wire::attr(tuple, 0, TUPLE_IP)?, wire::attr(tuple, 0, TUPLE_PROTO)?);
    let protocol = match wire::attr(ports, 0, PROTO_NUMBER)? {
        [TCP] => Protocol::Tcp,
        [UDP] => Protocol::Udp,
        _ => return None,
    };
    let end = |address, port| {
        let address: [u8; 4] = wire::attr(ip, 0, address)?.try_into().ok()?;
        let port: [u8; 2] = wire::attr(ports, 0, port)?.try_into().ok()?;
        Some(SocketAddrV4::new(Ipv4Addr::from(address), u16::from_be_bytes(port)))
    };
    Some((protocol, end(IP_SOURCE, PROTO_SOURCE)?, end(IP_DESTINATION, PROTO_DESTINATION)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tuple(messages: &mut Messages, kind: u16, protocol: u8, ends: [SocketAddrV4; 2]) {
        let tuple = messages.open(kind);
        let ip = messages.open(TUPLE_IP);
        messages.attr(IP_SOURCE, &ends[0].ip().octets()).attr(IP_DESTINATION, &ends[1].ip().octets());
        messages.close(ip);
        let proto = messages.open(TUPLE_PROTO);
        messages.attr_u8(PROTO_NUMBER, protocol);
        messages.attr(PROTO_SOURCE, &ends[0].port().to_be_bytes());
        messages.attr(PROTO_DESTINATION, &ends[1].port().to_be_bytes());
        messages.close(proto);
        messages.close(tuple);
    }

    #[test]
    fn flows_are_parsed_with_their_target() {
        let [caller, published, target]: [SocketAddrV4; 3] =
            ["192.0.2.9:40000", "192.0.2.1:53", "172.18.0.5:5353"].map(|text| text.parse().unwrap());
        let entry = |protocol: u8, status: u32| {
            let mut messages = Messages::default();
            messages.begin(GET, 0, &IPV4);
            tuple(&mut messages, ORIGINAL, protocol, [caller, published]);
            tuple(&mut messages, REPLY, protocol, [target, caller]);
            messages.attr(STATUS, &status.to_be_bytes());
            let pieces = messages.pieces(1, usize::MAX, 0, 0);
            let body = wire::split(&pieces[0].bytes).next().expect("one message").body.to_vec();
            parse_flow(&body)
        };
        let expected = |protocol, is_answered| {
            Some(Flow {
                protocol,
                from: caller,
                to: published,
                answered_by: target,
                answered_to: caller,
                is_answered,
            })
        };
        // Both statuses say confirmed and redirected. 0x1aa also has `SEEN_REPLY`.
        assert_eq!(entry(UDP, 0x1a8), expected(Protocol::Udp, false));
        assert_eq!(entry(TCP, 0x1aa), expected(Protocol::Tcp, true));
        assert_eq!(entry(1, 0x1aa), None, "entries of pings are ignored");
    }

    proptest::proptest! {
        #[test]
        fn any_bytes_are_read_without_panic(body: Vec<u8>) {
            let _ = parse_flow(&body);
        }
    }
}
