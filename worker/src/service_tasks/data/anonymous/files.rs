//! Reads the files of anonymous volumes, and links them into others. All functions block.

use crate::cluster::task_board::SlotVolumeRecord;
use rustix::fs::{FileType, Statx};
use std::fs::File;
use std::io;
use std::path::Path;
use swarm_archive::{link_all, list, read_start, unlink_all};
use swarm_services::{Baseline, Claimant, FileStamp, FileTree, VolumeRole};

/// Limits the memory for one listing, which is enough for about 400,000 files.
const MAX_TREE_BYTES: usize = 64 << 20;
const BYTES_PER_ENTRY: usize = 100;
/// More added entries count as data whatever they are, so that a large volume is not listed to its end.
const MAX_EMPTY_DIRECTORIES: usize = 1024;

pub(super) struct VolumeFiles {
    pub(super) name: String,
    pub(super) role: VolumeRole,
    /// `None` if only containers see the files.
    pub(super) root: Option<File>,
}

/// The result of bringing the added files of an old volume into a new one.
pub(super) enum Carried {
    All,
    /// The new volume keeps the hook's version of some files.
    Partly,
    /// The new image has nothing that the old volume lacks.
    Needless,
    Impossible,
    /// A hook must not get a second name for this database.
    OpenDatabase(String),
}

impl VolumeFiles {
    fn root(&self) -> io::Result<&File> {
        self.root.as_ref().ok_or_else(|| io::Error::other("its directory is not accessible"))
    }

    fn tree(&self) -> io::Result<FileTree> {
        self.tree_up_to(usize::MAX)
    }

    fn tree_up_to(&self, max_entries: usize) -> io::Result<FileTree> {
        let mut listing = Listing { max_entries, ..Listing::default() };
        list(self.root()?, |path, stat| listing.add(path, stat))?;
        Ok(listing.tree)
    }

    /// False for an empty volume. Lists no more entries than the image has.
    fn has_only_image_files(&self, baseline: &Baseline) -> bool {
        self.tree_up_to(baseline.of_image.len())
            .is_ok_and(|tree| !tree.is_empty() && !baseline.has_own_files(tree))
    }

    /// Records these files as those that `volume` got from its image. If they cannot be listed, all of its files count as data.
    pub(super) fn save_as_baseline(&self, record: &SlotVolumeRecord, volume: &str) -> io::Result<()> {
        let Ok(of_image) = self.tree() else { return Ok(()) };
        record.set_baseline(volume, &Baseline { of_image, ..Baseline::default() })
    }

    /// True in case of doubt.
    pub(super) fn has_own_files(&self, record: &SlotVolumeRecord) -> bool {
        let mut baseline = record.baseline(&self.name).unwrap_or_default();
        if !self.is_prepared() {
            baseline.linked.clear();
        }
        let max_entries = baseline.of_image.len() + baseline.linked.len() + MAX_EMPTY_DIRECTORIES;
        self.tree_up_to(max_entries).ok().is_none_or(|tree| baseline.has_own_files(tree))
    }

    /// With two names, an SQLite database in WAL mode would get two logs, which corrupts it.
    fn find_logging_database<'t>(&self, files: &'t FileTree) -> Option<&'t String> {
        let root = self.root.as_ref()?;
        let has_pages =
            |stamp: &FileStamp| matches!(stamp, FileStamp::File { size: size @ 1.., .. } if size % 512 == 0);
        let mut candidates = files.iter().filter(|(_, stamp)| has_pages(stamp)).map(|(path, _)| path);
        candidates.find(|path| read_start(root, path).is_ok_and(is_sqlite_with_log))
    }

    /// Leaves what containers have added. Changes nothing if they have changed a file of the image, which may need the others.
    pub(super) fn remove_image_files(&self, baseline: &Baseline) -> io::Result<()> {
        if baseline.added(self.tree()?).is_none() {
            return Ok(());
        }
        let files = baseline.of_image.iter().filter(|(_, stamp)| **stamp != FileStamp::Directory);
        unlink_all(self.root()?, &Vec::from_iter(files.map(|(path, _)| path.clone())))
    }

    fn is_prepared(&self) -> bool {
        matches!(self.role, VolumeRole::Prepared { .. })
    }

    /// Never changes `old`.
    pub(super) fn carry_from(&self, old: &Self, record: &SlotVolumeRecord, claimant: Claimant) -> Carried {
        let carried = self.try_carry_from(old, record, claimant);
        carried
            .inspect_err(|e| {
                tracing::warn!("cannot combine volume {} with the files of a new image: {e}", old.name)
            })
            .unwrap_or(Carried::Impossible)
    }

    fn try_carry_from(
        &self,
        old: &Self,
        record: &SlotVolumeRecord,
        claimant: Claimant,
    ) -> io::Result<Carried> {
        let old_baseline = record.baseline(&old.name).unwrap_or_default();
        let baseline = record.baseline(&self.name)?;
        // The new image may have other owners or modes, which the engine applies only to an empty volume.
        if !self.is_prepared()
            && baseline.is_interchangeable_with(&old_baseline)
            && !old.has_only_image_files(&old_baseline)
        {
            return Ok(Carried::Needless);
        }
        let Some(added) = old_baseline.added(old.tree()?) else { return Ok(Carried::Impossible) };
        let carry = baseline.carry(&added, &self.tree()?);
        if carry.has_conflict && !self.is_prepared() {
            return Ok(Carried::Impossible);
        }
        if matches!(claimant, Claimant::Step { .. })
            && let Some(path) = old.find_logging_database(&added)
        {
            return Ok(Carried::OpenDatabase(path.clone()));
        }
        unlink_all(self.root()?, &carry.remove)?;
        link_all(old.root()?, self.root()?, &carry.link)?;
        if claimant != Claimant::Task {
            // The old task runs, and may have replaced files since they were listed.
            let linked = baseline.added(self.tree()?).unwrap_or_default();
            record.set_baseline(&self.name, &Baseline { linked, ..baseline })?;
        }
        Ok(if carry.has_conflict { Carried::Partly } else { Carried::All })
    }
}

