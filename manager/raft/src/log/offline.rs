//! Creates or reads the log of a manager that is not running.

use super::acknowledged::Acknowledged;
use super::engine::StorageEngine;
use super::journal::DiskEngine;
use super::recover::{COMMITTED, LogError, PURGED, Records, Recovered, VOTE, recover};
use crate::cipher::{CipherError, RecordCipher};
use crate::config::RaftConfig;
use crate::types::{Entry, LogId, Vote, next_index};

/// Size of the entries read at a time.
const CHUNK_BYTES: usize = 4 * 1024 * 1024;
/// sled panics on some kinds of damage instead of returning an error.
const DAMAGED: &str = "the storage engine panicked (see above), so the log files are damaged; remove this manager \
    from the cluster and join it again";

/// Runs `work`, which may block, on a thread for blocking work. A panic becomes an error.
pub async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    tokio::task::spawn_blocking(work).await.unwrap_or_else(|_| Err(DAMAGED.to_owned()))
}

/// Creates a log without entries that continues after a snapshot up to `last`. The directory must not contain a log.
/// Blocks.
pub fn create_log_after(config: &RaftConfig, last: LogId, vote: Vote) -> Result<(), LogError> {
    let cipher = cipher(config)?;
    let engine = DiskEngine::on_sled(&config.log_dir())?;
    let records = Records { engine: &engine, cipher: &cipher };
    let (_, mut acknowledged_file) = recover(&records, &config.acknowledged_file(), config.id)?;
    records.put_named(VOTE, &vote)?;
    records.put_named(COMMITTED, &last)?;
    records.put_named(PURGED, &last)?;
    engine.flush()?;
    acknowledged_file.write(&Acknowledged { vote: Some(vote), last: Some(last) }, &cipher)?;
    acknowledged_file.sync()
}

/// The log of a stopped manager.
pub struct StoppedLog {
    engine: DiskEngine,
    cipher: RecordCipher,
    pub recovered: Recovered,
}

impl StoppedLog {
    /// Opens and checks the log as a start does. Fails while a manager has it open. Blocks.
    pub fn open(config: &RaftConfig) -> Result<Self, LogError> {
        let cipher = cipher(config)?;
        let engine = DiskEngine::on_sled(&config.log_dir())?;
        let records = Records { engine: &engine, cipher: &cipher };
        let (recovered, _) = recover(&records, &config.acknowledged_file(), config.id)?;
        Ok(Self { engine, cipher, recovered })
    }

    /// Returns the next entries after `last`, up to a limit in bytes. The result is empty only at the end of the log.
    /// Blocks.
    pub fn entries_after(&self, last: Option<LogId>) -> Result<Vec<Entry>, LogError> {
        let (first, end) = (next_index(&last), next_index(&self.recovered.last));
        if first >= end {
            return Ok(Vec::new());
        }
        Records { engine: &self.engine, cipher: &self.cipher }.every_entry(first, end - 1, CHUNK_BYTES)
    }
}

fn cipher(config: &RaftConfig) -> Result<RecordCipher, LogError> {
    let sealing = |source: CipherError| LogError::Sealed { record: "the storage key".to_owned(), source };
    RecordCipher::new(&config.key).map_err(sealing)
}
