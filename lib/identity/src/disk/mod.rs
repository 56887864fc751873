//! Stores a node's identity in the directory `certificates`: `swarm-root-ca.crt` and `swarm-node.crt` (mode
//! 0644), and `swarm-node.key` (0600).
//!
//! The directory is replaced as a whole. A crash leaves the three old files or the three new ones, never a key
//! next to the certificate of another key.

mod sealing;
mod swap;

pub use sealing::NodeKeySealing;

use crate::key::NodeKey;
use crate::node::{IdentityError, NodeIdentity};
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use swarm_model::pem::has_private_key;
use zeroize::Zeroizing;

const ROOT: &str = "swarm-root-ca.crt";
const CHAIN: &str = "swarm-node.crt";
const KEY: &str = "swarm-node.key";
/// Our own files are below 4 KiB. A bundle of roots may be longer.
const MAX_BYTES: u64 = 256 * 1_024;
/// The permission bits that the key file must not have.
const GROUP_AND_OTHERS: u32 = 0o077;

#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error("could not {doing} {}: {source}", path.display())]
    Io { doing: &'static str, path: PathBuf, source: io::Error },
    #[error(
        "{} is missing, but its directory exists; restore it from a backup, or remove the directory and join again",
        path.display()
    )]
    Missing { path: PathBuf },
    #[error(
        "{} can be read by other users (mode {mode:04o}), so the key may be compromised; set mode 0600 if you are sure \
         that nobody has read it, otherwise remove the directory and join again",
        path.display()
    )]
    Exposed { path: PathBuf, mode: u32 },
    #[error("{} is too large: identity files are limited to {MAX_BYTES} bytes", path.display())]
    TooLarge { path: PathBuf },
    #[error("{} is locked; run `swarmctl unlock`", path.display())]
    Locked { path: PathBuf },
    #[error("the identity in {} cannot be used: {source}", dir.display())]
    Invalid { dir: PathBuf, source: IdentityError },
}

impl NodeIdentity {
    /// Reads the identity from `dir` (`<state-dir>/certificates`). `None` if `dir` does not exist. Blocks on
    /// the disk.
    pub fn load(dir: &Path) -> Result<Option<Self>, StoreError> {
        Self::load_with_sealing(dir, &NodeKeySealing::none())
    }

    /// Like [`NodeIdentity::load`], for a key that may be sealed.
    pub fn load_with_sealing(dir: &Path, sealing: &NodeKeySealing) -> Result<Option<Self>, StoreError> {
        swap::remove_leftovers(dir)?;
        if !dir.try_exists().map_err(io_error("check for", dir))? {
            return Ok(None);
        }
        let path = dir.join(KEY);
        let key_pem = sealing.unseal_file(read_key(&path)?).ok_or(StoreError::Locked { path })?;
        let chain = read_text(&dir.join(CHAIN))?;
        let root = read_text(&dir.join(ROOT))?;
        let invalid = |source| StoreError::Invalid { dir: dir.to_owned(), source };
        let key = NodeKey::from_pem(&key_pem).map_err(|e| invalid(e.into()))?;
        let identity = Self::new(key, &chain, &root).map_err(invalid)?;
        if has_private_key(&chain) || has_private_key(&root) {
            identity.remove_ca_key_from_files(dir);
        }
        Ok(Some(identity))
    }

    /// Writes the files again, without the root CA's private key. Earlier releases stored the file with an
    /// operator's root certificate unchanged, and that file could contain the key too.
    fn remove_ca_key_from_files(&self, dir: &Path) {
        tracing::warn!(
            "removed the root CA's private key from this node's certificate files; anyone who has read it can issue \
             certificates for the cluster, so replace the root CA with `swarmctl ca --rotate`"
        );
        let written = read_key(&dir.join(KEY)).and_then(|key| self.write(dir, &key));
        if let Err(reason) = written {
            tracing::warn!(%reason, "the root CA's private key is still in this node's certificate files");
        }
    }

    /// Replaces the contents of `dir` atomically and durably. The parent directory must exist. Blocks on the
    /// disk.
    pub fn store(&self, dir: &Path) -> Result<(), StoreError> {
        self.store_with_sealing(dir, &NodeKeySealing::none())
    }

    /// Like [`NodeIdentity::store`]. The key is sealed if `sealing` says so.
    pub fn store_with_sealing(&self, dir: &Path, sealing: &NodeKeySealing) -> Result<(), StoreError> {
        let invalid = |source: IdentityError| StoreError::Invalid { dir: dir.to_owned(), source };
        let key = sealing.seal_pem(&self.key.to_pem().map_err(|e| invalid(e.into()))?);
        self.write(dir, &key)
    }

    /// `key` is the content of the key file.
    fn write(&self, dir: &Path, key: &[u8]) -> Result<(), StoreError> {
        let files = [
            swap::NewFile { name: ROOT, mode: 0o644, bytes: self.root_pem().as_bytes() },
            swap::NewFile { name: CHAIN, mode: 0o644, bytes: self.chain_pem().as_bytes() },
            swap::NewFile { name: KEY, mode: 0o600, bytes: key },
        ];
        swap::replace(dir, &files)
    }

    /// Removes `dir`. After a crash either all of it is there or nothing. Blocks on the disk.
    pub fn erase(dir: &Path) -> Result<(), StoreError> {
        swap::remove(dir)
    }
}

fn read_key(path: &Path) -> Result<Zeroizing<Vec<u8>>, StoreError> {
    let file = open(path)?;
    let mode = file.metadata().map_err(io_error("stat", path))?.mode() & 0o7777;
    if mode & GROUP_AND_OTHERS != 0 {
        return Err(StoreError::Exposed { path: path.to_owned(), mode });
    }
    read(file, path)
}

fn read_text(path: &Path) -> Result<String, StoreError> {
    let bytes = read(open(path)?, path)?;
    // Text that is not UTF-8 is not PEM either. `NodeIdentity::new` rejects it.
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn open(path: &Path) -> Result<File, StoreError> {
    File::open(path).map_err(|source| match source.kind() {
        io::ErrorKind::NotFound => StoreError::Missing { path: path.to_owned() },
        _ => StoreError::Io { doing: "open", path: path.to_owned(), source },
    })
}

fn read(file: File, path: &Path) -> Result<Zeroizing<Vec<u8>>, StoreError> {
    // All memory is reserved at once, because a growing vector leaves parts of the key in freed memory.
    let size = file.metadata().map_err(io_error("stat", path))?.len().min(MAX_BYTES) as usize;
    let mut bytes = Zeroizing::new(Vec::with_capacity(size + 1));
    file.take(MAX_BYTES + 1).read_to_end(&mut bytes).map_err(io_error("read", path))?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(StoreError::TooLarge { path: path.to_owned() });
    }
    Ok(bytes)
}

fn io_error(doing: &'static str, path: &Path) -> impl FnOnce(io::Error) -> StoreError {
    let path = path.to_owned();
    move |source| StoreError::Io { doing, path, source }
}
