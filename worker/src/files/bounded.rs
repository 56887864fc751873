//! Reads small files whose contents this host does not control. A program in a sandbox can replace its `resolv.conf` by an endless file, or by
//! a pipe that nobody writes to.

use nix::fcntl::OFlag;
use std::fs::OpenOptions;
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

const MAX_BYTES: u64 = 64 << 10;

/// Reads at most 64 KB from the beginning of the file, and never waits for a pipe.
pub(crate) fn read_beginning(path: &Path) -> io::Result<Vec<u8>> {
    read_at_most(path, MAX_BYTES)
}

/// Like [`read_beginning`], with another limit.
pub(crate) fn read_at_most(path: &Path, bytes_at_most: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let file = OpenOptions::new().read(true).custom_flags(OFlag::O_NONBLOCK.bits()).open(path)?;
    file.take(bytes_at_most).read_to_end(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
#[test]
fn endless_files_and_silent_pipes_are_not_waited_for() {
    let dir = tempfile::tempdir().unwrap();
    let (endless, pipe) = (dir.path().join("endless"), dir.path().join("pipe"));
    std::os::unix::fs::symlink("/dev/zero", &endless).unwrap();
    assert_eq!(read_beginning(&endless).unwrap().len() as u64, MAX_BYTES);
    nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
    assert_eq!(read_beginning(&pipe).unwrap(), b"");
    let writer = OpenOptions::new().read(true).write(true).open(&pipe).unwrap();
    assert_eq!(read_beginning(&pipe).unwrap_err().kind(), io::ErrorKind::WouldBlock);
    drop(writer);
}
