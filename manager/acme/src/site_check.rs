//! Fetches a challenge as a CA would, to learn whether a name resolves to this cluster.
//!
//! A CDN may redirect all plain HTTP, so a redirect to the same URL with HTTPS is followed, at the same address. No other is: a server
//! must not choose what a manager requests.

use crate::exchange::{AnyError, exchange};
use bytes::Bytes;
use futures::future::join_all;
use http::header::{HOST, LOCATION};
use http::{Request, Response, StatusCode, Uri};
use http_body_util::Full;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;
use swarm_model::{HttpChallenge, Scheme, SiteName};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

const RESOLVE_DEADLINE: Duration = Duration::from_secs(2);
/// For each request.
const FETCH_DEADLINE: Duration = Duration::from_secs(2);
const MAX_ADDRESSES: usize = 16;
/// A redirect may come with a page.
const MAX_BODY_BYTES: usize = 16 * 1_024;
/// A CA connects to this port, which a load balancer may forward to another.
const PUBLIC_PORT: u16 = 80;
const PUBLIC_TLS_PORT: u16 = 443;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SiteFault {
    #[error("{host} does not resolve to an address: {reason}")]
    NoAddress { host: SiteName, reason: String },
    #[error("{0} refuses connections")]
    Refused(SocketAddr),
    #[error("{0} does not respond")]
    Silent(SocketAddr),
    #[error("{0} is a server outside this cluster")]
    OtherServer(SocketAddr),
}

/// Tries every address of the name, in a few seconds. Returns no fault if all is well.
pub async fn fetch_challenge(host: &SiteName, http_port: u16, challenge: &HttpChallenge) -> Vec<SiteFault> {
    check_site(host, http_port, challenge).await.1
}

/// Like [`fetch_challenge`], and also returns the name's addresses.
pub async fn check_site(
    host: &SiteName,
    http_port: u16,
    challenge: &HttpChallenge,
) -> (Vec<IpAddr>, Vec<SiteFault>) {
    let all = match resolve_site(host).await {
        Ok(addresses) => Vec::from_iter(addresses),
        Err(reason) => return (Vec::new(), vec![SiteFault::NoAddress { host: host.clone(), reason }]),
    };
    let addresses = all.iter().copied().filter(|ip| !is_ipv6_without_route(*ip)).take(MAX_ADDRESSES);
    let probe = Probe { host, challenge, tls_port: PUBLIC_TLS_PORT };
    let checks: Vec<_> = addresses.map(|ip| probe.check_ports(SocketAddr::new(ip, http_port))).collect();
    let faults = join_all(checks).await.into_iter().flatten().collect();
    (all, faults)
}

/// The error is the resolver's reason.
pub async fn resolve_site(host: &SiteName) -> Result<BTreeSet<IpAddr>, String> {
    let found = timeout(RESOLVE_DEADLINE, lookup_host((host.as_str(), 0))).await;
    let found = found.map_err(|_| "the DNS query timed out".to_owned())?.map_err(|e| e.to_string())?;
    Ok(found.map(|address| address.ip()).collect())
}

/// A manager without IPv6 learns nothing about such an address. Connecting a UDP socket sends no packet.
fn is_ipv6_without_route(ip: IpAddr) -> bool {
    let connect = |socket: UdpSocket| socket.connect((ip, PUBLIC_PORT));
    ip.is_ipv6() && UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).and_then(connect).is_err()
}

struct Probe<'a> {
    host: &'a SiteName,
    challenge: &'a HttpChallenge,
    /// The only port to which a redirect is followed.
    tls_port: u16,
}

