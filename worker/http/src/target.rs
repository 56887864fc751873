//! Reads the host and path that a request asks for.

use crate::fields::is_repeated;
use crate::reply::Rejection;
use http::header::HOST;
use http::request::Parts;
use http::{HeaderValue, Method, Version};
use std::borrow::Cow;
use std::collections::HashMap;
use swarm_model::SiteName;

/// Finds a value by host name. An exact name wins over a wildcard.
#[derive(Debug)]
pub struct HostMap<T> {
    exact: HashMap<String, T>,
    by_parent: HashMap<String, T>,
}

impl<T> Default for HostMap<T> {
    fn default() -> Self {
        Self { exact: HashMap::new(), by_parent: HashMap::new() }
    }
}

impl<T> HostMap<T> {
    pub fn insert(&mut self, site: &SiteName, value: T) {
        match site.wildcard_domain() {
            Some(domain) => self.by_parent.insert(domain.into(), value),
            None => self.exact.insert(site.as_str().into(), value),
        };
    }

    /// Takes a lowercase name without a trailing dot.
    pub fn get(&self, name: &str) -> Option<&T> {
        self.exact.get(name).or_else(|| {
            let (_, parent) = name.split_once('.').filter(|(first, _)| !first.is_empty())?;
            self.by_parent.get(parent)
        })
    }
}

pub struct Host<'a> {
    /// Lowercase, without a port or a trailing dot.
    pub name: Cow<'a, str>,
    pub port: Option<u16>,
}

impl<'a> Host<'a> {
    pub fn parse(authority: &'a HeaderValue) -> Option<Self> {
        let text = authority.to_str().ok()?;
        let (name, port) = text.rsplit_once(':').filter(|_| !text.ends_with(']')).unwrap_or((text, ""));
        let is_port = port.is_empty() || (!port.starts_with('+') && port.parse::<u16>().is_ok());
        if !is_port || !is_name_or_address(name) {
            return None;
        }
        let name = name.strip_suffix('.').unwrap_or(name);
        let has_capitals = name.bytes().any(|byte| byte.is_ascii_uppercase());
        let name = if has_capitals { name.to_ascii_lowercase().into() } else { name.into() };
        Some(Self { name, port: port.parse().ok() })
    }
}

fn is_name_or_address(host: &str) -> bool {
    match host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
        None => !host.is_empty() && host.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._".contains(&b)),
    }
}

/// The host and port as the client wrote them. RFC 9112, section 3.2, and RFC 9113, section 8.3.1.
pub fn authority_of(head: &Parts) -> Option<HeaderValue> {
    let field = head.headers.get(HOST);
    if is_repeated(&head.headers, &HOST) || (field.is_none() && head.version == Version::HTTP_11) {
        return None;
    }
    let Some(authority) = head.uri.authority() else { return field.cloned() };
    let differs =
        field.is_some_and(|field| !field.as_bytes().eq_ignore_ascii_case(authority.as_str().as_bytes()));
    if differs && head.version == Version::HTTP_2 {
        return None;
    }
    HeaderValue::from_str(authority.as_str()).ok()
}

/// Accepts a path, an absolute HTTP URL, and the `*` of OPTIONS.
pub fn check_target(head: &Parts) -> Result<(), Rejection> {
    let path = head.uri.path();
    let is_http = matches!(head.uri.scheme_str(), None | Some("http" | "https"));
    if !is_http || !(path.starts_with('/') || (path == "*" && head.method == Method::OPTIONS)) {
        Err(Rejection::InvalidTarget)
    } else if has_dot_segment(path) {
        Err(Rejection::DotSegment)
    } else {
        Ok(())
    }
}

/// Reads the path as the most lenient server would: some decode it first, some take `\` for `/`, and some ignore `;parameters`.
fn has_dot_segment(path: &str) -> bool {
    let mut decoded = Cow::Borrowed(path);
    if path.contains('%') {
        let escapes = [("%2e", "."), ("%2f", "/"), ("%5c", "/"), ("%3b", ";")];
        let unescape = |path: String, (escape, plain): &(&str, &str)| path.replace(escape, plain);
        decoded = escapes.iter().fold(path.to_ascii_lowercase(), unescape).into();
    }
    let is_dots =
        |segment: &[u8]| matches!(segment, [b'.'] | [b'.', b'.'] | [b'.', b';', ..] | [b'.', b'.', b';', ..]);
    decoded.as_bytes().split(|byte| matches!(byte, b'/' | b'\\')).any(is_dots)
}

/// The rest of `path` if it begins with the whole segments of `prefix`, which has no trailing slash.
pub fn below<'p>(path: &'p str, prefix: &str) -> Option<&'p str> {
    path.strip_prefix(prefix).filter(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// The path without `prefix`, and the query. The result begins with a slash.
pub fn path_and_query(head: &Parts, prefix: &str) -> String {
    let path = below(head.uri.path(), prefix).filter(|rest| !rest.is_empty()).unwrap_or("/");
    head.uri.query().map_or_else(|| path.into(), |query| format!("{path}?{query}"))
}
