//! One of the host's name servers: how it is reached, and whether it answers.

use super::message::Transport;
use super::pool::SocketPool;
use super::reply::{answers, id_and_question};
use super::tcp::{read_message, write_message};
use nix::net::if_::if_nametoindex;
use parking_lot::Mutex;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};
use std::time::{Duration, Instant};
use swarm_overlay::resolv_conf::NameServer;
use tokio::net::{TcpStream, UdpSocket};

const PORT: u16 = 53;
/// How long a server counts as silent. After that, it gets its full timeout again.
const REMEMBERED: Duration = Duration::from_secs(60);

pub(super) struct Upstream {
    server: NameServer,
    /// How long to wait for this server before the next one is asked.
    patience: Duration,
    sockets: SocketPool,
    /// The time of the first query after the server's last answer; `None` while no query is unanswered.
    unanswered_since: Mutex<Option<Instant>>,
}

impl Upstream {
    pub(super) fn new(server: NameServer, patience: Duration) -> Self {
        Self { server, patience, sockets: SocketPool::default(), unanswered_since: Mutex::default() }
    }

    /// The server's address, as in `resolv.conf`.
    pub(super) fn name(&self) -> String {
        match &self.server.zone {
            Some(zone) => format!("{}%{zone}", self.server.ip),
            None => self.server.ip.to_string(),
        }
    }

    pub(super) fn patience(&self) -> Duration {
        self.patience
    }

    /// True if the server has not answered for most of `patience`. A client may have the same time limit. When it then asks again, it must
    /// not have to wait for this server a second time.
    pub(super) fn is_silent(&self) -> bool {
        let silent_for = self.unanswered_since.lock().map(|since| since.elapsed());
        silent_for.is_some_and(|silent| (self.patience * 4 / 5..REMEMBERED).contains(&silent))
    }

    pub(super) async fn ask(&self, query: &[u8], transport: Transport) -> io::Result<Vec<u8>> {
        match transport {
            Transport::Udp => self.over_udp(query).await,
            // A server that accepts no TCP connections may still answer over UDP.
            Transport::Tcp => match self.over_tcp(query).await {
                Ok(answer) => Ok(answer),
                Err(_) => self.over_udp(query).await,
            },
        }
    }

    async fn over_tcp(&self, query: &[u8]) -> io::Result<Vec<u8>> {
        exchange(TcpStream::connect(self.address()).await?, query).await
    }

    async fn over_udp(&self, query: &[u8]) -> io::Result<Vec<u8>> {
        let socket = self.sockets.socket(|| connect(self.address()))?;
        // If the caller gives up during the wait below, the query stays unanswered.
        self.note_unanswered();
        let answer = socket.ask(query).await;
        *self.unanswered_since.lock() = None;
        answer
    }

    /// An earlier query without an answer keeps its time, for as long as it is remembered.
    fn note_unanswered(&self) {
        let mut since = self.unanswered_since.lock();
        if since.is_none_or(|since| since.elapsed() >= REMEMBERED) {
            *since = Some(Instant::now());
        }
    }

    /// The index of a link-local server's interface is looked up each time, because interfaces come and go.
    fn address(&self) -> SocketAddr {
        let index = |zone: &String| if_nametoindex(zone.as_str()).ok().or_else(|| zone.parse().ok());
        match self.server.ip {
            IpAddr::V4(ip) => SocketAddr::from((ip, PORT)),
            IpAddr::V6(ip) => {
                let scope = self.server.zone.as_ref().and_then(index).unwrap_or_default();
                SocketAddrV6::new(ip, PORT, 0, scope).into()
            }
        }
    }
}

fn connect(server: SocketAddr) -> io::Result<UdpSocket> {
    let any = match server {
        SocketAddr::V4(_) => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        SocketAddr::V6(_) => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
    };
    let socket = std::net::UdpSocket::bind((any, 0))?;
    socket.connect(server)?;
    socket.set_nonblocking(true)?;
    UdpSocket::from_std(socket)
}

/// Sends one query on a connection of its own and returns the answer.
pub(super) async fn exchange(mut stream: TcpStream, query: &[u8]) -> io::Result<Vec<u8>> {
    let (id, question) = id_and_question(query).ok_or(io::ErrorKind::InvalidInput)?;
    write_message(&mut stream, query).await?;
    let answer = read_message(&mut stream).await?;
    answer.filter(|answer| answers(answer, id, question)).ok_or_else(|| io::ErrorKind::InvalidData.into())
}
