//! The steps from a sandbox to an address that no endpoint has: through the host, to external networks or to the host itself.

use super::path::{CapturePoint, HostView, dropped_inside};
use super::port::Reply;
use super::step::{End, Step, StepName};
use crate::Finding;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;
use swarm_model::HostPort;

/// The path to an external address, and what was seen there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutsidePath<'a> {
    pub from: &'a End,
    pub target: IpAddr,
    /// The sandbox has a port on the gateway bridge. Containers do not: their engine provides egress.
    pub has_gateway: bool,
    /// The address belongs to the sandbox's own host.
    pub is_host: bool,
    pub sender: HostView,
    /// The interface and the address by which the packets left the host.
    pub left_by: Option<(String, IpAddr)>,
    /// The findings that keep these packets or their answers from being forwarded, as far as the host knows.
    pub blocked: &'a [Finding],
    /// The packets belong to a connection or datagram to a port; the step `port` tells what became of it.
    pub has_port: bool,
    /// Whether the host itself gets an answer from that address. `None` if it was not tried.
    pub is_host_answered: Option<bool>,
}

impl OutsidePath<'_> {
    /// All steps if there was an answer, otherwise those up to the first one that failed.
    pub fn steps(&self, is_answered: bool) -> Vec<Step> {
        let (from, target) = (self.from, self.target);
        // The host has forwarded the packets, or is their destination itself.
        let has_passed_host = is_answered || self.left_by.is_some() || self.is_host;
        // Without a port on the gateway bridge there is no capture point, so assume that the packets left the sandbox.
        let has_left_sandbox =
            has_passed_host || self.sender.requests.contains(&CapturePoint::Port) || !self.has_gateway;
        if !has_left_sandbox {
            let result = format!("no packet leaves {}", from.name);
            return Vec::from([dropped_inside(StepName::Sent, result, from, self.sender.rule.as_ref())]);
        }
        let mut steps = Vec::new();
        if self.has_gateway {
            steps.push(Step::passed(
                StepName::SourceCheck,
                format!("{} accepts packets from {}", from.host, from.name),
            ));
        }
        if !has_passed_host {
            // The host sends nothing to a neighbor that answers no ARP or NDP request. So if the host itself gets no
            // answer and nothing here blocks the packets, the target is at fault.
            let is_target_silent = self.is_host_answered == Some(false);
            let is_stopped_here = self.sender.rule.is_some() || !self.blocked.is_empty();
            steps.push(if is_target_silent && !is_stopped_here {
                self.not_answered(StepName::Answered)
            } else {
                self.not_leaving()
            });
            return steps;
        }
        steps.push(if self.is_host {
            Step::passed(StepName::Delivered, format!("to {} itself, which has {target}", from.host))
        } else if let Some((interface, source)) = &self.left_by {
            Step::passed(StepName::Leaves, format!("{} via {interface}, from {source}", from.host))
        } else {
            Step::passed(StepName::Leaves, from.host.clone())
        });
        if is_answered {
            steps.push(Step::passed(StepName::Answered, format!("by {target}")));
        } else if !self.has_port {
            steps.push(self.not_answered(StepName::Answered));
        }
        steps
    }

    fn not_leaving(&self) -> Step {
        let from = self.from;
        let failed = |cause, fix| {
            Step::failed(StepName::Leaves, format!("no packet leaves {}", from.host), cause, fix)
        };
        match (&self.sender.rule, self.blocked) {
            (Some(rule), _) => failed(
                format!("the firewall of {} drops them: {}", from.host, rule.describe()),
                from.on_host(&rule.accept_both_ways(self.target, self.has_gateway)),
            ),
            (None, [found, ..]) => failed(String::from(found.cause()), from.on_host(&found.fix)),
            (None, []) => failed(
                format!("{} does not forward them: a firewall drops them, or there is no route", from.host),
                from.on_host(&format!("ip route get {}; nft list ruleset", self.target)),
            ),
        }
    }

    /// Step `port`.
    pub fn port(&self, port: HostPort, reply: Reply) -> Step {
        let target = self.target;
        match reply {
            Reply::Open => Step::passed(StepName::Port, format!("{port} is open")),
            Reply::Refused => Step::failed(
                StepName::Port,
                format!("{port} is refused"),
                format!(
                    "no program at {target} listens on port {port}, or a firewall there rejects the connection"
                ),
                "start the program there, or use another port",
            ),
            Reply::Silent | Reply::Unreachable => self.not_answered(StepName::Port),
        }
    }

    /// The failure if nothing came back.
    fn not_answered(&self, name: StepName) -> Step {
        let (from, target) = (self.from, self.target);
        let result = format!("{target} does not reply");
        if self.is_host {
            let cause = format!("the firewall of {} drops traffic from its sandboxes to the host", from.host);
            return match &self.sender.rule {
                Some(rule) => {
                    let fix = from.on_host(&rule.accept(&format!("ip daddr {target}")));
                    Step::failed(name, result, format!("{cause}: {}", rule.describe()), fix)
                }
                None => {
                    let fix = from.on_host("nft list ruleset (check the input chains)");
                    Step::failed(name, result, cause, fix)
                }
            };
        }
        if self.sender.answers.contains(&CapturePoint::Port) {
            let result = format!("{target} replies, but {} drops the reply", from.name);
            return dropped_inside(name, result, from, self.sender.rule.as_ref());
        }
        match (self.is_host_answered, &self.sender.rule, self.blocked) {
            (Some(true), Some(rule), _) => Step::failed(
                name,
                result,
                format!("the firewall of {} drops the replies: {}", from.host, rule.describe()),
                from.on_host(&rule.accept_both_ways(target, self.has_gateway)),
            ),
            (Some(true), None, [found, ..]) => {
                Step::failed(name, result, found.cause(), from.on_host(&found.fix))
            }
            (Some(true), None, []) => Step::failed(
                name,
                result,
                format!(
                    "{0} itself gets a reply, so {0} or the network beyond it drops sandbox traffic",
                    from.host
                ),
                from.on_host("nft list ruleset (check the forward chains)"),
            ),
            (Some(false), ..) => Step::failed(
                name,
                result,
                format!("{} itself gets no reply either, so the sandbox is not the cause", from.host),
                format!(
                    "check that {target} is the right address and is up, and check the firewalls between it and {}",
                    from.host
                ),
            ),
            (None, ..) => Step::failed(
                name,
                result,
                format!("{target} is down, or a firewall beyond {} drops the packets", from.host),
                format!("check that {target} is the right address and is up"),
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::step::Rule;
    use super::super::tests::{cause, end, fix};
    use super::*;
    use crate::NodeRef;
    use crate::host::{Obstacle, WayOut};
    use swarm_model::NodeId;

    fn path(from: &End) -> OutsidePath<'_> {
        OutsidePath {
            from,
            target: IpAddr::from([192, 0, 2, 9]),
            has_gateway: true,
            is_host: false,
            sender: HostView { requests: [CapturePoint::Port].into(), ..HostView::default() },
            left_by: Some(("eth0".into(), IpAddr::from([10, 88, 0, 1]))),
            blocked: &[],
            has_port: false,
            is_host_answered: None,
        }
    }

    fn last(path: &OutsidePath<'_>) -> Step {
        path.steps(false).pop().unwrap()
    }

    #[test]
    fn answered_trace_names_the_address_by_which_it_leaves() {
        let from = end("a", "h1");
        let steps = path(&from).steps(true);
        assert!(steps.iter().all(|step| step.failure.is_none()) && steps.len() == 3, "{steps:?}");
        assert_eq!(steps[1].result, "h1 via eth0, from 10.88.0.1");
        let steps = OutsidePath { is_host: true, ..path(&from) }.steps(true);
        assert!(steps[1].result.contains("h1 itself"), "{steps:?}");
    }

    #[test]
    fn packets_lost_in_sandbox_or_host_name_the_cause() {
        let from = end("a", "h1");
        let inside = OutsidePath { sender: HostView::default(), left_by: None, ..path(&from) };
        assert_eq!(last(&inside).name, StepName::Sent);
        let held = OutsidePath { left_by: None, ..path(&from) };
        let step = last(&held);
        assert_eq!(step.name, StepName::Leaves);
        assert!(fix(&step).contains("on h1: ip route get 192.0.2.9"), "{step:?}");
        let blocked = blocked(false, Obstacle::Unreadable { error: "no".into() });
        let step = last(&OutsidePath { blocked: &blocked, ..held });
        assert!(fix(&step).starts_with("on h1: Find what disables IP forwarding"), "{step:?}");
    }

    /// What the host knows about the way of packets that leave by eth0.
    fn blocked(is_forwarding: bool, obstacle: Obstacle) -> Vec<Finding> {
        let node = NodeRef { id: NodeId::from_random([1; 16]), hostname: "h1".into() };
        let obstacles = Vec::from([obstacle]);
        WayOut { is_needed: true, is_forwarding, has_subnet: true, obstacles }.on_path(&node, Some("eth0"))
    }

    /// Regression: the advice was to read all firewall rules.
    #[test]
    fn interface_that_does_not_forward_answers_is_named_with_its_setting() {
        let from = end("a", "h1");
        let off = |interface: &str| blocked(true, Obstacle::NotForwarding { interface: interface.into() });
        let silent = OutsidePath { is_host_answered: Some(true), ..path(&from) };
        let step = last(&OutsidePath { blocked: &off("eth0"), ..silent.clone() });
        assert_eq!(cause(&step), "Forwarding is off for the interface eth0 of h1");
        assert_eq!(fix(&step), "on h1: sysctl -w net.ipv4.conf.eth0.forwarding=1");
        assert_eq!(off("eth1"), [], "the packets do not leave by it");
    }

    /// Regression: the fix let only the requests through.
    #[test]
    fn fix_of_a_firewall_lets_requests_and_answers_pass() {
        let from = end("a", "h1");
        let dropped = |text: &str| HostView {
            rule: Some(Rule {
                table: "ip own".into(),
                chain: "forward".into(),
                text: text.into(),
                is_inside: false,
            }),
            ..path(&from).sender
        };
        let requests = OutsidePath { left_by: None, sender: dropped(""), ..path(&from) };
        let answers = OutsidePath { is_host_answered: Some(true), sender: dropped(""), ..path(&from) };
        for lost in [&requests, &answers] {
            let step = last(lost);
            assert!(cause(&step).contains("the policy of chain forward in table ip own"), "{step:?}");
            assert_eq!(
                fix(&step),
                "on h1: nft insert rule ip own forward iifname swarm_gwbridge accept && nft insert rule ip own \
                 forward oifname swarm_gwbridge accept"
            );
        }
        let step = last(&OutsidePath { sender: dropped("ip daddr 192.0.2.9 drop"), ..requests });
        for direction in ["ip daddr 192.0.2.9 accept", "ip saddr 192.0.2.9 accept"] {
            assert!(fix(&step).contains(direction), "{step:?}");
        }
    }

    #[test]
    fn answer_that_the_sandbox_drops_is_not_blamed_on_the_host() {
        let from = end("a", "h1");
        let sender = HostView { answers: [CapturePoint::Port].into(), ..path(&from).sender };
        let step = last(&OutsidePath { is_host_answered: Some(true), sender, ..path(&from) });
        assert!(cause(&step).contains("inside a"), "{step:?}");
    }

    #[test]
    fn silence_outside_is_compared_with_the_host() {
        let from = end("a", "h1");
        for (host, said) in [
            (Some(true), "h1 itself gets a reply"),
            (Some(false), "the sandbox is not the cause"),
            (None, "is down"),
        ] {
            let step = last(&OutsidePath { is_host_answered: host, ..path(&from) });
            assert_eq!(step.name, StepName::Answered);
            assert!(cause(&step).contains(said), "{step:?}");
        }
        let step = last(&OutsidePath { has_port: true, ..path(&from) });
        assert_eq!((step.name, step.failure), (StepName::Leaves, None), "the step `port` tells the rest");
    }

    #[test]
    fn port_outside_is_open_refused_or_silent() {
        let from = end("a", "h1");
        let port = HostPort { protocol: swarm_model::Protocol::Tcp, port: 80 };
        assert_eq!(path(&from).port(port, Reply::Open).failure, None);
        assert!(cause(&path(&from).port(port, Reply::Refused)).contains("192.0.2.9 listens on port 80/tcp"));
        let step = OutsidePath { is_host_answered: Some(false), ..path(&from) }.port(port, Reply::Silent);
        assert!(
            step.name == StepName::Port && cause(&step).contains("the sandbox is not the cause"),
            "{step:?}"
        );
    }
}
