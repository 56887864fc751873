//! Opens a stream to a node: inside the process to this manager's own host, and with a ticket to any other.

use super::limits::KeyedLimit;
use super::one_off_cleanup::LiveOneOffs;
use super::tickets::Tickets;
use crate::rpc::ManagerContext;
use crate::rpc::node_requests::ask;
use futures::future::BoxFuture;
use parking_lot::RwLock;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{NodeId, STREAMS_LEVEL, UserId};
use swarm_proto::stream::{Frame, Stream, broken};
use swarm_proto::v1::{self, question};
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

/// Below the limit of HTTP/2 streams on a connection, at which a client would wait without an error.
pub(super) const MAX_PER_CALLER: usize = 1000;
/// Each takes two HTTP/2 streams on the node's connection.
const MAX_PER_NODE: usize = 500;
/// Leaves room for other requests on the node's session.
const MAX_DIALING: usize = 8;
/// Longer than a node tries to connect, so that its own error arrives.
const DIAL_MS: u64 = 8_000;
/// Includes the wait for a turn. No ticket is valid for longer.
const OPEN_DEADLINE: Duration = Duration::from_secs(20);
const BUSY_PAUSE: Duration = Duration::from_millis(50);

/// Serves a stream on this manager's own host, in the background.
pub type ServeStream = Arc<dyn Fn(Stream) + Send + Sync>;

/// The streams that pass through this manager.
#[derive(Default)]
pub struct NodeStreams {
    pub(super) tickets: Tickets,
    pub(super) one_offs: LiveOneOffs,
    /// `None` stands for all callers that are not users. The flag counts logs apart, so that following many cannot lock out `exec`.
    pub(super) by_caller: KeyedLimit<(Option<UserId>, bool), MAX_PER_CALLER>,
    by_node: KeyedLimit<NodeId, MAX_PER_NODE>,
    dialing: KeyedLimit<NodeId, MAX_DIALING>,
    own_host: RwLock<Option<ServeStream>>,
}

impl NodeStreams {
    pub fn set_own_host(&self, serve: ServeStream) {
        *self.own_host.write() = Some(serve);
    }
}

/// Starts an operation on a node, without authorizing or auditing it. `open.task` must be an ID.
pub fn open_to_node(
    ctx: &ManagerContext,
    node: NodeId,
    open: v1::StreamOpen,
) -> BoxFuture<'_, Result<Stream, Status>> {
    Box::pin(async move {
        let host = ctx.replica.read(|state| match state.node(&node) {
            Some(record) if record.features < STREAMS_LEVEL => Err(Status::unimplemented(format!(
                "{} runs an older release, which does not support this request; upgrade it",
                record.hostname
            ))),
            _ => Ok(state.hostname(node)),
        })?;
        let counted = ctx.streams.by_node.of(node).try_acquire_owned().map_err(|_| {
            Status::resource_exhausted(format!("{host} has reached its limit of {MAX_PER_NODE} open streams"))
        })?;
        let mut stream = if node == ctx.me().node {
            let serve = ctx.streams.own_host.read().clone();
            let serve =
                serve.ok_or_else(|| Status::unavailable(format!("{host} is still starting; try again")))?;
            let (ours, theirs) = Stream::pair();
            ours.tx.send(Frame::Open(open)).await?;
            serve(theirs);
            ours
        } else {
            let dialing = timeout(OPEN_DEADLINE, Box::pin(request_dial_back(ctx, node, open)));
            let dialed = dialing.await.map_err(|_| {
                let seconds = OPEN_DEADLINE.as_secs();
                Status::deadline_exceeded(format!("{host} did not open a stream within {seconds} s"))
            })?;
            dialed.map_err(|status| match status.code() {
                // The node is new enough, but an older manager drops the unknown part of a request that it passes on.
                Code::Unimplemented => Status::unimplemented(format!(
                    "the manager that {host} is connected to runs an older release; upgrade it"
                )),
                _ => status,
            })?
        };
        stream.hold(counted);
        Ok(stream)
    })
}

async fn request_dial_back(
    ctx: &ManagerContext,
    node: NodeId,
    open: v1::StreamOpen,
) -> Result<Stream, Status> {
    let _turn = ctx.streams.dialing.of(node).acquire_owned().await;
    let (lease, attached) = ctx.streams.tickets.issue(node);
    let request = v1::DialBack {
        ticket: Some(lease.ticket()),
        manager: ctx.me().node.to_string(),
        addr: ctx.peers.addresses.own().addr.to_string(),
    };
    let question =
        v1::Question { number: 0, deadline_ms: DIAL_MS, kind: Some(question::Kind::DialBack(request)) };
    let asking = async {
        loop {
            match ask(ctx, node, question.clone()).await.map_err(Status::from) {
                Err(status) if status.code() == Code::ResourceExhausted => sleep(BUSY_PAUSE).await,
                result => return result,
            }
        }
    };
    // The operation starts a round trip before the node's response arrives.
    let starting = async {
        let stream = attached.await.map_err(|_| broken())?;
        stream.tx.send(Frame::Open(open)).await?;
        Ok::<_, Status>(stream)
    };
    let (_, mut stream) = tokio::try_join!(asking, starting)?;
    stream.hold(lease);
    Ok(stream)
}
