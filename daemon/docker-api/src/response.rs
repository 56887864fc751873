//! Builds the HTTP responses that swarmd sends itself.

use crate::body::at;
use crate::engine::EngineFacts;
use crate::error::ApiError;
use crate::version;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Bytes, Frame};
use hyper::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use hyper::{Response, StatusCode};
use serde_json::{Value, json};
use std::convert::Infallible;
use tokio_stream::Stream;

pub type Body = UnsyncBoxBody<Bytes, Infallible>;
pub type ApiResponse = Response<Body>;

pub fn json(status: StatusCode, value: &Value) -> ApiResponse {
    // `Display` would pass each piece through a formatter. Writing a `Value` cannot fail.
    let mut body = serde_json::to_vec(value).unwrap_or_default();
    body.push(b'\n');
    with_type(status, "application/json", body.into())
}

pub fn ok(value: &Value) -> ApiResponse {
    json(StatusCode::OK, value)
}

pub fn empty(status: StatusCode) -> ApiResponse {
    build(status, Full::default().boxed_unsync())
}

pub fn with_type(status: StatusCode, content_type: &'static str, body: Bytes) -> ApiResponse {
    let mut response = build(status, Full::new(body).boxed_unsync());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// A streamed response. Its body ends when `frames` does.
pub fn stream(
    content_type: &'static str,
    frames: impl Stream<Item = Result<Frame<Bytes>, Infallible>> + Send + 'static,
) -> ApiResponse {
    let mut response = build(StatusCode::OK, StreamBody::new(frames).boxed_unsync());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// Passes on the status, content type and body of a complete response from the engine.
pub fn passed(response: Response<Bytes>) -> ApiResponse {
    let (head, body) = response.into_parts();
    let mut response = build(head.status, Full::new(body).boxed_unsync());
    if let Some(content_type) = head.headers.get(CONTENT_TYPE) {
        response.headers_mut().insert(CONTENT_TYPE, content_type.clone());
    }
    response
}

pub fn error(error: &ApiError) -> ApiResponse {
    json(error.status, &json!({ "message": error.message }))
}

/// A whole HTTP response, for a connection that is closed before its request has been read.
pub fn raw_error(error: &ApiError) -> String {
    let body = json!({ "message": error.message }).to_string();
    let headers =
        format!("Content-Type: application/json\r\nContent-Length: {}\r\nConnection: close", body.len());
    format!("HTTP/1.1 {}\r\n{headers}\r\n\r\n{body}", error.status)
}

fn build(status: StatusCode, body: Body) -> ApiResponse {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response
}

/// Adds the headers that clients expect in every response.
pub fn with_server<B>(mut response: Response<B>, facts: &EngineFacts) -> Response<B> {
    let engine = facts.version.as_ref().and_then(|version| at(version, "/Version").as_str());
    let server = match engine {
        Some(version) => format!("Docker/{version} (linux)"),
        None => format!("swarmd/{} (linux)", env!("CARGO_PKG_VERSION")),
    };
    for (name, value) in [
        ("api-version", version::text(facts.offer.newest)),
        ("docker-experimental", "false".to_owned()),
        ("ostype", "linux".to_owned()),
        ("server", server),
    ] {
        let name = HeaderName::from_static(name);
        if !response.headers().contains_key(&name)
            && let Ok(value) = HeaderValue::from_str(&value)
        {
            response.headers_mut().insert(name, value);
        }
    }
    response
}
