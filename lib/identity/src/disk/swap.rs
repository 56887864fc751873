//! Replaces a directory as a whole.
//!
//! The new files are written to a second directory with a fixed name, synced, and exchanged with the old directory
//! by one rename. A crash can leave the second directory behind, incomplete or outdated, so a second directory is
//! deleted and never read.

use super::{StoreError, io_error};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

pub(super) struct NewFile<'a> {
    pub(super) name: &'a str,
    pub(super) mode: u32,
    pub(super) bytes: &'a [u8],
}

/// Makes `dir` contain exactly `files`.
pub(super) fn replace(dir: &Path, files: &[NewFile<'_>]) -> Result<(), StoreError> {
    remove_leftovers(dir)?;
    let swap = swap_path(dir);
    DirBuilder::new().mode(0o700).create(&swap).map_err(io_error("create directory", &swap))?;
    files.iter().try_for_each(|file| write_file(&swap.join(file.name), file))?;
    sync_dir(&swap)?;
    exchange(&swap, dir)?;
    sync_dir(parent(dir))?;
    remove_leftovers(dir)
}

/// Removes `dir`.
pub(super) fn remove(dir: &Path) -> Result<(), StoreError> {
    remove_leftovers(dir)?;
    match fs::rename(dir, swap_path(dir)) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
        renamed => renamed.map_err(io_error("remove", dir))?,
    }
    sync_dir(parent(dir))?;
    remove_leftovers(dir)
}

/// Removes what an interrupted replacement left.
pub(super) fn remove_leftovers(dir: &Path) -> Result<(), StoreError> {
    let swap = swap_path(dir);
    match fs::remove_dir_all(&swap) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(io_error("remove", &swap)(e)),
        _ => Ok(()),
    }
}

/// The second directory: `.<name>.swap` next to `dir`.
fn swap_path(dir: &Path) -> PathBuf {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    dir.with_file_name(format!(".{name}.swap"))
}

fn parent(dir: &Path) -> &Path {
    match dir.parent() {
        Some(parent) if parent != Path::new("") => parent,
        _ => Path::new("."),
    }
}

fn write_file(path: &Path, new: &NewFile<'_>) -> Result<(), StoreError> {
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(new.mode)
        .open(path)
        .map_err(io_error("create", path))?;
    file.write_all(new.bytes).and_then(|()| file.sync_all()).map_err(io_error("write", path))
}

fn exchange(new: &Path, dir: &Path) -> Result<(), StoreError> {
    if !dir.try_exists().map_err(io_error("check for", dir))? {
        return fs::rename(new, dir).map_err(io_error("create", dir));
    }
    renameat_with(CWD, new, CWD, dir, RenameFlags::EXCHANGE)
        .map_err(|errno| io_error("replace", dir)(errno.into()))
}

fn sync_dir(dir: &Path) -> Result<(), StoreError> {
    File::open(dir).and_then(|d| d.sync_all()).map_err(io_error("sync", dir))
}
