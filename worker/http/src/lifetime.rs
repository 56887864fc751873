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

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lifetime {
    Finite,
    /// Finite. But after this time, repeating it at the next task is better than holding all other requests of the route.
    RepeatableAfter(Duration),
    EndlessAfter(Duration),
}

impl Lifetime {
    /// Applies until the response begins. A gRPC stream has no response head before its first message.
    pub fn of_request(how: Forward) -> Self {
        match how.protocol {
            _ if how.is_repeatable => Self::RepeatableAfter(FEED),
            BackendProtocol::Http1 => Self::Finite,
            BackendProtocol::H2c => Self::EndlessAfter(UNKNOWN),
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
