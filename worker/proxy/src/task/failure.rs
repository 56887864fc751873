//! Finds the cause in the errors of the kernel, hyper and h2.

use std::error::Error;
use std::io::{self, ErrorKind};
use swarm_http::Cause;

pub fn of_connect(error: &io::Error) -> Cause {
    match error.kind() {
        ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset => Cause::Refused,
        ErrorKind::TimedOut => Cause::ConnectTimeout,
        ErrorKind::HostUnreachable
        | ErrorKind::NetworkUnreachable
        | ErrorKind::NetworkDown
        | ErrorKind::PermissionDenied => Cause::NoPath,
        _ => Cause::NoSockets,
    }
}

pub fn of_http1(error: &hyper::Error) -> Cause {
    if error.is_parse_too_large() {
        Cause::HeadTooLarge
    } else if error.is_parse() {
        Cause::NotHttp1
    } else {
        of_connection(error.source().and_then(|source| source.downcast_ref()))
    }
}

pub fn of_http2(error: &h2::Error) -> Cause {
    if error.is_library() {
        Cause::NotHttp2
    } else if error.is_reset() {
        Cause::StreamReset
    } else {
        of_connection(error.get_io())
    }
}

fn of_connection(error: Option<&io::Error>) -> Cause {
    match error.map(io::Error::kind) {
        Some(ErrorKind::TimedOut | ErrorKind::HostUnreachable) => Cause::TaskSilent,
        _ => Cause::Closed,
    }
}
