//! Published ports: their types, and the two forms in which people write them.

use crate::UnknownValue;
use crate::node::text_enum;
use crate::typed::{number, pair};
use alloc::string::{String, ToString};
use core::fmt;
use core::net::{IpAddr, Ipv4Addr, SocketAddr};
use core::str::FromStr;
use serde::{Deserialize, Serialize};

/// The maximum number of ports that one sandbox can publish.
pub const MAX_PORTS: usize = 64;

text_enum! {
    /// The protocol of a published port.
    Protocol { Tcp = "tcp", Udp = "udp" } expected "tcp or udp"
}

impl Protocol {
    /// The number in the IP header.
    pub const fn number(self) -> u8 {
        match self {
            Self::Tcp => 6,
            Self::Udp => 17,
        }
    }

    pub fn from_number(number: u8) -> Option<Self> {
        [Self::Tcp, Self::Udp].into_iter().find(|protocol| protocol.number() == number)
    }
}

text_enum! {
    /// On which nodes a published port is reached.
    PublishMode {
        /// On every node. Connections are forwarded to an endpoint of the service, on whichever node it is.
        Ingress = "ingress",
        /// Only on the endpoint's own host.
        Host = "host",
    } expected "ingress or host"
}

/// Maps a host port to a port in the sandbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PublishedPort {
    pub protocol: Protocol,
    /// The port on the hosts.
    pub published: u16,
    /// The port in the sandbox.
    pub target: u16,
}

/// A port on the hosts, as in `8080/tcp`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct HostPort {
    pub protocol: Protocol,
    pub port: u16,
}

impl PublishedPort {
    pub fn host_port(&self) -> HostPort {
        HostPort { protocol: self.protocol, port: self.published }
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.port, self.protocol)
    }
}

/// A port that a task holds on its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HostBinding {
    pub protocol: Protocol,
    pub port: u16,
    /// `None` for all addresses. `::` stands for all IPv6 addresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip: Option<IpAddr>,
}

impl HostBinding {
    pub fn host_port(&self) -> HostPort {
        HostPort { protocol: self.protocol, port: self.port }
    }

    /// True if one host cannot have both.
    pub fn overlaps(&self, other: &Self) -> bool {
        let covers =
            |wildcard: IpAddr, ip: IpAddr| wildcard.is_unspecified() && wildcard.is_ipv6() == ip.is_ipv6();
        let shares_address = match (self.ip, other.ip) {
            (Some(own), Some(other)) => own == other || covers(own, other) || covers(other, own),
            (None, _) | (_, None) => true,
        };
        self.host_port() == other.host_port() && shares_address
    }
}

/// As in `8080/tcp` or `[::1]:8080/tcp`.
impl fmt::Display for HostBinding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.ip {
            Some(ip) => write!(f, "{}/{}", SocketAddr::new(ip, self.port), self.protocol),
            None => self.host_port().fmt(f),
        }
    }
}

/// One published port as asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Publication {
    pub port: PublishedPort,
    pub mode: PublishMode,
    /// The host's address on which the port is reached; `None` for all addresses. Only with [`PublishMode::Host`], because the
    /// address belongs to one host.
    pub ip: Option<Ipv4Addr>,
}

/// The text does not describe a published port.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{given:?} cannot be published: expected {expected}")]
pub struct PublishError {
    pub given: String,
    pub expected: &'static str,
}

// The values of `PublishError::expected`.
const BOTH_FORMS: &str =
    "[IP:]HOST:CONTAINER[/tcp|udp] as in 8080:80, or published=8080,target=80[,protocol=udp][,mode=host]";
const PORT_RANGE: &str = "ports from 1 to 65535, one on each side";
const NO_RANGES: &str = "one port on each side: ranges of ports cannot be published";
const IPV4_ADDRESS: &str =
    "an IPv4 address of this host, because a port published on one host is open for IPv4 only";
const PROTOCOL: &str = "tcp or udp as the protocol";
const MODE: &str = "ingress or host as the mode";
const KEYS: &str = "only published=, target=, protocol=, mode= and ip=, each at most once";
const HOST_MODE: &str =
    "mode=host with ip=, because an address belongs to one host and mode=ingress publishes on all hosts";
const ONE_PORT: &str =
    "one port mapping; repeat the option for each, or separate them with commas in a label";

impl FromStr for Publication {
    type Err = PublishError;

    /// Reads Docker's short form and the long form of Swarm services. A comma at the end is ignored: it may come from a list.
    fn from_str(given: &str) -> Result<Self, PublishError> {
        let text = given.trim().trim_end_matches([',', ';']);
        let read = if text.contains('=') { parse_long(text) } else { parse_short(text) };
        read.and_then(Self::check_mode)
            .map_err(|expected| PublishError { given: given.chars().take(80).collect(), expected })
    }
}

impl Publication {
    fn check_mode(self) -> Result<Self, &'static str> {
        if self.ip.is_some() && self.mode == PublishMode::Ingress { Err(HOST_MODE) } else { Ok(self) }
    }
}

fn parse_short(given: &str) -> Result<Publication, &'static str> {
    if given.contains([',', ' ']) {
        return Err(ONE_PORT);
    }
    let (ports, protocol) = match given.split_once('/') {
        Some((ports, protocol)) => (ports, protocol.parse().map_err(|_| PROTOCOL)?),
        None => (given, Protocol::Tcp),
    };
    let (host, target) = ports.rsplit_once(':').ok_or(BOTH_FORMS)?;
    let (ip, published) = match host.rsplit_once(':') {
        Some((ip, published)) => (Some(ip.parse().map_err(|_| IPV4_ADDRESS)?), published),
        None => (None, host),
    };
    let mode = if ip.is_some() { PublishMode::Host } else { PublishMode::Ingress };
    let port = PublishedPort { protocol, published: parse_port(published)?, target: parse_port(target)? };
    Ok(Publication { port, mode, ip })
}

