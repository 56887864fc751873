//! Puts the blobs of one upload into this manager's store, within the limits that [`UploadLedger`] counts.

use crate::blobs::{HOLD, Lease, ReceiveError};
use crate::rpc::ManagerContext;
use crate::rpc::blobs::Fetcher;
use crate::rpc::keyed_limit::KeyedLimit;
use futures::stream::{BoxStream, StreamExt, try_unfold};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use swarm_deployer::{StackScope, UploadLedger};
use swarm_identity::random;
use swarm_model::{Blob, Digest, RequestId};
use swarm_os::now_ms;
use swarm_proto::stream::Bytes;
use swarm_state::Refusal;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, timeout_at};
use tonic::Status;

/// All callers that are not deployers share one such limit.
const MAX_UPLOADS_PER_STACK: usize = 4;
const MAX_UPLOADS_OF_DEPLOYERS: usize = 16;
const TURN_DEADLINE: Duration = Duration::from_secs(600);
const HOLD_MS: u64 = HOLD.as_secs() * 1_000;
const ROOM_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The uploads to this manager.
#[derive(Default)]
pub struct Uploads {
    /// Taken before the lock of the state.
    ledger: Mutex<UploadLedger>,
    by_stack: KeyedLimit<Option<String>, MAX_UPLOADS_PER_STACK>,
    /// The key is true for deployers, so that they cannot hold up an admin.
    by_kind: KeyedLimit<bool, MAX_UPLOADS_OF_DEPLOYERS>,
}

pub struct Upload<'a> {
    pub id: RequestId,
    ctx: &'a Arc<ManagerContext>,
    scope: &'a StackScope,
    ledger: &'a Mutex<UploadLedger>,
    lease: Lease,
    _turns: [OwnedSemaphorePermit; 2],
}

/// The compressed bytes of the blob that is arriving.
struct Arrival<'c> {
    chunks: BoxStream<'c, Result<Bytes, Status>>,
    received: u64,
    allowed: u64,
    /// A record already pays for these, if the upload replaces a lost file.
    recorded: u64,
}

impl<'a> Upload<'a> {
    /// Waits for the upload's turn.
    pub async fn begin(ctx: &'a Arc<ManagerContext>, scope: &'a StackScope) -> Result<Self, Status> {
        let (uploads, deadline) = (&ctx.streams.uploads, Instant::now() + TURN_DEADLINE);
        let of_stack = turn(uploads.by_stack.of(scope.stack().map(String::from)), deadline).await?;
        let of_kind = turn(uploads.by_kind.of(scope.stack().is_some()), deadline).await?;
        let (id, ledger, lease) = (random::new_id(), &uploads.ledger, ctx.blobs.lease());
        ledger.lock().expire(now_ms());
        Ok(Self { id, ctx, scope, ledger, lease, _turns: [of_stack, of_kind] })
    }

    /// Returns the blobs that the client need not send, and keeps them on this manager.
    pub async fn find_all(&self, digests: &[Digest]) -> BTreeMap<Digest, Blob> {
        let recorded = self.recorded();
        let (mut fetcher, mut found) = (Fetcher::new(self.ctx, None), BTreeMap::new());
        for digest in digests.iter().copied().collect::<BTreeSet<_>>() {
            if let Some(blob) = self.find(&mut fetcher, digest, recorded.get(&digest).copied()).await {
                self.ledger.lock().hold(self.scope, self.id, blob);
                found.insert(digest, blob);
            }
        }
        found
    }

    /// A deployer gets only blobs that its stack has recorded or sent. A digest alone must not unlock another stack's layer.
    async fn find(&self, fetcher: &mut Fetcher, digest: Digest, recorded: Option<Blob>) -> Option<Blob> {
        if let Some(blob) = recorded {
            return fetcher.fetch(&self.lease, blob).await.is_ok().then_some(blob);
        }
        if self.scope.stack().is_none() {
            return self.lease.keep(digest);
        }
        let recent = self.ledger.lock().recent(self.scope, digest)?;
        self.lease.keep(digest).map(|_| recent)
    }

