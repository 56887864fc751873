//! Keeps a copy of a directory tree equal to it, and reads only the files that may have changed.
//!
//! Live passes do most of the work while the tree is in use. A last pass, for which its writers are paused, makes the copy exact.

mod attributes;
mod data;
mod index;
#[cfg(test)]
mod tests;

use crate::entry::{Attributes, Kind};
use crate::owners::MapId;
use crate::pack::{open_file, own_kind};
use crate::unpack::{create_special, split};
use crate::walk::{FileId, Found, names_descending, open_directory, walk};
use crate::xattrs::path_in;
pub use attributes::translate_owners;
use index::{Index, Stamp};
use rustix::fs::{AtFlags, FileType, Mode, OFlags, Statx, StatxFlags, linkat, mkdirat, openat, statx};
use rustix::io::Errno;
use std::collections::HashMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// Has an index for each mirror. No volume's name begins with a dot.
const INDEXES: &str = ".indexes";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pass {
    /// Files may change, vanish and change their type meanwhile.
    Live,
    Paused,
}

/// Called before each step with the number of bytes that the step may write. An error ends the pass.
pub type Check<'a> = &'a (dyn Fn(u64) -> io::Result<()> + Sync);

/// The directory `name` in `store`. Nothing else may write to it.
#[derive(Clone, Copy)]
pub struct Mirror<'a> {
    pub store: &'a File,
    pub name: &'a str,
}

impl Mirror<'_> {
    /// The copy gets the owners that `map` gives. Does not sync it.
    pub fn update(self, source: &File, pass: Pass, map: MapId<'_>, check: Check<'_>) -> io::Result<()> {
        let indexes = ensure_directory(self.store, INDEXES.as_ref())?;
        let index = Index::open(path_in(&indexes, self.name.as_ref()), source)?;
        let root = self.open()?;
        let mut updater =
            Updater { root, pass, map, check, index, levels: Vec::new(), linked: HashMap::new() };
        walk(source, |found| updater.visit(found))?;
        updater.close_levels(0)?;
        updater.index.save()
    }

    /// Creates it if it is missing.
    pub fn open(self) -> io::Result<File> {
        ensure_directory(self.store, self.name.as_ref())
    }

    pub fn remove(self) -> io::Result<()> {
        remove(self.store, self.name.as_ref())?;
        remove(self.store, Path::new(INDEXES).join(self.name).as_os_str())
    }
}

struct Updater<'a> {
    root: File,
    pass: Pass,
    map: MapId<'a>,
    check: Check<'a>,
    index: Index,
    /// The copy's directories from the root to the current file.
    levels: Vec<Level>,
    /// The first path of each regular file that has several.
    linked: HashMap<FileId, PathBuf>,
}

struct Level {
    directory: File,
    /// The names in the copy that the walk has not reached, in descending order. The walk skips a name if the source lacks it.
    unvisited: Vec<OsString>,
    /// Set last, because new files change a directory's time.
    attributes: Attributes,
}

