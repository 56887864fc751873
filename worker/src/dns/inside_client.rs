//! Sends queries from inside a container, without the privilege to enter its namespace.
//!
//! The daemon opens one UDP and one TCP socket there. The standby disconnects and connects them again and again, which also gives them new
//! ports unless they were bound to one. So connection tracking does not keep sending queries to a server that has moved.

use super::message::{ClientQuery, Transport};
use super::pool::QuerySocket;
use super::reply::{is_final, is_truncated};
use super::sockets::enlarge_receive_buffer;
use super::upstream::exchange;
use futures::FutureExt;
use nix::sys::socket::{setsockopt, sockopt::Mark};
use parking_lot::Mutex;
use rustix::net::connect_unspec;
use std::io;
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::os::fd::{AsFd, OwnedFd};
use std::sync::{Arc, Weak};
use std::time::Duration;
use swarm_overlay::engine_dns::OWN_QUERY_MARK;
use tokio::net::TcpSocket;
use tokio::sync::Notify;
use tokio::time::sleep;

/// After this time without an answer, a query yields the TCP socket to one that needs it.
const TCP_TURN: Duration = Duration::from_secs(1);

/// Prepares a bound UDP socket for [`InsideClient::new`], and opens a TCP socket at its address. Must run inside the namespace.
pub(super) fn client_sockets(udp: UdpSocket, server: SocketAddr) -> io::Result<[OwnedFd; 2]> {
    let source = udp.local_addr()?.ip();
    let tcp = if source.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    if !source.is_unspecified() {
        tcp.bind((source, 0).into())?;
    }
    setsockopt(&tcp, Mark, &OWN_QUERY_MARK)?;
    setsockopt(&udp, Mark, &OWN_QUERY_MARK)?;
    enlarge_receive_buffer(&udp);
    udp.set_nonblocking(true)?;
    udp.connect(server)?;
    Ok([udp.into(), tcp.as_fd().try_clone_to_owned()?])
}

pub(super) struct InsideClient {
    server: SocketAddr,
    udp: UdpSocket,
    /// Concurrent queries share one use of `udp`.
    udp_in_use: Mutex<Weak<QuerySocket>>,
    tcp: tokio::sync::Mutex<TcpStream>,
    tcp_needed: Notify,
}

impl InsideClient {
    pub(super) fn new([udp, tcp]: [OwnedFd; 2], server: SocketAddr) -> Self {
        Self {
            server,
            udp: udp.into(),
            udp_in_use: Mutex::default(),
            tcp_needed: Notify::new(),
            tcp: tokio::sync::Mutex::new(tcp.into()),
        }
    }

    /// Has no time limit of its own.
    pub(super) async fn ask(&self, query: ClientQuery<'_>) -> io::Result<Vec<u8>> {
        // Before release 1.12, aardvark-dns accepts no TCP connections.
        if query.transport == Transport::Tcp
            && let Ok(answer) = self.ask_for_whole_answer(query.bytes).await
        {
            return Ok(answer);
        }
        self.over_udp(query.bytes).await
    }

    /// While another query has the TCP socket, UDP is tried too, so that a slow name does not hold up the others.
    async fn ask_for_whole_answer(&self, query: &[u8]) -> io::Result<Vec<u8>> {
        loop {
            let socket = tokio::select! {
                biased;
                socket = self.tcp.lock() => socket,
                answer = self.whole_answer_over_udp(query) => return Ok(answer),
            };
            tokio::select! {
                answer = self.over_tcp(&socket, query) => return answer,
                () = sleep(TCP_TURN).then(|()| self.tcp_needed.notified()) => {}
            }
        }
    }

    async fn over_tcp(&self, socket: &TcpStream, query: &[u8]) -> io::Result<Vec<u8>> {
        // An earlier query may have been cancelled.
        connect_unspec(socket)?;
        let stream = TcpSocket::from_std_stream(socket.try_clone()?).connect(self.server).await?;
        let answer = exchange(stream, query).await;
        connect_unspec(socket)?;
        answer
    }

    /// If UDP brings no such answer, this keeps asking for the TCP socket and never returns.
    async fn whole_answer_over_udp(&self, query: &[u8]) -> Vec<u8> {
        if let Ok(answer) = self.over_udp(query).await
            && is_final(&answer)
            && !is_truncated(&answer)
        {
            return answer;
        }
        loop {
            self.tcp_needed.notify_waiters();
            sleep(TCP_TURN / 10).await;
        }
    }

