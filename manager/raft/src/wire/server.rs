//! Receives Raft messages of other managers, and checks them before openraft sees them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{Stream, StreamExt};
use openraft::EntryPayload;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, StreamAppendResult, TransferLeaderRequest, VoteRequest,
};
use parking_lot::Mutex;
use serde::Serialize;
use swarm_proto::v1::{RaftPayload, SnapshotChunk};
use tokio::sync::{Semaphore, watch};
use tonic::{Extensions, Request, Response, Status, Streaming};

use super::envelope::{Envelope, pack, receive};
use super::snapshot::{SnapshotHeader, collect, next_chunk};
use super::validate;
use super::vote::VoteMessage;
use crate::api::{DiskState, SenderCheck};
use crate::apply::Raft;
use crate::disk_reserve::DiskReserve;
use crate::file_check::FileCheck;
use crate::leader_lease;
use crate::log::LogHandle;
use crate::member_reports::MemberReports;
use crate::timing::Timing;
use crate::types::{Entry, Snapshot, Types};

/// How long openraft may take for one small request. It may have to wait for the disk.
const ANSWER_DEADLINE: Duration = Duration::from_secs(10);
const INSTALL_DEADLINE: Duration = Duration::from_secs(120);

/// Everything that [`RaftService`] needs from the node.
pub struct RaftServiceParts {
    pub own_id: u64,
    pub raft: Raft,
    pub log: LogHandle,
    pub timing: watch::Receiver<Timing>,
    pub disk: watch::Receiver<DiskState>,
    pub reserve: DiskReserve,
    pub files: FileCheck,
    /// Where the votes of other members are noted.
    pub reports: MemberReports,
}

/// The sender of a stream is checked again after this time. It is shorter than a heartbeat interval, because the check
/// also notes that the leader is alive.
const SENDER_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Responds to other managers' Raft messages.
pub struct RaftService {
    own_id: u64,
    raft: Raft,
    log: LogHandle,
    timing: watch::Receiver<Timing>,
    disk: watch::Receiver<DiskState>,
    reserve: DiskReserve,
    files: FileCheck,
    reports: MemberReports,
    check: SenderCheck,
    /// One snapshot at a time, because each may take much memory.
    installing: Semaphore,
}

impl RaftService {
    pub(crate) fn new(parts: RaftServiceParts, check: SenderCheck) -> Self {
        let RaftServiceParts { own_id, raft, log, timing, disk, reserve, files, reports } = parts;
        Self {
            own_id,
            raft,
            log,
            timing,
            disk,
            reserve,
            files,
            reports,
            check,
            installing: Semaphore::new(1),
        }
    }

    fn check_sender(&self, connection: &Extensions, from: u64) -> Result<(), Status> {
        let metrics = self.raft.metrics();
        let membership = metrics.borrow_watched().membership_config.clone();
        (self.check)(connection, from, membership.get_node(&from)).map_err(Status::permission_denied)
    }

    fn receive<T: serde::de::DeserializeOwned>(
        &self,
        request: &Request<RaftPayload>,
    ) -> Result<Envelope<T>, Status> {
        let envelope = receive(&request.get_ref().payload, self.own_id)?;
        self.check_sender(request.extensions(), envelope.from)?;
        Ok(envelope)
    }

    fn receive_vote(&self, request: &Request<RaftPayload>) -> Result<VoteRequest<Types>, Status> {
        let message: Envelope<VoteMessage> = self.receive(request)?;
        let request = message.body.into_request(self.raft.metrics().borrow_watched().vote);
        validate::vote(message.from, &request)?;
        Ok(request)
    }

