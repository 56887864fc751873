//! `probe-ports`: runs on hosts before they join, and finds out whether they reach each other at the cluster's ports.

use crate::args::host::ProbePortsArgs;
use crate::error::CliError;
use crate::stdio::print;
use futures::future::{join_all, try_join_all};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;
use swarm_hosts::Probe;
use swarm_model::Protocol;
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::time::{sleep, timeout};

/// The listener ends by itself if nobody stops it.
const LISTEN_TIME: Duration = Duration::from_secs(120);
const PROBE_DEADLINE: Duration = Duration::from_secs(6);
const ATTEMPT_DEADLINE: Duration = Duration::from_secs(1);
const ATTEMPT_PAUSE: Duration = Duration::from_millis(100);
const MAX_NONCE_BYTES: usize = 64;

/// Prints the probes that have failed, one per line.
pub async fn run(args: &ProbePortsArgs) -> Result<(), CliError> {
    let nonce = args.nonce.as_bytes();
    if args.listen {
        let listeners = try_join_all(args.probes.iter().map(|probe| respond(*probe, nonce)));
        let Ok(Err(error)) = timeout(LISTEN_TIME, listeners).await else { return Ok(()) };
        return Err(CliError::Failed(format!("cannot listen for probes: {error}")));
    }
    let results =
        join_all(args.probes.iter().map(|probe| timeout(PROBE_DEADLINE, reach(*probe, nonce)))).await;
    let failed = args.probes.iter().zip(results).filter(|(_, result)| result.is_err());
    print(&failed.map(|(probe, _)| format!("{probe}\n")).collect::<String>())
}

async fn respond(probe: Probe, nonce: &[u8]) -> io::Result<()> {
    if probe.protocol == Protocol::Tcp {
        let listener = TcpListener::bind(probe.address).await?;
        loop {
            listener.accept().await?;
        }
    }
    let socket = UdpSocket::bind(probe.address).await?;
    let mut buffer = [0; MAX_NONCE_BYTES];
    loop {
        let (length, sender) = socket.recv_from(&mut buffer).await?;
        if buffer.get(..length) == Some(nonce) {
            // The sender reports a response that a firewall stops.
            let _ = socket.send_to(nonce, sender).await;
        }
    }
}

async fn reach(probe: Probe, nonce: &[u8]) {
    while !matches!(timeout(ATTEMPT_DEADLINE, attempt(probe, nonce)).await, Ok(Ok(true))) {
        sleep(ATTEMPT_PAUSE).await;
    }
}

async fn attempt(probe: Probe, nonce: &[u8]) -> io::Result<bool> {
    if probe.protocol == Protocol::Tcp {
        return TcpStream::connect(probe.address).await.map(|_| true);
    }
    let any: IpAddr =
        if probe.address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(probe.address).await?;
    socket.send(nonce).await?;
    let mut buffer = [0; MAX_NONCE_BYTES];
    let length = socket.recv(&mut buffer).await?;
    Ok(buffer.get(..length) == Some(nonce))
}
