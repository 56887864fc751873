//! Tells the files that containers wrote to a volume from those that came with the image.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// By the path below the volume's root.
pub type FileTree = BTreeMap<String, FileStamp>;

/// Has no owner or mode, because many entrypoints set those at every start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileStamp {
    Directory,
    /// `modified`: seconds and nanoseconds.
    File {
        inode: u64,
        size: u64,
        modified: (i64, u32),
    },
}

impl FileStamp {
    /// Equal for two copies of an image's file.
    fn version(&self) -> Option<(u64, (i64, u32))> {
        match *self {
            Self::Directory => None,
            Self::File { size, modified, .. } => Some((size, modified)),
        }
    }

    /// Equal for two hard links.
    fn inode(&self) -> Option<u64> {
        match *self {
            Self::Directory => None,
            Self::File { inode, .. } => Some(inode),
        }
    }
}

/// The files that a volume held before its first container started.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Baseline {
    pub of_image: FileTree,
    /// Linked from the slot's volume for a hook. Meaningless once a task has this volume.
    pub linked: FileTree,
}

/// The changes that bring the added files of one volume into another. Parents come before their contents.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Carry {
    pub remove: Vec<String>,
    pub link: Vec<String>,
    /// True if a file is left out, because the other volume has its own at that path.
    pub has_conflict: bool,
}

impl Baseline {
    /// True if the images have only the same directories and empty files here, such as `.keep`. Equal stamps would not prove that
    /// other files are equal, because reproducible builds give all of them one time.
    pub fn is_interchangeable_with(&self, other: &Self) -> bool {
        let mut pairs = self.of_image.values().zip(other.of_image.values());
        self.of_image.keys().eq(other.of_image.keys())
            && pairs.all(|pair| {
                matches!(
                    pair,
                    (FileStamp::Directory, FileStamp::Directory)
                        | (FileStamp::File { size: 0, .. }, FileStamp::File { size: 0, .. })
                )
            })
    }

    /// Returns the files that containers have added, or `None` if they have changed or removed a file of the image.
    pub fn added(&self, mut now: FileTree) -> Option<FileTree> {
        let is_intact = |(path, stamp): (&String, &FileStamp)| {
            now.remove(path).is_some_and(|found| found.version() == stamp.version())
        };
        self.of_image.iter().all(is_intact).then_some(now)
    }

    /// True if deleting the volume would lose something.
    pub fn has_own_files(&self, now: FileTree) -> bool {
        let is_own = |(path, stamp): (&String, &FileStamp)| {
            stamp.inode().is_some() && stamp.inode() != self.linked.get(path).and_then(FileStamp::inode)
        };
        self.added(now).is_none_or(|added| added.iter().any(is_own))
    }

    /// A three-way merge of `added` into this volume, which holds `now`. Planning again after an interruption completes it.
    pub fn carry(&self, added: &FileTree, now: &FileTree) -> Carry {
        let identity = |tree: &FileTree, path: &str| tree.get(path).map(FileStamp::inode);
        let is_as_linked = |tree: &FileTree, path: &str| identity(tree, path) == identity(&self.linked, path);
        let mut carry = Carry::default();
        for path in self.linked.keys().filter(|path| !self.of_image.contains_key(*path)) {
            if is_as_linked(now, path) && !is_as_linked(added, path) {
                carry.remove.push(path.clone());
            }
        }
        for path in added.keys() {
            if is_as_linked(added, path) || identity(added, path) == identity(now, path) {
                continue;
            }
            if is_as_linked(now, path) || !now.contains_key(path) {
                carry.link.push(path.clone());
            } else {
                carry.has_conflict = true;
            }
        }
        carry
    }
}
