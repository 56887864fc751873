//! Writes a file or directory as a tar archive. Two checkouts of a project give the same bytes, so that a deploy from CI restarts nothing.

use super::{MAX_ARCHIVE_BYTES, MAX_ENTRIES, ROOT};
use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use tar::{Builder, EntryType, Header};

/// The target of another mount. The engine cannot create it in a read-only directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MountPoint {
    File,
    Directory,
}

#[derive(Debug)]
pub struct Packed {
    pub archive: Vec<u8>,
    /// The regular files that it contains.
    pub files: Vec<PathBuf>,
    /// The size of their contents.
    pub bytes: u64,
}

#[derive(Debug, thiserror::Error)]
pub enum PackError {
    #[error("it exceeds the limit of {} MiB; copy it into the image, or import it into a volume", MAX_ARCHIVE_BYTES >> 20)]
    TooLarge,
    #[error("it has more than {MAX_ENTRIES} files; copy it into the image, or import it into a volume")]
    TooMany,
    #[error("{} is a socket, pipe or device; remove it, or mount a directory without it", .0.display())]
    Special(PathBuf),
    #[error("cannot read {}: {}", .0.display(), .1)]
    Unreadable(PathBuf, io::Error),
}

enum Item {
    OnDisk(PathBuf, Box<Metadata>),
    Empty(MountPoint),
}

/// Symbolic links stay links. `mount_points` are relative to `source`, and replace whatever their mounts would hide.
pub fn pack(source: &Path, mount_points: &BTreeMap<PathBuf, MountPoint>) -> Result<Packed, PackError> {
    let mut items = list(source, mount_points)?;
    for (path, kind) in mount_points {
        add_mount_point(&mut items, path, *kind);
    }
    let mut builder = Builder::new(Vec::new());
    let mut files = Vec::new();
    let mut bytes = 0;
    for (relative, item) in items {
        let name: PathBuf = Path::new(ROOT).iter().chain(&relative).collect();
        append(&mut builder, &name, &item).map_err(|e| PackError::Unreadable(below(source, &relative), e))?;
        if let Item::OnDisk(path, found) = item
            && found.is_file()
        {
            files.push(path);
            bytes += found.len();
        }
    }
    let archive = builder.into_inner().map_err(|e| PackError::Unreadable(source.to_owned(), e))?;
    if archive.len() as u64 > MAX_ARCHIVE_BYTES {
        return Err(PackError::TooLarge);
    }
    Ok(Packed { archive, files, bytes })
}

/// Unlike `join`, this appends no slash for an empty path.
fn below(source: &Path, relative: &Path) -> PathBuf {
    source.iter().chain(relative).collect()
}

/// Checks the limits before any file is read.
fn list(source: &Path, hidden: &BTreeMap<PathBuf, MountPoint>) -> Result<BTreeMap<PathBuf, Item>, PackError> {
    let mut items = BTreeMap::new();
    let mut pending = vec![PathBuf::new()];
    let mut bytes = 0;
    while let Some(relative) = pending.pop() {
        // It differs between checkouts, and often holds a token of the CI system.
        if relative.ends_with(".git") {
            continue;
        }
        let path = below(source, &relative);
        let unreadable = |e| PackError::Unreadable(path.clone(), e);
        let found = path.symlink_metadata().map_err(unreadable)?;
        if hidden.contains_key(&relative) && !found.is_symlink() {
            let kind = if found.is_dir() { MountPoint::Directory } else { MountPoint::File };
            items.insert(relative, Item::Empty(kind));
            continue;
        }
        if found.is_dir() {
            for entry in fs::read_dir(&path).map_err(unreadable)?.take(MAX_ENTRIES) {
                pending.push(relative.join(entry.map_err(unreadable)?.file_name()));
            }
        } else if found.is_file() {
            bytes += found.len();
        } else if !found.is_symlink() {
            return Err(PackError::Special(path));
        }
        items.insert(relative, Item::OnDisk(path, Box::new(found)));
        if items.len() + pending.len() > MAX_ENTRIES {
            return Err(PackError::TooMany);
        }
        if bytes > MAX_ARCHIVE_BYTES {
            return Err(PackError::TooLarge);
        }
    }
    Ok(items)
}

fn add_mount_point(items: &mut BTreeMap<PathBuf, Item>, path: &Path, kind: MountPoint) {
    let is_dead_end = |parent| matches!(items.get(parent), Some(Item::OnDisk(_, found)) if !found.is_dir());
    if path.ancestors().any(is_dead_end) {
        return;
    }
    items.entry(path.to_owned()).or_insert(Item::Empty(kind));
    for parent in path.ancestors().skip(1) {
        items.entry(parent.to_owned()).or_insert(Item::Empty(MountPoint::Directory));
    }
}

