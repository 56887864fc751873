//! Builds and reads netlink messages about our IPv4 routing rules and the routes of their tables.

use super::read::{self, ROUTE_HEADER};
use super::uapi::*;
use super::wire::{self, Messages, attr, u32_at};
use ipnet::Ipv4Net;
use std::net::{IpAddr, Ipv4Addr};
use swarm_overlay::ROUTE_PROTOCOL;
use swarm_overlay::mesh::{RoutingRule, Selector, TableRoute};

/// `FR_ACT_TO_TBL`
pub const LOOK_UP_TABLE: u8 = 1;
/// `RTNH_F_ONLINK`: the gateway is on the link, whatever the other routes say.
const ON_LINK: u32 = 4;
/// `RTN_THROW`: the lookup continues with the next rule.
const THROW: u8 = 9;

/// `kind` is `NEW_RULE` or `DEL_RULE`.
pub fn rule(messages: &mut Messages, kind: u16, rule: &RoutingRule) {
    let flags = if kind == NEW_RULE { CREATE | EXCLUSIVE } else { 0 };
    let source_length = if matches!(rule.selector, Selector::Source(_)) { 32 } else { 0 };
    messages.begin(kind, flags, &[AF_INET, 0, source_length, 0, 0, 0, 0, LOOK_UP_TABLE, 0, 0, 0, 0]);
    messages.attr_u32(FRA_PRIORITY, rule.selector.priority()).attr_u32(FRA_TABLE, rule.table);
    messages.attr_u8(FRA_PROTOCOL, ROUTE_PROTOCOL);
    match &rule.selector {
        Selector::Mark(mark) => messages.attr_u32(FRA_FWMARK, *mark),
        Selector::Source(ip) => messages.attr(FRA_SRC, &ip.octets()),
        Selector::InputInterface(name) => messages.attr_text(FRA_IIFNAME, name),
        Selector::Unrouted => messages,
    };
}

/// `None` if the rule is not ours.
pub fn read_rule(body: &[u8]) -> Option<RoutingRule> {
    let value = |kind| attr(body, ROUTE_HEADER, kind);
    if value(FRA_PROTOCOL)? != [ROUTE_PROTOCOL] {
        return None;
    }
    let selector = match (value(FRA_FWMARK), value(FRA_SRC), value(FRA_IIFNAME)) {
        (Some(mark), ..) => Selector::Mark(u32_at(mark, 0)?),
        (_, Some(ip), _) => Selector::Source(ipv4(read::ip(ip)?)?),
        (.., Some(name)) => Selector::InputInterface(wire::text(name).into()),
        (None, None, None) => Selector::Unrouted,
    };
    Some(RoutingRule { selector, table: u32_at(value(FRA_TABLE)?, 0)? })
}

/// `kind` is `NEW_ROUTE` or `DEL_ROUTE`.
pub fn route(messages: &mut Messages, kind: u16, interface: u32, route: &TableRoute) {
    let flags = if kind == NEW_ROUTE { CREATE | REPLACE } else { 0 };
    let (route_type, hop_flags) = if route.via.is_some() { (ROUTE_UNICAST, ON_LINK) } else { (THROW, 0) };
    let header = [AF_INET, route.to.prefix_len(), 0, 0, 0, ROUTE_PROTOCOL, SCOPE_UNIVERSE, route_type];
    messages.begin(kind, flags, &[&header[..], &hop_flags.to_ne_bytes()].concat());
    messages.attr(RTA_DST, &route.to.network().octets()).attr_u32(RTA_TABLE, route.table);
    if let Some(via) = route.via {
        messages.attr_u32(RTA_OIF, interface).attr(RTA_GATEWAY, &via.octets());
    }
}

/// Returns the route and its interface, which is 0 without a gateway. `None` if it is not ours, or in the main table.
pub fn read_route(body: &[u8]) -> Option<(u32, TableRoute)> {
    if *body.get(5)? != ROUTE_PROTOCOL || is_in_main_table(body) {
        return None;
    }
    let value = |kind| attr(body, ROUTE_HEADER, kind);
    let address = |kind| value(kind).and_then(read::ip).and_then(ipv4);
    let to = Ipv4Net::new(address(RTA_DST).unwrap_or(Ipv4Addr::UNSPECIFIED), *body.get(1)?).ok()?;
    let interface = value(RTA_OIF).and_then(|index| u32_at(index, 0)).unwrap_or(0);
    Some((interface, TableRoute { table: u32_at(value(RTA_TABLE)?, 0)?, to, via: address(RTA_GATEWAY) }))
}

pub fn is_in_main_table(route: &[u8]) -> bool {
    route.get(4) == Some(&TABLE_MAIN)
}

pub fn ipv4(ip: IpAddr) -> Option<Ipv4Addr> {
    if let IpAddr::V4(v4) = ip { Some(v4) } else { None }
}