/// Byte 18 of the header is the version for writing, which is 2 in WAL mode.
fn is_sqlite_with_log(header: [u8; 19]) -> bool {
    header.starts_with(b"SQLite format 3\0") && header.ends_with(&[2])
}

#[derive(Default)]
struct Listing {
    tree: FileTree,
    bytes: usize,
    max_entries: usize,
}

impl Listing {
    fn add(&mut self, path: &Path, stat: &Statx) -> io::Result<()> {
        let path = path.to_str().ok_or_else(|| io::Error::other("the name is not UTF-8"))?;
        self.bytes += path.len() + BYTES_PER_ENTRY;
        if self.bytes > MAX_TREE_BYTES || self.tree.len() == self.max_entries {
            return Err(io::Error::other("the volume has too many files"));
        }
        let modified = (stat.stx_mtime.tv_sec, stat.stx_mtime.tv_nsec);
        let stamp = match FileType::from_raw_mode(stat.stx_mode.into()) {
            FileType::Directory => FileStamp::Directory,
            _ => FileStamp::File { inode: stat.stx_ino, size: stat.stx_size, modified },
        };
        self.tree.insert(path.to_owned(), stamp);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    fn seeded(parent: &Path, name: &str, record: &SlotVolumeRecord) -> VolumeFiles {
        let path = parent.join(name);
        fs::create_dir_all(path.join("uploads")).unwrap();
        let files = VolumeFiles { name: name.into(), role: VolumeRole::Current, root: File::open(path).ok() };
        files.save_as_baseline(record, name).unwrap();
        files
    }

    #[test]
    fn volume_with_the_same_directories_is_replaced_until_it_has_data() {
        let directory = tempfile::tempdir().unwrap();
        let record = SlotVolumeRecord::load(directory.path().join("record"));
        let old = seeded(directory.path(), "old", &record);
        let new = seeded(directory.path(), "new", &record);
        assert!(matches!(new.carry_from(&old, &record, Claimant::Task), Carried::All));
        fs::write(directory.path().join("old/uploads/photo"), "saved").unwrap();
        assert!(matches!(new.carry_from(&old, &record, Claimant::Task), Carried::Needless));
    }
}

#[cfg(test)]
#[test]
fn added_database_is_recognized_and_outlives_the_files_of_the_image() {
    let directory = tempfile::tempdir().unwrap();
    let root = File::open(&directory).ok();
    let files = VolumeFiles { name: String::new(), role: VolumeRole::LeftBehind, root };
    std::fs::write(directory.path().join("module"), "code").unwrap();
    let baseline = Baseline { of_image: files.tree().unwrap(), ..Baseline::default() };
    for (name, version) in [("journal.db", 1), ("wal.db", 2)] {
        let page = [b"SQLite format 3\0".as_slice(), &[version; 496]].concat();
        std::fs::write(directory.path().join(name), page).unwrap();
    }
    assert_eq!(files.find_logging_database(&files.tree().unwrap()).unwrap(), "wal.db");
    files.remove_image_files(&baseline).unwrap();
    assert_eq!(Vec::from_iter(files.tree().unwrap().into_keys()), ["journal.db", "wal.db"]);
}
