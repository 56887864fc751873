//! Calls the URL of an outside monitor. The URL's path is a secret, so no error quotes it.

use super::{Https, MAX_BODY_BYTES, REQUEST_DEADLINE, bare_host, connect, proxies_for};
use crate::exchange::{AnyError, exchange};
use http::header::HOST;
use http::{Request, StatusCode, Uri};
use http_body_util::Full;
use tokio::time::timeout;

pub fn check_ping_url(url: &str) -> Result<Uri, &'static str> {
    let has_host = |url: &Uri| {
        url.authority().is_some_and(|given| !given.host().is_empty() && !given.as_str().contains('@'))
    };
    let parsed =
        url.parse().ok().filter(has_host).filter(|url| matches!(url.scheme_str(), Some("http" | "https")));
    parsed.ok_or(
        "invalid URL for the backup ping; use https://HOST/PATH or http://HOST/PATH, without a user name",
    )
}

pub async fn ping(url: &str) -> Result<(), String> {
    let url = check_ping_url(url)?;
    let host = bare_host(&url).to_owned();
    match timeout(REQUEST_DEADLINE, get(url)).await.unwrap_or_else(|_| Err("timed out".into())) {
        Ok(status) if status.is_success() => Ok(()),
        Ok(status) => Err(format!("{host} responded with status {status}")),
        Err(error) => Err(format!("no response from {host}: {error}")),
    }
}

async fn get(url: Uri) -> Result<StatusCode, AnyError> {
    if url.scheme_str() == Some("https") {
        let request = Request::get(&url).body(Full::default())?;
        let client =
            tokio::task::spawn_blocking(move || Https::new(url.clone(), "", proxies_for(&url))).await??;
        return Ok(client.connect_and_send(request).await?.status());
    }
    let request = Request::get(url.path_and_query().map_or("/", |path| path.as_str()));
    let request =
        request.header(HOST, url.authority().map_or("", |given| given.as_str())).body(Full::default())?;
    let stream = connect(bare_host(&url), url.port_u16().unwrap_or(80)).await?;
    Ok(exchange(stream, request, MAX_BODY_BYTES).await?.status())
}
