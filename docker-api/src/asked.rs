//! A request that swarmd answers, read as a whole.

use crate::error::ApiError;
use crate::filter::Query;
use http_body_util::{BodyExt, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::{Method, Request, StatusCode};
use swarm_engine::client::{NEWEST, Version};

/// The size limit of a body, in bytes. The largest bodies are those that describe a container.
const MAX_BODY: usize = 16 << 20;

pub struct Asked {
    pub method: Method,
    /// The path with its query.
    pub target: String,
    pub query: Query,
    /// The header `X-Registry-Auth`: base64 of JSON. Empty if there is none.
    pub registry_login: String,
    pub body: Bytes,
}

impl Asked {
    pub async fn read(request: Request<Incoming>) -> Result<Self, ApiError> {
        let (head, body) = request.into_parts();
        let body = Limited::new(body, MAX_BODY).collect().await;
        let too_long = format!("the request's body was cut short, or is longer than {MAX_BODY} bytes");
        let body = body.map_err(|_| ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, too_long))?;
        let login = head.headers.get("x-registry-auth");
        Ok(Self {
            method: head.method,
            target: head.uri.path_and_query().map(ToString::to_string).unwrap_or_default(),
            query: Query::parse(head.uri.query()),
            registry_login: login.and_then(|login| login.to_str().ok()).unwrap_or_default().to_owned(),
            body: body.to_bytes(),
        })
    }

    /// The API version that the client speaks. A path without one means the newest.
    pub fn api_version(&self) -> Version {
        crate::version::split(&self.target).0.unwrap_or(NEWEST)
    }

    /// The version in the path, as in `/v1.41`; empty if there is none.
    pub fn version_prefix(&self) -> &str {
        let path = self.target.split('?').next().unwrap_or_default();
        let (_, rest) = crate::version::split(path);
        path.strip_suffix(rest).unwrap_or_default()
    }
}
