//! Remembers which files were equal to their copies. The entries are in the order of the walk, so a pass reads the old index and writes
//! the new one as streams, whatever the number of files.
//!
//! A missing entry only costs a comparison. Copies are not synced, so an index counts only until the host restarts.

use rustix::fs::{Statx, fstatfs};
use std::ffi::OsString;
use std::fs::{self, File};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};

/// A write that begins in the same tick leaves the change time as it is, and one that has set it may still be copying its data.
const SETTLED_SECONDS: u64 = 2;
/// tmpfs never writes pages back, so a write to a mapped file may not update its change time.
const TMPFS_MAGIC: i128 = 0x0102_1994;

/// Changes whenever the file or its copy does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stamp(u64);

impl Stamp {
    pub fn new(source: &Statx, copy: &Statx) -> Self {
        // A copy gets its other names later, which alters its change time.
        let copied = if source.stx_nlink > 1 { copy.stx_mtime } else { copy.stx_ctime };
        let files = [(source, source.stx_ctime), (copy, copied)];
        let values = files.map(|(file, time)| (file.stx_ino, file.stx_size, time.tv_sec, time.tv_nsec));
        Self(BuildHasherDefault::<DefaultHasher>::default().hash_one(values))
    }
}

pub struct Index {
    path: PathBuf,
    old: Option<BufReader<File>>,
    next: Option<(PathBuf, Stamp)>,
    new: BufWriter<File>,
    has_change_times: bool,
}

impl Index {
    pub fn open(path: PathBuf, source: &File) -> io::Result<Self> {
        let boot = PathBuf::from(fs::read_to_string("/proc/sys/kernel/random/boot_id")?);
        let mut index = Self {
            old: File::open(&path).ok().map(BufReader::new),
            next: None,
            new: BufWriter::new(File::create(unfinished(&path))?),
            has_change_times: i128::from(fstatfs(source)?.f_type) != TMPFS_MAGIC,
            path,
        };
        index.add(&boot, Stamp(0))?;
        if index.read_entry() == Some((boot, Stamp(0))) {
            index.next = index.read_entry();
        }
        Ok(index)
    }

    /// True if the next write to the source would alter its change time, once its pages are clean.
    pub fn is_settled(&self, source: &Statx) -> bool {
        let now = swarm_os::since_epoch().as_secs().cast_signed();
        self.has_change_times && now.abs_diff(source.stx_ctime.tv_sec) > SETTLED_SECONDS
    }

    /// The paths must ascend.
    pub fn find(&mut self, path: &Path) -> Option<Stamp> {
        while self.next.as_ref()?.0.as_path() < path {
            self.next = self.read_entry();
        }
        self.next.as_ref().filter(|(next, _)| next == path).map(|(_, stamp)| *stamp)
    }

    pub fn add(&mut self, path: &Path, stamp: Stamp) -> io::Result<()> {
        [path.as_os_str().as_bytes(), &[0], &stamp.0.to_le_bytes()]
            .iter()
            .try_for_each(|part| self.new.write_all(part))
    }

    pub fn save(mut self) -> io::Result<()> {
        self.new.flush()?;
        fs::rename(unfinished(&self.path), &self.path)
    }

    fn read_entry(&mut self) -> Option<(PathBuf, Stamp)> {
        let old = self.old.as_mut()?;
        let mut path = Vec::new();
        let mut stamp = [0; 8];
        old.read_until(0, &mut path).and_then(|_| old.read_exact(&mut stamp)).ok()?;
        path.pop();
        Some((OsString::from_vec(path).into(), Stamp(u64::from_le_bytes(stamp))))
    }
}

fn unfinished(path: &Path) -> PathBuf {
    path.with_file_name(".new")
}
