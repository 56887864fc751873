//! Checks that a program in the sandbox serves each of its published ports.
//!
//! A program has 45 seconds to begin to listen, counted from the start of the sandbox or from when it stopped
//! listening. A program that listens only at addresses where no published connection arrives is reported 10 seconds
//! after the start. The finding clears with the first socket that can be reached.

use super::{Listener, SandboxReading};
use crate::{Finding, NodeRef, Severity};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;
use core::net::IpAddr;
use swarm_model::{HostPort, PublishedPort};

/// How long a port may have no listener.
const SILENT_MS: u64 = 45_000;
/// How long after the start of the sandbox a listener at the wrong address is tolerated.
const STARTING_MS: u64 = 10_000;

#[derive(Debug, Clone, Default)]
pub(super) struct PortCheck {
    /// The target ports that have or once had a listener.
    served: BTreeMap<HostPort, Served>,
}

#[derive(Debug, Clone, Copy)]
enum Served {
    Now,
    /// The listener went away at this time.
    Until(u64),
}

impl PortCheck {
    pub(super) fn check(&mut self, node: &NodeRef, reading: &SandboxReading) -> Vec<Finding> {
        reading.ports.iter().filter_map(|port| self.check_one(node, reading, *port)).collect()
    }

    fn check_one(
        &mut self,
        node: &NodeRef,
        reading: &SandboxReading,
        port: PublishedPort,
    ) -> Option<Finding> {
        let target = HostPort { protocol: port.protocol, port: port.target };
        let serves = |listener: &&Listener| {
            (listener.protocol, listener.address.port()) == (target.protocol, target.port)
        };
        let bound_ips: Vec<IpAddr> =
            reading.listeners.iter().filter(serves).map(|listener| listener.address.ip()).collect();
        // A socket at `::` also accepts IPv4 connections, unless it has IPV6_V6ONLY.
        let takes_ipv4 = |ip: &IpAddr| ip.is_ipv4() || !reading.ipv6_only.contains(&target);
        let is_reachable =
            |ip: &IpAddr| (ip.is_unspecified() && takes_ipv4(ip)) || reading.reached_at.contains(ip);
        if bound_ips.iter().any(is_reachable) {
            self.served.insert(target, Served::Now);
            return None;
        }
        let (host, name, published) = (&node.hostname, &reading.name, port.host_port());
        let breaks = format!(
            "Connections to published port {published} are refused when they are routed to \"{name}\"."
        );
        let finding = |code| Finding {
            object: format!("{name} {published}"),
            breaks,
            ..Finding::on(node, code, Severity::Broken)
        };
        if let Some(ip) = bound_ips.first() {
            if reading.age_ms < STARTING_MS {
                return None;
            }
            // A wildcard address is unreachable only if its socket is limited to IPv6.
            let (only, fix) = if ip.is_unspecified() {
                let fix = format!(
                    "Configure the program in \"{name}\" to listen on 0.0.0.0 too, or disable IPV6_V6ONLY on its socket at ::."
                );
                ("for IPv6".into(), fix)
            } else {
                let fix =
                    format!("Configure the program in \"{name}\" to listen on 0.0.0.0 instead of {ip}.");
                (format!("on {ip}"), fix)
            };
            return Some(Finding {
                what: format!(
                    "The program behind port {published} in \"{name}\" on {host} listens only {only}, port {}.",
                    port.target
                ),
                fix,
                ..finding("listens-elsewhere")
            });
        }
        let silent_ms = match self.served.get(&target).copied() {
            None => reading.age_ms,
            Some(Served::Until(gone_ms)) => reading.now_ms.saturating_sub(gone_ms),
            Some(Served::Now) => {
                self.served.insert(target, Served::Until(reading.now_ms));
                0
            }
        };
        (silent_ms >= SILENT_MS).then(|| Finding {
            what: format!(
                "Nothing in \"{name}\" on {host} listens on port {target}, which is published as {published}."
            ),
            fix: format!(
                "Start the program that serves port {target} in \"{name}\", or publish the port that it uses."
            ),
            ..finding("nothing-listens")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sandbox::tests::healthy;
    use crate::tests::{codes, node};
    use alloc::vec;
    use core::net::SocketAddr;
    use swarm_model::Protocol;

    fn reading(seconds: u64, listeners: &[&str]) -> SandboxReading {
        let listeners = listeners
            .iter()
            .map(|at| Listener { protocol: Protocol::Tcp, address: at.parse::<SocketAddr>().unwrap() });
        let (now_ms, age_ms) = (seconds * 1000, seconds * 1000);
        SandboxReading { now_ms, age_ms, listeners: listeners.collect(), ..healthy() }
    }

    #[test]
    fn port_that_nothing_serves_is_reported_after_a_while() {
        let mut check = PortCheck::default();
        let mut found = |seconds, listeners: &[&str]| check.check(&node(), &reading(seconds, listeners));
        assert!(found(44, &[]).is_empty(), "the program may still be starting");
        assert_eq!(codes(&found(45, &["0.0.0.0:81"])), ["nothing-listens"]);
        assert!(found(50, &["0.0.0.0:80"]).is_empty());
        assert!(found(100, &[]).is_empty() && found(144, &[]).is_empty(), "the program may be restarting");
        assert_eq!(codes(&found(145, &[])), ["nothing-listens"]);
    }

    #[test]
    fn program_on_loopback_is_named_with_its_address() {
        let mut check = PortCheck::default();
        let mut found = |seconds, listeners: &[&str]| check.check(&node(), &reading(seconds, listeners));
        assert!(found(9, &["127.0.0.1:80"]).is_empty());
        let all = found(10, &["127.0.0.1:80"]);
        assert_eq!(codes(&all), ["listens-elsewhere"]);
        assert!(all[0].what.contains("only on 127.0.0.1, port 80"), "{all:?}");
        for reachable in ["[::]:80", "172.18.0.2:80"] {
            assert!(found(20, &["127.0.0.1:80", reachable]).is_empty(), "{reachable}");
        }
    }

    #[test]
    fn program_that_takes_only_ipv6_is_named_unless_another_socket_takes_ipv4() {
        let found = |listeners: &[&str], ipv6_only: &[u16]| {
            let ports = ipv6_only.iter().map(|port| HostPort { protocol: Protocol::Tcp, port: *port });
            let read = SandboxReading { ipv6_only: ports.collect(), ..reading(20, listeners) };
            PortCheck::default().check(&node(), &read)
        };
        let all = found(&["[::]:80"], &[80]);
        assert_eq!(codes(&all), ["listens-elsewhere"]);
        assert!(all[0].what.ends_with("listens only for IPv6, port 80."), "{all:?}");
        assert!(all[0].fix.contains("listen on 0.0.0.0 too"), "{all:?}");
        assert!(found(&["[::]:80"], &[81]).is_empty(), "it takes IPv4 and IPv6");
        assert!(found(&["0.0.0.0:80", "[::]:80"], &[80]).is_empty());
    }

    #[test]
    fn datagram_socket_does_not_serve_a_tcp_port() {
        let mut read = reading(60, &["0.0.0.0:80"]);
        read.listeners[0].protocol = Protocol::Udp;
        assert_eq!(codes(&PortCheck::default().check(&node(), &read)), vec!["nothing-listens"]);
    }
}
