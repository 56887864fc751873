//! The interface between the log and its storage engine, so that sled can be replaced.

use std::io;

/// Why a storage engine failed. Nothing is retried: the manager stops before it acknowledges anything more.
#[derive(Debug, thiserror::Error)]
pub enum StorageEngineError {
    #[error("{action} failed: {source}")]
    Io { action: &'static str, source: io::Error },
    #[error("the log files are damaged: {0}; remove this manager from the cluster and join it again")]
    Damaged(String),
    #[error("another process has the log open")]
    Locked,
}

impl From<StorageEngineError> for io::Error {
    fn from(error: StorageEngineError) -> Self {
        io::Error::other(error.to_string())
    }
}

/// An ordered log of records, and a few named records. One thread writes, any thread reads.
///
/// After a crash the engine has the effects of all calls up to some point, and none of the later ones. All calls before
/// the last [`StorageEngine::flush`] that returned have taken effect. Each record is there completely or not at all.
pub trait StorageEngine: Send + Sync + 'static {
    /// Writes the record of `index`. Indexes come in ascending order; they repeat only after
    /// [`StorageEngine::remove_from`] or when a record is sealed with a new key.
    fn put(&self, index: u64, value: &[u8]) -> Result<(), StorageEngineError>;
    /// Returns the existing records of `first..=last` in ascending order. Stops once they exceed `max_bytes`.
    fn read(
        &self,
        first: u64,
        last: u64,
        max_bytes: usize,
    ) -> Result<Vec<(u64, Vec<u8>)>, StorageEngineError>;
    /// Removes `first` and all later records, the last one first.
    fn remove_from(&self, first: u64) -> Result<(), StorageEngineError>;
    /// Removes all records up to and including `last`, the first one first.
    fn remove_through(&self, last: u64) -> Result<(), StorageEngineError>;
    fn put_named(&self, name: &str, value: &[u8]) -> Result<(), StorageEngineError>;
    fn named(&self, name: &str) -> Result<Option<Vec<u8>>, StorageEngineError>;
    /// Returns once all earlier writes are on the disk itself, not only in a cache that a power cut empties.
    fn flush(&self) -> Result<(), StorageEngineError>;
}