impl Updater<'_> {
    fn visit(&mut self, found: &Found<'_>) -> io::Result<()> {
        (self.check)(0)?;
        self.close_levels(found.path.iter().count())?;
        let Some(mut level) = self.levels.pop() else {
            self.levels.push(self.open_level(found, self.root.try_clone()?)?);
            return Ok(());
        };
        let below = self.visit_in(&mut level, found);
        self.levels.push(level);
        self.levels.extend(below?);
        Ok(())
    }

    fn visit_in(&mut self, level: &mut Level, found: &Found<'_>) -> io::Result<Option<Level>> {
        while let Some(name) = level.unvisited.pop_if(|name| name.as_os_str() <= found.name) {
            if name != found.name {
                remove(&level.directory, &name)?;
            }
        }
        if found.file_type() == FileType::Directory {
            return self.open_level(found, ensure_directory(&level.directory, found.name)?).map(Some);
        }
        match self.update_file(&level.directory, found) {
            // A file of this name may exist again, so the walk would not skip it.
            Err(e) if self.pass == Pass::Live && e.kind() == ErrorKind::NotFound => Ok(None),
            updated => updated.map(|()| None),
        }
    }

    fn open_level(&self, found: &Found<'_>, directory: File) -> io::Result<Level> {
        Ok(Level {
            unvisited: names_descending(&directory)?,
            attributes: attributes::translated(found, self.map)?,
            directory,
        })
    }

    fn close_levels(&mut self, depth: usize) -> io::Result<()> {
        for level in self.levels.drain(depth.min(self.levels.len())..).rev() {
            level.unvisited.iter().try_for_each(|name| remove(&level.directory, name))?;
            attributes::ensure(&level.directory, ".".as_ref(), &Kind::Directory, &level.attributes)?;
        }
        Ok(())
    }

    fn update_file(&mut self, parent: &File, found: &Found<'_>) -> io::Result<()> {
        let copy = stat(parent, found.name)?;
        let link_id = found.link_id().filter(|_| found.file_type() == FileType::RegularFile);
        if let Some(first) = link_id.and_then(|id| self.linked.get(&id)) {
            return self.link(first, parent, found.name, copy);
        }
        let stamp = copy.map(|copy| Stamp::new(&found.stat, &copy));
        let stamp = if stamp.is_some() && stamp == self.index.find(found.path) {
            stamp
        } else {
            self.copy(parent, found, copy)?
        };
        self.linked.extend(link_id.map(|id| (id, found.path.to_owned())));
        stamp.map_or(Ok(()), |stamp| self.index.add(found.path, stamp))
    }

    /// Returns a stamp if any later change of the source would alter it.
    fn copy(&self, parent: &File, found: &Found<'_>, copy: Option<Statx>) -> io::Result<Option<Stamp>> {
        let name = found.name;
        let is_trusted = self.pass == Pass::Live && self.index.is_settled(&found.stat);
        let kind = own_kind(found)?;
        // The other names of a copy may be separate files in the source by now.
        let is_reusable = |copy: Statx| type_of(&copy) == FileType::RegularFile && copy.stx_nlink == 1;
        if copy.is_some_and(|copy| !is_reusable(copy) || found.file_type() != FileType::RegularFile) {
            remove(parent, name)?;
        }
        let Some(kind) = kind else { return Ok(None) };
        if let Kind::File { size } = kind {
            let source = open_file(found)?;
            if is_trusted {
                // Only the first write to a clean page of a mapped file updates its change time.
                source.sync_data()?;
            }
            let flags = OFlags::RDWR | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            let target = File::from(openat(parent, name, flags, Mode::RUSR | Mode::WUSR)?);
            data::update(&source, &target, size, self.pass, self.check)?;
        } else {
            create_special(parent, name, &kind)?;
        }
        attributes::ensure(parent, name, &kind, &attributes::translated(found, self.map)?)?;
        Ok(stat(parent, name)?.filter(|_| is_trusted).map(|copy| Stamp::new(&found.stat, &copy)))
    }

    fn link(&self, first: &Path, parent: &File, name: &OsStr, copy: Option<Statx>) -> io::Result<()> {
        let (path, existing) = split(first);
        let directory =
            path.iter().try_fold(self.root.try_clone()?, |above, name| open_directory(&above, name))?;
        if copy.zip(stat(&directory, existing)?).is_none_or(|(copy, first)| copy.stx_ino != first.stx_ino) {
            remove(parent, name)?;
            linkat(&directory, existing, parent, name, AtFlags::empty())?;
        }
        Ok(())
    }
}

fn stat(parent: &File, name: &OsStr) -> io::Result<Option<Statx>> {
    match statx(parent, name, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::BASIC_STATS) {
        Err(Errno::NOENT) => Ok(None),
        found => Ok(Some(found?)),
    }
}

fn type_of(stat: &Statx) -> FileType {
    FileType::from_raw_mode(stat.stx_mode.into())
}

/// Replaces anything else of this name.
pub fn ensure_directory(parent: &File, name: &OsStr) -> io::Result<File> {
    if stat(parent, name)?.is_none_or(|found| type_of(&found) != FileType::Directory) {
        remove(parent, name)?;
        mkdirat(parent, name, Mode::RWXU)?;
    }
    open_directory(parent, name)
}

fn remove(parent: &File, name: &OsStr) -> io::Result<()> {
    match stat(parent, name)?.as_ref().map(type_of) {
        None => Ok(()),
        Some(FileType::Directory) => fs::remove_dir_all(path_in(parent, name)),
        Some(_) => fs::remove_file(path_in(parent, name)),
    }
}
