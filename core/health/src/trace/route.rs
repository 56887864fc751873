//! Step `route`: by which interface a sandbox's packets leave it.

use super::step::{End, Step, StepName};
use alloc::format;
use alloc::string::{String, ToString};
use core::net::IpAddr;

/// The kernel's route from inside a sandbox to an address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RouteLookup<'a> {
    pub from: &'a End,
    pub to: IpAddr,
    /// The sandbox's interface on the network that has the address; `None` if the address is outside.
    pub expected: Option<&'a str>,
    /// One of the sandbox's networks is not internal.
    pub leads_outside: bool,
    pub answer: RouteAnswer,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RouteAnswer {
    Leads(Way),
    /// No route matches.
    Missing,
    /// The route is of the type unreachable, prohibit or blackhole.
    Forbidden,
}

/// The route that the kernel would choose for a packet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Way {
    pub interface: String,
    /// The address that the packet would come from.
    pub source: Option<IpAddr>,
    pub via: Option<IpAddr>,
}

impl RouteLookup<'_> {
    pub fn step(&self) -> Step {
        let (from, to) = (self.from, self.to);
        let family = if to.is_ipv4() { "ip" } else { "ip -6" };
        let failed =
            |result: String, cause: String, fix: String| Step::failed(StepName::Route, result, cause, fix);
        match (&self.answer, self.expected) {
            (RouteAnswer::Leads(way), Some(expected))
                if way.interface != expected && way.interface != "lo" =>
            {
                failed(
                    format!("{}, not {expected}", way.interface),
                    format!("another route inside {} takes precedence over the network's route", from.name),
                    from.inside(&format!(
                        "{family} route get {to} (shows it; delete it with `{family} route delete`)"
                    )),
                )
            }
            (RouteAnswer::Leads(way), _) => Step::passed(StepName::Route, way.describe()),
            (RouteAnswer::Forbidden, _) => failed(
                format!("{to} is blocked by a route inside {}", from.name),
                format!("a route of type unreachable, prohibit or blackhole matches {to}"),
                // The route may be of any of these types, and for more addresses than this one.
                from.inside(&format!(
                    "{family} route list match {to} (shows it; delete it with `{family} route delete`)"
                )),
            ),
            (RouteAnswer::Missing, Some(expected)) => failed(
                format!("no route to {to}"),
                format!("the route of {expected} to its network is missing inside {}", from.name),
                from.on_host("swarmctl info (shows why it is not restored)"),
            ),
            (RouteAnswer::Missing, None) if !self.leads_outside => failed(
                format!("no route to {to}"),
                format!(
                    "{to} is not on any network of {}, and all of them are internal, so there is no external route",
                    from.name
                ),
                format!(
                    "swarmctl network connect NETWORK {} (with the network of {to}, or one that is not internal)",
                    from.name
                ),
            ),
            (RouteAnswer::Missing, None) if to.is_ipv4() => failed(
                format!("no route to {to}"),
                format!("{} has no default route", from.name),
                from.on_host("swarmctl info (shows why external access is missing)"),
            ),
            (RouteAnswer::Missing, None) => failed(
                format!("no route to {to}"),
                "sandboxes reach external networks over IPv4 only".to_string(),
                "use an IPv4 address".to_string(),
            ),
        }
    }
}

impl Way {
    fn describe(&self) -> String {
        let source = self.source.map(|ip| format!(", from {ip}")).unwrap_or_default();
        let via = self.via.map(|ip| format!(", via {ip}")).unwrap_or_default();
        format!("{}{source}{via}", self.interface)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{cause, end, fix};
    use super::*;

    const TO: IpAddr = IpAddr::V4(core::net::Ipv4Addr::new(10, 0, 1, 3));

    fn lookup<'a>(from: &'a End, expected: Option<&'a str>, answer: RouteAnswer) -> Step {
        RouteLookup { from, to: TO, expected, leads_outside: true, answer }.step()
    }

    fn by(interface: &str) -> RouteAnswer {
        RouteAnswer::Leads(Way {
            interface: interface.into(),
            source: Some(IpAddr::from([10, 0, 1, 2])),
            via: None,
        })
    }

    #[test]
    fn interface_and_source_are_shown() {
        let from = end("a", "h1");
        let step = lookup(&from, Some("eth0"), by("eth0"));
        assert_eq!((step.failure, step.result.as_str()), (None, "eth0, from 10.0.1.2"));
        assert_eq!(lookup(&from, Some("eth0"), by("lo")).failure, None, "its own address");
    }

    #[test]
    fn route_to_another_interface_fails() {
        let from = end("a", "h1");
        let step = lookup(&from, Some("eth0"), by("tun0"));
        assert!(cause(&step).contains("precedence") && fix(&step).contains("ip route delete"), "{step:?}");
        let step = lookup(&from, Some("eth0"), RouteAnswer::Forbidden);
        assert!(fix(&step).contains("ip route list match 10.0.1.3"), "{step:?}");
    }

    #[test]
    fn missing_route_says_what_is_missing() {
        let from = end("a", "h1");
        assert!(cause(&lookup(&from, Some("eth0"), RouteAnswer::Missing)).contains("eth0"));
        assert!(cause(&lookup(&from, None, RouteAnswer::Missing)).contains("default route"));
        let inner = RouteLookup {
            from: &from,
            to: TO,
            expected: None,
            leads_outside: false,
            answer: RouteAnswer::Missing,
        };
        assert!(cause(&inner.step()).contains("internal") && fix(&inner.step()).contains("network connect"));
        let six = RouteLookup { to: "2001:db8::1".parse().unwrap(), leads_outside: true, ..inner };
        assert!(cause(&six.step()).contains("IPv4 only"));
    }
}
