//! Opens the name server that takes the queries for aardvark-dns. It needs no port 53, because a NAT rule redirects to it.

use crate::concurrency::background::BackgroundTasks;
use crate::dns::server::{Context, serve};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use swarm_netns::NetNs;
use tokio::net::{TcpListener, UdpSocket};
use tokio_util::sync::CancellationToken;

/// The server uses the first free port of these. It gets the same one after a restart, because connection tracking remembers it.
const PORTS: RangeInclusive<u16> = 61_061..=61_068;

/// Serves queries at this loopback address until stopped, and returns the address with its port.
pub(crate) async fn serve_loopback(
    (netns, ip): (&NetNs, IpAddr),
    context: Context,
    stop: CancellationToken,
    tasks: &BackgroundTasks,
) -> io::Result<SocketAddr> {
    let (udp, tcp) = netns.run_async(move || open(ip)).await.map_err(io::Error::other)??;
    let address = udp.local_addr()?;
    serve((udp, tcp), context, stop, tasks);
    Ok(address)
}

fn open(ip: IpAddr) -> io::Result<(UdpSocket, TcpListener)> {
    let addresses: Vec<SocketAddr> = PORTS.map(|port| SocketAddr::new(ip, port)).collect();
    let udp = std::net::UdpSocket::bind(addresses.as_slice())?;
    let tcp = std::net::TcpListener::bind(udp.local_addr()?)?;
    udp.set_nonblocking(true)?;
    tcp.set_nonblocking(true)?;
    Ok((UdpSocket::from_std(udp)?, TcpListener::from_std(tcp)?))
}
