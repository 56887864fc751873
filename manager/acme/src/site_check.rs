//! Fetches a challenge as a CA would, to learn whether a name resolves to this cluster.

use crate::exchange::{AnyError, exchange};
use futures::future::join_all;
use http::header::HOST;
use http::{Request, StatusCode};
use http_body_util::Full;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;
use swarm_model::{HttpChallenge, SiteName};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

const RESOLVE_DEADLINE: Duration = Duration::from_secs(2);
/// For each of the at most two ports.
const FETCH_DEADLINE: Duration = Duration::from_secs(2);
const MAX_ADDRESSES: usize = 16;
const MAX_BODY_BYTES: usize = 1_024;
/// A CA connects to this port, which a load balancer may forward to another.
const PUBLIC_PORT: u16 = 80;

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

/// Tries every address of the name, in a few seconds. Returns no fault if all is well. Redirects are not followed.
pub async fn fetch_challenge(host: &SiteName, http_port: u16, challenge: &HttpChallenge) -> Vec<SiteFault> {
    let addresses = match resolve(host).await {
        Ok(addresses) => addresses,
        Err(reason) => return vec![SiteFault::NoAddress { host: host.clone(), reason }],
    };
    let addresses = addresses.into_iter().filter(|ip| !is_ipv6_without_route(*ip)).take(MAX_ADDRESSES);
    let checks: Vec<_> =
        addresses.map(|ip| check_ports(SocketAddr::new(ip, http_port), host, challenge)).collect();
    join_all(checks).await.into_iter().flatten().collect()
}

async fn resolve(host: &SiteName) -> Result<BTreeSet<IpAddr>, String> {
    let found = timeout(RESOLVE_DEADLINE, lookup_host((host.as_str(), 0))).await;
    let found = found.map_err(|_| "the DNS query timed out".to_owned())?.map_err(|e| e.to_string())?;
    Ok(found.map(|address| address.ip()).collect())
}

/// A manager without IPv6 learns nothing about such an address. Connecting a UDP socket sends no packet.
fn is_ipv6_without_route(ip: IpAddr) -> bool {
    let connect = |socket: UdpSocket| socket.connect((ip, PUBLIC_PORT));
    ip.is_ipv6() && UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).and_then(connect).is_err()
}

async fn check_ports(address: SocketAddr, host: &SiteName, challenge: &HttpChallenge) -> Option<SiteFault> {
    let fault = check(address, host, challenge).await?;
    if address.port() != PUBLIC_PORT {
        check(SocketAddr::new(address.ip(), PUBLIC_PORT), host, challenge).await?;
    }
    Some(fault)
}

async fn check(address: SocketAddr, host: &SiteName, challenge: &HttpChallenge) -> Option<SiteFault> {
    let attempt = async {
        match TcpStream::connect(address).await {
            Ok(stream) => {
                let is_ours = serves(stream, host, challenge).await.unwrap_or(false);
                (!is_ours).then_some(SiteFault::OtherServer(address))
            }
            Err(e) if e.kind() == ErrorKind::ConnectionRefused => Some(SiteFault::Refused(address)),
            Err(_) => Some(SiteFault::Silent(address)),
        }
    };
    timeout(FETCH_DEADLINE, attempt).await.unwrap_or(Some(SiteFault::Silent(address)))
}

async fn serves(stream: TcpStream, host: &SiteName, challenge: &HttpChallenge) -> Result<bool, AnyError> {
    let request = Request::get(format!("/.well-known/acme-challenge/{}", challenge.token));
    let request = request.header(HOST, host.as_str()).body(Full::default())?;
    let response = exchange(stream, request, MAX_BODY_BYTES).await?;
    Ok(response.status() == StatusCode::OK
        && response.body().trim_ascii_end() == challenge.response.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpSocket};

    async fn check_at(address: SocketAddr) -> Option<SiteFault> {
        let challenge = HttpChallenge { token: "t".into(), response: "yes".into() };
        check(address, &"a.test".parse().unwrap(), &challenge).await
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
