//! Step `name`: which address a sandbox's programs get for a name.

use super::step::{End, Step, StepName};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr};

/// A name that was asked for from inside a sandbox.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lookup<'a> {
    pub from: &'a End,
    pub name: &'a str,
    /// The networks of the sandbox.
    pub networks: &'a [String],
    /// One of them is not internal, so external names are looked up too.
    pub leads_outside: bool,
    /// The DNS server that was asked: the one that the sandbox's programs ask.
    pub server: IpAddr,
    /// True if `server` is not swarmd's DNS server, and swarmd's can resolve the name.
    pub is_known_here: bool,
    pub answer: NameAnswer,
}

/// The address of swarmd's DNS server in each sandbox.
pub const NAME_SERVER: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 11));

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NameAnswer {
    /// Never empty. `network`: the network that has the address; `None` if it is outside.
    Addresses {
        all: Vec<IpAddr>,
        network: Option<String>,
    },
    NoSuchName,
    /// The name exists, and has no address.
    NoAddress,
    /// The sandbox's DNS server answers, but the resolvers that it asks do not, or they report a failure.
    Failed,
    /// The sandbox's own DNS server does not answer.
    Silent,
}

impl Lookup<'_> {
    /// The address that is traced: an IPv4 address if there is one.
    pub fn address(&self) -> Option<IpAddr> {
        let NameAnswer::Addresses { all, .. } = &self.answer else { return None };
        all.iter().find(|ip| ip.is_ipv4()).or(all.first()).copied()
    }

    pub fn step(&self) -> Step {
        let (from, name, server) = (self.from, self.name, self.server);
        let failed = |result: &str, cause: String, fix: String| {
            Step::failed(StepName::Name, format!("{name}: {result}"), cause, fix)
        };
        match &self.answer {
            NameAnswer::Addresses { all, network } => {
                Step::passed(StepName::Name, self.found(all, network.as_deref()))
            }
            NameAnswer::NoSuchName if self.is_known_here => failed(
                &format!("no such name (from {server})"),
                format!(
                    "{} uses the DNS server {server}, which cannot resolve the names on its networks",
                    from.name
                ),
                self.use_swarmd_dns(),
            ),
            NameAnswer::NoSuchName => failed("no such name", self.unknown_name_cause(), self.list_names()),
            NameAnswer::NoAddress => failed(
                "no address",
                "the name exists, but has neither an IPv4 nor an IPv6 address".to_string(),
                "trace an address instead".to_string(),
            ),
            NameAnswer::Failed => failed(
                "no response from the resolvers",
                format!("{}, and the resolvers of {} are not responding", self.not_on_networks(), from.host),
                format!(
                    "{}; for an external name, {}",
                    self.list_names(),
                    from.on_host("check the DNS servers in /etc/resolv.conf")
                ),
            ),
            NameAnswer::Silent if server != NAME_SERVER => failed(
                "no response",
                format!(
                    "{} uses {server} instead of swarmd's DNS server, and it is not responding",
                    from.name
                ),
                self.use_swarmd_dns(),
            ),
            NameAnswer::Silent => failed(
                "no response",
                format!("the DNS server of {}, {server}, is not responding", from.name),
                from.inside("nft list ruleset (remove any rule that drops UDP port 53)"),
            ),
        }
    }

    fn use_swarmd_dns(&self) -> String {
        format!(
            "inside {}: make `nameserver {NAME_SERVER}` the first line of /etc/resolv.conf",
            self.from.name
        )
    }

    fn found(&self, all: &[IpAddr], network: Option<&str>) -> String {
        let address = self.address().map(|ip| ip.to_string()).unwrap_or_default();
        let more = match all.len() {
            0 | 1 => String::new(),
            several => format!(" (the first of {several})"),
        };
        if self.server != NAME_SERVER {
            return format!("{} is {address}{more}, according to {}", self.name, self.server);
        }
        match network {
            Some(network) => {
                format!("{} is {address}{more} on {network}, according to swarmd's DNS server", self.name)
            }
            None => {
                format!("{} is {address}{more}, according to the resolvers of {}", self.name, self.from.host)
            }
        }
    }

    fn not_on_networks(&self) -> String {
        let (from, networks) = (self.from, self.networks.join(", "));
        match self.networks {
            [] => format!("{} is not attached to any network", from.name),
            [_] => format!("nothing on {networks}, the network of {}, has this name", from.name),
            _ => format!("nothing on {networks}, the networks of {}, has this name", from.name),
        }
    }

    fn unknown_name_cause(&self) -> String {
        let (from, not_on_networks) = (self.from, self.not_on_networks());
        match self.leads_outside {
            true => format!("{not_on_networks}, and the resolvers of {} cannot resolve it", from.host),
            false => format!("{not_on_networks}, and external names are not looked up from there"),
        }
    }

    fn list_names(&self) -> String {
        match self.networks.first() {
            Some(network) => format!("swarmctl network inspect --verbose {network} (lists the names)"),
            None => format!("swarmctl network connect NETWORK {}", self.from.name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{cause, end, fix};
    use super::*;

    fn lookup<'a>(from: &'a End, networks: &'a [String], answer: NameAnswer) -> Lookup<'a> {
        let (server, is_known_here) = (NAME_SERVER, false);
        Lookup { from, name: "b", networks, leads_outside: true, server, is_known_here, answer }
    }

    #[test]
    fn ipv4_address_is_preferred() {
        let (from, networks) = (end("a", "h1"), ["my_net".to_string()]);
        let all = ["fd00::3", "10.0.1.3"].map(|ip| ip.parse().unwrap()).into();
        let lookup = lookup(&from, &networks, NameAnswer::Addresses { all, network: Some("my_net".into()) });
        assert_eq!(lookup.address(), Some(IpAddr::from([10, 0, 1, 3])));
        let step = lookup.step();
        assert_eq!(step.failure, None);
        assert!(step.result.contains("10.0.1.3") && step.result.contains("my_net"), "{step:?}");
    }

    #[test]
    fn unknown_name_says_where_it_was_looked_for() {
        let (from, networks) = (end("a", "h1"), ["my_net".to_string()]);
        let mut lookup = lookup(&from, &networks, NameAnswer::NoSuchName);
        let step = lookup.step();
        assert!(cause(&step).contains("my_net") && cause(&step).contains("resolvers of h1"), "{step:?}");
        assert!(fix(&step).contains("network inspect"), "{step:?}");
        lookup.leads_outside = false;
        assert!(cause(&lookup.step()).contains("not looked up"));
    }

    #[test]
    fn silent_resolvers_and_servers_have_their_own_causes() {
        let (from, networks) = (end("a", "h1"), ["my_net".to_string()]);
        assert!(fix(&lookup(&from, &networks, NameAnswer::Failed).step()).contains("/etc/resolv.conf"));
        assert!(cause(&lookup(&from, &networks, NameAnswer::Silent).step()).contains("127.0.0.11"));
        assert!(fix(&lookup(&from, &networks, NameAnswer::NoAddress).step()).contains("address"));
    }

    #[test]
    fn server_that_does_not_know_the_networks_is_named_even_if_it_is_silent() {
        let (from, networks) = (end("a", "h1"), ["my_net".to_string()]);
        let (server, is_known_here) = (IpAddr::from([192, 0, 2, 53]), true);
        for answer in [NameAnswer::NoSuchName, NameAnswer::Silent] {
            let step = Lookup { server, is_known_here, ..lookup(&from, &networks, answer) }.step();
            assert!(cause(&step).contains("192.0.2.53") && fix(&step).contains("127.0.0.11"), "{step:?}");
        }
    }
}
