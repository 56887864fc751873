//! Published ports, in the short and the long form.

use crate::fields::{Fields, Findings};
use crate::yaml::{Node, Value};
use alloc::format;
use alloc::vec::Vec;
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
            port.mode = fields.keyword("mode", "ingress or host").or(port.mode);
            fields.accept("name");
            fields.accept("app_protocol");
            fields.ignore("host_ip", ON_ALL);
            fields.finish();
            if target.is_none() {
                findings.error(item.at, "a port needs target: the port in the container");
            }
            [port].into()
        }
        Value::Text(text) => match short(text) {
            Some((ports, has_address)) => {
                if has_address {
                    findings.note(item.at, format!("the address in {text} has no effect: {ON_ALL}"));
                }
                ports
            }
            None => {
                findings.error(
                    item.at,
                    format!("port {text:?} cannot be used: expected HOST:CONTAINER, as 8080:80"),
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

const ON_ALL: &str = "ports are open on all addresses of every node";

/// `[[ADDRESS:]HOST:]CONTAINER[/PROTOCOL]`, also with ranges. True if there is an address.
fn short(text: &str) -> Option<(Vec<Port>, bool)> {
    let (numbers, protocol) = text.trim().rsplit_once('/').unwrap_or((text.trim(), "tcp"));
    let (before, target) =
        numbers.rsplit_once(':').map_or((None, numbers), |(before, target)| (Some(before), target));
    let (has_address, published) = match before.map(|before| before.rsplit_once(':')) {
        Some(Some((address, published))) => (!address.is_empty(), published),
        Some(None) => (false, before?),
        None => (false, ""),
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
    Some(((0..=u16::MAX).zip(target).map(port).collect(), has_address))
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
            let (ports, _) = short(text)?;
            Some(ports.iter().map(|port| (port.published, port.target)).collect::<Vec<_>>())
        };
        assert_eq!(ports("8080:80"), Some([(8080, 80)].into()));
        assert_eq!(ports("80"), Some([(0, 80)].into()));
        assert_eq!(ports("127.0.0.1:8080:80/udp"), Some([(8080, 80)].into()));
        assert_eq!(ports("[::1]:8080:80"), Some([(8080, 80)].into()));
        assert_eq!(ports("3000-3001:4000-4001"), Some([(3000, 4000), (3001, 4001)].into()));
        for wrong in ["", "x", "0", "80:", "70000", "1-2:3", "3-1"] {
            assert_eq!(ports(wrong), None, "{wrong}");
        }
        assert_eq!(short("53/udp").unwrap().0[0].protocol, PortProtocol::Udp);
    }
}
