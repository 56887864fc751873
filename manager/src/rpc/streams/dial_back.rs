//! Opens a stream to a node: inside the process to this manager's own host, and with a ticket to any other.

use super::budget::{Account, Budget, Charge, Holder, Meter, charged};
use super::one_off_cleanup::LiveOneOffs;
use super::posted::PostedDialBacks;
use super::tickets::Tickets;
use super::upload::Uploads;
use crate::rpc::ManagerContext;
use crate::rpc::keyed_limit::KeyedLimit;
use crate::rpc::node_requests::ask;
use futures::StreamExt;
use futures::future::{BoxFuture, join};
use parking_lot::RwLock;
use std::sync::Arc;
use std::time::Duration;
use swarm_identity::{BULK_WINDOW, STREAM_WINDOW};
use swarm_model::{NodeId, STREAMS_LEVEL, UserId};
use swarm_proto::stream::{CHUNK_BYTES, Frame, Operation, QUEUED_FRAMES, SMALL_CHUNK_BYTES, Stream, broken};
use swarm_proto::v1::{self, question};
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

/// Below the limit of HTTP/2 streams on a connection, at which a client would wait without an error.
pub(super) const MAX_PER_CALLER: usize = 1000;
/// Leaves room for other requests on the node's session.
const MAX_DIALING: usize = 8;
/// Longer than a node tries to connect, so that its own error arrives.
const DIAL_MS: u64 = 8_000;
/// Includes the wait for a turn. No ticket is valid for longer.
const OPEN_DEADLINE: Duration = Duration::from_secs(20);
/// How long a node has to notice the loss of its session, and to fetch a posted request.
const POSTED_WAIT: Duration = Duration::from_secs(18);
const BUSY_PAUSE: Duration = Duration::from_millis(50);

/// Serves a stream on this manager's own host, in the background.
pub type ServeStream = Arc<dyn Fn(Stream) + Send + Sync>;

/// The streams that pass through this manager.
#[derive(Default)]
pub struct NodeStreams {
    pub(super) tickets: Tickets,
    pub(crate) posted: PostedDialBacks,
    pub(super) one_offs: LiveOneOffs,
    /// `None` stands for all callers that are not users. The flag counts logs apart, so that following many cannot lock out `exec`.
    pub(super) by_caller: KeyedLimit<(Option<UserId>, bool), MAX_PER_CALLER>,
    pub(super) budget: Budget,
    pub(super) uploads: Uploads,
    queued: KeyedLimit<(NodeId, Holder), MAX_DIALING>,
    dialing: KeyedLimit<NodeId, MAX_DIALING>,
    own_host: RwLock<Option<ServeStream>>,
}

impl NodeStreams {
    pub fn set_own_host(&self, serve: ServeStream) {
        *self.own_host.write() = Some(serve);
    }

    /// Pays for a transfer connection on which this manager downloads.
    pub fn reserve_transfer_window(&self) -> Option<Charge> {
        self.budget.account(Holder::Manager).reserve_transfer_window()
    }
}

/// On whose behalf a stream to a node is opened.
#[derive(Clone)]
pub struct Opener {
    pub account: Account,
    /// A bulk stream has a larger window, so it is faster at a long round trip and costs more when it stalls.
    pub is_bulk: bool,
    /// Also reaches a node that has no session.
    pub without_quorum: bool,
}

impl Opener {
    /// The largest `data` frame of a byte stream. A client's larger frames must not reach the node, which has no budget for them.
    pub(super) fn chunk_bytes(&self) -> usize {
        if self.is_bulk { CHUNK_BYTES } else { SMALL_CHUNK_BYTES }
    }
}

