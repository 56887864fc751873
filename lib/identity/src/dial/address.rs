//! Parses the address of a manager as users type it.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::str::FromStr;

const DEFAULT_PORT: u16 = 2377;
/// More than the 253 characters that DNS allows (RFC 1035 §2.3.4), so longer text is no hostname.
const MAX_CHARACTERS: usize = 300;
/// An error quotes at most this much of the input.
const MAX_QUOTED_CHARACTERS: usize = 80;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Host {
    Ip(IpAddr),
    Name(String),
}

/// A host and a TCP port. The default port is 2377.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    pub(crate) host: Host,
    pub(crate) port: u16,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    #[error("no address was given: expected HOST:PORT")]
    Empty,
    #[error("address {given:?} has an invalid port: expected HOST:PORT with a port from 1 to 65535")]
    Port { given: String },
    #[error("address {given:?} is ambiguous; write an IPv6 address in brackets, as in [2001:db8::1]:2377")]
    Brackets { given: String },
    #[error("address {given:?} has no IPv6 address in its brackets; expected a form like [2001:db8::1]:2377")]
    Ipv6 { given: String },
    #[error("address {given:?} has no valid host: expected an IP address or a host name")]
    Host { given: String },
}

impl FromStr for Address {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let text = text.trim();
        let excerpt = || text.chars().take(MAX_QUOTED_CHARACTERS).collect::<String>();
        if text.is_empty() {
            return Err(AddressError::Empty);
        }
        let parse_port =
            |digits: &str| port_from(digits).ok_or_else(|| AddressError::Port { given: excerpt() });
        if let Some(rest) = text.strip_prefix('[') {
            let (inside, after) =
                rest.split_once(']').ok_or_else(|| AddressError::Ipv6 { given: excerpt() })?;
            let ip: Ipv6Addr = inside.parse().map_err(|_| AddressError::Ipv6 { given: excerpt() })?;
            let port = match after.strip_prefix(':') {
                Some(digits) => parse_port(digits)?,
                None if after.is_empty() => DEFAULT_PORT,
                None => return Err(AddressError::Port { given: excerpt() }),
            };
            return Ok(Self { host: Host::Ip(ip.into()), port });
        }
        let (host, port) = match text.split_once(':') {
            Some((_, rest)) if rest.contains(':') => return Err(AddressError::Brackets { given: excerpt() }),
            Some((host, digits)) => (host, parse_port(digits)?),
            None => (text, DEFAULT_PORT),
        };
        let host = host_from(host).ok_or_else(|| AddressError::Host { given: excerpt() })?;
        Ok(Self { host, port })
    }
}

fn port_from(digits: &str) -> Option<u16> {
    // `parse` would accept a sign.
    if !digits.bytes().all(|c| c.is_ascii_digit()) {
        return None;
    }
    digits.parse().ok().filter(|port| *port != 0)
}

fn host_from(text: &str) -> Option<Host> {
    if let Ok(ip) = text.parse::<IpAddr>() {
        return Some(Host::Ip(ip));
    }
    let is_name_character = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_');
    // Only digits and dots, but not an IP address: a typing error. Some resolvers would turn it into another
    // address, such as `10.1` into 10.0.0.1.
    let is_mistyped_ip = text.chars().all(|c| c.is_ascii_digit() || c == '.');
    let is_name = text.len() <= MAX_CHARACTERS && !is_mistyped_ip && text.chars().all(is_name_character);
    is_name.then(|| Host::Name(text.to_owned()))
}

impl From<SocketAddr> for Address {
    fn from(addr: SocketAddr) -> Self {
        Self { host: Host::Ip(addr.ip()), port: addr.port() }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.host {
            Host::Ip(ip) => fmt::Display::fmt(&SocketAddr::new(*ip, self.port), f),
            Host::Name(name) => write!(f, "{name}:{}", self.port),
        }
    }
}
