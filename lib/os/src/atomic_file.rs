//! Replaces a file so that readers and crashes see either the old or the new contents.

use rustix::fs::{FlockOperation, OFlags, flock};
use rustix::io::retry_on_intr;
use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

/// Replaces or creates the file, and blocks until it is on disk. The directory must exist, and `mode` must let the owner write.
///
/// The temporary file is always `path` with `.new` appended, so the next write reuses what a crash has left. Concurrent writers
/// take turns.
pub fn write_atomically(path: &Path, contents: &[u8], mode: u32) -> io::Result<()> {
    let mut name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?.to_owned();
    name.push(".new");
    let temporary = path.with_file_name(name);
    let mut file = open_locked(&temporary, mode)?;
    file.set_permissions(Permissions::from_mode(mode))?;
    if file.metadata()?.len() > 0 {
        file.set_len(0)?;
    }
    file.write_all(contents)?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
}

fn open_locked(path: &Path, mode: u32) -> io::Result<File> {
    let mut options = File::options();
    options.write(true).create(true).truncate(false).mode(mode);
    options.custom_flags(OFlags::NOFOLLOW.bits().cast_signed());
    loop {
        let file = options.open(path)?;
        retry_on_intr(|| flock(&file, FlockOperation::LockExclusive))?;
        // The writer that held the lock may have renamed this file.
        match fs::symlink_metadata(path) {
            Ok(current) if current.ino() == file.metadata()?.ino() => return Ok(file),
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(_) | Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leftover_of_a_crash_passes_on_neither_contents_nor_mode() {
        let dir = tempfile::tempdir().unwrap();
        let (path, leftover) = (dir.path().join("a.json"), dir.path().join("a.json.new"));
        fs::write(&leftover, "a longer text").unwrap();
        fs::set_permissions(&leftover, Permissions::from_mode(0o666)).unwrap();
        write_atomically(&path, b"new", 0o600).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
        assert!(!leftover.exists());
    }

    #[test]
    fn concurrent_writers_never_mix_their_contents() {
        let dir = tempfile::tempdir().unwrap();
        let path = &dir.path().join("file");
        std::thread::scope(|scope| {
            for writer in 1..=4 {
                scope.spawn(move || write_and_check(path, writer));
            }
        });
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    fn write_and_check(path: &Path, writer: u8) {
        let contents = |writer: u8| vec![writer; usize::from(writer) * 1_000];
        for _ in 0..5 {
            write_atomically(path, &contents(writer), 0o600).unwrap();
            let found = fs::read(path).unwrap();
            assert_eq!(found, contents(found[0]));
        }
    }
}
