//! Tells whether directories on two hosts have the same files, however they were copied.

use crate::checksum::Checksum;
use crate::entry::Kind;
use crate::pack::{open_file, own_kind};
use crate::version::TreeVersion;
use crate::walk::{Found, Next, walk_some};
use rustix::fs::FileType;
use std::fs::File;
use std::io::{self, BufRead, BufReader, ErrorKind, Read};
use std::os::unix::ffi::OsStrExt;

const MAX_ENTRIES: usize = 100_000;
/// The names of a larger directory would take too much memory.
const MAX_DIRECTORY_BYTES: u64 = 16 << 20;
/// In a larger tree, the modification time of a file stands for its contents.
const MAX_READ_BYTES: u64 = 256 << 20;

/// Gets the name of a directory whose contents may differ between copies.
pub type IsIgnored = fn(&str) -> bool;

/// The state of a tree, found without reading a file. Two are equal if the tree has not changed in between.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Outline {
    version: u64,
    bytes: u64,
}

impl Outline {
    /// `None` if the tree is too large to compare, or contains another file system.
    pub fn of(root: &File, is_ignored: IsIgnored) -> io::Result<Option<Self>> {
        let mut version = TreeVersion::default();
        let mut bytes = 0_u64;
        let walked = visit_files(root, is_ignored, |found| {
            version.add(found);
            bytes = bytes.saturating_add(found.stat.stx_size);
            Ok(())
        });
        match walked {
            Err(e) if e.kind() == ErrorKind::FileTooLarge => Ok(None),
            walked => walked.map(|()| Some(Self { version: version.finish(), bytes })),
        }
    }

    /// Covers the paths and contents of files and links, but not their owners or modes. `None` if the tree has neither.
    ///
    /// Nodes of different releases compare these, so the calculation must not change.
    pub fn fingerprint(&self, root: &File, is_ignored: IsIgnored) -> io::Result<Option<u64>> {
        let mut sum = Checksum::default();
        visit_files(root, is_ignored, |found| add_file(&mut sum, found, self.bytes <= MAX_READ_BYTES))?;
        Ok((sum.entries > 0).then_some((sum.bytes << 32) | u64::from(sum.crc)))
    }
}

fn visit_files(
    root: &File,
    is_ignored: IsIgnored,
    mut visit: impl FnMut(&Found<'_>) -> io::Result<()>,
) -> io::Result<()> {
    let mut entries = 0;
    let mut root_device = None;
    walk_some(root, |found| {
        entries += 1;
        let device = (found.stat.stx_dev_major, found.stat.stx_dev_minor);
        let is_mount_point = *root_device.get_or_insert(device) != device;
        match found.file_type() {
            _ if entries > MAX_ENTRIES => Err(ErrorKind::FileTooLarge.into()),
            FileType::Directory if found.name.to_str().is_some_and(is_ignored) => Ok(Next::Skip),
            FileType::Directory if is_mount_point || found.stat.stx_size > MAX_DIRECTORY_BYTES => {
                Err(ErrorKind::FileTooLarge.into())
            }
            FileType::RegularFile | FileType::Symlink => visit(found).map(|()| Next::Enter),
            _ => Ok(Next::Enter),
        }
    })
}

fn add_file(sum: &mut Checksum, found: &Found<'_>, reads_contents: bool) -> io::Result<()> {
    let Some(kind) = own_kind(found)? else { return Ok(()) };
    sum.entries += 1;
    sum.add_field(found.path.as_os_str().as_bytes());
    sum.add_kind(&kind);
    let Kind::File { size } = kind else { return Ok(()) };
    if !reads_contents {
        sum.add_data(&found.stat.stx_mtime.tv_sec.to_le_bytes());
        return Ok(());
    }
    let mut file = BufReader::new(open_file(found)?.take(size));
    while let data @ [_, ..] = file.fill_buf()? {
        let length = data.len();
        sum.add_data(data);
        file.consume(length);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::path::Path;
    use std::time::{Duration, UNIX_EPOCH};

    fn fingerprint_of(directory: &Path) -> Option<u64> {
        let root = File::open(directory).unwrap();
        let is_ignored = |name: &str| name == "cache";
        Outline::of(&root, is_ignored).unwrap()?.fingerprint(&root, is_ignored).unwrap()
    }

    fn fingerprint(files: &[(&str, &str)]) -> Option<u64> {
        let directory = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = directory.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        fingerprint_of(directory.path())
    }

    #[test]
    fn copies_are_equal_unless_a_path_or_a_byte_differs() {
        let site = fingerprint(&[("www/index", "one")]);
        assert_eq!(site, Some(0x3_4c70_342f), "other releases calculate this number");
        assert_eq!(fingerprint(&[("www/index", "one"), ("www/cache/page", "1")]), site);
        assert_ne!(fingerprint(&[("www/index", "two")]), site);
        assert_ne!(fingerprint(&[("old/index", "one")]), site);
        assert_ne!(fingerprint(&[("www/index", "one"), ("www/upload", "")]), site);
        assert_eq!(fingerprint(&[("cache/page", "1")]), None);
    }

    #[test]
    fn large_tree_is_compared_by_its_times() {
        let [first, copy, changed] = [1, 1, 2].map(with_large_file);
        assert!(first.is_some() && first == copy && first != changed);
    }

    fn with_large_file(modified_s: u64) -> Option<u64> {
        let directory = tempfile::tempdir().unwrap();
        let file = File::create(directory.path().join("film")).unwrap();
        file.set_len(MAX_READ_BYTES + 1).unwrap();
        file.set_modified(UNIX_EPOCH + Duration::from_secs(modified_s)).unwrap();
        fingerprint_of(directory.path())
    }

    #[test]
    fn tree_with_another_file_system_is_not_compared() {
        // `/dev/pts` is a mount point.
        assert_eq!(Outline::of(&File::open("/dev").unwrap(), |_| false).unwrap(), None);
    }
}