    /// Returns the check for each request of one append stream.
    fn append_checker(
        &self,
        connection: Extensions,
    ) -> impl FnMut(&Envelope<AppendEntriesRequest<Types>>) -> Result<(), Status> + Send + use<> {
        let (check, raft) = (self.check.clone(), self.raft.clone());
        let (disk, files) = (self.disk.clone(), self.files.clone());
        let reserve = self.reserve.clone();
        let mut last_check: Option<(u64, Instant)> = None;
        move |message: &Envelope<AppendEntriesRequest<Types>>| {
            // The connection stays the same within a stream, but the rights of its peer can change.
            let was_just_checked = last_check
                .is_some_and(|(sender, at)| sender == message.from && at.elapsed() < SENDER_CHECK_INTERVAL);
            if !was_just_checked {
                let metrics = raft.metrics();
                let membership = metrics.borrow_watched().membership_config.clone();
                check(&connection, message.from, membership.get_node(&message.from))
                    .map_err(Status::permission_denied)?;
                last_check = Some((message.from, Instant::now()));
            }
            validate::append(message.from, &message.body)?;
            validate::heartbeat(message)?;
            files.refuse_if_outdated()?;
            check_disk(&message.body, *disk.borrow(), &reserve)
        }
    }
}

#[tonic::async_trait]
impl swarm_proto::v1::raft_server::Raft for RaftService {
    type AppendStream = futures::stream::BoxStream<'static, Result<RaftPayload, Status>>;

    async fn append(
        &self,
        request: Request<Streaming<RaftPayload>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let (_, connection, messages) = request.into_parts();
        let check_request = self.append_checker(connection);
        // openraft's request stream cannot carry an error. So it ends at the first invalid request, and the reason is
        // sent after openraft's responses.
        let refusal = Arc::new(Mutex::new(None));
        let trailing_error = error_if_refused(refusal.clone());
        let mut requests = Box::pin(accepted_requests(messages, self.own_id, check_request, refusal));
        let raft = self.raft.clone();
        let files = self.files.clone();
        let responses = futures::stream::once(async move {
            let Some(first) = requests.next().await else { return futures::stream::empty().boxed() };
            if let Err(outdated) = files.wait().await {
                return futures::stream::iter([Err(outdated)]).boxed();
            }
            let requests = futures::stream::iter([first]).chain(requests).map(|message| message.body);
            raft.stream_append(requests).map(|answer| pack_append_result(answer.map_err(stopped)?)).boxed()
        });
        Ok(Response::new(responses.flatten().chain(trailing_error).boxed()))
    }

    async fn vote(&self, request: Request<RaftPayload>) -> Result<Response<RaftPayload>, Status> {
        let request = self.receive_vote(&request)?;
        self.reports.note(request.vote.leader_id.voted_for, request.vote, None);
        self.files.wait().await?;
        self.files.check_candidate(request.last_log_id)?;
        answer(ANSWER_DEADLINE, self.raft.vote(request)).await
    }

    async fn pre_vote(&self, request: Request<RaftPayload>) -> Result<Response<RaftPayload>, Status> {
        let request = self.receive_vote(&request)?;
        self.files.wait().await?;
        self.files.check_candidate(request.last_log_id)?;
        let timing = *self.timing.borrow();
        answer(ANSWER_DEADLINE, leader_lease::pre_vote(&self.raft, request, timing)).await
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<SnapshotChunk>>,
    ) -> Result<Response<RaftPayload>, Status> {
        let (_, connection, mut chunks) = request.into_parts();
        let _permit = self
            .installing
            .try_acquire()
            .map_err(|_| Status::unavailable("another snapshot is being installed on this manager"))?;
        let first =
            next_chunk(&mut chunks).await?.ok_or_else(|| Status::invalid_argument("an empty snapshot"))?;
        let header: Envelope<SnapshotHeader> = receive(&first.header, self.own_id)?;
        self.check_sender(&connection, header.from)?;
        self.files.wait().await?;
        self.disk.borrow().check_writable()?;
        let SnapshotHeader { vote, meta, bytes } = header.body;
        validate::snapshot(header.from, &vote, &meta)?;
        let snapshot = collect(bytes, &mut chunks).await?;
        answer(INSTALL_DEADLINE, self.raft.install_full_snapshot(vote, Snapshot { meta, snapshot })).await
    }