/// Starts an operation on a node, without authorizing or auditing it. `open.task` must be an ID.
pub fn open_to_node(
    ctx: &ManagerContext,
    node: NodeId,
    open: v1::StreamOpen,
    opener: Opener,
) -> BoxFuture<'_, Result<Stream, Status>> {
    Box::pin(async move {
        let host = ctx.replica.read(|state| match state.node(&node) {
            Some(record) if record.features < STREAMS_LEVEL => Err(Status::unimplemented(format!(
                "{} runs an older release, which does not support this request; upgrade it",
                record.hostname
            ))),
            _ => Ok(state.hostname(node)),
        })?;
        let counted = opener.account.count_stream(node, &host)?;
        let mut stream = if node == ctx.me().node {
            let serve = ctx.streams.own_host.read().clone();
            let serve =
                serve.ok_or_else(|| Status::unavailable(format!("{host} is still starting; try again")))?;
            let (ours, theirs) = own_host_pair(opener)?;
            ours.tx.send(Frame::Open(open)).await?;
            serve(theirs);
            ours
        } else {
            let dialing = timeout(OPEN_DEADLINE, Box::pin(request_dial_back(ctx, node, open, opener)));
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

/// The worker shares this process, so its read buffer and its queue are charged too.
fn own_host_pair(Opener { account, is_bulk, .. }: Opener) -> Result<(Stream, Stream), Status> {
    let (read_buffer, meter) = (account.charge(CHUNK_BYTES)?, Meter::default());
    meter.start(account, QUEUED_FRAMES * CHUNK_BYTES);
    let (mut ours, mut theirs) = Stream::pair_through(|frames| {
        meter.watch_window(frames).map(move |frame| charge_frame(&meter, frame?)).boxed()
    });
    ours.hold(read_buffer);
    if !is_bulk {
        theirs.tx.use_small_chunks();
    }
    Ok((ours, theirs))
}

fn charge_frame(meter: &Meter, mut frame: v1::StreamFrame) -> Result<v1::StreamFrame, Status> {
    if let Some(Frame::Data(data) | Frame::Stderr(data)) = &mut frame.kind {
        let charge = meter.charge(data.len())?;
        *data = charged(std::mem::take(data), charge);
    }
    Ok(frame)
}

async fn request_dial_back(
    ctx: &ManagerContext,
    node: NodeId,
    open: v1::StreamOpen,
    opener: Opener,
) -> Result<Stream, Status> {
    // A holder's further streams wait here, so that the node's queue has few of them ahead of another holder's.
    let _place = ctx.streams.queued.of((node, opener.account.holder)).acquire_owned().await;
    let _turn = ctx.streams.dialing.of(node).acquire_owned().await;
    let (lease, attached) = ctx.streams.tickets.issue(node);
    let carries_volume = opener.is_bulk && matches!(open.operation, Some(Operation::NodeVolume(_)));
    let reserved = carries_volume.then(|| opener.account.reserve_transfer_window()).flatten();
    let request = v1::DialBack {
        ticket: Some(lease.ticket()),
        manager: ctx.me().node.to_string(),
        addr: ctx.peers.addresses.own().addr.to_string(),
        is_bulk: opener.is_bulk,
        is_transfer: reserved.is_some(),
        user: opener.account.holder.name_on_node(),
    };
    let question = v1::Question {
        number: 0,
        deadline_ms: DIAL_MS,
        kind: Some(question::Kind::DialBack(request.clone())),
    };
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
        let (stream, meter) = attached.await.map_err(|_| broken())?;
        let window = if opener.is_bulk { BULK_WINDOW } else { STREAM_WINDOW };
        meter.start(opener.account.clone(), if request.is_transfer { 0 } else { window as usize });
        stream.tx.send(Frame::Open(open)).await?;
        Ok::<_, Status>(stream)
    };
    let mut stream = if opener.without_quorum {
        let _posting = ctx.streams.posted.post(node, &request);
        // `asking` still reaches other managers, and a node whose session has not ended yet.
        tokio::select! {
            stream = starting => stream?,
            (Err(status), ()) = join(asking, sleep(POSTED_WAIT)) => return Err(status),
        }
    } else {
        tokio::try_join!(asking, starting)?.1
    };
    stream.hold(lease);
    stream.hold(reserved);
    Ok(stream)
}
