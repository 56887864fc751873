//! Rewrites the heads of requests and responses, as RFC 9110, 9112 and 9113 require of a gateway.
//!
//! The exception is `Via`, which is not added, because nginx and IIS do not compress for a request that has it.

use crate::cause::Cause;
use crate::fields::{self, has_member, has_unknown_coding, is_repeated};
use crate::forwarded::{Origin, add_prefix};
use crate::reply::{Rejection, Reply};
use crate::target::path_and_query;
use http::header::{CONNECTION, CONTENT_LENGTH, COOKIE, HOST, MAX_FORWARDS, TE, TRANSFER_ENCODING};
use http::uri::{self, PathAndQuery};
use http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, Version, request, response};
use swarm_model::BackendProtocol;

/// The length of a request's body, as its framing gives it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BodyLength {
    Empty,
    Known,
    Unknown,
}

/// Describes a request whose head is ready for a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Forward {
    pub protocol: BackendProtocol,
    /// The task may respond with 101.
    pub is_upgrade: bool,
    /// The request may be sent again although a task may have received it.
    pub is_repeatable: bool,
}

pub fn check_method_and_framing(head: &request::Parts) -> Result<(), Rejection> {
    if head.method == Method::CONNECT {
        Err(Rejection::Method)
    } else if has_unknown_coding(&head.headers) {
        Err(Rejection::TransferCoding)
    } else if is_repeated(&head.headers, &CONTENT_LENGTH) {
        Err(Rejection::InvalidBody)
    } else {
        Ok(())
    }
}

/// Decrements `Max-Forwards`, or returns the reply if the proxy is the last hop. TRACE is not echoed, because that reveals cookies.
pub fn count_hop(head: &mut request::Parts) -> Option<Reply> {
    let reply = match head.method {
        Method::OPTIONS => Reply::Options,
        Method::TRACE => Reply::Rejected(Rejection::Method),
        _ => return None,
    };
    let hops: u64 = head.headers.get(MAX_FORWARDS)?.to_str().ok()?.parse().ok()?;
    let Some(left) = hops.checked_sub(1) else { return Some(reply) };
    head.headers.insert(MAX_FORWARDS, left.into());
    None
}

pub struct RequestRewrite<'a> {
    pub origin: Origin<'a>,
    pub authority: &'a HeaderValue,
    pub protocol: BackendProtocol,
    /// Empty if the path stays as it is.
    pub stripped_prefix: &'a str,
    pub body: BodyLength,
}

impl RequestRewrite<'_> {
    pub fn apply(mut self, head: &mut request::Parts) -> Result<Forward, Rejection> {
        let is_bodiless = self.body == BodyLength::Empty;
        let upgrade = requested_upgrade(head).filter(|_| is_bodiless);
        let is_upgrade = upgrade.is_some();
        if is_upgrade {
            // HTTP/2 has no upgrades. A task that offers one also speaks HTTP/1.
            self.protocol = BackendProtocol::Http1;
        }
        let accepts_trailers = has_member(&head.headers, &TE, "trailers");
        head.uri = self.uri(head).ok_or(Rejection::InvalidTarget)?;

        // The proxy adds its own fields afterwards, so that `Connection` cannot name them.
        let headers = &mut head.headers;
        fields::remove_hop_by_hop(headers);
        fields::join_lines(headers, COOKIE, "; ");
        self.origin.write_fields(headers, self.authority);
        if !self.stripped_prefix.is_empty() {
            add_prefix(headers, self.stripped_prefix);
        }
        if accepts_trailers {
            headers.insert(TE, HeaderValue::from_static("trailers"));
        }
        if let Some(protocol) = upgrade {
            fields::set_upgrade(headers, protocol);
        }
        if is_bodiless && matches!(head.method, Method::POST | Method::PUT | Method::PATCH) {
            // HTTP/2 needs no length, but some servers respond with 411.
            headers.insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
        }
        head.version = self.write_protocol_fields(headers);
        let is_repeatable = is_bodiless && head.method.is_idempotent();
        Ok(Forward { protocol: self.protocol, is_upgrade, is_repeatable })
    }

    fn uri(&self, head: &request::Parts) -> Option<Uri> {
        let is_unchanged =
            |given: &&PathAndQuery| self.stripped_prefix.is_empty() && given.as_str().starts_with('/');
        let mut parts = uri::Parts::default();
        parts.path_and_query = Some(match head.uri.path_and_query().filter(is_unchanged) {
            // An empty path reads as `/`, but would be written as nothing.
            Some(given) if given == "/" => PathAndQuery::from_static("/"),
            Some(given) => given.clone(),
            None => path_and_query(head, self.stripped_prefix).try_into().ok()?,
        });
        if self.protocol == BackendProtocol::H2c {
            parts.scheme = Some(uri::Scheme::HTTP);
            parts.authority = Some(self.authority.as_bytes().try_into().ok()?);
        }
        Uri::from_parts(parts).ok()
    }

    fn write_protocol_fields(&self, headers: &mut HeaderMap) -> Version {
        if self.body == BodyLength::Unknown {
            headers.remove(CONTENT_LENGTH);
        }
        if self.protocol == BackendProtocol::H2c {
            headers.remove(HOST);
            return Version::HTTP_2;
        }
        headers.insert(HOST, self.authority.clone());
        if self.body == BodyLength::Unknown {
            headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
        }
        if headers.contains_key(TE) {
            fields::extend(headers, CONNECTION, ", ", HeaderValue::from_static("te"));
        }
        Version::HTTP_11
    }
}

fn requested_upgrade(head: &request::Parts) -> Option<HeaderValue> {
    let protocol = fields::safe_upgrade(&head.headers)?;
    (head.version == Version::HTTP_11 && has_member(&head.headers, &CONNECTION, "upgrade"))
        .then_some(protocol)
}

/// Prepares a task's response for the client. If its status is 101 afterwards, a tunnel follows.
pub fn rewrite_response(head: &mut response::Parts, request: Forward) -> Result<(), Cause> {
    let headers = &mut head.headers;
    let may_switch = head.status == StatusCode::SWITCHING_PROTOCOLS && request.is_upgrade;
    let upgrade = if may_switch { fields::safe_upgrade(headers) } else { None };
    if head.status.is_informational() && upgrade.is_none() {
        return Err(Cause::UnwantedUpgrade);
    }
    if has_unknown_coding(headers) {
        return Err(Cause::UnknownCoding);
    }
    if headers.contains_key(TRANSFER_ENCODING)
        || matches!(head.status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED)
    {
        headers.remove(CONTENT_LENGTH);
    }
    keep_first_length(headers);
    fields::remove_hop_by_hop(headers);
    if let Some(protocol) = upgrade {
        fields::set_upgrade(headers, protocol);
    }
    head.version = Version::HTTP_11;
    Ok(())
}

/// HTTP/2 clients reject a repeated length. The parser has already held the body to the first one.
fn keep_first_length(headers: &mut HeaderMap) {
    let mut lengths = fields::members(headers, &CONTENT_LENGTH);
    let first = lengths.next().zip(lengths.next()).map(|(first, _)| HeaderValue::from_bytes(first));
    drop(lengths);
    if let Some(Ok(length)) = first {
        headers.insert(CONTENT_LENGTH, length);
    }
}
