//! Calls the URLs of outside monitors and webhooks. Such a URL is a secret, so no error quotes it.

use super::{Https, MAX_BODY_BYTES, REQUEST_DEADLINE, bare_host, connect, proxies_for};
use crate::exchange::{AnyError, exchange};
use bytes::Bytes;
use http::header::HOST;
use http::request::Builder;
use http::{Request, StatusCode, Uri};
use http_body_util::Full;
use tokio::time::timeout;

const MAX_URL_BYTES: usize = 2_048;

/// `purpose` names the URL in the error, as in "the backup ping".
pub fn check_outside_url(url: &str, purpose: &str) -> Result<Uri, String> {
    let has_host = |url: &Uri| {
        url.authority().is_some_and(|given| !given.host().is_empty() && !given.as_str().contains('@'))
    };
    let parsed = url.parse().ok().filter(|_| url.len() <= MAX_URL_BYTES).filter(has_host);
    parsed.filter(|url| matches!(url.scheme_str(), Some("http" | "https"))).ok_or_else(|| {
        format!("invalid URL for {purpose}; use https://HOST/PATH or http://HOST/PATH, without a user name")
    })
}

pub async fn ping(url: &str) -> Result<(), String> {
    call(url, Request::builder(), Bytes::new()).await
}

pub async fn post(url: &str, headers: &[(&str, &str)], body: String) -> Result<(), String> {
    let post = Request::builder().method("POST");
    call(url, headers.iter().fold(post, |post, (name, value)| post.header(*name, *value)), body.into()).await
}

async fn call(url: &str, request: Builder, body: Bytes) -> Result<(), String> {
    let url = check_outside_url(url, "an outside service")?;
    // Some services have the secret in the host name, which a TLS error quotes.
    let host = bare_host(&url).to_owned();
    match timeout(REQUEST_DEADLINE, send(url, request, body))
        .await
        .unwrap_or_else(|_| Err("timed out".into()))
    {
        Ok(status) if status.is_success() => Ok(()),
        Ok(status) => Err(format!("the server responded with status {status}")),
        Err(error) => {
            Err(format!("no response from the server: {}", error.to_string().replace(&host, "HOST")))
        }
    }
}

async fn send(url: Uri, request: Builder, body: Bytes) -> Result<StatusCode, AnyError> {
    if url.scheme_str() == Some("https") {
        let request = request.uri(&url).body(Full::new(body))?;
        let client =
            tokio::task::spawn_blocking(move || Https::new(url.clone(), "", proxies_for(&url))).await??;
        return Ok(client.connect_and_send(request).await?.status());
    }
    let request = request.uri(url.path_and_query().map_or("/", |path| path.as_str()));
    let request =
        request.header(HOST, url.authority().map_or("", |given| given.as_str())).body(Full::new(body))?;
    let stream = connect(bare_host(&url), url.port_u16().unwrap_or(80)).await?;
    Ok(exchange(stream, request, MAX_BODY_BYTES).await?.status())
}
