//! Builds and reads netlink messages about the rules and routes that lead into the WireGuard device.

use super::messages::{attr_ip, family};
use super::policy_routing::LOOK_UP_TABLE;
use super::read::{self, ROUTE_HEADER};
use super::uapi::*;
use super::wire::{Messages, attr, u16_at, u32_at};
use ipnet::IpNet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use swarm_model::Protocol;
use swarm_overlay::esp::Mark;
use swarm_overlay::tunnels::{
    BYPASS_BIT, PROBE_TABLE, RouteAction, RuleMatch, TRAFFIC_TABLE, TunnelRoute, TunnelRule,
};

/// `RTPROT_KERNEL`. When systemd-networkd restarts, it deletes the foreign rules and routes of every other protocol.
const PROTOCOL: u8 = 2;
/// Before the rules of cloud images and VPN clients.
const TRAFFIC_PRIORITY: u32 = 90;
const PROBE_PRIORITY: u32 = 91;

/// For a route or a rule, whose table attributes have the same number.
pub fn is_of_tunnel_table(body: &[u8]) -> bool {
    matches!(number(body, RTA_TABLE), Some(TRAFFIC_TABLE | PROBE_TABLE))
}

fn number(body: &[u8], kind: u16) -> Option<u32> {
    u32_at(attr(body, ROUTE_HEADER, kind)?, 0)
}

pub fn add_rule(messages: &mut Messages, rule: &TunnelRule) {
    let family = if rule.is_ipv4 { AF_INET } else { AF_INET6 };
    messages.begin(NEW_RULE, CREATE | EXCLUSIVE, &[family, 0, 0, 0, 0, 0, 0, LOOK_UP_TABLE, 0, 0, 0, 0]);
    messages.attr_u8(FRA_PROTOCOL, PROTOCOL).attr_text(FRA_IIFNAME, "lo");
    let (range, protocol, port) = match rule.matches {
        RuleMatch::ToPort(protocol, port) => (FRA_DPORT_RANGE, protocol, port),
        RuleMatch::FromPort(protocol, port) => (FRA_SPORT_RANGE, protocol, port),
        RuleMatch::Probe => {
            messages.attr_u32(FRA_PRIORITY, PROBE_PRIORITY).attr_u32(FRA_TABLE, PROBE_TABLE);
            messages.attr_u32(FRA_FWMARK, Mark::TUNNEL_PROBE.0);
            return;
        }
    };
    messages.attr_u32(FRA_PRIORITY, TRAFFIC_PRIORITY).attr_u32(FRA_TABLE, TRAFFIC_TABLE);
    messages.attr_u32(FRA_FWMARK, 0).attr_u32(FRA_FWMASK, BYPASS_BIT);
    messages.attr_u8(FRA_IP_PROTO, protocol.number()).attr(range, &port.to_ne_bytes().repeat(2));
}

/// Reads a rule for one of our tables. `None` if swarmd makes no such rule.
pub fn read_rule(body: &[u8]) -> Option<TunnelRule> {
    let is_ipv4 = *body.first()? == AF_INET;
    if number(body, FRA_TABLE)? == PROBE_TABLE {
        return Some(TunnelRule { is_ipv4, matches: RuleMatch::Probe });
    }
    let given = attr(body, ROUTE_HEADER, FRA_IP_PROTO)?;
    let protocol =
        [Protocol::Tcp, Protocol::Udp].into_iter().find(|protocol| given == [protocol.number()])?;
    let port = |range| u16_at(attr(body, ROUTE_HEADER, range)?, 0);
    let matches = match port(FRA_DPORT_RANGE) {
        Some(port) => RuleMatch::ToPort(protocol, port),
        None => RuleMatch::FromPort(protocol, port(FRA_SPORT_RANGE)?),
    };
    Some(TunnelRule { is_ipv4, matches })
}

/// A route into the device is left out while there is none.
pub fn add_route(messages: &mut Messages, route: &TunnelRoute, device: Option<u32>) {
    let (kind, metric, exit) = match (route.action, device) {
        (RouteAction::Device { source }, Some(index)) => (ROUTE_UNICAST, 1, Some((index, source))),
        (RouteAction::Device { .. }, None) => return,
        (RouteAction::Blackhole, _) => (ROUTE_BLACKHOLE, 2, None),
    };
    let to = route.to.addr();
    let header = [family(to), route.to.prefix_len(), 0, 0, 0, PROTOCOL, SCOPE_UNIVERSE, kind, 0, 0, 0, 0];
    messages
        .begin(NEW_ROUTE, CREATE | REPLACE, &header)
        .attr_u32(RTA_TABLE, route.table)
        .attr_u32(RTA_PRIORITY, metric);
    attr_ip(messages, RTA_DST, to);
    if let Some((index, source)) = exit {
        messages.attr_u32(RTA_OIF, index);
        attr_ip(messages, RTA_PREFSRC, source);
    }
}

/// Reads a route of one of our tables. `None` if it leads elsewhere than into the device.
pub fn read_route(body: &[u8], device: Option<u32>) -> Option<TunnelRoute> {
    let address = |kind| attr(body, ROUTE_HEADER, kind).and_then(read::ip);
    let any = if *body.first()? == AF_INET {
        IpAddr::from(Ipv4Addr::UNSPECIFIED)
    } else {
        Ipv6Addr::UNSPECIFIED.into()
    };
    let action = match *body.get(7)? {
        ROUTE_BLACKHOLE => RouteAction::Blackhole,
        ROUTE_UNICAST if number(body, RTA_OIF)? == device? => {
            RouteAction::Device { source: address(RTA_PREFSRC)? }
        }
        _ => return None,
    };
    let to = IpNet::new(address(RTA_DST).unwrap_or(any), *body.get(1)?).ok()?;
    Some(TunnelRoute { table: number(body, RTA_TABLE)?, to, action })
}

/// Route dumps also list cached path MTUs (`RTM_F_CLONED`).
pub fn is_cached(route: &[u8]) -> bool {
    u32_at(route, 8).is_some_and(|flags| flags & 0x200 != 0)
}
