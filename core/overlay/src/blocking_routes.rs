//! Finds the routing rule or the route that makes a host refuse its own VXLAN packets to another host.
//!
//! The kernel only says that it refuses them. The caller leaves out rules with a selector that VXLAN packets
//! cannot match.

use alloc::format;
use alloc::string::String;
use core::net::IpAddr;
use core::ops::RangeInclusive;
use ipnet::IpNet;
use swarm_model::Protocol;

/// VXLAN packets from one host to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VxlanFlow {
    /// The data-path addresses.
    pub from: IpAddr,
    pub to: IpAddr,
    /// The destination port.
    pub port: u16,
}

/// The types of rules and routes that refuse packets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RefusalKind {
    Blackhole,
    Unreachable,
    Prohibit,
}

/// A rule of `ip rule` that refuses what it matches. A selector that is `None` matches everything.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefusingRule {
    pub priority: u32,
    pub kind: RefusalKind,
    pub from: Option<IpNet>,
    pub to: Option<IpNet>,
    /// The IP protocol.
    pub protocol: Option<u8>,
    /// Destination ports.
    pub ports: Option<RangeInclusive<u16>>,
}

/// A route that refuses packets to its addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefusingRoute {
    pub kind: RefusalKind,
    pub to: IpNet,
    pub table: u32,
}

/// The rule or route that refuses packets, and the command that deletes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    pub what: String,
    pub command: String,
}

const UDP: u8 = Protocol::Udp.number();
/// The table of routes that `ip route` uses if none is given.
const MAIN: u32 = 254;
/// The priority of the rule that looks into the main table.
const MAIN_PRIORITY: u32 = 32_766;

/// The rule or route that refuses the packets. `None` if none of these does.
pub fn refusal(rules: &[RefusingRule], routes: &[RefusingRoute], flow: &VxlanFlow) -> Option<Refusal> {
    let rule = rules.iter().filter(|rule| rule.matches(flow)).min_by_key(|rule| rule.priority);
    // The longest prefix wins. Among equal ones, a route of another table comes before one of the main table.
    let route = routes
        .iter()
        .filter(|route| route.to.contains(&flow.to))
        .max_by_key(|route| (route.to.prefix_len(), route.table != MAIN));
    let ip = if flow.to.is_ipv4() { "ip" } else { "ip -6" };
    // A rule that comes after the main table's rule matters only if no route matches.
    if let Some(rule) = rule
        && (rule.priority < MAIN_PRIORITY || route.is_none())
    {
        return Some(rule.refusal(ip));
    }
    route.map(|route| route.refusal(ip))
}

impl RefusalKind {
    /// The word that `ip` uses.
    fn as_str(self) -> &'static str {
        match self {
            Self::Blackhole => "blackhole",
            Self::Unreachable => "unreachable",
            Self::Prohibit => "prohibit",
        }
    }
}

impl RefusingRule {
    fn matches(&self, flow: &VxlanFlow) -> bool {
        let contains = |net: &Option<IpNet>, ip: &IpAddr| net.is_none_or(|net| net.contains(ip));
        contains(&self.from, &flow.from)
            && contains(&self.to, &flow.to)
            && self.protocol.is_none_or(|protocol| protocol == UDP)
            && self.ports.as_ref().is_none_or(|ports| ports.contains(&flow.port))
    }

    fn refusal(&self, ip: &str) -> Refusal {
        let mut text = format!("pref {}", self.priority);
        for (name, net) in [("from", self.from), ("to", self.to)] {
            text.extend(net.map(|net| format!(" {name} {net}")));
        }
        text.extend(self.protocol.map(|protocol| match protocol {
            UDP => String::from(" ipproto udp"),
            number => format!(" ipproto {number}"),
        }));
        text.extend(self.ports.as_ref().map(|ports| match (ports.start(), ports.end()) {
            (first, last) if first == last => format!(" dport {first}"),
            (first, last) => format!(" dport {first}-{last}"),
        }));
        let kind = self.kind.as_str();
        Refusal {
            what: format!("the routing rule `{text} {kind}`"),
            command: format!("{ip} rule del {text} {kind}"),
        }
    }
}

impl RefusingRoute {
    fn refusal(&self, ip: &str) -> Refusal {
        let table = if self.table == MAIN { String::new() } else { format!(" table {}", self.table) };
        let text = format!("{} {}{table}", self.kind.as_str(), self.to);
        Refusal { what: format!("the route `{text}`"), command: format!("{ip} route del {text}") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FLOW: VxlanFlow = VxlanFlow {
        from: IpAddr::V4(core::net::Ipv4Addr::new(10, 77, 0, 3)),
        to: IpAddr::V4(core::net::Ipv4Addr::new(10, 77, 0, 4)),
        port: 4789,
    };

    fn rule(priority: u32, port: u16) -> RefusingRule {
        let ports = Some(port..=port);
        let kind = RefusalKind::Prohibit;
        RefusingRule { priority, kind, from: None, to: None, protocol: Some(UDP), ports }
    }

    fn route(to: &str, table: u32) -> RefusingRoute {
        RefusingRoute { kind: RefusalKind::Blackhole, to: to.parse().unwrap(), table }
    }

    fn command(rules: &[RefusingRule], routes: &[RefusingRoute]) -> Option<String> {
        refusal(rules, routes, &FLOW).map(|refusal| refusal.command)
    }

    #[test]
    fn matching_rule_is_named_with_the_command_that_deletes_it() {
        let rules = [rule(50, 53), rule(100, 4789)];
        let found = refusal(&rules, &[], &FLOW).unwrap();
        assert_eq!(found.what, "the routing rule `pref 100 ipproto udp dport 4789 prohibit`");
        assert_eq!(found.command, "ip rule del pref 100 ipproto udp dport 4789 prohibit");
        assert_eq!(command(&rules[..1], &[]), None, "another port");
        let narrow = RefusingRule {
            from: Some("10.77.0.3/32".parse().unwrap()),
            to: Some("10.77.0.0/24".parse().unwrap()),
            protocol: None,
            ports: None,
            ..rule(7, 0)
        };
        let expected = "ip rule del pref 7 from 10.77.0.3/32 to 10.77.0.0/24 prohibit";
        assert_eq!(command(&[narrow], &[]).as_deref(), Some(expected));
    }

    #[test]
    fn most_specific_route_is_named() {
        let routes = [route("10.77.0.0/24", 254), route("10.77.0.4/32", 254), route("10.77.0.5/32", 254)];
        assert_eq!(command(&[], &routes).as_deref(), Some("ip route del blackhole 10.77.0.4/32"));
        let elsewhere = [route("10.77.0.4/32", 100)];
        assert_eq!(
            command(&[], &elsewhere).as_deref(),
            Some("ip route del blackhole 10.77.0.4/32 table 100")
        );
    }

    #[test]
    fn rule_before_the_main_table_comes_before_its_routes() {
        let routes = [route("10.77.0.4/32", 254)];
        assert!(command(&[rule(100, 4789)], &routes).unwrap().contains("rule del"));
        assert!(command(&[rule(40_000, 4789)], &routes).unwrap().contains("route del"));
    }
}
