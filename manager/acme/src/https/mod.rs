//! The HTTP client for the CA. Requests are rare, so each has its own connection.

pub mod ping;

use crate::error::{CaError, CaErrorKind};
use crate::exchange::{AGENT, AnyError, exchange};
use bytes::Bytes;
use futures::future::BoxFuture;
use http::header::{HOST, PROXY_AUTHORIZATION, RETRY_AFTER, USER_AGENT};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Uri};
use http_body_util::{BodyExt, Full};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use instant_acme::{BodyWrapper, BytesResponse, HttpClient, Problem};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

const REQUEST_DEADLINE: Duration = Duration::from_secs(15);
/// The wait for one address of the CA before the next is tried too.
const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(300);
const MAX_ADDRESSES: u32 = 8;
const MAX_BODY_BYTES: usize = 128 * 1024;
/// Let's Encrypt's longest rate limits last a week.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(7 * 24 * 3_600);
/// A rate limit that ends within this time only means that the CA is busy.
const MAX_BUSY_WAIT: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub struct Https {
    directory: Uri,
    tls: TlsConnector,
    proxies: Arc<Matcher>,
}

impl Https {
    /// Blocks while it reads the host's roots. `root` is PEM, and may be empty.
    pub fn new(directory: Uri, root: &str, proxies: Matcher) -> Result<Self, AnyError> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        for certificate in CertificateDer::pem_slice_iter(swarm_model::pem::certificates(root).as_bytes()) {
            roots.add(certificate?)?;
        }
        let config = ClientConfig::builder_with_provider(swarm_tls_provider::provider())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        Ok(Self { directory, tls: Arc::new(config).into(), proxies: Arc::new(proxies) })
    }

    pub async fn fetch_directory(&self) -> Result<serde_json::Value, CaError> {
        let mut request = Request::default();
        *request.uri_mut() = self.directory.clone();
        self.parse_directory(&self.send(request).await?)
    }

    async fn send(&self, request: Request<Full<Bytes>>) -> Result<Response<Bytes>, CaError> {
        let server = request.uri().host().unwrap_or_default().to_owned();
        let failed =
            |cause: String| CaError::unavailable(format!("no response from the CA at {server}: {cause}"));
        let response = timeout(REQUEST_DEADLINE, self.connect_and_send(request)).await;
        let response = response.map_err(|_| failed(format!("timed out after {REQUEST_DEADLINE:?}")))?;
        let response = response.map_err(|e| failed(e.to_string()))?;
        request_to_wait(&response).map_or(Ok(response), Err)
    }

    async fn connect_and_send(&self, mut request: Request<Full<Bytes>>) -> Result<Response<Bytes>, AnyError> {
        let url = request.uri().clone();
        let authority = url.authority().filter(|_| url.scheme_str() == Some("https"));
        let authority = authority.ok_or("the URL does not begin with https://")?;
        request.headers_mut().insert(HOST, authority.as_str().parse()?);
        *request.uri_mut() = url.path_and_query().map_or("/", |path| path.as_str()).parse()?;
        let name = ServerName::try_from(bare_host(&url).to_owned())?;
        let port = url.port_u16().unwrap_or(443);
        let stream = match self.proxies.intercept(&url) {
            None => connect(bare_host(&url), port).await?,
            Some(proxy) => {
                let tunnel = open_tunnel(&proxy, format!("{}:{port}", authority.host())).await;
                tunnel.map_err(|e| format!("proxy {}: {e}", bare_host(proxy.uri())))?
            }
        };
        exchange(self.tls.connect(name, stream).await?, request, MAX_BODY_BYTES).await
    }

    /// Rejects an invalid `newNonce` URL too, on which instant-acme would panic.
    fn parse_directory(&self, response: &Response<Bytes>) -> Result<serde_json::Value, CaError> {
        let directory: serde_json::Value = serde_json::from_slice(response.body()).unwrap_or_default();
        match directory.get("newNonce").and_then(|url| url.as_str()?.parse::<Uri>().ok()) {
            Some(_) => Ok(directory),
            None => Err(CaError::unavailable(format!(
                "{} is not an ACME directory (status {})",
                self.directory,
                response.status()
            ))),
        }
    }

    async fn send_for_client(self, request: Request<BodyWrapper<Bytes>>) -> Result<BytesResponse, CaError> {
        let (head, body) = request.into_parts();
        let (is_get, is_directory) = (head.method == Method::GET, head.uri == self.directory);
        let Ok(body) = body.collect().await;
        let response = self.send(Request::from_parts(head, Full::new(body.to_bytes()))).await?;
        if is_directory {
            self.parse_directory(&response)?;
        }
        let (mut parts, body) = response.into_parts();
        // instant-acme panics on a huge Retry-After, and rejects renewal information that has none.
        let wait = retry_after(&parts.headers).or(is_get.then_some(Duration::ZERO));
        parts.headers.remove(RETRY_AFTER);
        if let Some(wait) = wait {
            parts.headers.insert(RETRY_AFTER, HeaderValue::from(wait.as_secs().max(1)));
        }
        Ok(BytesResponse { parts, body: Box::new(body) })
    }
}

