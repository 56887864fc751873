//! Published ports, in the short and long syntax.

use crate::fields::{Fields, Findings};
use crate::yaml::{Node, Value};
use crate::{At, keys};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use swarm_model::{MAX_PORTS, PublishMode};
use swarm_spec::{Port, PortProtocol};

/// The ports in the order in which Docker's client sends them.
pub fn read(items: &[Node], findings: &Findings) -> Vec<Port> {
    let identity = |port: &Port, ip| {
        (port.published, port.target, port.protocol.as_str(), port.mode.map(PublishMode::as_str), ip)
    };
    let (mut ports, mut seen) = (Vec::new(), BTreeSet::new());
    for item in items {
        let entry = read_entry(item, findings);
        for port in entry.iter().flat_map(Entry::ports) {
            if seen.insert(identity(&port, port.host_ip)) {
                ports.push(port);
            }
            // Stop early for a huge range. Up to half of the ports may be redundant IPv6 twins, which are removed below.
            if ports.len() > 2 * MAX_PORTS {
                return too_many(item.at, findings);
            }
        }
    }
    // A port without an address is open on IPv6 too, so `[::]:80:80` beside `0.0.0.0:80:80` adds nothing.
    let has_twin = |port: &Port| {
        [PublishMode::Ingress, PublishMode::Host]
            .into_iter()
            .any(|mode| seen.contains(&identity(&Port { mode: Some(mode), ..port.clone() }, None)))
    };
    let is_redundant = |port: &Port| port.host_ip.is_some_and(|ip| ip.is_unspecified()) && has_twin(port);
    ports.retain(|port| !is_redundant(port));
    if ports.len() > MAX_PORTS
        && let Some(last) = items.last()
    {
        return too_many(last.at, findings);
    }
    ports.sort_by_key(|port| port.published);
    ports
}

fn too_many(at: At, findings: &Findings) -> Vec<Port> {
    findings.error(
        at,
        format!("a service can publish at most {MAX_PORTS} ports; use `network_mode: host` for more"),
    );
    Vec::new()
}

/// One item of `ports`.
#[derive(Debug, PartialEq)]
struct Entry {
    targets: RangeInclusive<u16>,
    /// `None` if the cluster chooses.
    published: Option<RangeInclusive<u16>>,
    protocol: PortProtocol,
    mode: Option<PublishMode>,
    host_ip: Option<IpAddr>,
}

impl Entry {
    fn ports(&self) -> impl Iterator<Item = Port> {
        // A published port of 0 lets the cluster choose.
        let published = self.published.clone().into_iter().flatten().chain(std::iter::repeat(0));
        self.targets.clone().zip(published).map(|(target, published)| {
            let port = Port {
                protocol: self.protocol,
                published,
                target,
                host_ip: self.host_ip,
                ..Port::showing(&["Protocol"])
            };
            // An address belongs to one host, so a port that is bound to one is published only on the nodes of the service's tasks.
            let host_ip = port.bound_ip();
            let mode =
                if host_ip.is_some() { PublishMode::Host } else { self.mode.unwrap_or(PublishMode::Ingress) };
            Port { host_ip, mode: Some(mode), ..port }
        })
    }
}

/// An IPv6 address may be in brackets. Returns `None` if the text is invalid, and `Some(None)` if it is empty.
fn address(text: &str) -> Option<Option<IpAddr>> {
    let text = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    if text.is_empty() { Some(None) } else { text.parse().ok().map(Some) }
}

fn read_entry(item: &Node, findings: &Findings) -> Option<Entry> {
    let entry = match &item.value {
        Value::Map(_) => Fields::read_all(item, &keys::PORT, findings, long)?,
        Value::Text(text) => {
            let Some(entry) = short(text) else {
                let reason = if text.ends_with("/https") || text.ends_with("/http") {
                    "an HTTP route belongs under `x-ports`"
                } else {
                    "expected [IP:]HOST:CONTAINER, such as 8080:80"
                };
                findings.error(item.at, format!("invalid port {text:?}: {reason}"));
                return None;
            };
            entry
        }
        Value::Null | Value::List(_) => {
            findings.error(item.at, "expected a port, such as 8080:80");
            return None;
        }
    };
    if entry.published.as_ref().is_some_and(|published| published.len() > entry.targets.len()) {
        findings.note(item.at, "only the first port of this range is published");
    }
    Some(entry)
}

