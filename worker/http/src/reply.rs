//! The responses that the proxy gives itself.

use http::header::{ALLOW, CONTENT_LENGTH, CONTENT_TYPE, LOCATION, WWW_AUTHENTICATE};
use http::{HeaderValue, Response, StatusCode};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::fmt;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    Rejected(Rejection),
    /// A permanent redirect that keeps the method.
    Redirect(HeaderValue),
    Challenge(String),
    /// Asks for a user and password.
    Prompt(HeaderValue),
    /// The proxy is the final recipient of an OPTIONS request.
    Options,
}

/// The reason why no task responds to a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rejection {
    InvalidHost,
    InvalidTarget,
    DotSegment,
    InvalidBody,
    NoRoute,
    Method,
    StalledBody,
    Misdirected,
    TooManyRequests,
    TransferCoding,
    Unreachable,
    InvalidResponse,
    NoTask,
    Unauthorized,
    TooManyLogins,
    NoUsers,
}

impl Rejection {
    /// Anybody can read the sentence, so it says nothing about the cluster.
    fn status_and_sentence(self) -> (StatusCode, &'static str) {
        match self {
            Self::InvalidHost => (StatusCode::BAD_REQUEST, "The request must name one valid host.\n"),
            Self::InvalidTarget => (StatusCode::BAD_REQUEST, "The request target is invalid.\n"),
            Self::DotSegment => (StatusCode::BAD_REQUEST, "The path has a dot segment.\n"),
            Self::InvalidBody => (StatusCode::BAD_REQUEST, "The request body is malformed.\n"),
            Self::NoRoute => (StatusCode::NOT_FOUND, "No route matches this host and path.\n"),
            Self::Method => (StatusCode::METHOD_NOT_ALLOWED, "The proxy does not allow this method.\n"),
            Self::StalledBody => (StatusCode::REQUEST_TIMEOUT, "The request body stopped arriving.\n"),
            Self::Misdirected => (StatusCode::MISDIRECTED_REQUEST, "This connection is for another host.\n"),
            Self::TooManyRequests => {
                (StatusCode::TOO_MANY_REQUESTS, "This address has too many open requests.\n")
            }
            Self::TransferCoding => (StatusCode::NOT_IMPLEMENTED, "The transfer coding must be chunked.\n"),
            Self::Unreachable => (StatusCode::BAD_GATEWAY, "The service does not accept connections.\n"),
            Self::InvalidResponse => (StatusCode::BAD_GATEWAY, "The service sent no valid response.\n"),
            Self::NoTask => (StatusCode::SERVICE_UNAVAILABLE, "The service has no ready task.\n"),
            Self::Unauthorized => (StatusCode::UNAUTHORIZED, "The user or password is missing or wrong.\n"),
            Self::TooManyLogins => {
                (StatusCode::TOO_MANY_REQUESTS, "Too many passwords are waiting for a check.\n")
            }
            Self::NoUsers => (StatusCode::SERVICE_UNAVAILABLE, "The login has no valid list of users.\n"),
        }
    }
}

/// The sentence in the form of an error message.
impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sentence = self.status_and_sentence().1.trim_end_matches(".\n");
        let (first, rest) = sentence.split_at_checked(1).unwrap_or_default();
        write!(f, "{}{rest}", first.to_ascii_lowercase())
    }
}

impl Reply {
    pub fn into_response(self) -> Response<Cow<'static, str>> {
        let mut response = Response::new(Cow::Borrowed(""));
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
        match self {
            Self::Rejected(rejection) => {
                let (status, sentence) = rejection.status_and_sentence();
                *response.status_mut() = status;
                *response.body_mut() = sentence.into();
                if rejection == Rejection::Method {
                    let methods = HeaderValue::from_static("GET, HEAD, POST, PUT, PATCH, DELETE, OPTIONS");
                    response.headers_mut().insert(ALLOW, methods);
                }
            }
            Self::Redirect(location) => {
                *response.status_mut() = StatusCode::PERMANENT_REDIRECT;
                response.headers_mut().insert(LOCATION, location);
            }
            Self::Challenge(text) => *response.body_mut() = text.into(),
            Self::Prompt(prompt) => {
                response = Self::Rejected(Rejection::Unauthorized).into_response();
                response.headers_mut().insert(WWW_AUTHENTICATE, prompt);
            }
            Self::Options => {}
        }
        let length = response.body().len();
        response.headers_mut().insert(CONTENT_LENGTH, length.into());
        response
    }
}
