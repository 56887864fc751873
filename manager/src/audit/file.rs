//! Appends lines to a log file and rotates it.

use nix::fcntl::OFlag;
use std::fs::{self, DirBuilder, File, Metadata, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// How many bytes at the end of a file are searched for an incomplete line. Longer than any single write.
const TAIL_BYTES: u64 = 1 << 20;

#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// A file is rotated before it grows beyond this size.
    pub bytes: u64,
    /// Rotated files that are kept. `audit.log.1` is the newest.
    pub older: u32,
}

impl Default for Limits {
    fn default() -> Self {
        Self { bytes: 8 << 20, older: 8 }
    }
}

/// A log file and its rotated predecessors.
pub struct Files {
    dir: PathBuf,
    name: &'static str,
    limits: Limits,
    open: Option<Open>,
}

struct Open {
    file: File,
    size: u64,
    /// Device and inode, to notice that the file was replaced.
    identity: (u64, u64),
}

impl Files {
    pub fn new(dir: PathBuf, name: &'static str, limits: Limits) -> Self {
        Self { dir, name, limits, open: None }
    }

    pub fn path(&self) -> PathBuf {
        self.dir.join(self.name)
    }

    /// Appends lines and a newline in one write. If the write fails, none of them remains, so the file has only
    /// whole lines.
    pub fn append(&mut self, lines: &str) -> io::Result<()> {
        let bytes = format!("{lines}\n").into_bytes();
        let added = bytes.len() as u64;
        self.close_if_moved();
        let mut open = match self.open.take() {
            Some(open) => open,
            None => self.open_file()?,
        };
        // An empty file takes the lines even if they exceed the limit, because rotating it would not help.
        if open.size > 0 && open.size + added > self.limits.bytes {
            drop(open);
            self.rotate()?;
            open = self.open_file()?;
        }
        // After a failure the file is closed, and opened again for the next line.
        if let Err(error) = open.file.write_all(&bytes) {
            // If this fails, `open_file` cuts the incomplete line off.
            let _ = open.file.set_len(open.size);
            return Err(error);
        }
        open.size += added;
        self.open = Some(open);
        Ok(())
    }

    /// Closes the file if it was moved or removed, because nobody would look for new lines there.
    fn close_if_moved(&mut self) {
        let at_path = fs::symlink_metadata(self.path()).map(|meta| identity(&meta)).ok();
        if self.open.as_ref().is_some_and(|open| Some(open.identity) != at_path) {
            self.open = None;
        }
    }

    fn open_file(&self) -> io::Result<Open> {
        match DirBuilder::new().mode(0o700).create(&self.dir) {
            Err(e) if e.kind() != io::ErrorKind::AlreadyExists => return Err(e),
            _ => {}
        }
        let mut options = OpenOptions::new();
        options.create(true).read(true).append(true).mode(0o600).custom_flags(OFlag::O_NOFOLLOW.bits());
        let mut file = options.open(self.path())?;
        let meta = file.metadata()?;
        let size = length_of_complete_lines(&mut file, meta.len())?;
        if size < meta.len() {
            file.set_len(size)?;
        }
        Ok(Open { file, size, identity: identity(&meta) })
    }

    fn rotate(&self) -> io::Result<()> {
        for number in (1..self.limits.older).rev() {
            rename_if_exists(&self.rotated_path(number), &self.rotated_path(number + 1))?;
        }
        if self.limits.older == 0 {
            return fs::remove_file(self.path());
        }
        rename_if_exists(&self.path(), &self.rotated_path(1))
    }

    fn rotated_path(&self, number: u32) -> PathBuf {
        self.dir.join(format!("{}.{number}", self.name))
    }
}

fn identity(meta: &Metadata) -> (u64, u64) {
    (meta.dev(), meta.ino())
}

/// The length of the file without an incomplete last line, which an interrupted write leaves.
fn length_of_complete_lines(file: &mut File, size: u64) -> io::Result<u64> {
    let from = size.saturating_sub(TAIL_BYTES);
    let mut tail = Vec::new();
    file.seek(SeekFrom::Start(from))?;
    file.take(TAIL_BYTES).read_to_end(&mut tail)?;
    let end = tail.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
    Ok(from + end as u64)
}

fn rename_if_exists(from: &Path, to: &Path) -> io::Result<()> {
    match fs::rename(from, to) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(e),
        _ => Ok(()),
    }
}

#[cfg(test)]
#[path = "file_tests.rs"]
mod tests;