    pub async fn receive(
        &self,
        digest: Digest,
        chunks: BoxStream<'_, Result<Bytes, Status>>,
    ) -> Result<Blob, Status> {
        let recorded = self.recorded().get(&digest).map_or(0, |blob| blob.stored_size);
        let mut arrival = Arrival { chunks, received: 0, allowed: recorded, recorded };
        let counted = try_unfold(&mut arrival, |arrival| self.next_chunk(arrival)).boxed();
        let stored = self.lease.receive(digest, counted).await.map_err(|e| failure(digest, e))?;
        // The store may keep an earlier file, whose size would show that another stack has the layer.
        let blob = Blob { stored_size: arrival.received, ..stored };
        self.ledger.lock().hold(self.scope, self.id, blob);
        Ok(blob)
    }

    /// Ends an upload whose image has a record. If a deployer removes the image at once, the blobs count until their files expire.
    pub fn finish(self) {
        let kept_until_ms = if self.scope.stack().is_some() { now_ms() + HOLD_MS } else { 0 };
        self.ledger.lock().end(self.id, kept_until_ms);
    }

    /// Ends an upload for which there is no room. Its leftovers must not take the room of a smaller image for the whole retention.
    pub fn reject(self) {
        self.lease.abandon();
        self.ledger.lock().end(self.id, now_ms() + HOLD_MS);
    }

    async fn next_chunk<'r, 'c>(
        &self,
        arrival: &'r mut Arrival<'c>,
    ) -> Result<Option<(Bytes, &'r mut Arrival<'c>)>, Status> {
        let Some(chunk) = arrival.chunks.next().await.transpose()? else { return Ok(None) };
        arrival.received += chunk.len() as u64;
        if arrival.received > arrival.allowed {
            let reserved = self.wait_for_room(arrival.received - arrival.recorded).await;
            arrival.allowed = arrival.recorded + reserved.map_err(|e| no_room(&e))?;
        }
        Ok(Some((chunk, arrival)))
    }

    /// The leftovers of earlier uploads give way, but their files can take [`HOLD`] to expire.
    async fn wait_for_room(&self, needed: u64) -> Result<u64, Refusal> {
        let deadline = Instant::now() + HOLD + ROOM_POLL_INTERVAL;
        loop {
            let reserved = self.reserve(needed);
            if reserved.is_ok() || Instant::now() > deadline || !self.abandon_leftovers() {
                return reserved;
            }
            sleep(ROOM_POLL_INTERVAL).await;
        }
    }

    fn reserve(&self, needed: u64) -> Result<u64, Refusal> {
        let mut ledger = self.ledger.lock();
        ledger.expire(now_ms());
        self.ctx.replica.read(|state| ledger.reserve(state, self.scope, self.id, needed))
    }

    /// Returns false if there are none.
    fn abandon_leftovers(&self) -> bool {
        let mut ledger = self.ledger.lock();
        let until_ms = now_ms() + HOLD_MS;
        let leftovers = self.ctx.replica.read(|state| ledger.abandon_leftovers(state, self.scope, until_ms));
        self.ctx.blobs.abandon(&leftovers);
        !leftovers.is_empty()
    }

    fn recorded(&self) -> BTreeMap<Digest, Blob> {
        self.ctx.replica.read(|state| state.blobs(self.scope.stack()))
    }
}

impl Drop for Upload<'_> {
    /// The store keeps the files of an interrupted upload for the retention.
    fn drop(&mut self) {
        let retention_ms = self.ctx.replica.read(|state| state.image_settings().retention_ms);
        self.ledger.lock().end(self.id, now_ms().saturating_add(retention_ms.max(HOLD_MS)));
    }
}

async fn turn(limit: Arc<Semaphore>, deadline: Instant) -> Result<OwnedSemaphorePermit, Status> {
    let acquired = timeout_at(deadline, limit.acquire_owned()).await.ok().and_then(Result::ok);
    acquired
        .ok_or_else(|| Status::resource_exhausted("this manager is busy with other uploads; try again later"))
}

fn no_room(refusal: &Refusal) -> Status {
    Status::resource_exhausted(format!("{refusal} (unfinished uploads count too)"))
}

fn failure(digest: Digest, error: ReceiveError) -> Status {
    let text = format!("cannot store {digest}: {error}");
    match error {
        ReceiveError::Source(status) => status,
        ReceiveError::DiskFull { .. } => Status::resource_exhausted(text),
        ReceiveError::Invalid(_) | ReceiveError::Padded => Status::invalid_argument(text),
        ReceiveError::Io(_) => Status::internal(text),
    }
}
