//! Sends appends over one bidirectional stream without waiting for each response. Responses come in the order of the
//! requests.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{Stream, StreamExt};
use openraft::base::BoxStream;
use openraft::errors::RPCError;
use openraft::raft::{AppendEntriesRequest, AppendResult, StreamAppendResult};
use parking_lot::Mutex;
use swarm_proto::v1::RaftPayload;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::client::rpc_error;
use super::connection::{CallFailure, PeerConnection};
use super::envelope::{Envelope, decode, pack};
use crate::member_reports::MemberReports;
use crate::timing::Timing;
use crate::types::{Types, Vote};

/// Limit for requests without a response. Each holds at most about 1 MiB of entries.
const MAX_UNANSWERED: usize = 16;

/// Shortest limit for a response. A slow disk needs time.
const MIN_ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// How often to check whether a response is overdue.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// If a response is later than this and the peer's control connection was reset in the meantime, this stream counts as
/// dead too.
const TIMEOUT_AFTER_RESET: Duration = Duration::from_millis(500);

type AppendResponse = Result<AppendResult<Types>, RPCError<Types>>;

/// The connections to one peer, and how long a response may take.
pub struct Route {
    /// Carries the stream.
    pub bulk: Arc<PeerConnection>,
    /// Only watched: a reset of this connection suggests that `bulk` is dead too.
    pub control: Arc<PeerConnection>,
    pub timing: watch::Receiver<Timing>,
    /// Where the peer's responses are noted.
    pub reports: MemberReports,
}

impl Route {
    fn answer_timeout(&self, request_bytes: usize) -> Duration {
        let timing = *self.timing.borrow();
        MIN_ANSWER_TIMEOUT.max(timing.election_max() * 5) + timing.transfer_time(request_bytes)
    }
}

#[derive(Clone, Copy)]
struct Sent {
    /// When the request was sent, or when the one before it was answered, whichever is later.
    waiting_since: Instant,
    bytes: usize,
}

/// The requests of one stream that have no response yet, oldest first, and the free slots.
struct Unanswered {
    sent: Mutex<VecDeque<Sent>>,
    slots: Semaphore,
}

impl Unanswered {
    fn remove_oldest(&self) {
        let mut sent = self.sent.lock();
        sent.pop_front();
        if let Some(next) = sent.front_mut() {
            next.waiting_since = Instant::now();
        }
        self.slots.add_permits(1);
    }
}

/// An open stream. openraft decides how long it is used.
struct OpenStream {
    route: Route,
    unanswered: Arc<Unanswered>,
    /// How often the control connection had been reset when this stream was opened.
    resets_at_start: u64,
    /// The peer's Raft ID.
    peer: u64,
    /// The leader's vote under which all requests of this stream are sent.
    vote: Vote,
    // This task reads openraft's request stream. It ends with this struct, so openraft's stream is released whatever
    // state the connection is in.
    sender_task: JoinHandle<()>,
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.sender_task.abort();
        // If a response takes too long, openraft may only drop the stream. So a request that is still unanswered counts as
        // a failure here.
        if !self.unanswered.sent.lock().is_empty() {
            self.route.bulk.record_failure(CallFailure::NoAnswer);
        }
    }
}

