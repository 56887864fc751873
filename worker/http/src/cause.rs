//! Why a request has failed, in the detail that an operator needs and a client must not get.

use crate::reply::Rejection;
use serde::{Deserialize, Serialize};
use std::fmt;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// The response's own sentence says all.
    Rejected(Rejection),
    TooManyHeld,
    Refused,
    ConnectTimeout,
    NoPath,
    NoSockets,
    TaskLost,
    TaskSilent,
    /// The task had already left its routes, as in an update.
    TaskStopped,
    Closed,
    StreamReset,
    NotHttp1,
    NotHttp2,
    HeadTooLarge,
    UnknownCoding,
    UnwantedUpgrade,
    Truncated,
    /// The task has responded with 502, 503 or 504.
    TaskStatus,
    ClientLeft,
}

impl Cause {
    /// The client gets this rejection, unless its response has begun.
    pub fn rejection(self) -> Rejection {
        match self {
            Self::Rejected(rejection) => rejection,
            Self::ClientLeft => Rejection::InvalidBody,
            Self::TooManyHeld => Rejection::NoTask,
            Self::Refused | Self::ConnectTimeout | Self::NoPath | Self::NoSockets => Rejection::Unreachable,
            _ => Rejection::InvalidResponse,
        }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Rejected(rejection) => return rejection.fmt(f),
            Self::TooManyHeld => "no task accepts requests, and too many are already waiting",
            Self::Refused => "the task refused the connection",
            Self::ConnectTimeout => "connecting to the task timed out",
            Self::NoPath => "the task's address is unreachable",
            Self::NoSockets => "the proxy cannot open more connections",
            Self::TaskLost => "the task's host stopped responding",
            Self::TaskSilent => "the connection to the task timed out",
            Self::TaskStopped => "the task was stopped before the request ended",
            Self::Closed => "the task closed the connection without a response",
            Self::StreamReset => "the task reset the stream without a response",
            Self::NotHttp1 => "the task's response is not valid HTTP/1",
            Self::NotHttp2 => "the task's response is not valid HTTP/2",
            Self::HeadTooLarge => "the task's response headers exceed the limit",
            Self::UnknownCoding => "the task's response has a transfer coding other than chunked",
            Self::UnwantedUpgrade => "the task switched to a protocol that the client cannot use",
            Self::Truncated => "the task's response broke off",
            Self::TaskStatus => "the task sent this status",
            Self::ClientLeft => "the client left",
        })
    }
}