impl Probe<'_> {
    async fn check_ports(&self, address: SocketAddr) -> Option<SiteFault> {
        let fault = self.check(address).await.err()?;
        if address.port() != PUBLIC_PORT {
            self.check(SocketAddr::new(address.ip(), PUBLIC_PORT)).await.err()?;
        }
        Some(fault)
    }

    async fn check(&self, mut address: SocketAddr) -> Result<(), SiteFault> {
        let mut response = self.fetch(address, Scheme::Http).await?;
        if self.is_redirect_to_https(&response) {
            address.set_port(self.tls_port);
            response = self.fetch(address, Scheme::Https).await?;
        }
        let is_ours = response.status() == StatusCode::OK
            && response.body().trim_ascii_end() == self.challenge.response.as_bytes();
        if is_ours { Ok(()) } else { Err(SiteFault::OtherServer(address)) }
    }

    fn is_redirect_to_https(&self, response: &Response<Bytes>) -> bool {
        let location = response.headers().get(LOCATION);
        let Some(url) = location.and_then(|url| Uri::try_from(url.as_bytes()).ok()) else { return false };
        response.status().is_redirection()
            && url.scheme_str() == Some("https")
            && url.host().is_some_and(|host| host.eq_ignore_ascii_case(self.host.as_str()))
            && url.port_u16().is_none_or(|port| port == self.tls_port)
            && url.path() == self.path()
    }

    async fn fetch(&self, address: SocketAddr, scheme: Scheme) -> Result<Response<Bytes>, SiteFault> {
        let attempt = async {
            match TcpStream::connect(address).await {
                Ok(stream) => self.request(stream, scheme).await.map_err(|_| SiteFault::OtherServer(address)),
                Err(e) if e.kind() == ErrorKind::ConnectionRefused => Err(SiteFault::Refused(address)),
                Err(_) => Err(SiteFault::Silent(address)),
            }
        };
        timeout(FETCH_DEADLINE, attempt).await.unwrap_or(Err(SiteFault::Silent(address)))
    }

    async fn request(&self, stream: TcpStream, scheme: Scheme) -> Result<Response<Bytes>, AnyError> {
        let request = Request::get(self.path()).header(HOST, self.host.as_str()).body(Full::default())?;
        match scheme {
            Scheme::Http => exchange(stream, request, MAX_BODY_BYTES).await,
            Scheme::Https => {
                // A CA accepts any certificate when a challenge is redirected.
                let stream = swarm_unverified_tls::connect(stream, Some(self.host)).await?;
                exchange(stream, request, MAX_BODY_BYTES).await
            }
        }
    }

    fn path(&self) -> String {
        format!("/.well-known/acme-challenge/{}", self.challenge.token)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpSocket};

    async fn check_at(address: SocketAddr) -> Option<SiteFault> {
        let challenge = HttpChallenge { token: "t".into(), response: "yes".into() };
        let host = "a.test".parse().unwrap();
        Probe { host: &host, challenge: &challenge, tls_port: address.port() }.check(address).await.err()
    }

    async fn respond(mut stream: impl AsyncReadExt + AsyncWriteExt + Unpin, response: &str) {
        assert!(stream.read(&mut [0; 1_024]).await.unwrap() > 0);
        stream.write_all(format!("HTTP/1.0 {response}").as_bytes()).await.unwrap();
        stream.shutdown().await.unwrap();
    }

    /// Redirects the first connection, and serves `body` with a self-signed certificate on the second.
    async fn serve_as_cdn(listener: TcpListener, location: String, body: &str) {
        let made = rcgen::generate_simple_self_signed(["cdn.test".into()]).unwrap();
        let config = rustls::ServerConfig::builder_with_provider(swarm_tls_provider::provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth();
        let config = config.with_single_cert(vec![made.cert.der().clone()], made.signing_key.into()).unwrap();
        let acceptor = tokio_rustls::TlsAcceptor::from(std::sync::Arc::new(config));
        respond(listener.accept().await.unwrap().0, &format!("301 X\r\nlocation: {location}\r\n\r\n")).await;
        let stream = acceptor.accept(listener.accept().await.unwrap().0).await.unwrap();
        respond(stream, &format!("200 X\r\n\r\n{body}")).await;
    }

    #[tokio::test]
    async fn only_a_redirect_to_the_same_url_with_https_is_followed() {
        for (prefix, body, passes) in [
            ("https://a.test", "yes", true),
            ("https://a.test", "no", false),
            ("https://b.test", "yes", false),
            ("https://a.test:1", "yes", false),
            ("https://a.test/login", "yes", false),
            ("http://a.test", "yes", false),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap();
            tokio::spawn(serve_as_cdn(listener, format!("{prefix}/.well-known/acme-challenge/t"), body));
            assert_eq!(
                check_at(address).await,
                (!passes).then_some(SiteFault::OtherServer(address)),
                "{prefix}"
            );
        }
    }

    #[tokio::test]
    async fn only_the_expected_response_passes() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let other = Some(SiteFault::OtherServer(address));
        for (status, body, fault) in [(200, "yes", &None), (200, "no", &other), (308, "yes", &other)] {
            let serve = async {
                let (mut stream, _) = listener.accept().await.unwrap();
                assert!(stream.read(&mut [0; 1_024]).await.unwrap() > 0);
                stream.write_all(format!("HTTP/1.0 {status} X\r\n\r\n{body}").as_bytes()).await.unwrap();
            };
            assert_eq!(&tokio::join!(check_at(address), serve).0, fault);
        }
    }

    #[tokio::test]
    async fn closed_port_and_silent_server_are_told_apart() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = socket.local_addr().unwrap();
        assert_eq!(check_at(address).await, Some(SiteFault::Refused(address)));
        let _listener = socket.listen(1).unwrap();
        assert_eq!(check_at(address).await, Some(SiteFault::Silent(address)));
    }
}
