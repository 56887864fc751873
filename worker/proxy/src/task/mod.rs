//! Sends requests to one task, over pooled connections.

mod failure;
mod http1;
mod http2;
mod open_requests;
mod pool;
mod socket;

use crate::inbound::Inbound;
use crate::limits::Limits;
use crate::tcp;
use crate::upload::Upload;
use http::{Request, Response};
use http2::Multiplexed;
use open_requests::{OpenRequest, OpenRequests};
use parking_lot::Mutex;
use pool::{Pool, Sender};
use socket::TaskSocket;
use std::io;
use std::net::SocketAddrV4;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use swarm_http::{Arrival, Cause, Forward, Lifetime};
use swarm_model::BackendProtocol;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

const MAX_CONNECTIONS: usize = 10_000;
/// A connection fails if the task's host acknowledges nothing for this long. The kernel also applies the limit to a busy task that
/// reads nothing, so it is generous. Gossip notices a dead host much earlier.
const MAX_SILENCE: Duration = Duration::from_secs(300);
/// After a failed connect, requests prefer other tasks for this long.
const SUSPICION: Duration = Duration::from_secs(2);

/// Its idle connections close when no route and no request refers to it.
pub struct Task {
    pub address: SocketAddrV4,
    pub is_target: AtomicBool,
    pub lost: CancellationToken,
    pub requests: OpenRequests,
    /// They do not wait for `lost`, because each poll would lock it twice.
    connections: Mutex<Vec<AbortHandle>>,
    limits: Limits,
    pool: Mutex<Pool>,
    slots: Arc<Semaphore>,
    /// The time of the last connect, if that failed.
    failed_at: Mutex<Option<Instant>>,
}

pub enum SendError {
    /// The task has received nothing.
    Unsent(Upload, Cause),
    /// The task may have received the request.
    Broken(Cause),
}

/// The connection on which a response is arriving.
pub struct Lease {
    pub request: OpenRequest,
    carrier: Carrier,
}

enum Carrier {
    Http1(Option<http1::Sender>),
    Http2(http2::Stream),
}

impl Lease {
    /// Offers the connection to other requests, after the whole response has been read.
    pub fn release(self) {
        match self.carrier {
            Carrier::Http1(Some(sender)) => self.request.task.put(Sender::Http1(sender)),
            Carrier::Http1(None) => {}
            Carrier::Http2(stream) => stream.detach(),
        }
    }
}

impl Task {
    pub fn new(address: SocketAddrV4, limits: Limits) -> Self {
        Self {
            address,
            is_target: AtomicBool::new(true),
            lost: CancellationToken::new(),
            requests: OpenRequests::default(),
            connections: Mutex::default(),
            limits,
            pool: Mutex::default(),
            slots: Arc::new(Semaphore::new(MAX_CONNECTIONS)),
            failed_at: Mutex::default(),
        }
    }

    pub fn is_suspect(&self) -> bool {
        self.failed_at.lock().is_some_and(|at| at.elapsed() < SUSPICION)
    }

    /// Replaces the symptom if the table knows the reason.
    pub fn explain(&self, cause: Cause) -> Cause {
        match cause {
            _ if self.lost.is_cancelled() => Cause::TaskLost,
            Cause::Closed | Cause::Truncated if !self.is_target.load(Ordering::Relaxed) => Cause::TaskStopped,
            _ => cause,
        }
    }

    pub async fn send(
        self: Arc<Self>,
        request: Request<Upload>,
        how: Forward,
        arrival: Arrival,
    ) -> Result<(Response<Inbound>, Lease), SendError> {
        let protocol = how.protocol;
        let open = OpenRequest::new(self, arrival, Lifetime::of_request(how, arrival));
        let task = &open.task;
        let pooled = task.pool.lock().take(protocol, task.limits.reuse);
        // The boxes keep the future of the usual request small.
        let sender = match pooled {
            Some(sender) => Ok(sender),
            None => Box::pin(task.connect(protocol)).await,
        };
        let sent = match sender {
            Ok(Sender::Http1(sender)) => http1::send(sender, request)
                .await
                .map(|(response, sender)| (response, Carrier::Http1(sender))),
            Ok(Sender::Http2(shared)) => Box::pin(shared.send(request))
                .await
                .map(|(response, stream)| (response, Carrier::Http2(stream))),
            Err(cause) => Err(SendError::Unsent(request.into_body(), cause)),
        };
        match sent {
            Ok((response, carrier)) => Ok((response, Lease { request: open, carrier })),
            Err(SendError::Broken(cause)) => Err(SendError::Broken(task.explain(cause))),
            Err(unsent) => Err(unsent),
        }
    }

    async fn connect(self: &Arc<Self>, protocol: BackendProtocol) -> Result<Sender, Cause> {
        let attempt = self.lost.run_until_cancelled(timeout(self.limits.connect, self.open(protocol)));
        let opened = attempt.await.ok_or(Cause::TaskLost)?.unwrap_or(Err(Cause::ConnectTimeout));
        let failed_before =
            std::mem::replace(&mut *self.failed_at.lock(), opened.is_err().then(Instant::now));
        match &opened {
            Ok(Sender::Http2(shared)) => self.put(Sender::Http2(shared.clone())),
            Err(error) if failed_before.is_none() => {
                tracing::warn!(task = %self.address, %error, "cannot connect to a task");
            }
            _ => {}
        }
        opened
    }

    async fn open(&self, protocol: BackendProtocol) -> Result<Sender, Cause> {
        let cause_of = |error: io::Error| failure::of_connect(&error);
        let slot = self.slots.clone().try_acquire_owned().map_err(|_| Cause::NoSockets)?;
        let stream = TcpStream::connect(self.address).await.map_err(cause_of)?;
        tcp::configure(&stream, MAX_SILENCE).map_err(cause_of)?;
        let socket = TaskSocket::new(stream, slot);
        match protocol {
            BackendProtocol::Http1 => http1::handshake(socket, self).await.map(Sender::Http1),
            BackendProtocol::H2c => Multiplexed::handshake(socket, self).await.map(Sender::Http2),
        }
    }

    fn spawn_until_lost(&self, connection: impl Future<Output: Send> + Send + 'static) {
        let mut connections = self.connections.lock();
        if connections.len() == connections.capacity() {
            connections.retain(|one| !one.is_finished());
            let open = connections.len();
            connections.reserve(open);
        }
        if !self.lost.is_cancelled() {
            connections.push(tokio::spawn(connection).abort_handle());
        }
    }

    /// Closes all connections and tunnels.
    pub fn lose(&self) {
        self.lost.cancel();
        self.connections.lock().drain(..).for_each(|connection| connection.abort());
    }

    fn put(self: &Arc<Self>, sender: Sender) {
        let mut pool = self.pool.lock();
        pool.put(sender);
        if !std::mem::replace(&mut pool.has_sweeper, true) {
            tokio::spawn(sweep_until_empty(Arc::downgrade(self), self.limits.reuse));
        }
    }
}

async fn sweep_until_empty(task: Weak<Task>, max_idle: Duration) {
    while task.upgrade().is_some_and(|task| task.pool.lock().sweep(max_idle)) {
        sleep(max_idle / 2).await;
    }
}
