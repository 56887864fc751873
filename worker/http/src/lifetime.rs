//! Tells requests that will end from streams that may not, so that a task's stop waits only for the former.
//!
//! HTTP does not mark an endless response, so this goes by the head. In doubt, a response gets time to end.

use crate::rewrite::Forward;
use http::header::{CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_TYPE};
use http::{HeaderMap, HeaderName, Method, StatusCode, response};
use std::time::Duration;
use swarm_model::BackendProtocol;

/// For a request that may change something, and whose result comes in pieces.
const UNKNOWN: Duration = Duration::from_secs(30);
/// A GET that takes longer is likely a feed or a long poll, which its client opens again at the next task.
const FEED: Duration = Duration::from_secs(10);
/// A single gRPC message follows its head at once.
const GRPC: Duration = Duration::from_secs(5);
/// A late read that gets no response in this time is repeated at the next task.
const LATE_READ: Duration = Duration::from_secs(2);
/// A larger response to a late read may not reach its client before the stop signal.
const MAX_LATE_BYTES: u64 = 4 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Arrival {
    Ordinary,
    /// A safe request that goes to a route's last task, while that waits for earlier requests before it stops.
    LateRead,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lifetime {
    Finite,
    /// Finite. But after this time, repeating it at the next task is better than holding all other requests of the route.
    RepeatableAfter(Duration),
    EndlessAfter(Duration),
}

impl Lifetime {
    /// Applies until the response begins. A gRPC stream has no response head before its first message.
    pub fn of_request(how: Forward, arrival: Arrival) -> Self {
        match how.protocol {
            _ if arrival == Arrival::LateRead => Self::RepeatableAfter(LATE_READ),
            _ if how.is_repeatable => Self::RepeatableAfter(FEED),
            BackendProtocol::Http1 => Self::Finite,
            BackendProtocol::H2c => Self::EndlessAfter(UNKNOWN),
        }
    }

    /// `None` if the client is better off with the response of the next task.
    pub fn of_late_response(head: &response::Parts) -> Option<Self> {
        let length = head.headers.get(CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse().ok());
        match Self::of_response(&Method::GET, head) {
            _ if head.status.is_server_error() => None,
            Self::Finite if length.is_none_or(|bytes: u64| bytes > MAX_LATE_BYTES) => None,
            Self::Finite => Some(Self::EndlessAfter(FEED)),
            other => Some(other),
        }
    }

    pub fn of_response(method: &Method, head: &response::Parts) -> Self {
        let headers = &head.headers;
        let has_type = |prefix| begins_with(headers, &CONTENT_TYPE, prefix);
        if head.status == StatusCode::SWITCHING_PROTOCOLS {
            Self::EndlessAfter(Duration::ZERO)
        } else if headers.contains_key(CONTENT_LENGTH)
            || begins_with(headers, &CONTENT_DISPOSITION, "attachment")
        {
            Self::Finite
        } else if method == Method::GET
            && (has_type("text/event-stream") || has_type("multipart/x-mixed-replace"))
        {
            // Events in response to a POST are one result in pieces, and their client does not reconnect.
            Self::EndlessAfter(Duration::ZERO)
        } else if has_type("application/grpc") {
            Self::EndlessAfter(GRPC)
        } else if method == Method::GET {
            Self::EndlessAfter(FEED)
        } else {
            Self::EndlessAfter(UNKNOWN)
        }
    }
}

fn begins_with(headers: &HeaderMap, name: &HeaderName, prefix: &str) -> bool {
    let start = headers.get(name).and_then(|value| value.as_bytes().get(..prefix.len()));
    start.is_some_and(|start| start.eq_ignore_ascii_case(prefix.as_bytes()))
}
