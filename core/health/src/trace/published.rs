//! The first steps of a connection from outside to a published port: up to the endpoint that gets it.

use super::port::Reply;
use super::step::{End, Step, StepName};
use crate::Finding;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::IpAddr;
use swarm_model::{HostPort, Protocol};

/// A connection from outside to a published port, as the called node saw it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublishedConnection<'a> {
    /// The node's host name.
    pub host: &'a str,
    pub port: HostPort,
    /// The sandboxes that publish the port, with their hosts.
    pub behind: &'a [End],
    /// The reply that the caller got.
    pub reply: Reply,
    /// `None` if no packet was recognized.
    pub caller: Option<Caller>,
    /// Where the node passed the connection on to.
    pub chosen: Option<Chosen<'a>>,
    /// The findings that keep these packets from being forwarded, as far as the node knows.
    pub blocked: &'a [Finding],
}

/// Where a connection comes from, as the called node sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Caller {
    Outside(IpAddr),
    /// The called node itself, so the packets arrive by no interface.
    Here,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Chosen<'a> {
    /// A sandbox of the node.
    Here(&'a str),
    /// An endpoint on another host, reached through the node's router.
    Elsewhere(&'a str),
}

impl PublishedConnection<'_> {
    pub fn steps(&self) -> Vec<Step> {
        let (host, port) = (self.host, self.port);
        if self.behind.is_empty() {
            return Vec::from([self.not_published()]);
        }
        let names: Vec<String> =
            self.behind.iter().map(|end| format!("{} on {}", end.name, end.host)).collect();
        let mut steps = Vec::from([Step::passed(
            StepName::Published,
            format!("{port} is routed to {}", names.join(", ")),
        )]);
        let is_answered = self.reply.is_answer();
        match (self.caller, is_answered) {
            (Some(Caller::Outside(caller)), _) => steps.push(Step::passed(
                StepName::Reached,
                format!("{host} receives the connection from {caller}"),
            )),
            (Some(Caller::Here), _) => steps
                .push(Step::passed(StepName::Reached, format!("{host} receives the connection from itself"))),
            (None, true) => {
                steps.push(Step::passed(
                    StepName::Reached,
                    format!("{host} replies, but a device on the path rewrote the packets"),
                ));
            }
            (None, false) => {
                steps.push(Step::failed(
                    StepName::Reached,
                    format!("no packet arrives at {host}"),
                    format!("something between here and {host} drops {port}"),
                    format!("allow {port} in the firewalls and security groups in front of {host}"),
                ));
                return steps;
            }
        }
        match (self.chosen, is_answered) {
            (Some(Chosen::Here(name)), _) => steps.push(passed_on(format!("to {name}, on the same host"))),
            (Some(Chosen::Elsewhere(name)), _) => {
                steps.push(passed_on(format!("to {name}, through the routing mesh of {host}")))
            }
            (None, true) => steps.push(passed_on("to one of them".to_string())),
            (None, false) => steps.push(self.not_passed_on()),
        }
        steps
    }

    fn not_passed_on(&self) -> Step {
        let host = self.host;
        let (cause, fix) = match self.blocked {
            [found, ..] => (found.cause().to_string(), format!("on {host}: {}", found.fix)),
            [] => (
                format!("a firewall on {host} drops it, or the rules of the published port are missing"),
                format!("on {host}: swarmctl info (shows what is missing); nft list ruleset"),
            ),
        };
        Step::failed(StepName::PassedOn, format!("{host} does not forward the connection"), cause, fix)
    }

    fn not_published(&self) -> Step {
        let (host, port) = (self.host, self.port);
        if self.reply == Reply::Open {
            return Step::passed(
                StepName::Published,
                format!("no: a program on {host} itself is listening on {port}"),
            );
        }
        Step::failed(
            StepName::Published,
            format!("nothing publishes {port} on {host}"),
            format!("no sandbox has been started with `--publish` for {port}, or it has exited"),
            format!(
                "swarmctl sandbox run --publish {}:PORT{} … (PORT: where the program listens)",
                port.port,
                if port.protocol == Protocol::Udp { "/udp" } else { "" }
            ),
        )
    }
}

fn passed_on(result: String) -> Step {
    Step::passed(StepName::PassedOn, result)
}

#[cfg(test)]
mod tests {
    use super::super::tests::{cause, end, fix};
    use super::*;
    use crate::{NodeRef, Severity};
    use swarm_model::NodeId;

    fn connection(behind: &[End]) -> PublishedConnection<'_> {
        PublishedConnection {
            host: "h1",
            port: HostPort { protocol: Protocol::Tcp, port: 8080 },
            behind,
            reply: Reply::Open,
            caller: Some(Caller::Outside(IpAddr::from([192, 0, 2, 9]))),
            chosen: Some(Chosen::Elsewhere("web2")),
            blocked: &[],
        }
    }

    #[test]
    fn connection_is_followed_to_its_endpoint() {
        let behind = [end("web1", "h1"), end("web2", "h2")];
        let steps = connection(&behind).steps();
        assert!(steps.iter().all(|step| step.failure.is_none()) && steps.len() == 3, "{steps:?}");
        assert!(steps[0].result.contains("web2 on h2") && steps[2].result.contains("routing mesh of h1"));
    }

    #[test]
    fn lost_connection_names_the_host_that_lost_it() {
        let behind = [end("web1", "h1")];
        let silent = PublishedConnection { reply: Reply::Silent, chosen: None, ..connection(&behind) };
        let step = silent.steps().pop().unwrap();
        assert!(cause(&step).contains("a firewall on h1"), "{step:?}");
        let node = NodeRef { id: NodeId::from_random([1; 16]), hostname: "h1".into() };
        let found = Finding {
            what: "Forwarding is off.".into(),
            fix: "turn it on".into(),
            ..Finding::on(&node, "forwarding-off", Severity::Broken)
        };
        let step = PublishedConnection { blocked: &[found], ..silent.clone() }.steps().pop().unwrap();
        assert_eq!((cause(&step), fix(&step)), ("Forwarding is off", "on h1: turn it on"));
        let step = PublishedConnection { caller: None, ..silent }.steps().pop().unwrap();
        assert_eq!(step.name, StepName::Reached);
        assert!(cause(&step).contains("drops 8080/tcp"), "{step:?}");
        let translated = PublishedConnection { caller: None, chosen: None, ..connection(&behind) };
        assert!(translated.steps().iter().all(|step| step.failure.is_none()));
    }

    #[test]
    fn call_of_the_node_itself_is_not_blamed_on_a_device() {
        let behind = [end("web1", "h1")];
        let steps = PublishedConnection { caller: Some(Caller::Here), ..connection(&behind) }.steps();
        assert_eq!(steps[1].result, "h1 receives the connection from itself");
    }

    #[test]
    fn unpublished_port_fails_unless_a_program_answers() {
        let closed = PublishedConnection { reply: Reply::Refused, ..connection(&[]) };
        assert!(cause(&closed.steps()[0]).contains("--publish"));
        assert!(fix(&closed.steps()[0]).contains("--publish 8080:PORT …"));
        let port = HostPort { protocol: Protocol::Udp, port: 8080 };
        let closed = PublishedConnection { port, ..closed };
        assert!(fix(&closed.steps()[0]).contains("--publish 8080:PORT/udp …"));
        assert!(connection(&[]).steps()[0].result.contains("a program on h1 itself"));
    }
}
