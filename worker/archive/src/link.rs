//! Lists the files of a directory, and gives some of them a second name in another directory.

use crate::entry::{invalid, with_path};
use crate::walk::{open_directory, walk};
use rustix::fs::{AtFlags, FileType, Mode, OFlags, Statx, linkat, mkdirat, openat, statat, syncfs, unlinkat};
use rustix::io::Errno;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::Path;

/// Calls `visit` with the relative path of everything below `root`.
pub fn list(root: &File, mut visit: impl FnMut(&Path, &Statx) -> io::Result<()>) -> io::Result<()> {
    walk(
        root,
        |found| if found.path.as_os_str().is_empty() { Ok(()) } else { visit(found.path, &found.stat) },
    )
}

/// Creates hard links in `to`, durably. The directories on the way get the owners and modes that they have in `from`.
pub fn link_all(from: &File, to: &File, paths: &[String]) -> io::Result<()> {
    for path in paths.iter().map(Path::new) {
        match link(from, to, path) {
            // A running container has removed it.
            Err(e) if e.kind() == io::ErrorKind::NotFound => {}
            linked => linked.map_err(|e| with_path(path, e))?,
        }
    }
    if !paths.is_empty() {
        copy_access(from, to)?;
        syncfs(to)?;
    }
    Ok(())
}

fn link(from: &File, to: &File, path: &Path) -> io::Result<()> {
    let mut from = from.try_clone()?;
    let mut to = to.try_clone()?;
    for name in path {
        if !is_directory(&from, name)? {
            return Ok(linkat(&from, name, &to, name, AtFlags::empty())?);
        }
        match mkdirat(&to, name, Mode::RWXU) {
            Err(Errno::EXIST) => {}
            made => made?,
        }
        from = open_directory(&from, name)?;
        to = open_directory(&to, name)?;
        copy_access(&from, &to)?;
    }
    Ok(())
}

fn copy_access(from: &File, to: &File) -> io::Result<()> {
    let wanted = from.metadata()?;
    fchown(to, Some(wanted.uid()), Some(wanted.gid()))?;
    to.set_permissions(wanted.permissions())
}

/// `paths` has parents before their contents. A directory with other contents stays.
pub fn unlink_all(root: &File, paths: &[String]) -> io::Result<()> {
    for path in paths.iter().rev().map(Path::new) {
        let (parent, name) = open_parent(root, path)?;
        let flags = if is_directory(&parent, name)? { AtFlags::REMOVEDIR } else { AtFlags::empty() };
        match unlinkat(&parent, name, flags) {
            Err(Errno::NOTEMPTY) => {}
            removed => removed?,
        }
    }
    Ok(())
}

/// Returns the first bytes of a regular file below `root`.
pub fn read_start<const N: usize>(root: &File, path: &str) -> io::Result<[u8; N]> {
    let (parent, name) = open_parent(root, Path::new(path))?;
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
    let mut file = File::from(openat(parent, name, flags, Mode::empty())?);
    if !file.metadata()?.is_file() {
        return Err(invalid("it is not a regular file"));
    }
    let mut start = [0; N];
    file.read_exact(&mut start).map(|()| start)
}

fn open_parent<'p>(root: &File, path: &'p Path) -> io::Result<(File, &'p OsStr)> {
    let mut names = path.iter();
    let name = names.next_back().ok_or_else(|| invalid("the path is empty"))?;
    Ok((names.try_fold(root.try_clone()?, |parent, name| open_directory(&parent, name))?, name))
}

fn is_directory(parent: &File, name: &OsStr) -> io::Result<bool> {
    Ok(FileType::from_raw_mode(statat(parent, name, AtFlags::SYMLINK_NOFOLLOW)?.st_mode)
        == FileType::Directory)
}

#[cfg(test)]
#[test]
fn linking_follows_no_symbolic_link() {
    let [from, to, outside] = [(); 3].map(|()| tempfile::tempdir().unwrap());
    std::fs::create_dir(from.path().join("a")).unwrap();
    std::fs::write(from.path().join("a/file"), "rows").unwrap();
    std::os::unix::fs::symlink(outside.path(), to.path().join("a")).unwrap();
    let [source, target] = [&from, &to].map(|directory| File::open(directory).unwrap());
    assert!(link_all(&source, &target, &["a/file".into()]).is_err());
    unlink_all(&target, &["a".into()]).unwrap();
    link_all(&source, &target, &["a/file".into()]).unwrap();
    assert!(to.path().join("a/file").exists() && !outside.path().join("file").exists());
}
