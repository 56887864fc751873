//! Looks up a name as a program in the sandbox would: from inside its namespace, at the name server in its `resolv.conf`.

use super::Traced;
use crate::files::bounded::read_beginning;
use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{Name, RData, RecordType};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;
use swarm_health::trace::{NAME_SERVER, NameAnswer};
use swarm_netns::NetNs;
use swarm_overlay::resolv_conf::ResolvConf;
use tokio::net::UdpSocket;
use tokio::time::timeout;

const PORT: u16 = 53;
/// A name server that asks others may need as long as its slowest one.
const DEADLINE: Duration = Duration::from_secs(4);
/// swarmd's own server answers this name itself, so it shows whether the server runs.
const ALWAYS_RESOLVED: &str = "localhost.";
const MESSAGE_BYTES: usize = 4096;

/// The name server that the sandbox's programs ask: the one in the `resolv.conf` of its oldest process. Without a process it is swarmd's.
pub(super) async fn server_of(traced: &Traced) -> IpAddr {
    let netns = traced.netns.clone();
    let look = move || {
        let processes = netns.processes_inside().ok()?;
        let oldest = processes.iter().map(|process| process.id()).min_by_key(|id| id.start_ticks)?;
        let path = format!("/proc/{}/root/etc/resolv.conf", oldest.pid);
        let file = read_beginning(Path::new(&path)).ok()?;
        ResolvConf::parse(&file).servers.first().map(|server| server.ip)
    };
    tokio::task::spawn_blocking(look).await.ok().flatten().unwrap_or(NAME_SERVER)
}

/// Asks a name server from inside a namespace for a name's addresses.
pub(super) async fn look_up(netns: &NetNs, server: IpAddr, name: &str) -> NameAnswer {
    let Ok(absolute) = Name::from_ascii(format!("{}.", name.trim_end_matches('.'))) else {
        return NameAnswer::NoSuchName;
    };
    let (v4, v6) = tokio::join!(
        ask(netns, server, absolute.clone(), RecordType::A),
        ask(netns, server, absolute, RecordType::AAAA)
    );
    let mut all = Vec::new();
    let mut codes = Vec::new();
    for answer in [v4, v6].into_iter().flatten() {
        codes.push(answer.metadata.response_code);
        all.extend(answer.answers.iter().filter_map(|record| match &record.data {
            RData::A(ip) => Some(IpAddr::V4(ip.0)),
            RData::AAAA(ip) => Some(IpAddr::V6(ip.0)),
            _ => None,
        }));
    }
    if !all.is_empty() {
        return NameAnswer::Addresses { all, network: None };
    }
    if codes.contains(&ResponseCode::NXDomain) {
        return NameAnswer::NoSuchName;
    }
    if codes.contains(&ResponseCode::NoError) {
        return NameAnswer::NoAddress;
    }
    if !codes.is_empty() {
        return NameAnswer::Failed;
    }
    // If swarmd's own server runs and does not respond, the servers that it forwards to have failed.
    if server == NAME_SERVER && is_own_server_running(netns).await {
        NameAnswer::Failed
    } else {
        NameAnswer::Silent
    }
}

/// True if swarmd's name server answers in this namespace.
async fn is_own_server_running(netns: &NetNs) -> bool {
    match Name::from_ascii(ALWAYS_RESOLVED) {
        Ok(name) => ask(netns, NAME_SERVER, name, RecordType::A).await.is_ok(),
        Err(_) => false,
    }
}

async fn ask(netns: &NetNs, server: IpAddr, name: Name, kind: RecordType) -> io::Result<Message> {
    let mut query =
        Message::new(u16::from_ne_bytes(swarm_identity::random::bytes()), MessageType::Query, OpCode::Query);
    query.metadata.recursion_desired = true;
    query.add_query(Query::query(name, kind));
    let bytes = query.to_vec().map_err(io::Error::other)?;
    let socket =
        netns.run_async(move || connect(SocketAddr::new(server, PORT))).await.map_err(io::Error::other)??;
    let exchange = async {
        socket.send(&bytes).await?;
        let mut buffer = [0; MESSAGE_BYTES];
        loop {
            let length = socket.recv(&mut buffer).await?;
            let answer =
                Message::from_vec(buffer.get(..length).unwrap_or_default()).map_err(io::Error::other)?;
            if answer.metadata.id == query.metadata.id {
                return Ok(answer);
            }
        }
    };
    timeout(DEADLINE, exchange).await?
}

/// Must run inside the namespace.
fn connect(server: SocketAddr) -> io::Result<UdpSocket> {
    let any: IpAddr =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = std::net::UdpSocket::bind((any, 0))?;
    socket.connect(server)?;
    socket.set_nonblocking(true)?;
    UdpSocket::from_std(socket)
}
