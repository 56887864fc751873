//! Limits restic's cache, which shares a disk with Raft, and provides temporary directories inside it.
//!
//! restic names each cached file after its SHA-256 hash, and downloads it again if it vanishes. So files are deleted even while it runs.

use crate::error::ResticError;
use crate::messages::{ID_CHARS, is_id};
use ring::digest::{Context, SHA256};
use std::convert::Infallible;
use std::fs::{self, DirEntry, File, Metadata};
use std::io::{self, BufRead, BufReader};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

const MAX_BYTES: u64 = 1 << 30;
/// The cache takes at most one part in this many of the space that would be free without it.
const PARTS_OF_FREE_SPACE: u64 = 4;
const TRIM_PERIOD: Duration = Duration::from_secs(5);
/// restic touches a repository's directory at each run.
const FORMER_REPOSITORY_AGE: Duration = Duration::from_hours(7 * 24);
/// A partial download that has not grown for this long has lost its restic.
const PARTIAL_FILE_AGE: Duration = Duration::from_hours(1);
/// A new temporary directory is not locked yet.
const UNLOCKED_AGE: Duration = Duration::from_secs(60);
const SCRATCH_PREFIX: &str = "scratch-";

/// The directories in the cache of one repository.
pub const SNAPSHOTS: &str = "snapshots";
pub const PACKS: &str = "data";
pub const EVERYTHING: &[&str] = &[SNAPSHOTS, PACKS, "index"];

#[derive(Clone)]
pub struct Cache(pub PathBuf);

/// A directory that is deleted when this is dropped. Its lock tells it from one that a crash has left.
pub struct Scratch {
    pub path: PathBuf,
    pub directory: File,
}

struct CachedFile {
    path: PathBuf,
    name: String,
    metadata: Metadata,
}

impl Cache {
    pub async fn scratch(&self) -> Result<Scratch, ResticError> {
        let root = self.0.clone();
        blocking("create a directory in its cache", move || Scratch::create(&root)).await
    }

    pub async fn trim(&self) {
        let root = self.0.clone();
        let _ = spawn_blocking(move || trim(&root, MAX_BYTES)).await;
    }

    pub async fn keep_trimming(&self) -> Infallible {
        loop {
            tokio::time::sleep(TRIM_PERIOD).await;
            self.trim().await;
        }
    }

    /// Deletes the files of these kinds that do not match their names, and returns the names. restic 0.14 would use them forever.
    pub async fn remove_corrupt(&self, kinds: &'static [&'static str]) -> Vec<String> {
        let root = self.0.clone();
        spawn_blocking(move || remove_corrupt(&root, kinds)).await.unwrap_or_default()
    }
}

impl Scratch {
    fn create(root: &Path) -> io::Result<Self> {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let path = root.join(format!("{SCRATCH_PREFIX}{}-{number}", swarm_os::now_ns()));
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&path)?;
        let directory = File::open(&path)?;
        directory.lock_shared()?;
        Ok(Self { path, directory })
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let path = std::mem::take(&mut self.path);
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn_blocking(move || fs::remove_dir_all(path));
        }
    }
}

/// `action`: what the error says cannot be done.
pub async fn blocking<T: Send + 'static>(
    action: &str,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, ResticError> {
    let result = spawn_blocking(work).await.map_err(io::Error::other).flatten();
    result.map_err(|e| ResticError::Failed(format!("cannot {action}: {e}")))
}

/// Errors are ignored, because restic and other calls change the cache meanwhile.
fn trim(root: &Path, max_bytes: u64) {
    for entry in entries(root).filter(is_abandoned) {
        let _ = fs::remove_dir_all(entry.path());
    }
    let mut files = files_below(root);
    for file in files.extract_if(.., |file| file.is_abandoned()) {
        let _ = fs::remove_file(file.path);
    }
    let mut used_bytes: u64 = files.iter().map(CachedFile::bytes).sum();
    let limit = max_bytes.min(free_bytes(root).saturating_add(used_bytes) / PARTS_OF_FREE_SPACE);
    files.sort_by_key(|file| file.metadata.atime().max(file.metadata.mtime()));
    for file in files.iter().filter(|file| file.is_complete()) {
        if used_bytes <= limit {
            return;
        }
        let _ = fs::remove_file(&file.path);
        used_bytes -= file.bytes();
    }
}

fn free_bytes(root: &Path) -> u64 {
    let system = rustix::fs::statvfs(root).ok().filter(|system| system.f_blocks > 0);
    system.map_or(u64::MAX, |system| system.f_bavail.saturating_mul(system.f_frsize))
}

