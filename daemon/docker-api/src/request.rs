//! A fully buffered request that swarmd handles itself.

use crate::arrivals::Arrival;
use crate::error::ApiError;
use crate::filter::Query;
use crate::version::{self, NEWEST, Offer};
use http_body_util::BodyExt;
use hyper::body::{Bytes, Incoming};
use hyper::header::ACCEPT;
use hyper::{Method, Request, StatusCode};
use swarm_engine::client::Version;

/// The size limit of a body, in bytes. The largest bodies describe a container, whose arguments and environment Linux limits to 2 MiB.
const MAX_BODY: usize = 4 << 20;
/// A larger body is discarded up to this size, because most clients read the error only after they have sent everything.
const MAX_DISCARDED: usize = 64 << 20;

pub struct ApiRequest {
    pub method: Method,
    /// The API version that the client speaks. A path without one means the newest.
    pub api_version: Version,
    /// The path with its query, as the engine gets it.
    pub target: String,
    pub query: Query,
    /// The values of all `Accept` headers, separated by commas.
    pub accept: String,
    /// The header `X-Registry-Auth`: base64 of JSON. Empty if there is none.
    pub registry_login: String,
    pub body: Bytes,
}

impl ApiRequest {
    pub async fn read(request: Request<Incoming>, arrival: &Arrival, offer: Offer) -> Result<Self, ApiError> {
        let (head, body) = request.into_parts();
        let body = arrival.limit(read_body(body, arrival)).await?;
        arrival.complete();
        let login = head.headers.get("x-registry-auth");
        let accepted = head.headers.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok());
        let target = head.uri.path_and_query().map(ToString::to_string).unwrap_or_default();
        Ok(Self {
            api_version: version::split(&target).0.unwrap_or(NEWEST),
            // A change keeps its version, so that an older engine rejects it instead of ignoring a part of it.
            target: if head.method.is_safe() { offer.lower(&target) } else { target },
            method: head.method,
            query: Query::parse(head.uri.query()),
            accept: accepted.collect::<Vec<_>>().join(","),
            registry_login: login.and_then(|login| login.to_str().ok()).unwrap_or_default().to_owned(),
            body,
        })
    }

    /// The version in `target`, as in `/v1.41`; empty if there is none.
    pub fn version_prefix(&self) -> &str {
        let path = self.target.split('?').next().unwrap_or_default();
        let (_, rest) = version::split(path);
        path.strip_suffix(rest).unwrap_or_default()
    }
}

/// Call this before rejecting a request unread. A client that is still writing its body would report a broken pipe instead of the response.
pub async fn discard_body(request: Request<Incoming>) {
    const MAX_WAIT: std::time::Duration = std::time::Duration::from_secs(1);
    let mut body = request.into_body();
    let _ = tokio::time::timeout(MAX_WAIT, async { while let Some(Ok(_)) = body.frame().await {} }).await;
}

async fn read_body(mut body: Incoming, arrival: &Arrival) -> Result<Bytes, ApiError> {
    let (mut kept, mut length) = (Vec::new(), 0);
    while length <= MAX_DISCARDED
        && let Some(frame) = body.frame().await
    {
        let frame = frame.map_err(|_| ApiError::bad_request("the request body is incomplete"))?;
        let data = frame.into_data().unwrap_or_default();
        length += data.len();
        if length <= MAX_BODY {
            arrival.add_bytes(data.len());
            kept.extend_from_slice(&data);
        }
    }
    if length > MAX_BODY {
        let message = format!("the request body exceeds the limit of {MAX_BODY} bytes");
        return Err(ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, message));
    }
    Ok(kept.into())
}
