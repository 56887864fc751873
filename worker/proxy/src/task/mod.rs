//! Sends requests to one task, over pooled connections.

mod connect;
mod pool;
mod socket;

use crate::limits::Limits;
use crate::tcp;
use crate::upload::Upload;
use futures::future::Either;
use http::{Request, Response};
use hyper::body::Incoming;
use parking_lot::Mutex;
use pool::{Pool, Sender};
use socket::TaskSocket;
use std::io;
use std::net::SocketAddrV4;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use swarm_model::BackendProtocol;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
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
    /// Cancelling it closes all connections and tunnels.
    pub lost: CancellationToken,
    limits: Limits,
    pool: Mutex<Pool>,
    slots: Arc<Semaphore>,
    /// The time of the last connect, if that failed.
    failed_at: Mutex<Option<Instant>>,
}

pub enum SendError {
    /// The task has received nothing.
    Unsent(Box<Request<Upload>>),
    /// The task may have received the request.
    Broken,
}

/// The connection on which a response is arriving.
pub struct Lease {
    pub task: Arc<Task>,
    sender: Option<Sender>,
}

impl Lease {
    /// Offers the connection to other requests, after the whole response has been read.
    pub fn release(self) {
        if let Some(sender @ Sender::Http1(_)) = self.sender {
            self.task.put(sender);
        }
    }
}

impl Task {
    pub fn new(address: SocketAddrV4, limits: Limits) -> Self {
        Self {
            address,
            lost: CancellationToken::new(),
            limits,
            pool: Mutex::default(),
            slots: Arc::new(Semaphore::new(MAX_CONNECTIONS)),
            failed_at: Mutex::default(),
        }
    }

    pub fn is_suspect(&self) -> bool {
        self.failed_at.lock().is_some_and(|at| at.elapsed() < SUSPICION)
    }

    pub async fn send(
        self: Arc<Self>,
        request: Request<Upload>,
        protocol: BackendProtocol,
    ) -> Result<(Response<Incoming>, Lease), SendError> {
        let mut sender = self.pool.lock().take(protocol, self.limits.reuse);
        if sender.is_none() {
            // Few requests connect, so the box keeps the future of the others small.
            sender = Box::pin(self.connect(protocol)).await;
        }
        let Some(mut sender) = sender else { return Err(SendError::Unsent(Box::new(request))) };
        let sent = match &mut sender {
            Sender::Http1(sender) => Either::Left(sender.try_send_request(request)),
            Sender::Http2(shared) => Either::Right(shared.sender.try_send_request(request)),
        };
        // If the connection closed at this very moment, the request stays in hyper's queue until the sender is dropped.
        let sender = (!sender.is_closed()).then_some(sender);
        match sent.await {
            Ok(response) => Ok((response, Lease { task: self, sender })),
            Err(mut error) => {
                Err(error.take_message().map(Box::new).map_or(SendError::Broken, SendError::Unsent))
            }
        }
    }

    async fn connect(self: &Arc<Self>, protocol: BackendProtocol) -> Option<Sender> {
        let opened = self.lost.run_until_cancelled(self.open(protocol)).await?;
        let failed_before =
            std::mem::replace(&mut *self.failed_at.lock(), opened.is_err().then(Instant::now));
        match &opened {
            Ok(Sender::Http2(shared)) => self.put(Sender::Http2(shared.clone())),
            Err(error) if failed_before.is_none() => {
                tracing::warn!(task = %self.address, %error, "cannot connect to a task");
            }
            _ => {}
        }
        opened.ok()
    }

    async fn open(&self, protocol: BackendProtocol) -> io::Result<Sender> {
        let slot =
            self.slots.clone().try_acquire_owned().map_err(|_| io::Error::other("too many connections"))?;
        let stream = timeout(self.limits.connect, TcpStream::connect(self.address)).await??;
        tcp::configure(&stream, MAX_SILENCE)?;
        connect::handshake(TaskSocket::new(stream, slot), protocol, &self.lost)
            .await
            .map_err(io::Error::other)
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