fn append(builder: &mut Builder<Vec<u8>>, name: &Path, item: &Item) -> io::Result<()> {
    let mut data = Vec::new();
    let mut header = match item {
        Item::Empty(MountPoint::File) => new_header(EntryType::Regular, 0o644),
        Item::Empty(MountPoint::Directory) => new_header(EntryType::Directory, 0o755),
        Item::OnDisk(path, found) if found.is_symlink() => {
            return builder.append_link(
                &mut new_header(EntryType::Symlink, 0o777),
                name,
                fs::read_link(path)?,
            );
        }
        Item::OnDisk(_, found) if found.is_dir() => header_of(EntryType::Directory, found),
        Item::OnDisk(path, found) => {
            if File::open(path)?.take(found.len() + 1).read_to_end(&mut data)? as u64 != found.len() {
                return Err(io::Error::other("it changed while it was read"));
            }
            header_of(EntryType::Regular, found)
        }
    };
    header.set_size(data.len() as u64);
    builder.append_data(&mut header, name, data.as_slice())
}

/// The owner differs between checkouts, so it is kept only where it decides who may read or execute the file.
fn header_of(kind: EntryType, found: &Metadata) -> Header {
    const READ_AND_EXECUTE: u32 = 0o5;
    let mode = found.mode() & 0o777;
    let mut header = new_header(kind, mode);
    if (mode >> 6) & !mode & READ_AND_EXECUTE != 0 {
        header.set_uid(found.uid().into());
        header.set_gid(found.gid().into());
    }
    header
}

fn new_header(kind: EntryType, mode: u32) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_uid(0);
    header.set_gid(0);
    header.set_size(0);
    header
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::{PermissionsExt, symlink};
    use std::time::UNIX_EPOCH;

    fn project(files: &[(&str, u32)]) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        for (name, mode) in files {
            let path = dir.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, name).unwrap();
            fs::set_permissions(path, fs::Permissions::from_mode(*mode)).unwrap();
        }
        dir
    }

    fn describe(entry: &tar::Entry<'_, &[u8]>) -> String {
        let header = entry.header();
        let path = entry.path().unwrap();
        format!("{} {:?} {:o} {}", path.display(), header.entry_type(), header.mode().unwrap(), entry.size())
    }

    fn listing(source: &Path, mount_points: &[(&str, MountPoint)]) -> Vec<String> {
        let mount_points = mount_points.iter().map(|(path, kind)| (path.into(), *kind)).collect();
        let archive = pack(source, &mount_points).unwrap().archive;
        tar::Archive::new(archive.as_slice())
            .entries()
            .unwrap()
            .map(|entry| describe(&entry.unwrap()))
            .collect()
    }

    #[test]
    fn modes_are_kept_and_links_are_not_followed() {
        let dir = project(&[("run", 0o4755), ("key", 0o600)]);
        symlink("/etc", dir.path().join("out")).unwrap();
        assert_eq!(
            listing(dir.path(), &[("out/below", MountPoint::File)])[1..],
            ["files/key Regular 600 3", "files/out Symlink 777 0", "files/run Regular 755 3"]
        );
        assert_eq!(listing(&dir.path().join("key"), &[]), ["files Regular 600 3"]);
    }

    #[test]
    fn mount_points_exist_and_are_empty() {
        let dir = project(&[("node_modules/large", 0o644)]);
        assert_eq!(
            listing(dir.path(), &[("node_modules", MountPoint::Directory), ("etc/key", MountPoint::File)])
                [1..],
            [
                "files/etc Directory 755 0",
                "files/etc/key Regular 644 0",
                "files/node_modules Directory 755 0"
            ]
        );
    }

    #[test]
    fn two_checkouts_give_the_same_archive() {
        let checkouts = [
            project(&[("a", 0o644), ("b", 0o644)]),
            project(&[("b", 0o644), ("a", 0o644), (".git/index", 0o644)]),
        ];
        File::open(checkouts[0].path().join("a")).unwrap().set_modified(UNIX_EPOCH).unwrap();
        let [first, second] = checkouts.map(|dir| pack(dir.path(), &BTreeMap::new()).unwrap().archive);
        assert_eq!(first, second);
    }

    #[test]
    fn huge_file_and_socket_are_rejected_unread() {
        let dir = project(&[]);
        let _socket = std::os::unix::net::UnixListener::bind(dir.path().join("socket")).unwrap();
        assert!(matches!(pack(dir.path(), &BTreeMap::new()), Err(PackError::Special(_))));
        let huge = dir.path().join("huge");
        File::create(&huge).unwrap().set_len(1 << 40).unwrap();
        assert!(matches!(pack(&huge, &BTreeMap::new()), Err(PackError::TooLarge)));
    }
}