fn is_abandoned(entry: &DirEntry) -> bool {
    let Some(metadata) = entry.metadata().ok().filter(Metadata::is_dir) else { return false };
    if !is_scratch(entry) {
        return age(&metadata) > FORMER_REPOSITORY_AGE;
    }
    age(&metadata) > UNLOCKED_AGE && File::open(entry.path()).is_ok_and(|opened| opened.try_lock().is_ok())
}

fn is_scratch(entry: &DirEntry) -> bool {
    entry.file_name().to_string_lossy().starts_with(SCRATCH_PREFIX)
}

fn age(metadata: &Metadata) -> Duration {
    metadata.modified().ok().and_then(|time| time.elapsed().ok()).unwrap_or_default()
}

fn remove_corrupt(root: &Path, kinds: &[&str]) -> Vec<String> {
    let mut removed = Vec::new();
    for repository in entries(root).filter(|entry| !is_scratch(entry)) {
        let files = kinds.iter().flat_map(|kind| files_below(&repository.path().join(kind)));
        for file in files.filter(CachedFile::is_corrupt) {
            let _ = fs::remove_file(file.path);
            removed.push(file.name);
        }
    }
    removed
}

fn entries(directory: &Path) -> impl Iterator<Item = DirEntry> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten()
}

fn files_below(directory: &Path) -> Vec<CachedFile> {
    let mut files = Vec::new();
    for entry in entries(directory) {
        let name = entry.file_name().to_string_lossy().into_owned();
        match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => files.extend(files_below(&entry.path())),
            Ok(metadata) => files.push(CachedFile { path: entry.path(), name, metadata }),
            Err(_) => {}
        }
    }
    files
}

impl CachedFile {
    fn bytes(&self) -> u64 {
        self.metadata.len().max(self.metadata.blocks().saturating_mul(512))
    }

    fn is_complete(&self) -> bool {
        self.name.len() == ID_CHARS && is_id(&self.name)
    }

    fn is_abandoned(&self) -> bool {
        self.name.starts_with("tmp-") && age(&self.metadata) > PARTIAL_FILE_AGE
    }

    fn is_corrupt(&self) -> bool {
        self.is_complete() && hash(&self.path).is_ok_and(|hash| hash != self.name)
    }
}

fn hash(path: &Path) -> io::Result<String> {
    let mut file = BufReader::new(File::open(path)?);
    let mut context = Context::new(&SHA256);
    while let bytes @ [_, ..] = file.fill_buf()? {
        let length = bytes.len();
        context.update(bytes);
        file.consume(length);
    }
    Ok(context.finish().as_ref().iter().map(|byte| format!("{byte:02x}")).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::FileTimes;

    const FILE_BYTES: u64 = 64 << 10;

    fn write(path: PathBuf) -> PathBuf {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, vec![1; FILE_BYTES as usize]).unwrap();
        path
    }

    fn make_older(path: &Path, by: Duration) {
        let time = path.metadata().unwrap().modified().unwrap() - by;
        File::open(path).unwrap().set_times(FileTimes::new().set_accessed(time).set_modified(time)).unwrap();
    }

    #[test]
    fn oldest_files_make_room_also_for_a_temporary_cache() {
        let root = tempfile::tempdir().unwrap();
        let scratch = Scratch::create(root.path()).unwrap();
        let old = write(root.path().join("r/data/aa").join("a".repeat(ID_CHARS)));
        let new = write(scratch.path.join("r/data/bb").join("b".repeat(ID_CHARS)));
        let partial = write(root.path().join("r/data/cc/tmp-1"));
        make_older(&old, UNLOCKED_AGE);
        trim(root.path(), 2 * FILE_BYTES);
        assert_eq!([&old, &new, &partial].map(|path| path.exists()), [false, true, true]);
        trim(root.path(), 0);
        assert_eq!([&new, &partial].map(|path| path.exists()), [false, true]);
    }

    #[test]
    fn leftovers_and_former_repositories_are_removed_but_nothing_in_use() {
        let root = tempfile::tempdir().unwrap();
        let used = Scratch::create(root.path()).unwrap();
        let current = write(root.path().join("current/version"));
        let partial = write(root.path().join("current/data/cc/tmp-1"));
        write(root.path().join("scratch-crashed/version"));
        write(root.path().join("former/version"));
        let crashed = root.path().join("scratch-crashed");
        let former = root.path().join("former");
        for path in [&used.path, &partial, &crashed, &former] {
            make_older(path, 2 * FORMER_REPOSITORY_AGE);
        }
        trim(root.path(), MAX_BYTES);
        assert!(used.path.exists() && current.exists());
        assert_eq!([partial, crashed, former].map(|path| path.exists()), [false; 3]);
    }
}
