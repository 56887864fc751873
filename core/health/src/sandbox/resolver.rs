//! Checks that programs in the sandbox ask swarmd's DNS server.
//!
//! The check fires if the first DNS server in their `resolv.conf` is another one, and clears when it is 127.0.0.11
//! again. A DNS server inside the sandbox is not reported, because it may pass queries on to swarmd's.

use super::SandboxReading;
use crate::commands::restore_resolv_conf;
use crate::{Finding, NodeRef, Severity};
use alloc::format;
use core::net::{IpAddr, Ipv4Addr};
use swarm_model::Protocol;

const SWARMD_DNS: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 11));
const DNS_PORT: u16 = 53;

pub(super) fn check(node: &NodeRef, reading: &SandboxReading) -> Option<Finding> {
    let first = *reading.name_servers.as_ref()?.first()?;
    let is_served = || {
        let accepts = |ip: IpAddr| ip == first || ip.is_unspecified();
        let mut all = reading.listeners.iter();
        all.any(|listener| {
            listener.protocol == Protocol::Udp
                && listener.address.port() == DNS_PORT
                && accepts(listener.address.ip())
        })
    };
    if first == SWARMD_DNS || (first.is_loopback() && is_served()) {
        return None;
    }
    let (host, name) = (&node.hostname, &reading.name);
    Some(Finding {
        object: name.clone(),
        what: format!(
            "\"{name}\" on {host} uses the DNS server {first} because its /etc/resolv.conf was changed."
        ),
        breaks: format!("Service and container names do not resolve in \"{name}\"."),
        fix: restore_resolv_conf(reading.workload(), SWARMD_DNS),
        ..Finding::on(node, "resolv-conf", Severity::Broken)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sandbox::Listener;
    use crate::sandbox::tests::healthy;
    use crate::tests::node;
    use alloc::vec;

    fn servers(all: &[&str]) -> SandboxReading {
        SandboxReading { name_servers: Some(all.iter().map(|ip| ip.parse().unwrap()).collect()), ..healthy() }
    }

    #[test]
    fn foreign_name_server_is_named_if_it_is_asked_first() {
        let found = check(&node(), &servers(&["192.0.2.1", "127.0.0.11"])).unwrap();
        assert!(found.what.contains("192.0.2.1"), "{}", found.what);
        assert!(found.fix.starts_with("swarmctl sandbox exec web -- sh"), "{}", found.fix);
        assert_eq!(check(&node(), &servers(&["127.0.0.11", "192.0.2.1"])), None);
    }

    #[test]
    fn name_server_in_the_sandbox_may_lead_to_ours() {
        let mut read = servers(&["127.0.0.53"]);
        assert!(check(&node(), &read).is_some(), "nothing answers there");
        read.listeners =
            vec![Listener { protocol: Protocol::Udp, address: "127.0.0.53:53".parse().unwrap() }];
        assert_eq!(check(&node(), &read), None);
    }

    #[test]
    fn unknown_file_is_not_reported() {
        assert_eq!(check(&node(), &SandboxReading { name_servers: None, ..healthy() }), None);
    }
}
