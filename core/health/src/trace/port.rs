//! Step `port`: open, refused or filtered, and why.

use super::listeners::Listening;
use super::path::dropped_inside;
use super::step::{End, Rule, Step, StepName};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::IpAddr;
use swarm_model::HostPort;

/// The answer to a connection or a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reply {
    /// The connection was accepted, or a datagram came back.
    Open,
    /// A reset, or ICMP port unreachable.
    Refused,
    Silent,
    /// A router or the kernel reports that the address cannot be reached.
    Unreachable,
}

impl Reply {
    /// True if the destination answered, even if it refused.
    pub fn is_answer(self) -> bool {
        matches!(self, Self::Open | Self::Refused)
    }
}

/// A port of a sandbox, as it answered, and as its host sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PortTest<'a> {
    pub to: &'a End,
    pub ip: IpAddr,
    pub port: HostPort,
    pub reply: Reply,
    /// `None` if the host could not be asked.
    pub listening: Option<Listening>,
    /// The rule that dropped the request inside the sandbox.
    pub rule: Option<&'a Rule>,
}

impl PortTest<'_> {
    pub fn step(&self) -> Step {
        let (to, port) = (self.to, self.port);
        let listens = matches!(self.listening, Some(Listening::Here));
        match (self.reply, port.protocol) {
            (Reply::Open, _) => Step::passed(StepName::Port, format!("{port} is open")),
            // A UDP server need not reply to a datagram that it does not understand.
            (Reply::Silent, swarm_model::Protocol::Udp) if listens && self.rule.is_none() => {
                let result =
                    format!("{port} is open: a program is listening, but did not reply to the probe");
                Step::passed(StepName::Port, result)
            }
            (Reply::Refused | Reply::Unreachable, _) => self.refused(),
            (Reply::Silent, _) => {
                let result =
                    format!("{port} is filtered: {} receives the request but does not reply", to.name);
                dropped_inside(StepName::Port, result, to, self.rule)
            }
        }
    }

    fn refused(&self) -> Step {
        let (to, port, ip) = (self.to, self.port, self.ip);
        let failed = |cause, fix| Step::failed(StepName::Port, format!("{port} is refused"), cause, fix);
        match &self.listening {
            Some(Listening::Nowhere) => failed(
                format!("no program in {} listens on port {port}", to.name),
                to.inside("ss -lntup (lists the listening ports; start the program, or use another port)"),
            ),
            Some(Listening::Elsewhere(addresses))
                if ip.is_ipv4() && addresses.iter().all(|at| at.is_ipv6() && at.is_unspecified()) =>
            {
                failed(
                    format!("the program in {} listens on IPv6 only (at ::), not on {ip}", to.name),
                    format!(
                        "configure the program in {} to listen on 0.0.0.0 too, or disable IPV6_V6ONLY on its socket",
                        to.name
                    ),
                )
            }
            Some(Listening::Elsewhere(addresses)) => {
                let at = list(addresses);
                let cause = match addresses.iter().all(IpAddr::is_loopback) {
                    true => format!(
                        "the program in {0} listens on {at} only, which cannot be reached from outside {0}",
                        to.name
                    ),
                    false => format!("the program in {} listens on {at} only, not on {ip}", to.name),
                };
                let any = if ip.is_ipv4() { "0.0.0.0" } else { "::" };
                failed(
                    cause,
                    format!("configure the program in {} to listen on {any} instead of {at}", to.name),
                )
            }
            Some(Listening::Here) => {
                let result = format!("{port} is refused, although a program is listening");
                dropped_inside(StepName::Port, result, to, self.rule)
            }
            None => failed(
                format!(
                    "no program in {} listens on port {port}, or a firewall rejects the connection",
                    to.name
                ),
                format!("start the program in {}, or use another port", to.name),
            ),
        }
    }
}

fn list(addresses: &[IpAddr]) -> String {
    addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(" and ")
}

#[cfg(test)]
mod tests {
    use super::super::tests::{cause, end, fix};
    use super::*;
    use swarm_model::Protocol;

    fn test(reply: Reply, listening: Option<Listening>, protocol: Protocol) -> Step {
        let (to, ip) = (end("b", "h2"), IpAddr::from([10, 0, 1, 3]));
        PortTest { to: &to, ip, port: HostPort { protocol, port: 80 }, reply, listening, rule: None }.step()
    }

    #[test]
    fn open_port_passes() {
        let step = test(Reply::Open, None, Protocol::Tcp);
        assert_eq!((step.failure, step.result.as_str()), (None, "80/tcp is open"));
        assert_eq!(test(Reply::Silent, Some(Listening::Here), Protocol::Udp).failure, None);
    }

    #[test]
    fn refused_port_says_who_listens_where() {
        let closed = test(Reply::Refused, Some(Listening::Nowhere), Protocol::Tcp);
        assert!(cause(&closed).contains("no program in b listens on port 80/tcp"), "{closed:?}");
        let loopback = Listening::Elsewhere([IpAddr::from([127, 0, 0, 1])].into());
        let inner = test(Reply::Refused, Some(loopback), Protocol::Tcp);
        assert!(cause(&inner).contains("127.0.0.1 only") && fix(&inner).contains("0.0.0.0"), "{inner:?}");
        let other = Listening::Elsewhere([IpAddr::from([10, 0, 2, 3])].into());
        assert!(cause(&test(Reply::Refused, Some(other), Protocol::Tcp)).contains("not on 10.0.1.3"));
        let six = Listening::Elsewhere([IpAddr::from([0; 16])].into());
        let six = test(Reply::Refused, Some(six), Protocol::Tcp);
        assert!(cause(&six).contains("IPv6 only") && fix(&six).contains("0.0.0.0 too"), "{six:?}");
        let rejected = test(Reply::Refused, Some(Listening::Here), Protocol::Tcp);
        assert!(cause(&rejected).contains("firewall rule inside b"), "{rejected:?}");
        assert!(cause(&test(Reply::Refused, None, Protocol::Tcp)).contains("or a firewall"));
    }

    #[test]
    fn silent_port_is_filtered() {
        for (listening, protocol) in [(Listening::Here, Protocol::Tcp), (Listening::Nowhere, Protocol::Udp)] {
            let step = test(Reply::Silent, Some(listening), protocol);
            assert!(
                step.result.contains("filtered") && fix(&step).contains("nft -a list ruleset"),
                "{step:?}"
            );
        }
    }
}
