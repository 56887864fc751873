//! One of the journal's two files. It is written from start to end, again and again.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;

use super::super::engine::StorageEngineError;

/// The file grows by this many zeros at a time. Writes into these zeros do not change the file's size, so a flush need
/// not wait for the file system's own journal.
const GROWTH_BYTES: u64 = if cfg!(test) { 8 * 1024 } else { 256 * 1024 };
const ZEROS: [u8; 4096] = [0; 4096];

pub struct Segment {
    file: Arc<File>,
    /// Length of the file in bytes.
    length: u64,
}

impl Segment {
    /// Opens or creates the file, and reads its content.
    pub fn open(path: &Path) -> Result<(Self, Vec<u8>), StorageEngineError> {
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(false).mode(0o600);
        let file = options.open(path).map_err(io_error("opening the log's journal"))?;
        let bytes = fs::read(path).map_err(io_error("reading the log's journal"))?;
        Ok((Self { file: Arc::new(file), length: bytes.len() as u64 }, bytes))
    }

    /// Writes at an offset. Later bytes of the file stay as they are.
    pub fn write(&mut self, at: u64, bytes: &[u8]) -> Result<(), StorageEngineError> {
        let write = |bytes: &[u8], at| self.file.write_all_at(bytes, at);
        write(bytes, at).map_err(io_error("writing the log's journal"))?;
        let end = at + bytes.len() as u64;
        if end > self.length {
            let new_length = end.next_multiple_of(GROWTH_BYTES);
            let mut zeroed = end;
            while zeroed < new_length {
                let count = (new_length - zeroed).min(ZEROS.len() as u64);
                let zeros = ZEROS.get(..count as usize).unwrap_or(&ZEROS);
                write(zeros, zeroed).map_err(io_error("writing the log's journal"))?;
                zeroed += zeros.len() as u64;
            }
            self.length = new_length;
        }
        Ok(())
    }

    pub fn read(&self, at: u64, length: usize) -> Result<Vec<u8>, StorageEngineError> {
        let mut bytes = vec![0; length];
        self.file.read_exact_at(&mut bytes, at).map_err(io_error("reading the log's journal"))?;
        Ok(bytes)
    }

    /// The file, to sync it without blocking other users of the segment.
    pub fn file(&self) -> Arc<File> {
        self.file.clone()
    }
}

pub fn sync(file: &File) -> Result<(), StorageEngineError> {
    file.sync_data().map_err(io_error("syncing the log's journal"))?;
    #[cfg(test)]
    super::tests::record_sync(file);
    Ok(())
}

pub fn io_error(action: &'static str) -> impl Fn(io::Error) -> StorageEngineError {
    move |source| StorageEngineError::Io { action, source }
}
