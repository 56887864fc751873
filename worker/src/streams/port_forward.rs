//! Connects a stream to a TCP port of a task. The socket is opened in the task's network namespace, so it reaches the task's localhost.

use super::engine::{check_host_access, engine_status, task_container};
use crate::context::WorkerContext;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;
use swarm_netns::{NetNs, NsError};
use swarm_proto::stream::Stream;
use swarm_proto::v1;
use tokio::net::{TcpSocket, TcpStream};
use tonic::Status;

const CONNECT_DEADLINE: Duration = Duration::from_secs(5);

pub(super) async fn serve(
    host: &WorkerContext,
    task: &str,
    request: v1::PortForward,
    stream: &mut Stream,
) -> Result<v1::StreamEnd, Status> {
    let port = u16::try_from(request.port).ok().filter(|port| *port != 0);
    let port = port.ok_or_else(|| Status::invalid_argument(format!("{} is not a port", request.port)))?;
    let (docker, container) = task_container(host, task)?;
    check_host_access(host, task)?;
    let details = docker.inspect_container(&container).await.map_err(engine_status)?;
    if !details.state.running {
        return Err(Status::failed_precondition(format!("the container of task {task} is not running")));
    }
    let unavailable = |e: NsError| Status::unavailable(e.to_string());
    let netns = NetNs::open(&details.network_settings.sandbox_key).map_err(unavailable)?;
    let is_host = details.host_config.network_mode == "host"
        || netns.id() == NetNs::current().map_err(unavailable)?.id();
    if is_host && !request.allows_host_network {
        return Err(Status::permission_denied(format!(
            "task {task} uses its host's network, to which only admins may forward ports"
        )));
    }
    if !request.check_only {
        // Some servers listen only on the address that their hostname resolves to.
        let own =
            details.network_settings.networks.values().filter_map(|network| network.ip_address.parse().ok());
        let own: Vec<IpAddr> = own.collect();
        let connected = tokio::time::timeout(CONNECT_DEADLINE, connect_any(netns, own, port)).await;
        let socket = connected
            .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
            .map_err(|e| Status::unavailable(format!("cannot connect to port {port} of task {task}: {e}")))?;
        stream.carry_tcp(socket).await?;
    }
    Ok(v1::StreamEnd::default())
}

/// Tries localhost, and then the task's own addresses. The error is that of the first attempt.
async fn connect_any(netns: NetNs, own: Vec<IpAddr>, port: u16) -> io::Result<TcpStream> {
    let mut result = connect(&netns, (Ipv4Addr::LOCALHOST, port).into()).await;
    for ip in [IpAddr::from(Ipv6Addr::LOCALHOST)].into_iter().chain(own) {
        let Err(first) = result else { break };
        result = connect(&netns, (ip, port).into()).await.map_err(|_| first);
    }
    result
}

async fn connect(netns: &NetNs, addr: SocketAddr) -> io::Result<TcpStream> {
    let open = if addr.is_ipv4() { TcpSocket::new_v4 } else { TcpSocket::new_v6 };
    netns.run_async(open).await.map_err(io::Error::other)??.connect(addr).await
}
