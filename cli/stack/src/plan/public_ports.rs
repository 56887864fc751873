//! Finds the ports that a change opens on all addresses. They bypass the host's firewall, which surprises those who deploy a development file.

use swarm_model::{PublishMode, some_of};
use swarm_spec::{Port, ServiceSpec};

/// A warning, and how to avoid it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublicPorts {
    pub warning: String,
    pub help: String,
}

/// One entry for the routing mesh and one for mode `host`, if `after` opens such ports. `before` is `None` for a new service.
pub fn newly_public_ports(name: &str, before: Option<&ServiceSpec>, after: &ServiceSpec) -> Vec<PublicPorts> {
    let earlier = before.map(|spec| spec.endpoint.ports.as_slice()).unwrap_or_default();
    let is_new = |port: &&Port| port.bound_ip().is_none() && !earlier.iter().any(|old| covers(old, port));
    let (on_hosts, on_mesh): (Vec<&Port>, Vec<&Port>) =
        after.endpoint.ports.iter().filter(is_new).partition(|port| is_host_mode(port));
    let groups = [(on_mesh, "every node"), (on_hosts, "the nodes that run it")];
    groups.iter().filter_map(|(ports, nodes)| describe(name, ports, nodes)).collect()
}

fn is_host_mode(port: &Port) -> bool {
    port.mode == Some(PublishMode::Host)
}

/// True if `old` is open wherever `new` is, and leads to the same port of the container.
fn covers(old: &Port, new: &Port) -> bool {
    (old.published, old.target, old.protocol) == (new.published, new.target, new.protocol)
        && old.bound_ip().is_none()
        && (is_host_mode(new) || !is_host_mode(old))
}

fn describe(name: &str, ports: &[&Port], nodes: &str) -> Option<PublicPorts> {
    let first = ports.first()?;
    let list = some_of(&Vec::from_iter(ports.iter().map(|port| port_name(port))));
    let published = if first.published == 0 { first.target } else { first.published };
    Some(PublicPorts {
        warning: format!(
            "service \"{name}\" opens {list} on all public addresses of {nodes}, bypassing the host's firewall"
        ),
        help: format!(
            "services on the same network need no published port; to keep it private, remove it or publish it as 127.0.0.1:{published}:{}/{}",
            first.target,
            first.protocol.as_str()
        ),
    })
}

fn port_name(port: &Port) -> String {
    let protocol = port.protocol.as_str();
    match port.published {
        0 => format!("a free port for {}/{protocol}", port.target),
        published => format!("port {published}/{protocol}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::one;

    fn warnings(before: &str, after: &str) -> String {
        let spec =
            |ports| one(&format!("services: {{db: {{image: a, ports: [{ports}]}}}}")).services.remove(0).spec;
        let found = newly_public_ports("db", Some(&spec(before)), &spec(after));
        found.into_iter().map(|ports| ports.warning).collect()
    }

    #[test]
    fn only_ports_that_become_reachable_from_outside_are_named() {
        let host_mode = "{published: 5432, target: 5432, mode: host}";
        for (before, after, expected) in [
            ("", "'5432:5432'", "opens port 5432/tcp on all public addresses of every node"),
            ("", host_mode, "of the nodes that run it"),
            ("", "'53/udp'", "a free port for 53/udp"),
            ("'127.0.0.1:5432:5432'", "'5432:5432'", "port 5432/tcp"),
            (host_mode, "'5432:5432'", "every node"),
            ("'81:80'", "'81:80', '82:80'", "opens port 82/tcp on"),
        ] {
            assert!(warnings(before, after).contains(expected), "{before} to {after}");
        }
        for (before, after) in [("", "'127.0.0.1:5432:5432'"), ("'80'", "'80'"), ("'5432:5432'", host_mode)] {
            assert_eq!(warnings(before, after), "", "{before} to {after}");
        }
    }
}