impl HttpClient for Https {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> BoxFuture<'static, Result<BytesResponse, instant_acme::Error>> {
        let response = self.clone().send_for_client(request);
        Box::pin(async { response.await.map_err(|e| instant_acme::Error::Other(Box::new(e))) })
    }
}

/// Reads `HTTPS_PROXY` and `NO_PROXY`. A proxy could not reach a CA on this host's loopback.
pub fn proxies_for(directory: &Uri) -> Matcher {
    let host = bare_host(directory);
    let is_local = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    if is_local { Matcher::builder().build_lossy() } else { Matcher::from_env() }
}

/// The host without the brackets of an IPv6 address.
fn bare_host(url: &Uri) -> &str {
    url.host().unwrap_or_default().trim_matches(['[', ']'])
}

/// Staggers the addresses, so that broken IPv6 does not use up the deadline.
async fn connect(host: &str, port: u16) -> Result<TcpStream, AnyError> {
    let mut attempts = Vec::new();
    for (position, address) in (0..MAX_ADDRESSES).zip(tokio::net::lookup_host((host, port)).await?) {
        attempts.push(Box::pin(async move {
            tokio::time::sleep(NEXT_ADDRESS_AFTER * position).await;
            TcpStream::connect(address).await
        }));
    }
    if attempts.is_empty() {
        return Err("the name has no address".into());
    }
    let (stream, _) = futures::future::select_ok(attempts).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Asks an HTTP proxy for a connection to `target`, which is a host with a port.
async fn open_tunnel(proxy: &Intercept, target: String) -> Result<TcpStream, AnyError> {
    if proxy.uri().scheme_str() != Some("http") {
        return Err("only http:// proxies are supported".into());
    }
    let mut request = Request::connect(&target).header(HOST, &target).header(USER_AGENT, AGENT);
    if let Some(credentials) = proxy.basic_auth() {
        request = request.header(PROXY_AUTHORIZATION, credentials);
    }
    let request = request.body(Full::<Bytes>::default())?;
    let stream = connect(bare_host(proxy.uri()), proxy.uri().port_u16().unwrap_or(80)).await?;
    let (mut sender, mut connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let mut response = Box::pin(sender.send_request(request));
    let response = tokio::select! {
        response = &mut response => response?,
        ended = futures::future::poll_fn(|cx| connection.poll_without_shutdown(cx)) => {
            ended?;
            response.await?
        }
    };
    if !response.status().is_success() {
        return Err(format!("status {}", response.status()).into());
    }
    // In TLS the client speaks first, so hyper has read nothing beyond the response.
    Ok(connection.into_parts().io.into_inner())
}

/// The error for a rate limit or a server error. instant-acme would drop its `Retry-After`.
fn request_to_wait(response: &Response<Bytes>) -> Option<CaError> {
    let status = response.status();
    let problem = serde_json::from_slice::<Problem>(response.body()).ok().filter(|p| p.r#type.is_some());
    let problem = problem.as_ref().map(CaError::from);
    let is_limit = problem.as_ref().is_some_and(|problem| problem.kind == CaErrorKind::RateLimited);
    if !is_limit && status != StatusCode::TOO_MANY_REQUESTS && !status.is_server_error() {
        return None;
    }
    let retry_after = retry_after(response.headers());
    // A CA that sheds load calls that a rate limit too.
    let is_busy = status.is_server_error() || retry_after.is_some_and(|wait| wait <= MAX_BUSY_WAIT);
    let kind = if is_busy { CaErrorKind::Unavailable } else { CaErrorKind::RateLimited };
    let reason = problem.map_or_else(|| format!("the CA responded with status {status}"), |p| p.reason);
    Some(CaError { kind, reason, retry_after, is_caa: false })
}

fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let value = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    let wait = match value.parse() {
        Ok(seconds) => Duration::from_secs(seconds),
        Err(_) => {
            let date = httpdate::parse_http_date(value).ok()?.duration_since(UNIX_EPOCH).ok()?;
            date.saturating_sub(swarm_os::since_epoch())
        }
    };
    Some(wait.min(MAX_RETRY_AFTER))
}

#[cfg(test)]
mod tests;
