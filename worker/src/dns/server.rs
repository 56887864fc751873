//! The name server of one sandbox: its sockets, and its limits.

use super::answerer::Answerer;
use super::message::{ClientQuery, QueryAction, Transport, failure};
use super::tcp::{IDLE, read_message, write_message};
use crate::concurrency::background::BackgroundTasks;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;
use swarm_identity::{Cap, PendingConnection, PendingConnections};
use swarm_model::NAME_SERVER;
use swarm_overlay::engine_dns::OWN_QUERY_SOURCE;
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio_util::sync::CancellationToken;

/// The address of a sandbox's name server, as in Docker.
pub(super) const ADDRESS: (Ipv4Addr, u16) = (NAME_SERVER, 53);
/// No valid query is larger. A larger message is cut off, and answered as malformed.
const QUERY_BYTES: usize = 4096;
/// Queries answered in a row before other tasks may run.
const QUERY_BATCH: usize = 64;
/// Above this limit, a new connection replaces the oldest one that waits for its client. If all have queries, it waits.
const TCP_CONNECTIONS: Cap = Cap { total: 64, per_address: 64 };
/// The pause until a waiting connection is tried again.
const TCP_RETRY: Duration = Duration::from_millis(10);

struct Server {
    answerer: Answerer,
    udp: UdpSocket,
    tasks: BackgroundTasks,
}

/// Serves the sockets until the tasks are stopped. After `draining`, it only finishes its work, and leaves new queries to another process.
pub(crate) fn serve(
    [udp, tcp]: [OwnedFd; 2],
    answerer: Answerer,
    draining: &CancellationToken,
    tasks: &BackgroundTasks,
) -> io::Result<()> {
    let listener = TcpListener::from_std(tcp.into())?;
    let server = Arc::new(Server { answerer, udp: UdpSocket::from_std(udp.into())?, tasks: tasks.clone() });
    tasks.spawn_until_stopped(draining.clone().run_until_cancelled_owned(server.clone().serve_udp()));
    tasks.spawn_until_stopped(draining.clone().run_until_cancelled_owned(server.serve_tcp(listener)));
    Ok(())
}

impl Server {
    async fn serve_udp(self: Arc<Self>) {
        while self.udp.readable().await.is_ok() {
            self.answer_batch();
            tokio::task::yield_now().await;
        }
    }

    fn answer_batch(self: &Arc<Self>) {
        let mut buffer = [0u8; QUERY_BYTES];
        for _ in 0..QUERY_BATCH {
            match self.udp.try_recv_from(&mut buffer) {
                Ok((length, from)) => self.answer_udp(buffer.get(..length).unwrap_or(&[]), from),
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => return,
                // This error is about an earlier answer, for example to a client that is gone. It does not concern the next query.
                Err(_) => {}
            }
        }
    }

    fn answer_udp(self: &Arc<Self>, bytes: &[u8], from: SocketAddr) {
        match self.answerer.decide(ClientQuery { bytes, transport: Transport::Udp }) {
            QueryAction::Reply(answer) => self.send(Some(answer), from),
            QueryAction::Forward if is_own_query(from) => self.send(failure(bytes), from),
            // Each task needs one permit of this sandbox and one of the forwarder. Without them it ends at once.
            QueryAction::Forward => {
                self.tasks.spawn_until_stopped(self.clone().forward_udp(bytes.to_vec(), from))
            }
            QueryAction::Drop => {}
        }
    }

    async fn forward_udp(self: Arc<Self>, query: Vec<u8>, from: SocketAddr) {
        let answer = self.answerer.forward(ClientQuery { bytes: &query, transport: Transport::Udp }).await;
        self.send(answer, from);
    }

    /// If the answer cannot be sent now, the client asks again.
    fn send(&self, answer: Option<Vec<u8>>, to: SocketAddr) {
        if let Some(bytes) = answer {
            drop(self.udp.try_send_to(&bytes, to));
        }
    }

    async fn serve_tcp(self: Arc<Self>, listener: TcpListener) {
        let connections = PendingConnections::new(TCP_CONNECTIONS);
        loop {
            // An error concerns one connection or a lack of descriptors, and not the listener (accept(2)).
            let Ok((stream, from)) = listener.accept().await else {
                tokio::time::sleep(TCP_RETRY).await;
                continue;
            };
            if is_own_query(from) {
                continue;
            }
            let slot = loop {
                match connections.try_enter(()) {
                    Some(slot) => break slot,
                    None => tokio::time::sleep(TCP_RETRY).await,
                }
            };
            let replaced = slot.ended.clone();
            self.tasks.spawn_until_stopped(
                replaced.run_until_cancelled_owned(self.clone().serve_connection(stream, slot)),
            );
        }
    }

    /// An error means that the client has gone or is silent.
    async fn serve_connection(
        self: Arc<Self>,
        mut stream: TcpStream,
        slot: PendingConnection<()>,
    ) -> io::Result<()> {
        stream.set_nodelay(true)?;
        while let Some(query) = tokio::time::timeout(IDLE, read_message(&mut stream)).await?? {
            slot.spare(true);
            let answer =
                self.answerer.respond(ClientQuery { bytes: &query, transport: Transport::Tcp }).await;
            slot.spare(false);
            let Some(answer) = answer else { break };
            tokio::time::timeout(IDLE, write_message(&mut stream, &answer)).await??;
        }
        Ok(())
    }
}

/// A query to the engine comes back here while the container lacks the engine's rules.
fn is_own_query(from: SocketAddr) -> bool {
    from.ip() == OWN_QUERY_SOURCE
}
