//! Tells a task who the client is, in fields that only a trusted proxy can influence.

use crate::fields::{extend, members, remove_where};
use crate::target::Host;
use http::header::FORWARDED;
use http::{HeaderMap, HeaderName, HeaderValue};
use ipnet::IpNet;
use std::net::IpAddr;
use swarm_model::Scheme;

const FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
const PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");
const REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

/// The peer of a connection.
#[derive(Debug, Clone)]
pub struct Client {
    address: IpAddr,
    address_text: HeaderValue,
    pub(crate) scheme: Scheme,
}

impl Client {
    /// `scheme` is that of the listener. A dual-stack listener reports IPv4 clients with mapped addresses.
    pub fn new(address: IpAddr, scheme: Scheme) -> Self {
        let address = address.to_canonical();
        Self { address, address_text: to_value(address.to_string()), scheme }
    }
}

fn to_value(text: String) -> HeaderValue {
    HeaderValue::try_from(text).unwrap_or(HeaderValue::from_static("unknown"))
}

/// A client, seen with the cluster's list of trusted proxies.
pub struct Origin<'a> {
    pub client: &'a Client,
    pub trusted_proxies: &'a [IpNet],
}

impl Origin<'_> {
    fn trusts(&self, address: IpAddr) -> bool {
        self.trusted_proxies.iter().any(|network| network.contains(&address))
    }

    pub fn is_trusted(&self) -> bool {
        self.trusts(self.client.address)
    }

    /// The scheme that the user's own request had.
    pub fn scheme(&self, headers: &HeaderMap) -> Scheme {
        self.is_trusted().then(|| reported_scheme(headers)).flatten().unwrap_or(self.client.scheme)
    }

    pub fn user_address(&self, headers: &HeaderMap) -> IpAddr {
        self.is_trusted().then(|| self.reported_user(headers)).flatten().unwrap_or(self.client.address)
    }

    pub fn write_fields(&self, headers: &mut HeaderMap, authority: &HeaderValue) {
        let scheme = self.scheme(headers);
        let mut user = None;
        if self.is_trusted() {
            user = self.reported_user(headers).map(|address| to_value(address.to_string()));
            self.extend_forwarded(headers);
        } else {
            remove_where(headers, is_forwarding_field);
        }
        extend(headers, FOR, ", ", self.client.address_text.clone());
        headers.entry(REAL_IP).or_insert(user.unwrap_or_else(|| self.client.address_text.clone()));
        headers.entry(PROTO).or_insert(HeaderValue::from_static(scheme.as_str()));
        let port = port_of(headers.entry(HOST).or_insert_with(|| authority.clone()), scheme);
        headers.entry(PORT).or_insert(port);
    }

    /// The last address that is not a trusted proxy. The user can have invented the earlier ones.
    fn reported_user(&self, headers: &HeaderMap) -> Option<IpAddr> {
        let parse = |member| str::from_utf8(member).ok()?.parse::<IpAddr>().ok();
        let hops = members(headers, &FOR).rev().map_while(parse);
        hops.map(|address| address.to_canonical()).find(|address| !self.trusts(*address))
    }

    fn extend_forwarded(&self, headers: &mut HeaderMap) {
        if !headers.contains_key(FORWARDED) {
            return;
        }
        let hop = match self.client.address {
            IpAddr::V4(address) => format!("for={address}"),
            IpAddr::V6(address) => format!("for=\"[{address}]\""),
        };
        extend(headers, FORWARDED, ", ", to_value(hop));
    }
}

/// Names the prefix that was stripped from the path, after any that a trusted proxy has stripped.
pub fn add_prefix(headers: &mut HeaderMap, prefix: &str) {
    extend(headers, PREFIX, "", to_value(prefix.into()));
}

/// Some servers merge trailers into the head. Not even a trusted proxy names the client there.
pub fn filter_request_trailers(trailers: &mut HeaderMap) {
    remove_where(trailers, is_forwarding_field);
}

fn reported_scheme(headers: &HeaderMap) -> Option<Scheme> {
    let proto =
        members(headers, &PROTO).next().or_else(|| proto_of_hop(members(headers, &FORWARDED).next()?))?;
    // Traefik reports the schemes of WebSockets.
    let names =
        [("https", Scheme::Https), ("http", Scheme::Http), ("wss", Scheme::Https), ("ws", Scheme::Http)];
    names.into_iter().find(|(name, _)| proto.eq_ignore_ascii_case(name.as_bytes())).map(|(_, scheme)| scheme)
}

fn proto_of_hop(hop: &[u8]) -> Option<&[u8]> {
    let mut pairs = str::from_utf8(hop).ok()?.split(';').filter_map(|pair| pair.trim().split_once('='));
    let (_, value) = pairs.find(|(name, _)| name.eq_ignore_ascii_case("proto"))?;
    Some(value.trim_matches('"').as_bytes())
}

/// The port in the user's URL.
fn port_of(authority: &HeaderValue, scheme: Scheme) -> HeaderValue {
    match (Host::parse(authority).and_then(|host| host.port), scheme) {
        (Some(port), _) => port.into(),
        (None, Scheme::Http) => const { HeaderValue::from_static("80") },
        (None, Scheme::Https) => const { HeaderValue::from_static("443") },
    }
}

/// CGI and its descendants do not distinguish `_` from `-`.
fn is_forwarding_field(name: &str) -> bool {
    if name.contains('_') {
        return is_forwarding_field(&name.replace('_', "-"));
    }
    name.starts_with("x-forwarded-") || matches!(name, "forwarded" | "x-real-ip")
}
