//! Reads and edits header fields that hold lists, and removes the fields that concern only one connection.

use http::header::{CONNECTION, TRANSFER_ENCODING, UPGRADE};
use http::{HeaderMap, HeaderName, HeaderValue};

/// The members of a comma-separated list, which can span several lines.
pub fn members<'h>(
    headers: &'h HeaderMap,
    name: &HeaderName,
) -> impl DoubleEndedIterator<Item = &'h [u8]> + use<'h> {
    let lines = headers.get_all(name).into_iter();
    let members = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
    members.map(<[u8]>::trim_ascii).filter(|member| !member.is_empty())
}

pub fn has_member(headers: &HeaderMap, name: &HeaderName, wanted: &str) -> bool {
    members(headers, name).any(|member| member.eq_ignore_ascii_case(wanted.as_bytes()))
}

fn is_only_member(headers: &HeaderMap, name: &HeaderName, wanted: &str) -> bool {
    has_member(headers, name, wanted) && members(headers, name).count() == 1
}

pub fn is_repeated(headers: &HeaderMap, name: &HeaderName) -> bool {
    headers.get_all(name).iter().nth(1).is_some()
}

pub fn has_unknown_coding(headers: &HeaderMap) -> bool {
    headers.contains_key(TRANSFER_ENCODING) && !is_only_member(headers, &TRANSFER_ENCODING, "chunked")
}

/// The one protocol that `Upgrade` names, unless it would carry HTTP requests past the routes.
pub fn safe_upgrade(headers: &HeaderMap) -> Option<HeaderValue> {
    let value = headers.get(UPGRADE).filter(|_| !is_repeated(headers, &UPGRADE))?;
    let name = value.to_str().ok()?.to_ascii_lowercase();
    let is_one_name =
        !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._+/".contains(&byte));
    let carries_http = ["h2", "http", "tls"].iter().any(|family| name.contains(family));
    (is_one_name && !carries_http).then(|| value.clone())
}

pub fn set_upgrade(headers: &mut HeaderMap, protocol: HeaderValue) {
    headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(UPGRADE, protocol);
}

/// Adds `value` and leaves a single line, because many servers read only one.
pub fn extend(headers: &mut HeaderMap, name: HeaderName, separator: &str, value: HeaderValue) {
    let is_first = !headers.contains_key(&name);
    headers.append(&name, value);
    if !is_first {
        join_lines(headers, name, separator);
    }
}

pub fn join_lines(headers: &mut HeaderMap, name: HeaderName, separator: &str) {
    if !is_repeated(headers, &name) {
        return;
    }
    let lines: Vec<&[u8]> = headers.get_all(&name).iter().map(HeaderValue::as_bytes).collect();
    if let Ok(joined) = HeaderValue::from_bytes(&lines.join(separator.as_bytes())) {
        headers.insert(name, joined);
    }
}

pub fn remove_where(headers: &mut HeaderMap, is_unwanted: impl Fn(&str) -> bool) {
    let unwanted: Vec<HeaderName> =
        headers.keys().filter(|name| is_unwanted(name.as_str())).cloned().collect();
    for name in unwanted {
        headers.remove(name);
    }
}

/// RFC 9110, section 7.6.1.
pub fn remove_hop_by_hop(headers: &mut HeaderMap) {
    let named = members(headers, &CONNECTION).filter(|member| !member.eq_ignore_ascii_case(b"keep-alive"));
    let named: Vec<HeaderName> = named.filter_map(|member| HeaderName::from_bytes(member).ok()).collect();
    for name in named {
        headers.remove(name);
    }
    remove_where(headers, is_hop_by_hop);
}

fn is_hop_by_hop(name: &str) -> bool {
    matches!(
        name,
        "connection"
            | "keep-alive"
            | "proxy-connection"
            | "te"
            | "transfer-encoding"
            | "upgrade"
            | "http2-settings"
    )
}
