//! Reads and writes `raft.key`, which contains the keys that encrypt this host's files.
//!
//! - Without a lock, the file contains one or more keys of 32 bytes. The first is in use. The others are older keys, kept while
//!   something may still be encrypted with them.
//! - With a lock, it contains the bytes `SWMLOCK1` and then the same keys, sealed with the unlock key.
//!
//! While the lock is on, the node's own private key is sealed with the first key. So this one file decides whether a manager is
//! locked.

use parking_lot::Mutex;
use std::io;
use std::path::{Path, PathBuf};
use swarm_identity::{NodeKeySealing, UnlockKey, lock, random};
use swarm_manager::StoreKey;
use zeroize::Zeroizing;

const KEY_BYTES: usize = 32;
/// Marks a locked file. An unlocked key begins with these 8 bytes by chance once in 2^64 times.
const LOCKED: &[u8; 8] = b"SWMLOCK1";
const SEAL_CONTEXT: &[u8] = b"raft.key";

/// The keys that this process has read; `None` until then.
#[derive(Debug, Default)]
pub struct Keys(Mutex<Option<OpenKeys>>);

/// The decrypted keys, and the unlock key that seals them on disk.
#[derive(Debug, Clone)]
pub struct OpenKeys {
    pub ring: StoreKey,
    pub unlock: Option<UnlockKey>,
}

#[derive(Debug, thiserror::Error)]
pub enum UnlockError {
    #[error(
        "this is not the key that locked this manager; run `swarmctl unlock-key` on an unlocked manager to see it. A \
         manager that was down while the key was rotated or autolock was turned off needs the previous key"
    )]
    WrongKey,
    #[error("this manager is not locked")]
    NotLocked,
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl Keys {
    /// The keys that this process has read or unlocked so far.
    pub fn held(&self) -> Option<OpenKeys> {
        self.0.lock().clone()
    }

    /// True if the keys are open, and their file needs an unlock key.
    pub fn has_unlock_key(&self) -> bool {
        self.held().is_some_and(|held| held.unlock.is_some())
    }

    pub fn forget(&self) {
        *self.0.lock() = None;
    }

    /// The keys that seal the node's private key on disk while the lock is on, and whether the lock is on.
    pub fn node_key_sealing(&self) -> NodeKeySealing {
        match &*self.0.lock() {
            None => NodeKeySealing::none(),
            Some(held) => NodeKeySealing::new(held.ring.ring(), held.unlock.is_some()),
        }
    }

    /// Returns the keys already read, or else those in the file, or else new ones, which `write` stores.
    ///
    /// # Errors
    /// The file is damaged, or locked.
    pub fn load(&self, path: &Path, write: impl FnOnce(&[u8]) -> io::Result<()>) -> io::Result<StoreKey> {
        let mut held = self.0.lock();
        if let Some(open) = &*held {
            return Ok(open.ring.clone());
        }
        let ring = match read(path)? {
            File::Missing => {
                let fresh = StoreKey::new(random::bytes());
                write(&ring_bytes(&fresh))?;
                fresh
            }
            File::Plain(bytes) => parse_ring(path, &bytes)?,
            File::Locked(_) => return Err(locked_error(path)),
        };
        *held = Some(OpenKeys { ring: ring.clone(), unlock: None });
        Ok(ring)
    }

    pub fn unlock(&self, path: &Path, key: UnlockKey) -> Result<(), UnlockError> {
        let File::Locked(sealed) = read(path)? else { return Err(UnlockError::NotLocked) };
        let bytes = lock::open(key.bytes(), SEAL_CONTEXT, &sealed).ok_or(UnlockError::WrongKey)?;
        *self.0.lock() = Some(OpenKeys { ring: parse_ring(path, &bytes)?, unlock: Some(key) });
        Ok(())
    }

    /// Replaces the keys. `write` stores them.
    pub fn replace(&self, new: OpenKeys, write: impl FnOnce(&[u8]) -> io::Result<()>) -> io::Result<()> {
        let mut held = self.0.lock();
        write(&encode(&new))?;
        *held = Some(new);
        Ok(())
    }
}

/// # Errors
/// The file cannot be read.
pub fn is_locked(path: &Path) -> io::Result<bool> {
    Ok(matches!(read(path)?, File::Locked(_)))
}

