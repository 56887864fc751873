//! Stores this manager's Raft ID beside Raft's log.
//!
//! A manager whose log was erased must not come back under its old ID, because Raft relies on a voter to remember its
//! votes and its log. So the ID is lost together with the log.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use swarm_identity::random;

const NAME: &str = "member";

#[derive(Debug, thiserror::Error)]
pub enum MemberFileError {
    #[error("cannot use {}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("{} is damaged: expected a Raft ID, a number above 0; run `swarmctl leave --force` and join again", path.display())]
    Damaged { path: PathBuf },
}

/// Reads the ID. If there is none, creates one and stores it. Creates the directory if it is missing (0700).
pub fn load_or_make(dir: &Path) -> Result<u64, MemberFileError> {
    let path = dir.join(NAME);
    let failed = |source| MemberFileError::Io { path: path.clone(), source };
    match fs::read_to_string(&path) {
        Ok(text) => match text.trim().parse() {
            Ok(id) if id > 0 => Ok(id),
            _ => Err(MemberFileError::Damaged { path }),
        },
        Err(e) if e.kind() == io::ErrorKind::NotFound => {
            let id = fresh_id();
            write(dir, id).map_err(failed)?;
            Ok(id)
        }
        Err(e) => Err(failed(e)),
    }
}

/// Writes the ID into a directory that is being built.
pub fn write_id(dir: &Path, id: u64) -> Result<(), MemberFileError> {
    write(dir, id).map_err(|source| MemberFileError::Io { path: dir.join(NAME), source })
}

/// A new random ID. It has 63 bits, so it stays positive wherever it is printed or stored.
pub fn fresh_id() -> u64 {
    (u64::from_be_bytes(random::bytes()) >> 1).max(1)
}

fn write(dir: &Path, id: u64) -> io::Result<()> {
    write_beside_log(dir, NAME, format!("{id}\n").as_bytes())
}

/// Replaces a file in Raft's directory, and creates the directory if it is missing.
pub fn write_beside_log(dir: &Path, name: &str, content: &[u8]) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    swarm_os::write_atomically(&dir.join(name), content, 0o600)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn raft_id_is_lost_together_with_the_directory() {
        let dir = tempfile::tempdir().unwrap();
        let raft = dir.path().join("raft");
        let first = load_or_make(&raft).unwrap();
        assert_eq!(load_or_make(&raft).unwrap(), first);
        fs::remove_dir_all(&raft).unwrap();
        assert_ne!(load_or_make(&raft).unwrap(), first);
    }

    #[test]
    fn damaged_id_file_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(NAME), "0\n").unwrap();
        assert!(matches!(load_or_make(dir.path()), Err(MemberFileError::Damaged { .. })));
    }
}