fn parse_long(given: &str) -> Result<Publication, &'static str> {
    let (mut published, mut target, mut protocol, mut mode, mut ip) = (None, None, None, None, None);
    for part in given.split(',') {
        let (key, value) = pair(part).ok_or(KEYS)?;
        match key.to_ascii_lowercase().as_str() {
            "published" => set_once(&mut published, parse_port(value)?)?,
            "target" => set_once(&mut target, parse_port(value)?)?,
            "protocol" => set_once(&mut protocol, value.parse::<Protocol>().map_err(|_| PROTOCOL)?)?,
            "mode" => set_once(&mut mode, value.parse::<PublishMode>().map_err(|_| MODE)?)?,
            "ip" => set_once(&mut ip, value.trim().parse::<Ipv4Addr>().map_err(|_| IPV4_ADDRESS)?)?,
            _ => return Err(KEYS),
        }
    }
    let (Some(published), Some(target)) = (published, target) else { return Err(BOTH_FORMS) };
    let port = PublishedPort { protocol: protocol.unwrap_or(Protocol::Tcp), published, target };
    Ok(Publication { port, mode: mode.unwrap_or(PublishMode::Ingress), ip })
}

fn set_once<T>(field: &mut Option<T>, value: T) -> Result<(), &'static str> {
    if field.is_some() {
        return Err(KEYS);
    }
    *field = Some(value);
    Ok(())
}

fn parse_port(given: &str) -> Result<u16, &'static str> {
    let is_range = given
        .trim()
        .split_once('-')
        .is_some_and(|(from, to)| number::<u16>(from).is_some() && number::<u16>(to).is_some());
    if is_range {
        return Err(NO_RANGES);
    }
    number(given).filter(|port| *port > 0).ok_or(PORT_RANGE)
}

/// As in `docker ps`: `*:8080->80/tcp` on every node, `0.0.0.0:8080->80/tcp` on this host.
impl fmt::Display for Publication {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PublishedPort { protocol, published, target } = self.port;
        let at = match (self.mode, self.ip) {
            (PublishMode::Ingress, _) => "*".to_string(),
            (PublishMode::Host, ip) => ip.unwrap_or(Ipv4Addr::UNSPECIFIED).to_string(),
        };
        write!(f, "{at}:{published}->{target}/{protocol}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_and_long_form_give_the_same_publication() {
        for (short, long, shown) in [
            ("8080:80", "published=8080,target=80", "*:8080->80/tcp"),
            ("53:5353/udp", "target=5353,published=53,protocol=udp,mode=ingress", "*:53->5353/udp"),
            ("10.0.0.1:8080:80", "published=8080,target=80,mode=host,ip=10.0.0.1", "10.0.0.1:8080->80/tcp"),
        ] {
            let [one, other] = [short, long].map(|text| text.parse::<Publication>().unwrap());
            assert_eq!(one, other, "{short}");
            assert_eq!(one.to_string(), shown);
        }
        for same in ["8080:80/TCP,", " 8080:80 ", "Published = 8080, target = 80,"] {
            assert_eq!(same.parse::<Publication>(), "8080:80".parse(), "{same}");
        }
        let on_all: Publication = "published=1,target=2,mode=host".parse().unwrap();
        assert_eq!(on_all.to_string(), "0.0.0.0:1->2/tcp");
    }

    #[test]
    fn bindings_overlap_if_they_share_an_address() {
        let at = |ip: &str| HostBinding { protocol: Protocol::Tcp, port: 80, ip: ip.parse().ok() };
        for (one, other, overlaps) in [
            ("all", "::1", true),
            ("127.0.0.1", "127.0.0.1", true),
            ("127.0.0.1", "10.0.0.1", false),
            ("::", "::1", true),
            ("::", "127.0.0.1", false),
        ] {
            assert_eq!(
                [at(one).overlaps(&at(other)), at(other).overlaps(&at(one))],
                [overlaps; 2],
                "{one} {other}"
            );
        }
        assert!(!at("all").overlaps(&HostBinding { protocol: Protocol::Udp, ..at("all") }));
    }

    #[test]
    fn invalid_port_error_shows_the_expected_form() {
        for (given, said) in [
            ("80", "HOST:CONTAINER"),
            ("", "HOST:CONTAINER"),
            (":80", "1 to 65535"),
            ("0:80", "1 to 65535"),
            ("+1:80", "1 to 65535"),
            ("8080:80000", "1 to 65535"),
            ("8000-8010:80", "ranges of ports cannot be published"),
            ("published=8000-8010,target=80", "ranges of ports cannot be published"),
            ("8080:80/sctp", "tcp or udp"),
            ("8080:80,8081:81", "repeat the option for each"),
            ("[::1]:8080:80", "IPv4"),
            ("published=8080", "target=80"),
            ("published=8080,target=80,mode=all", "ingress or host"),
            ("published=8080,target=80,target=81", "at most once"),
            ("published=8080,target=80,colour=red", "at most once"),
            ("published=8080,target=80,ip=10.0.0.1", "one host"),
        ] {
            let error = given.parse::<Publication>().unwrap_err().to_string();
            assert!(error.contains(said), "{given}: {error}");
        }
    }
}
