//! The directory through which a backup of the cluster enters or leaves a repository. All functions block.
//!
//! `state` is an ordinary backup file, whose passphrase is the repository's password. `images` has hard links to the blobs, so it takes no
//! space, and the cleanup of images cannot remove a file while restic reads it.

use super::Sealer;
use rustix::fs::{FlockOperation, flock, syncfs};
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use swarm_restic::FETCHED;

const STATE: &str = "state";
const IMAGES: &str = "images";

/// Dropping a bundle removes its files. After a crash, the next bundle removes them.
pub struct Bundle {
    path: PathBuf,
    pub directory: File,
}

impl Bundle {
    pub const ENTRIES: [&str; 2] = [STATE, IMAGES];

    /// Fails while the directory is in use, also by the restic of a daemon that has crashed. It is inside the manager's `images`, which may
    /// be a file system of its own.
    pub fn empty(images: &Path) -> io::Result<Self> {
        let path = images.join("backup");
        create_private(&path)?;
        let directory = File::open(&path)?;
        flock(&directory, FlockOperation::NonBlockingLockExclusive).map_err(|_| {
            io::Error::other("an earlier backup or restore is still running; try again when it has ended")
        })?;
        let bundle = Self { path, directory };
        bundle.clear();
        Ok(bundle)
    }

    pub fn fill(&self, state: Sealer, blobs: &[PathBuf]) -> io::Result<()> {
        let mut file = File::create(self.path.join(STATE))?;
        for piece in state {
            file.write_all(&piece.map_err(io::Error::other)?)?;
        }
        create_private(&self.path.join(IMAGES))?;
        blobs.iter().try_for_each(|blob| link_into(blob, &self.path.join(IMAGES)))
    }

    pub fn fetched_state(&self) -> io::Result<Vec<u8>> {
        fs::read(self.path.join(FETCHED).join(STATE))
    }

    /// Adds the fetched blobs to a manager's directory of images, durably.
    pub fn install_images(&self, images: &Path) -> io::Result<()> {
        create_private(images)?;
        for blob in fs::read_dir(self.path.join(FETCHED).join(IMAGES))? {
            link_into(&blob?.path(), images)?;
        }
        Ok(syncfs(File::open(images)?)?)
    }

    fn clear(&self) {
        let _ = fs::remove_file(self.path.join(STATE));
        for name in [IMAGES, FETCHED] {
            let _ = fs::remove_dir_all(self.path.join(name));
        }
    }
}

impl Drop for Bundle {
    fn drop(&mut self) {
        self.clear();
    }
}

fn create_private(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// A blob's name says what it contains.
fn link_into(blob: &Path, directory: &Path) -> io::Result<()> {
    match fs::hard_link(blob, directory.join(blob.file_name().unwrap_or_default())) {
        Err(e) if e.kind() == ErrorKind::AlreadyExists => Ok(()),
        linked => linked,
    }
}
