//! Published ports, in the short and the long form.

use crate::fields::{Fields, Findings};
use crate::yaml::{Node, Value};
use alloc::format;
use alloc::vec::Vec;
use core::net::IpAddr;
use core::ops::RangeInclusive;
use swarm_model::PublishMode;
use swarm_spec::{Port, PortProtocol};

/// The ports in the order in which Docker's client sends them.
pub fn read(items: &[Node], findings: &Findings) -> Vec<Port> {
    let mut ports: Vec<Port> = items.iter().flat_map(|item| read_item(item, findings)).collect();
    ports.sort_by_key(|port| port.published);
    ports
}

fn ingress_port(protocol: PortProtocol, published: u16, target: u16) -> Port {
    Port { protocol, published, target, mode: Some(PublishMode::Ingress), ..Port::showing(&["Protocol"]) }
}

/// An address belongs to one host, so a port that is bound to one is published only on the nodes of the service's tasks.
fn bind(port: Port, host_ip: Option<IpAddr>) -> Port {
    let host_ip = Port { host_ip, ..Port::default() }.bound_ip();
    Port { host_ip, mode: host_ip.map(|_| PublishMode::Host).or(port.mode), ..port }
}

/// An IPv6 address may be in brackets. The inner `None` is for an empty text.
fn address(text: &str) -> Option<Option<IpAddr>> {
    let text = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    if text.is_empty() { Some(None) } else { text.parse().ok().map(Some) }
}

fn read_item(item: &Node, findings: &Findings) -> Vec<Port> {
    match &item.value {
        Value::Map(_) => {
            let fields = Fields::new(item, "ports", findings);
            let number = "a port from 1 to 65535";
            let target =
                fields.read("target", number, |text| text.parse().ok().filter(|port: &u16| *port > 0));
            let published = fields.read("published", "a port", |text| text.parse().ok());
            let protocol = fields.keyword("protocol", "tcp or udp").unwrap_or_default();
            let mut port = ingress_port(protocol, published.unwrap_or_default(), target.unwrap_or_default());
            let mode = fields.keyword("mode", "ingress or host");
            port.mode = mode.or(port.mode);
            let port = bind(port, fields.read("host_ip", "an IP address", address).flatten());
            // Not an error, because `docker compose config` writes this mode for every port.
            if mode == Some(PublishMode::Ingress) && port.host_ip.is_some() {
                findings.note(
                    item.at,
                    "mode: ingress has no effect: a port with host_ip is open only on nodes that run a task",
                );
            }
            fields.accept("name");
            fields.accept("app_protocol");
            fields.finish();
            if target.is_none() {
                findings.error(item.at, "a port needs target: the port in the container");
            }
            [port].into()
        }
        Value::Text(text) => match short(text) {
            Some(ports) => ports,
            None => {
                findings.error(
                    item.at,
                    format!("port {text:?} cannot be used: expected [IP:]HOST:CONTAINER, as 8080:80"),
                );
                Vec::new()
            }
        },
        Value::Null | Value::List(_) => {
            findings.error(item.at, "expected a port, as 8080:80");
            Vec::new()
        }
    }
}

/// `[[ADDRESS:]HOST:]CONTAINER[/PROTOCOL]`, also with ranges.
fn short(text: &str) -> Option<Vec<Port>> {
    let (numbers, protocol) = text.trim().rsplit_once('/').unwrap_or((text.trim(), "tcp"));
    let (before, target) =
        numbers.rsplit_once(':').map_or((None, numbers), |(before, target)| (Some(before), target));
    let (host_ip, published) = match before.map(|before| before.rsplit_once(':')) {
        Some(Some((ip, published))) => (address(ip)?, published),
        Some(None) => (None, before?),
        None => (None, ""),
    };
    let target = range(target)?;
    let published = if published.is_empty() { None } else { Some(range(published)?) };
    // Both ranges must have the same length.
    let span = usize::from(target.end() - target.start());
    if published.as_ref().is_some_and(|published| usize::from(published.end() - published.start()) != span) {
        return None;
    }
    let first = published.map(|published| *published.start());
    let protocol = if protocol.is_empty() { PortProtocol::default() } else { protocol.parse().ok()? };
    let port =
        |(nth, target)| ingress_port(protocol, first.map_or(0, |first| first.saturating_add(nth)), target);
    Some((0..=u16::MAX).zip(target).map(port).map(|port| bind(port, host_ip)).collect())
}

fn range(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let (first, last): (u16, u16) = (first.parse().ok()?, last.parse().ok()?);
    (first > 0 && first <= last).then_some(first..=last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_forms_name_ports_of_the_host_and_the_container() {
        let ports = |text| {
            let ports = short(text)?;
            Some(ports.iter().map(|port| (port.published, port.target)).collect::<Vec<_>>())
        };
        assert_eq!(ports("8080:80"), Some([(8080, 80)].into()));
        assert_eq!(ports("80"), Some([(0, 80)].into()));
        assert_eq!(ports("127.0.0.1:8080:80/udp"), Some([(8080, 80)].into()));
        assert_eq!(ports("[::1]:8080:80"), Some([(8080, 80)].into()));
        assert_eq!(ports("3000-3001:4000-4001"), Some([(3000, 4000), (3001, 4001)].into()));
        for wrong in ["", "x", "0", "80:", "70000", "1-2:3", "3-1", "localhost:80:80", "127.0.0:80:80"] {
            assert_eq!(ports(wrong), None, "{wrong}");
        }
        assert_eq!(short("53/udp").unwrap()[0].protocol, PortProtocol::Udp);
    }

    #[test]
    fn address_binds_every_port_of_an_item_on_its_host() {
        for (text, count, ip) in [
            ("127.0.0.1:5432:5432", 1, "127.0.0.1"),
            ("10.0.0.5:80-82:90-92/udp", 3, "10.0.0.5"),
            ("127.0.0.1::80", 1, "127.0.0.1"),
            ("[::1]:80:80", 1, "::1"),
            ("::1:80:80", 1, "::1"),
            ("[::]:80:80", 1, "::"),
        ] {
            let ports: Vec<_> = short(text).unwrap().iter().map(|port| (port.host_ip, port.mode)).collect();
            assert_eq!(ports, alloc::vec![(ip.parse().ok(), Some(PublishMode::Host)); count], "{text}");
        }
        assert_eq!(short("0.0.0.0:80:80"), short("80:80"));
    }
}
