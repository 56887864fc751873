//! UDP sockets to one name server.
//!
//! While there are few queries, each has a socket of its own. When there are more, they share sockets, so that a program that looks up
//! thousands of names does not use up the process's file descriptors.

use super::reply::{answers, id_and_question};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::net::UdpSocket;
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

/// The maximum number of sockets that take new queries. A forged answer has to match the port of one socket and the
/// query's id (RFC 5452 §9).
const MAX_SOCKETS: usize = 64;
/// After this time a socket takes no new queries. Otherwise its port would never change under load.
const TAKES_QUERIES: Duration = Duration::from_secs(10);
const MAX_ANSWER_BYTES: usize = u16::MAX as usize;

#[derive(Default)]
pub(super) struct SocketPool(Mutex<Vec<Weak<QuerySocket>>>);

impl SocketPool {
    /// Returns a socket for one query; `connect` opens a new one.
    pub(super) fn socket(
        &self,
        connect: impl FnOnce() -> io::Result<UdpSocket>,
    ) -> io::Result<Arc<QuerySocket>> {
        let mut open = self.0.lock();
        open.retain(|socket| socket.strong_count() > 0);
        let is_usable = |socket: &Arc<QuerySocket>| socket.takes_queries();
        let usable: Vec<_> = open.iter().filter_map(Weak::upgrade).filter(is_usable).collect();
        if usable.len() >= MAX_SOCKETS {
            let [random_byte] = swarm_identity::random::bytes();
            if let Some(socket) = usable.get(usize::from(random_byte) % MAX_SOCKETS) {
                return Ok(socket.clone());
            }
        }
        let socket = Arc::new(QuerySocket::new(connect()?));
        open.push(Arc::downgrade(&socket));
        Ok(socket)
    }
}

/// A socket connected to one server, so that it receives only that server's packets. It closes with its last query.
pub(super) struct QuerySocket {
    shared: Arc<Shared>,
    reader: AbortHandle,
    opened: Instant,
}

struct Shared {
    socket: UdpSocket,
    /// The queries that wait for an answer on this socket, by their ids. `None` after the socket has failed.
    pending: Mutex<Option<HashMap<[u8; 2], Pending>>>,
}

struct Pending {
    question: Vec<u8>,
    answer: Option<oneshot::Sender<Vec<u8>>>,
}

impl QuerySocket {
    pub(super) fn new(socket: UdpSocket) -> Self {
        let shared = Arc::new(Shared { socket, pending: Mutex::new(Some(HashMap::new())) });
        let reader = tokio::spawn(read(shared.clone())).abort_handle();
        Self { shared, reader, opened: Instant::now() }
    }

    pub(super) fn has_failed(&self) -> bool {
        self.shared.pending.lock().is_none()
    }

    fn takes_queries(&self) -> bool {
        !self.has_failed() && self.opened.elapsed() < TAKES_QUERIES
    }

    /// Sends a query and waits for its answer. Has no time limit of its own: the caller sets one.
    pub(super) async fn ask(&self, query: &[u8]) -> io::Result<Vec<u8>> {
        let (client_id, question) = id_and_question(query).ok_or(io::ErrorKind::InvalidInput)?;
        let (answer, answered) = oneshot::channel();
        let reserved =
            ReservedId::take(&self.shared, Pending { question: question.to_vec(), answer: Some(answer) })?;
        // Clients that share the socket may have chosen the same id, so the first two bytes are replaced, and restored in the answer.
        let mut rewritten = query.to_vec();
        rewritten.splice(..2, reserved.id);
        if let Err(error) = self.shared.socket.send(&rewritten).await {
            // The kernel reports a refusal only once, so the reader does not learn of it.
            if error.kind() == io::ErrorKind::ConnectionRefused {
                self.reader.abort();
                *self.shared.pending.lock() = None;
            }
            return Err(error);
        }
        let mut answer = answered.await.map_err(|_| io::ErrorKind::ConnectionRefused)?;
        answer.splice(..2, client_id);
        Ok(answer)
    }
}

impl Drop for QuerySocket {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

/// The id of a query on its socket. It is free again when the caller has its answer or stops waiting.
struct ReservedId<'s> {
    shared: &'s Shared,
    id: [u8; 2],
}

impl<'s> ReservedId<'s> {
    fn take(shared: &'s Shared, query: Pending) -> io::Result<Self> {
        let mut pending = shared.pending.lock();
        let pending = pending.as_mut().ok_or(io::ErrorKind::ConnectionRefused)?;
        // This ends soon: the forwarder allows at most a quarter as many queries as there are ids.
        let id = loop {
            let id = swarm_identity::random::bytes();
            if !pending.contains_key(&id) {
                break id;
            }
        };
        pending.insert(id, query);
        Ok(Self { shared, id })
    }
}

impl Drop for ReservedId<'_> {
    fn drop(&mut self) {
        if let Some(pending) = self.shared.pending.lock().as_mut() {
            pending.remove(&self.id);
        }
    }
}

async fn read(shared: Arc<Shared>) {
    let mut buffer = vec![0; MAX_ANSWER_BYTES];
    while let Ok(length) = shared.socket.recv(&mut buffer).await {
        shared.deliver(buffer.get(..length).unwrap_or_default());
    }
    // The server cannot be reached. So all callers that wait get an error at once.
    *shared.pending.lock() = None;
}

impl Shared {
    fn deliver(&self, answer: &[u8]) {
        let Some(id) = answer.first_chunk::<2>() else { return };
        let mut pending = self.pending.lock();
        let Some(query) = pending.as_mut().and_then(|pending| pending.get_mut(id)) else { return };
        if answers(answer, *id, &query.question)
            && let Some(waiting) = query.answer.take()
        {
            // The caller may have given up.
            drop(waiting.send(answer.to_vec()));
        }
    }
}