fn long(fields: &Fields<'_>) -> Option<Entry> {
    let target =
        fields.read("target", "a port from 1 to 65535", |text| text.parse().ok().filter(|port| *port > 0));
    let published = fields.read("published", "a port", parse_published).flatten();
    let protocol = fields.read("protocol", "tcp or udp", parse_protocol).unwrap_or_default();
    let mode = fields.keyword("mode", "ingress or host");
    let host_ip = fields.read("host_ip", "an IP address", address).flatten();
    let is_bound = Port { host_ip, ..Port::default() }.bound_ip().is_some();
    // Not an error, because `docker compose config` writes this mode for every port.
    if mode == Some(PublishMode::Ingress) && is_bound {
        let why = "a port with `host_ip` is published only on nodes that run a task";
        fields.findings.note(fields.at, format!("`mode: ingress` has no effect: {why}"));
    }
    if fields.peek("target").is_none() {
        fields.findings.error(fields.at, "a port requires `target`, the container port");
    }
    Some(Entry { targets: target?..=target?, published, protocol, mode, host_ip })
}

/// The ports of one item in the short syntax, which `--publish` has too.
pub fn parse_short_ports(text: &str) -> Option<Vec<Port>> {
    Some(short(text)?.ports().collect())
}

/// `[[ADDRESS:]HOST:]CONTAINER[/PROTOCOL]`, also with ranges.
fn short(text: &str) -> Option<Entry> {
    let (numbers, suffix) = text.trim().rsplit_once('/').unwrap_or((text.trim(), ""));
    let (before, targets) = numbers.rsplit_once(':').unwrap_or(("", numbers));
    let (host_ip, host_ports) = before.rsplit_once(':').unwrap_or(("", before));
    let (targets, published) = (range(targets)?, parse_published(host_ports)?);
    // A single target may have a range of host ports to choose from. Otherwise both ranges must have the same length.
    if targets.len() > 1 && published.as_ref().is_some_and(|published| published.len() != targets.len()) {
        return None;
    }
    Some(Entry {
        targets,
        published,
        protocol: parse_protocol(suffix)?,
        mode: None,
        host_ip: address(host_ip)?,
    })
}

fn parse_protocol(text: &str) -> Option<PortProtocol> {
    if text.is_empty() { Some(PortProtocol::default()) } else { text.to_ascii_lowercase().parse().ok() }
}

/// Returns `None` if the text is invalid, and `Some(None)` if the cluster chooses the port.
fn parse_published(text: &str) -> Option<Option<RangeInclusive<u16>>> {
    if matches!(text, "" | "0") { Some(None) } else { range(text).map(Some) }
}

fn range(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let (first, last): (u16, u16) = (first.parse().ok()?, last.parse().ok()?);
    (first > 0 && first <= last).then_some(first..=last)
}

#[cfg(test)]
mod tests {
    use super::{PortProtocol, PublishMode, parse_short_ports as short};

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
        assert_eq!(ports("8000-9000:80"), Some([(8000, 80)].into()));
        assert_eq!(ports("0:80/TCP"), Some([(0, 80)].into()));
        for wrong in
            ["", "x", "0", "80:", "70000", "1-3:4-5", "1:4-5", "3-1", "localhost:80:80", "127.0.0:80:80"]
        {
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
            assert_eq!(ports, vec![(ip.parse().ok(), Some(PublishMode::Host)); count], "{text}");
        }
        assert_eq!(short("0.0.0.0:80:80"), short("80:80"));
    }
}
