//! Serves the streams that managers open to this node. A manager chooses from the fixed list in `operations`, and cannot send requests of
//! its own to the engine.

mod connections;
mod container_call;
mod container_log;
mod engine;
mod exec;
mod one_off;
mod operations;
mod port_forward;
mod process_io;
mod service_logs;
mod volumes;
mod without_session;

pub(crate) use volumes::keep_removing_staged;
pub(crate) use without_session::poll_without_session;

use crate::context::WorkerContext;
use connections::StreamConnections;
use std::sync::Arc;
use std::time::Duration;
use swarm_proto::shares::{Exceeded, Portion, Share, Shares};
use swarm_proto::stream::{Frame, Stream};
use swarm_proto::v1::streams_client::StreamsClient;
use swarm_proto::{required, v1};
use tokio::sync::Semaphore;
use tonic::Status;

/// For all managers together.
const MAX_STREAMS: usize = 1000;
/// The part of [`MAX_STREAMS`] that users other than admins get through other hosts' managers. This host's own manager limits them to 450 more.
const USER_SHARE: Share = Share { own: 350, ceiling: 500 };
/// Replaces [`USER_SHARE`] on a manager. A stalled stream takes about 1 MiB here, on top of the manager's budget of 512 MiB.
const USER_SHARE_ON_MANAGER: Share = Share { own: 256, ceiling: 280 };
/// Most streams end sooner, and save the call of `AwaitStreamEnd`.
const WATCH_AFTER: Duration = Duration::from_secs(1);

pub(crate) struct StreamServer {
    host: Arc<WorkerContext>,
    connections: StreamConnections,
    open: Arc<Semaphore>,
    by_user: Shares<(), String>,
}

impl StreamServer {
    pub(crate) fn new(host: Arc<WorkerContext>) -> Self {
        Self {
            host,
            connections: StreamConnections::default(),
            open: Arc::new(Semaphore::new(MAX_STREAMS)),
            by_user: Shares::default(),
        }
    }

    /// Attaches to a stream at the manager that asks, and serves it in the background.
    pub(crate) async fn dial_back(&self, request: v1::DialBack) -> Result<v1::DialedBack, Status> {
        let ticket = required("ticket", request.ticket)?;
        let counted = self.count_user(request.user);
        let bulk_to = request.manager.parse().ok().filter(|_| request.is_bulk);
        // Behind NAT, the session's address may be the only one that works.
        let addr = self.host.cluster.managers.session_address(&request.manager).unwrap_or(request.addr);
        let unreachable = |why: &str| {
            let hostname = &self.host.config.hostname;
            Status::unavailable(format!("{hostname} cannot open a stream to the manager at {addr}: {why}"))
        };
        let connected = if request.is_transfer {
            self.host.cluster.managers.dialer().transfer(&addr, bulk_to).await.map(|channel| (channel, None))
        } else {
            self.connections
                .to(&self.host, &addr, bulk_to)
                .await
                .map(|(channel, lease)| (channel, Some(lease)))
        };
        let (channel, lease) = connected.map_err(|why| unreachable(&why))?;
        let mut manager = StreamsClient::new(channel);
        let attached =
            Stream::call(Frame::Ticket(ticket.clone()), |frames| manager.attach_stream(frames)).await;
        let mut stream = attached.map_err(|status| unreachable(status.message()))?;
        stream.hold(lease);
        if !request.is_bulk {
            stream.tx.use_small_chunks();
        }
        let admitted = counted.map(|portion| stream.hold(portion));
        self.serve_admitted(stream, admitted, async move {
            tokio::time::sleep(WATCH_AFTER).await;
            // If the connection has failed, the stream itself ends.
            if manager.await_stream_end(ticket).await.is_err() {
                std::future::pending::<()>().await;
            }
        });
        Ok(v1::DialedBack {})
    }

    /// See `DialBack::user`.
    fn count_user(&self, user: String) -> Result<Option<Portion<(), String>>, Status> {
        if user.is_empty() {
            return Ok(None);
        }
        let hostname = &self.host.config.hostname;
        let is_manager = self.host.cluster.managers.watch_own_manager().borrow().is_some();
        let share = if is_manager { USER_SHARE_ON_MANAGER } else { USER_SHARE };
        self.by_user.take((), user, share, 1).map(Some).map_err(|exceeded| {
            Status::resource_exhausted(match exceeded {
                Exceeded::Own => {
                    format!("you have reached the limit of {} open streams to {hostname}", share.own)
                }
                Exceeded::Ceiling => {
                    format!("{hostname} has reached its limit of {} open streams", share.ceiling)
                }
            })
        })
    }

    /// Runs the stream's operation in the background. Cancels it when the manager goes away or `abandoned` returns.
    pub(crate) fn serve(&self, stream: Stream, abandoned: impl Future<Output = ()> + Send + 'static) {
        self.serve_admitted(stream, Ok(()), abandoned);
    }

    /// An error in `admitted` becomes the stream's result.
    fn serve_admitted(
        &self,
        mut stream: Stream,
        admitted: Result<(), Status>,
        abandoned: impl Future<Output = ()> + Send + 'static,
    ) {
        let (host, counted) = (self.host.clone(), self.open.clone().try_acquire_owned());
        self.host.tasks.spawn(async move {
            let to_manager = stream.tx.clone();
            let serving = async {
                let result = match (admitted, &counted) {
                    (Ok(()), Ok(_)) => operations::run(&host, &mut stream).await,
                    (Err(status), _) => Err(status),
                    (Ok(()), Err(_)) => Err(Status::resource_exhausted(format!(
                        "{} has reached its limit of {MAX_STREAMS} open streams",
                        host.config.hostname
                    ))),
                };
                stream.finish(result).await;
            };
            tokio::select! {
                () = serving => {}
                () = to_manager.closed() => {}
                () = abandoned => {}
                () = host.tasks.stop.cancelled() => {}
            }
        });
    }
}
