//! Relays byte streams between clients and nodes.
//!
//! Managers cannot connect to workers, which may be behind NAT. So a manager sends a ticket over the node's session, and the node
//! dials back with it on another connection, where bulk data cannot delay heartbeats. Streams write nothing to Raft: those that are open
//! survive the loss of the quorum, and end with their manager.

mod admission;
pub mod backups;
mod budget;
mod dial_back;
mod one_off;
mod one_off_cleanup;
mod one_off_source;
mod operations;
mod posted;
mod push_image;
mod relay;
mod server;
mod tickets;
mod upload;
mod volumes;

pub use budget::Charge;
pub use dial_back::{NodeStreams, ServeStream};
pub use one_off_cleanup::remove_abandoned_one_offs;
pub use server::MeteredStreams;
pub use volumes::{NodeVolume, add_sizes};

use crate::access::{ApiListener, Method};
use crate::rpc::{ManagerContext, Records, calling_node};
use dial_back::{Opener, open_to_node};
use futures::StreamExt;
use prost::Message;
use server::{OPEN_GROWTH, take_stream};
use std::sync::Arc;
use std::time::Duration;
use swarm_identity::{ConnectedPeer, STREAM_WINDOW};
use swarm_proto::stream::{Frame, ResponseFrames, Stream, unexpected_frame};
use swarm_proto::v1::{self, streams_server::Streams};
use tokio_util::sync::CancellationToken;
use tonic::{Code, Request, Response, Status, Streaming};

const FIRST_FRAME_DEADLINE: Duration = Duration::from_secs(10);

pub struct StreamsService {
    pub(crate) ctx: Arc<ManagerContext>,
    pub(crate) listener: ApiListener,
    /// Canceled when the manager stops.
    pub(crate) stop: CancellationToken,
}

#[tonic::async_trait]
impl Streams for StreamsService {
    type OpenStreamStream = ResponseFrames;
    type AttachStreamStream = ResponseFrames;

    async fn open_stream(
        &self,
        request: Request<Streaming<v1::StreamFrame>>,
    ) -> Result<Response<ResponseFrames>, Status> {
        let request = request.map(drop);
        let (mut client, meter) = take_stream(request.extensions())?;
        let account = self.ctx.streams.budget.account(admission::holder(&self.ctx, self.listener, &request));
        if request.extensions().get::<ConnectedPeer>().is_some_and(|peer| peer.is_transfer) {
            client.hold(account.reserve_transfer_window().ok_or_else(no_transfer_window)?);
            meter.start(account.clone(), 0);
        } else {
            meter.start(account.clone(), STREAM_WINDOW as usize);
        }
        // Admission rejects a missing operation, but checks the caller first.
        let open = match first_frame(&mut client).await {
            Some(Ok(Frame::Open(open))) => open,
            Some(Err(status)) if status.code() == Code::ResourceExhausted => return Err(status),
            _ => v1::StreamOpen::default(),
        };
        // The operation keeps copies of `open`, also after the client has closed its side.
        client.hold(account.charge(open.encoded_len() * OPEN_GROWTH)?);
        relay::start(self, request.map(|()| open), client, account).await?;
        Ok(accepted())
    }

    async fn attach_stream(
        &self,
        request: Request<Streaming<v1::StreamFrame>>,
    ) -> Result<Response<ResponseFrames>, Status> {
        let request = request.map(drop);
        let (mut stream, meter) = take_stream(request.extensions())?;
        let permit = self
            .ctx
            .access
            .admit_by(Records::LastKnown, self.listener, Method::AttachStream, request)
            .await?
            .permit;
        let Some(Ok(Frame::Ticket(ticket))) = first_frame(&mut stream).await else {
            return Err(unexpected_frame());
        };
        self.ctx.streams.tickets.redeem(calling_node(&permit)?, &ticket, (stream, meter))?;
        Ok(accepted())
    }

    async fn await_stream_end(
        &self,
        request: Request<v1::StreamTicket>,
    ) -> Result<Response<v1::AwaitStreamEndResponse>, Status> {
        let permit = self
            .ctx
            .access
            .admit_by(Records::LastKnown, self.listener, Method::AwaitStreamEnd, request)
            .await?
            .permit;
        self.ctx.streams.tickets.released(calling_node(&permit)?, permit.request()).await;
        Ok(Response::new(v1::AwaitStreamEndResponse {}))
    }
}

fn no_transfer_window() -> Status {
    Status::resource_exhausted("this manager has no room for a transfer's window; use an ordinary connection")
}

/// [`MeteredStreams`] replaces this response with the stream's frames.
fn accepted() -> Response<ResponseFrames> {
    Response::new(futures::stream::empty().boxed())
}

async fn first_frame(stream: &mut Stream) -> Option<Result<Frame, Status>> {
    tokio::time::timeout(FIRST_FRAME_DEADLINE, stream.rx.next()).await.ok()
}