enum File {
    Missing,
    Plain(Zeroizing<Vec<u8>>),
    Locked(Vec<u8>),
}

fn read(path: &Path) -> io::Result<File> {
    match std::fs::read(path) {
        Ok(bytes) => Ok(match bytes.strip_prefix(LOCKED) {
            Some(sealed) => File::Locked(sealed.to_vec()),
            None => File::Plain(Zeroizing::new(bytes)),
        }),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(File::Missing),
        Err(e) => Err(io::Error::new(e.kind(), format!("{}: {e}", path.display()))),
    }
}

fn parse_ring(path: &Path, bytes: &[u8]) -> io::Result<StoreKey> {
    let (keys, rest) = bytes.as_chunks::<KEY_BYTES>();
    if rest.is_empty()
        && let Some(ring) = StoreKey::from_ring(keys)
    {
        return Ok(ring);
    }
    let text = format!("{} is damaged: expected {KEY_BYTES} bytes, found {}", path.display(), bytes.len());
    Err(io::Error::new(io::ErrorKind::InvalidData, text))
}

fn locked_error(path: &Path) -> io::Error {
    let text = format!("{} is locked; run `swarmctl unlock`", path.display());
    io::Error::new(io::ErrorKind::PermissionDenied, text)
}

fn ring_bytes(ring: &StoreKey) -> Zeroizing<Vec<u8>> {
    Zeroizing::new(ring.ring().flatten().copied().collect())
}

fn encode(held: &OpenKeys) -> Zeroizing<Vec<u8>> {
    let bytes = ring_bytes(&held.ring);
    match &held.unlock {
        None => bytes,
        Some(key) => {
            Zeroizing::new([LOCKED, lock::seal(key.bytes(), SEAL_CONTEXT, &bytes).as_slice()].concat())
        }
    }
}

/// The path of the key file in a state directory.
pub fn file(state: &Path) -> PathBuf {
    state.join("raft.key")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write_to(path: &Path) -> impl FnOnce(&[u8]) -> io::Result<()> {
        move |bytes| std::fs::write(path, bytes)
    }

    #[test]
    fn locked_keys_open_only_with_their_unlock_key() {
        let dir = tempfile::tempdir().unwrap();
        let path = file(dir.path());
        let keys = Keys::default();
        let ring = keys.load(&path, write_to(&path)).unwrap();
        assert!(Keys::default().load(&path, |_| panic!("raft.key was overwritten")).unwrap() == ring);
        let key = UnlockKey::generate();
        let both = ring.succeeded_by([7; 32]);
        keys.replace(OpenKeys { ring: both.clone(), unlock: Some(key.clone()) }, write_to(&path)).unwrap();
        assert!(is_locked(&path).unwrap());
        let bytes = std::fs::read(&path).unwrap();
        assert!(!both.ring().any(|key| bytes.windows(KEY_BYTES).any(|found| found == key)));

        let restarted = Keys::default();
        let refused = restarted.load(&path, |_| panic!("raft.key was overwritten")).unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::PermissionDenied);
        assert!(matches!(restarted.unlock(&path, UnlockKey::generate()), Err(UnlockError::WrongKey)));
        restarted.unlock(&path, key).unwrap();
        assert!(restarted.load(&path, |_| panic!("raft.key was overwritten")).unwrap() == both);
        restarted
            .replace(OpenKeys { ring: both.without_earlier_keys(), unlock: None }, write_to(&path))
            .unwrap();
        assert!(
            Keys::default().load(&path, |_| panic!("raft.key was overwritten")).unwrap()
                == both.without_earlier_keys()
        );
        assert!(matches!(restarted.unlock(&path, UnlockKey::generate()), Err(UnlockError::NotLocked)));
    }

    #[test]
    fn damaged_key_file_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let path = file(dir.path());
        for bytes in [[1u8; 31].as_slice(), &[1; 33], &[]] {
            std::fs::write(&path, bytes).unwrap();
            let error = Keys::default().load(&path, |_| panic!("raft.key was overwritten")).unwrap_err();
            assert!(error.to_string().contains("is damaged"), "{error}");
        }
    }
}