    async fn over_udp(&self, query: &[u8]) -> io::Result<Vec<u8>> {
        self.udp_socket()?.ask(query).await
    }

    fn udp_socket(&self) -> io::Result<Arc<QuerySocket>> {
        let mut in_use = self.udp_in_use.lock();
        if let Some(socket) = in_use.upgrade().filter(|socket| !socket.has_failed()) {
            return Ok(socket);
        }
        connect_unspec(&self.udp)?;
        // An error of the previous use would fail this one.
        self.udp.take_error()?;
        self.udp.connect(self.server)?;
        let socket = Arc::new(QuerySocket::new(tokio::net::UdpSocket::from_std(self.udp.try_clone()?)?));
        *in_use = Arc::downgrade(&socket);
        Ok(socket)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dns::tcp::{read_message, write_message};
    use std::collections::BTreeSet;
    use swarm_netns::NetNs;
    use tokio::net::TcpListener;

    const QUERY: [u8; 17] = [0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 2, 0, 1];
    const DEADLINE: Duration = Duration::from_secs(60);

    fn open() -> (InsideClient, tokio::net::UdpSocket, TcpListener) {
        let server: SocketAddr = "127.0.0.11:53".parse().unwrap();
        let udp = UdpSocket::bind(server).unwrap();
        udp.set_nonblocking(true).unwrap();
        let tcp = TcpSocket::new_v4().unwrap();
        tcp.bind(server).unwrap();
        let sockets = client_sockets(UdpSocket::bind("127.0.0.12:0").unwrap(), server).unwrap();
        (InsideClient::new(sockets, server), udp.try_into().unwrap(), tcp.listen(8).unwrap())
    }

    fn answer_to(query: &[u8]) -> Vec<u8> {
        [&query[..2], &[0x81, 0x80], &query[4..]].concat()
    }

    async fn answer_udp(socket: &tokio::net::UdpSocket) -> SocketAddr {
        let mut query = QUERY;
        let (_, from) = socket.recv_from(&mut query).await.unwrap();
        socket.send_to(&answer_to(&query), from).await.unwrap();
        from
    }

    async fn answer_tcp(listener: &TcpListener) -> SocketAddr {
        let (mut stream, from) = listener.accept().await.unwrap();
        let query = read_message(&mut stream).await.unwrap().unwrap();
        write_message(&mut stream, &answer_to(&query)).await.unwrap();
        from
    }

    async fn ask(client: &InsideClient, transport: Transport) {
        let answer =
            tokio::time::timeout(DEADLINE, client.ask(ClientQuery { bytes: &QUERY, transport })).await;
        assert_eq!(answer.unwrap().unwrap(), answer_to(&QUERY));
    }

    #[tokio::test]
    async fn sockets_are_used_again_from_new_ports_of_the_same_address() {
        let (client, udp, tcp) = NetNs::unnamed().unwrap().run_async(open).await.unwrap();
        let mut sources = [BTreeSet::new(), BTreeSet::new()];
        for _ in 0..5 {
            sources[0].insert(tokio::join!(answer_udp(&udp), ask(&client, Transport::Udp)).0);
            sources[1].insert(tokio::join!(answer_tcp(&tcp), ask(&client, Transport::Tcp)).0);
        }
        for sources in sources {
            assert!(
                sources.len() > 1 && sources.iter().all(|from| from.ip().to_string() == "127.0.0.12"),
                "{sources:?}"
            );
        }
    }

    #[tokio::test]
    async fn unanswered_tcp_query_holds_up_no_other() {
        let (client, udp, tcp) = NetNs::unnamed().unwrap().run_async(open).await.unwrap();
        let other =
            async { (tcp.accept().await, tokio::join!(answer_udp(&udp), ask(&client, Transport::Tcp))) };
        tokio::select! {
            () = ask(&client, Transport::Tcp) => panic!("nothing has answered"),
            _ = other => {}
        }
        tokio::join!(answer_tcp(&tcp), ask(&client, Transport::Tcp));
    }

    #[tokio::test]
    async fn unanswered_query_yields_the_tcp_socket_to_one_that_needs_it() {
        let (client, udp, tcp) = NetNs::unnamed().unwrap().run_async(open).await.unwrap();
        drop(udp);
        let other =
            async { (tcp.accept().await, tokio::join!(answer_tcp(&tcp), ask(&client, Transport::Tcp))) };
        tokio::select! {
            () = ask(&client, Transport::Tcp) => panic!("the first query has kept the socket"),
            _ = other => {}
        }
    }
}