    async fn transfer_leader(&self, request: Request<RaftPayload>) -> Result<Response<RaftPayload>, Status> {
        let request: Envelope<TransferLeaderRequest<Types>> = self.receive(&request)?;
        validate::check_sender_owns_vote(request.from, request.body.from_leader())?;
        validate::check_elected(request.body.from_leader())?;
        self.files.wait().await?;
        let can_lead = self.files.may_lead(self.log.last()) && *self.disk.borrow() != DiskState::Hangs;
        if !can_lead {
            return Err(Status::failed_precondition("this manager cannot lead now"));
        }
        answer(ANSWER_DEADLINE, self.raft.handle_transfer_leader(request.body)).await
    }
}

/// Rejects commands while the disk hangs, or is full and its reserve is used up. Any command may use a follower's reserve, because
/// a rejected one would block the essential commands after it.
///
/// A leader's first entry and membership changes are small and rare, so they are always accepted. This way a group whose disks are
/// all full still has a leader and can be read.
fn check_disk(
    request: &AppendEntriesRequest<Types>,
    disk: DiskState,
    reserve: &DiskReserve,
) -> Result<(), Status> {
    let sizes: Vec<usize> = request.entries.iter().filter_map(command_bytes).collect();
    if sizes.is_empty() || (disk == DiskState::Full && reserve.try_take(&sizes)) {
        return Ok(());
    }
    disk.check_writable()
}

fn command_bytes(entry: &Entry) -> Option<usize> {
    let EntryPayload::Normal(command) = &entry.payload else { return None };
    Some(command.0.len())
}

impl DiskState {
    fn check_writable(self) -> Result<(), Status> {
        let reason = match self {
            Self::Writable => return Ok(()),
            Self::Full => {
                "the disk that holds this manager's Raft log is full; it accepts no entries until there is space"
            }
            Self::Hangs => {
                "the disk that holds this manager's Raft log is not responding; it accepts no entries until the disk recovers"
            }
        };
        Err(Status::resource_exhausted(reason))
    }
}

/// The released format has no hint about a conflict.
fn pack_append_result(result: AppendResult<Types>) -> Result<RaftPayload, Status> {
    let result: StreamAppendResult<Types> = result.map_err(Into::into);
    pack(&result)
}

/// A stream that yields the error in `refusal`, if there is one. It reads `refusal` only when it is polled.
fn error_if_refused(
    refusal: Arc<Mutex<Option<Status>>>,
) -> impl Stream<Item = Result<RaftPayload, Status>> + Send + 'static {
    futures::stream::iter(std::iter::from_fn(move || refusal.lock().take().map(Err)))
}

/// Returns the valid appends of one stream, up to the first invalid one. Puts the reason into `refusal`.
fn accepted_requests(
    messages: Streaming<RaftPayload>,
    own_id: u64,
    mut check_request: impl FnMut(&Envelope<AppendEntriesRequest<Types>>) -> Result<(), Status> + Send + 'static,
    refusal: Arc<Mutex<Option<Status>>>,
) -> impl Stream<Item = Envelope<AppendEntriesRequest<Types>>> + Send + 'static {
    messages
        .map(move |message| {
            let envelope: Envelope<AppendEntriesRequest<Types>> = receive(&message?.payload, own_id)?;
            check_request(&envelope)?;
            Ok(envelope)
        })
        .scan((), move |(), request: Result<_, Status>| {
            let accepted = match request {
                Ok(envelope) => Some(envelope),
                Err(status) => {
                    *refusal.lock() = Some(status);
                    None
                }
            };
            std::future::ready(accepted)
        })
}

async fn answer<T: Serialize, E: std::fmt::Display>(
    deadline: Duration,
    work: impl Future<Output = Result<T, E>>,
) -> Result<Response<RaftPayload>, Status> {
    let result = tokio::time::timeout(deadline, work)
        .await
        .map_err(|_| Status::deadline_exceeded(format!("Raft did not respond within {deadline:?}")))?;
    pack(&result.map_err(stopped)?).map(Response::new)
}

fn stopped(reason: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("Raft has stopped on this manager: {reason}"))
}
