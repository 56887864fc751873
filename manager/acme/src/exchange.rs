//! Sends one HTTP/1.1 request over a connection.

use bytes::Bytes;
use http::header::USER_AGENT;
use http::{HeaderValue, Request, Response};
use http_body_util::{BodyExt, Full, Limited};
use hyper_util::rt::TokioIo;
use std::pin::pin;
use tokio::io::{AsyncRead, AsyncWrite};

pub type AnyError = Box<dyn std::error::Error + Send + Sync>;

pub const AGENT: HeaderValue = HeaderValue::from_static(concat!("swarmd/", env!("CARGO_PKG_VERSION")));

/// Fails if the response's body is larger than `max_body_bytes`. The caller sets the deadline.
pub async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    mut request: Request<Full<Bytes>>,
    max_body_bytes: usize,
) -> Result<Response<Bytes>, AnyError> {
    request.headers_mut().insert(USER_AGENT, AGENT);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let mut response = pin!(async move {
        let (head, body) = sender.send_request(request).await?.into_parts();
        let body = Limited::new(body, max_body_bytes).collect().await?;
        Ok(Response::from_parts(head, body.to_bytes()))
    });
    tokio::select! {
        result = &mut response => return result,
        // The response reports the connection's error, if that matters.
        _ = connection => {}
    }
    response.await
}
