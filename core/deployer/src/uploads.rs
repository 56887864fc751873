//! Counts the bytes that uploads put on one manager's disk before their image has a record.
//!
//! A deployer's blob counts until a record of its own stack has it, even if another stack has the same blob. So the room that is left says
//! nothing about the layers of other stacks.

use crate::StackScope;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use swarm_model::{Blob, Digest, RequestId};
use swarm_state::{Refusal, State};

/// A stack's quota alone would allow millions of tiny files.
const MAX_BLOBS_PER_STACK: usize = 10_000;
/// An upload reserves ahead, because counting reads every record. It takes only a part of the room, which other uploads need too.
const MAX_AHEAD_BYTES: u64 = 16 << 20;
const AHEAD_DIVISOR: u64 = 16;

/// A deployer's stack. `None` stands for all other callers.
type Owner = Option<String>;

#[derive(Default)]
pub struct UploadLedger {
    blobs: BTreeMap<(Owner, Digest), UploadedBlob>,
    /// The bytes that each upload may write for the blob that it is receiving.
    reserved: BTreeMap<RequestId, (Owner, u64)>,
    /// The time of the last call of `expire`.
    now_ms: u64,
}

struct UploadedBlob {
    blob: Blob,
    open_uploads: BTreeSet<RequestId>,
    /// The manager keeps the file until then, also without an open upload.
    kept_until_ms: u64,
}

impl UploadLedger {
    pub fn expire(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
        self.blobs.retain(|_, held| !held.open_uploads.is_empty() || now_ms < held.kept_until_ms);
    }

    /// Returns the blob if an upload of the same scope has used it recently.
    pub fn recent(&self, scope: &StackScope, digest: Digest) -> Option<Blob> {
        self.blobs.get(&(owner(scope), digest)).map(|held| held.blob)
    }

    /// Replaces the upload's reservation by one of at least `needed` bytes, and returns its size.
    pub fn reserve(
        &mut self,
        state: &State,
        scope: &StackScope,
        upload: RequestId,
        needed: u64,
    ) -> Result<u64, Refusal> {
        let own_blobs = self.blobs.keys().filter(|(stack, _)| stack.as_deref() == scope.stack());
        if scope.stack().is_some() && own_blobs.count() >= MAX_BLOBS_PER_STACK {
            return Err(Refusal::Limit {
                what: "recently uploaded layers".into(),
                limit: MAX_BLOBS_PER_STACK,
            });
        }
        let earlier = self.reserved.remove(&upload);
        let (room, stack) = self.room(state, scope.stack());
        let Some(spare) = room.checked_sub(needed) else {
            // The upload may wait for room, with its bytes on the disk.
            self.reserved.extend(earlier.map(|earlier| (upload, earlier)));
            let full = Refusal::ImageStorageFull { stack: stack.map(String::from), needed, room };
            return Err(scope.redact(state, full));
        };
        let bytes = needed + (spare / AHEAD_DIVISOR).min(MAX_AHEAD_BYTES);
        self.reserved.insert(upload, (owner(scope), bytes));
        Ok(bytes)
    }

    /// Notes that the upload keeps a stored blob on the disk, and ends its reservation.
    pub fn hold(&mut self, scope: &StackScope, upload: RequestId, blob: Blob) {
        self.reserved.remove(&upload);
        let new = UploadedBlob { blob, open_uploads: BTreeSet::new(), kept_until_ms: 0 };
        let held = self.blobs.entry((owner(scope), blob.digest)).or_insert(new);
        // The store may have dropped the earlier, smaller file.
        held.blob.stored_size = held.blob.stored_size.max(blob.stored_size);
        held.open_uploads.insert(upload);
    }

    /// The upload's blobs count until `kept_until_ms`. Otherwise a deployer could fill the disk by abandoning uploads or removing images.
    pub fn end(&mut self, upload: RequestId, kept_until_ms: u64) {
        self.reserved.remove(&upload);
        for held in self.blobs.values_mut() {
            if held.open_uploads.remove(&upload) {
                held.kept_until_ms = kept_until_ms;
            }
        }
    }

    /// Makes the blobs that the scope's ended uploads have left without a record expire by `until_ms`, and returns them. The caller
    /// must make their files expire too.
    pub fn abandon_leftovers(
        &mut self,
        state: &State,
        scope: &StackScope,
        until_ms: u64,
    ) -> BTreeSet<Digest> {
        let recorded = state.blobs(scope.stack());
        let mut leftovers = BTreeSet::new();
        for ((stack, digest), held) in &mut self.blobs {
            if stack.as_deref() == scope.stack()
                && held.open_uploads.is_empty()
                && !recorded.contains_key(digest)
            {
                held.kept_until_ms = held.kept_until_ms.min(until_ms);
                leftovers.insert(*digest);
            }
        }
        leftovers
    }

    /// Returns the free bytes, and the stack if its quota is the tighter limit. Spare images count as free, because the upload's
    /// record will replace them.
    fn room<'s>(&self, state: &State, stack: Option<&'s str>) -> (u64, Option<&'s str>) {
        let unrecorded = self.unrecorded_bytes(state);
        let total: u64 = unrecorded.values().sum();
        let spare = state.spare_images(stack, self.now_ms);
        let cluster = state.image_usage_without(None, &spare);
        if stack.is_none() {
            return (cluster.room().saturating_sub(total), None);
        }
        let in_cluster = cluster.for_deployers().room().saturating_sub(total);
        let own = unrecorded.get(&stack).copied().unwrap_or_default();
        let in_stack = state.image_usage_without(stack, &spare).room().saturating_sub(own);
        if in_stack <= in_cluster { (in_stack, stack) } else { (in_cluster, None) }
    }

    fn unrecorded_bytes(&self, state: &State) -> BTreeMap<Option<&str>, u64> {
        let mut bytes: BTreeMap<Option<&str>, u64> = BTreeMap::new();
        let mut recorded = BTreeMap::new();
        for ((stack, digest), held) in &self.blobs {
            let stack = stack.as_deref();
            if !recorded.entry(stack).or_insert_with(|| state.blobs(stack)).contains_key(digest) {
                *bytes.entry(stack).or_default() += held.blob.stored_size;
            }
        }
        for (stack, reserved) in self.reserved.values() {
            *bytes.entry(stack.as_deref()).or_default() += reserved;
        }
        bytes
    }
}

fn owner(scope: &StackScope) -> Owner {
    scope.stack().map(String::from)
}