/// Sends `requests` as they come and returns a stream of their responses. The stream ends with the requests or with an
/// error. After an error the outcome of the unanswered requests is unknown. The route's `answer_timeout` limits opening
/// the stream and each response, not the whole stream.
///
/// Connects only once there is a request. Between two attempts to reach a peer, openraft pauses by holding back the
/// first request. If connecting failed before that request, the next attempt would start without the pause.
pub async fn open_stream<'s, S>(
    route: Route,
    mut requests: S,
) -> Result<BoxStream<'s, AppendResponse>, RPCError<Types>>
where
    S: Stream<Item = Envelope<AppendEntriesRequest<Types>>> + Send + Unpin + 'static,
{
    let Some(first) = requests.next().await else { return Ok(Box::pin(futures::stream::empty())) };
    let (peer, vote) = (first.to, first.body.vote);
    let requests = futures::stream::iter([first]).chain(requests);
    let unanswered = Arc::new(Unanswered { sent: Mutex::default(), slots: Semaphore::new(MAX_UNANSWERED) });
    let (sender, receiver) = mpsc::channel(1);
    let sender_task = tokio::spawn(send_requests(requests, sender, unanswered.clone()));
    let stream =
        OpenStream { resets_at_start: route.control.resets(), peer, vote, route, unanswered, sender_task };
    let opening = async {
        let mut client = stream.route.bulk.client().await.map_err(Status::unavailable)?;
        client.append(ReceiverStream::new(receiver)).await
    };
    let answer_timeout = stream.route.answer_timeout(0);
    let opened = tokio::time::timeout(answer_timeout, opening)
        .await
        .unwrap_or_else(|_| Err(timed_out(answer_timeout)));
    let responses = opened.map_err(|status| rpc_error(&stream.route.bulk, &status))?.into_inner();
    Ok(read_responses(stream, responses))
}

/// The peer's responses, up to and including the first error.
fn read_responses<'s>(
    stream: OpenStream,
    responses: Streaming<RaftPayload>,
) -> BoxStream<'s, AppendResponse> {
    // The state becomes `None` after an error, which ends the stream.
    Box::pin(futures::stream::unfold(Some((stream, responses)), |state| async move {
        let (stream, mut responses) = state?;
        // `None`: the peer has closed the stream.
        let received = stream.next_answer(&mut responses).await.transpose()?;
        match received {
            Ok(response) => {
                stream.route.bulk.record_answer();
                // The inner error means that the peer has rejected the entries.
                if let Ok(last_stored) = response {
                    stream.route.reports.note(stream.peer, stream.vote, last_stored);
                }
                Some((Ok(response.map_err(Into::into)), Some((stream, responses))))
            }
            Err(status) => Some((Err(rpc_error(&stream.route.bulk, &status)), None)),
        }
    }))
}

async fn send_requests<S>(mut requests: S, sender: mpsc::Sender<RaftPayload>, unanswered: Arc<Unanswered>)
where
    S: Stream<Item = Envelope<AppendEntriesRequest<Types>>> + Unpin,
{
    while let Ok(permit) = unanswered.slots.acquire().await {
        // `next_answer` gives the slot back when the response arrives.
        permit.forget();
        let Some(request) = requests.next().await else { return };
        let request = match pack(&request) {
            Ok(request) => request,
            Err(status) => {
                tracing::error!(%status, "could not send an append request");
                return;
            }
        };
        let sent = Sent { waiting_since: Instant::now(), bytes: request.payload.len() };
        unanswered.sent.lock().push_back(sent);
        if sender.send(request).await.is_err() {
            return;
        }
    }
}

impl OpenStream {
    /// Waits for the next response until it is overdue. A stream on which no request is unanswered may be silent for
    /// any time.
    async fn next_answer(
        &self,
        responses: &mut Streaming<RaftPayload>,
    ) -> Result<Option<StreamAppendResult<Types>>, Status> {
        loop {
            match tokio::time::timeout(CHECK_INTERVAL, responses.message()).await {
                Ok(response) => {
                    let Some(response) = response? else { return Ok(None) };
                    self.unanswered.remove_oldest();
                    return decode(&response.payload).map(Some);
                }
                Err(_) => self.check_overdue()?,
            }
        }
    }

    fn check_overdue(&self) -> Result<(), Status> {
        let Some(oldest) = self.unanswered.sent.lock().front().copied() else { return Ok(()) };
        let limit = if self.route.control.resets() == self.resets_at_start {
            self.route.answer_timeout(oldest.bytes)
        } else {
            let timing = *self.route.timing.borrow();
            timing.plus_round_trips(TIMEOUT_AFTER_RESET, 2) + timing.transfer_time(oldest.bytes)
        };
        if oldest.waiting_since.elapsed() > limit { Err(timed_out(limit)) } else { Ok(()) }
    }
}

fn timed_out(answer_timeout: Duration) -> Status {
    Status::unavailable(format!("no response to an append request within {answer_timeout:?}"))
}
