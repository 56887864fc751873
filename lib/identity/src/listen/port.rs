//! Binds TCP ports, also those that cannot be bound yet.
//!
//! An address may be missing when the daemon starts: a lease arrives late, or the host has moved. The daemon must run anyway,
//! because without it nobody can correct the address.

use nix::errno::Errno;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use tokio::net::TcpListener;

/// The time between two attempts to bind a port.
const PAUSE: Duration = Duration::from_secs(1);

/// Binds a port. On a host without IPv6, `[::]` stands for all IPv4 addresses.
pub async fn bind_port(addr: SocketAddr) -> io::Result<TcpListener> {
    match TcpListener::bind(addr).await {
        Err(error) if addr.is_ipv6() && addr.ip().is_unspecified() && lacks_family(&error) => {
            TcpListener::bind((Ipv4Addr::UNSPECIFIED, addr.port())).await
        }
        bound => bound,
    }
}

fn lacks_family(error: &io::Error) -> bool {
    let errno = error.raw_os_error().map(Errno::from_raw);
    matches!(errno, Some(Errno::EAFNOSUPPORT | Errno::EADDRNOTAVAIL))
}

/// Binds a port, retrying until that succeeds. Logs one warning if the first attempt fails.
/// `purpose` names the port in the log, as in "metrics".
pub async fn bind_port_when_possible(addr: SocketAddr, purpose: &str) -> TcpListener {
    let mut is_reported = false;
    loop {
        match bind_port(addr).await {
            Ok(tcp) => {
                if is_reported {
                    tracing::info!(%addr, "listening for {purpose}");
                }
                return tcp;
            }
            Err(error) if !is_reported => {
                is_reported = true;
                tracing::warn!("cannot listen on {addr} for {purpose} yet: {}; retrying", reason(&error));
            }
            Err(_) => {}
        }
        tokio::time::sleep(PAUSE).await;
    }
}

fn reason(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::AddrNotAvailable => "this host does not have the address".to_owned(),
        io::ErrorKind::AddrInUse => "another process uses the port".to_owned(),
        _ => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::timeout;

    #[tokio::test]
    async fn port_in_use_is_bound_once_it_is_free() {
        let taken = bind_port("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let addr = taken.local_addr().unwrap();
        let bound = tokio::spawn(bind_port_when_possible(addr, "the test"));
        assert!(bind_port(addr).await.is_err());
        drop(taken);
        let bound = timeout(Duration::from_secs(60), bound).await.expect("not bound in time").unwrap();
        assert_eq!(bound.local_addr().unwrap(), addr);
    }
}
