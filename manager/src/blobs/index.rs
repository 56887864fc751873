//! Lists the stored files and their leases, and decides which files have expired. It does no I/O.

use super::file_name::BlobFile;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use swarm_model::{Digest, ImageSettings};

/// A file stays at least this long after its last lease, so that the proposer of its record can commit. The time starts again with
/// the manager, which does not remember its leases.
pub const HOLD: Duration = Duration::from_secs(20);
const MAX_UNRECORDED_FILES: usize = 4_096;

/// The blobs that the records need at one time.
pub struct Needs {
    pub at: Instant,
    pub recorded: BTreeSet<Digest>,
    pub settings: ImageSettings,
}

#[derive(Default)]
pub struct Index {
    entries: BTreeMap<Digest, Entry>,
    /// The number of leases on each blob, stored or not.
    pins: BTreeMap<Digest, usize>,
}

struct Entry {
    file: BlobFile,
    used: Instant,
    /// The file does not wait for an upload to resume: it had a record, or there was no room for its image.
    is_short_lived: bool,
}

pub struct Changes {
    /// These files were deleted, or their length has changed.
    pub lost: Vec<BlobFile>,
    /// These files are in the directory, and have another length or name than the index expects.
    pub surplus: Vec<BlobFile>,
}

impl Index {
    pub fn get(&self, digest: Digest) -> Option<BlobFile> {
        self.entries.get(&digest).map(|entry| entry.file)
    }

    pub fn files(&self) -> impl Iterator<Item = BlobFile> {
        self.entries.values().map(|entry| entry.file)
    }

    /// Returns the blob's file, which is another one if the index already has the blob.
    pub fn add(&mut self, file: BlobFile, now: Instant) -> BlobFile {
        self.entries.entry(file.blob.digest).or_insert(Entry { file, used: now, is_short_lived: false }).file
    }

    /// Adds the file, in place of an earlier one of the same blob.
    pub fn replace(&mut self, file: BlobFile, now: Instant) {
        self.entries
            .entry(file.blob.digest)
            .or_insert(Entry { file, used: now, is_short_lived: false })
            .file = file;
    }

    pub fn remove(&mut self, file: &BlobFile) -> bool {
        self.get(file.blob.digest) == Some(*file) && self.entries.remove(&file.blob.digest).is_some()
    }

    pub fn reconcile(&mut self, found: &[BlobFile], now: Instant) -> Changes {
        let (kept, surplus): (Vec<BlobFile>, Vec<BlobFile>) =
            found.iter().copied().partition(|file| self.add(*file, now) == *file);
        let kept: BTreeSet<Digest> = kept.iter().map(|file| file.blob.digest).collect();
        let lost = self.files().filter(|file| !kept.contains(&file.blob.digest)).collect();
        self.entries.retain(|digest, _| kept.contains(digest));
        Changes { lost, surplus }
    }

    pub fn pin(&mut self, digest: Digest) {
        *self.pins.entry(digest).or_default() += 1;
    }

    pub fn unpin(&mut self, digest: Digest, now: Instant) {
        if let Some(count) = self.pins.remove(&digest).filter(|count| *count > 1) {
            self.pins.insert(digest, count - 1);
        }
        if let Some(entry) = self.entries.get_mut(&digest) {
            entry.used = now;
        }
    }

    /// The chosen files expire after [`HOLD`] once they have neither a record nor a lease.
    pub fn shorten_lives(&mut self, is_chosen: impl Fn(&Digest) -> bool) {
        for (digest, entry) in &mut self.entries {
            entry.is_short_lived |= is_chosen(digest);
        }
    }

    /// Files of interrupted uploads stay for the retention. If they exceed the storage limit, the oldest expire earlier.
    pub fn expired(&self, needs: &Needs) -> Vec<BlobFile> {
        let is_needed = |digest: Digest| needs.recorded.contains(&digest) || self.pins.contains_key(&digest);
        let mut unused: Vec<&Entry> =
            self.entries.values().filter(|entry| !is_needed(entry.file.blob.digest)).collect();
        unused.sort_by_key(|entry| (entry.is_short_lived, Reverse(entry.used)));
        let retention = Duration::from_millis(needs.settings.retention_ms);
        let (mut bytes, mut expired) = (0_u64, Vec::new());
        for (newer, entry) in unused.into_iter().enumerate() {
            bytes = bytes.saturating_add(entry.file.blob.stored_size);
            let is_excess = bytes > needs.settings.storage_bytes || newer >= MAX_UNRECORDED_FILES;
            let lifetime = if entry.is_short_lived || is_excess { HOLD } else { retention.max(HOLD) };
            if needs.at.saturating_duration_since(entry.used) >= lifetime {
                expired.push(entry.file);
            }
        }
        expired
    }

    pub fn take_expired(&mut self, needs: &Needs) -> Vec<BlobFile> {
        let mut expired = self.expired(needs);
        expired.retain(|file| self.remove(file));
        expired
    }
}
