//! Writes a new file that only its owner can read, and that appears complete or not at all.

use crate::error::CliError;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// A file under a temporary name. If it is dropped before [`NewFile::finish`], it is removed.
pub struct NewFile {
    path: PathBuf,
    temporary: PathBuf,
    file: File,
    replace: bool,
}

impl NewFile {
    /// Creates the file with mode 0600. Without `replace`, an existing file at `path` is an error. With `replace`, the existing file stays
    /// until `finish`.
    pub fn create(path: &Path, replace: bool) -> Result<Self, CliError> {
        let failed = |e: io::Error| CliError::Failed(format!("cannot write {}: {e}", path.display()));
        match fs::symlink_metadata(path) {
            Ok(existing) if !existing.is_file() => {
                return Err(failed(io::Error::other("it exists and is not a regular file")));
            }
            Ok(_) if !replace => return Err(already_exists(path)),
            Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(failed(e)),
            _ => {}
        }
        let name = path.file_name().ok_or_else(|| failed(io::Error::other("the path has no file name")))?;
        let name = format!(".{}.{}.partial", name.to_string_lossy(), std::process::id());
        let temporary = path.with_file_name(name);
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary);
        Ok(Self { path: path.to_owned(), file: file.map_err(failed)?, temporary, replace })
    }

    pub fn write(&mut self, bytes: &[u8]) -> Result<(), CliError> {
        self.file.write_all(bytes).map_err(|e| self.failed(&e))
    }

    /// Syncs the file to disk, renames it to its final name and returns that name.
    pub fn finish(self) -> Result<PathBuf, CliError> {
        self.file.sync_all().map_err(|e| self.failed(&e))?;
        match self.rename() {
            Err(e) if e.kind() == io::ErrorKind::AlreadyExists => return Err(already_exists(&self.path)),
            renamed => renamed.map_err(|e| self.failed(&e))?,
        }
        let dir = self.path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
        File::open(dir).and_then(|dir| dir.sync_all()).map_err(|e| {
            CliError::Failed(format!(
                "{} was written, but may be lost if this host crashes now: {e}",
                self.path.display()
            ))
        })?;
        Ok(self.path.clone())
    }

    fn rename(&self) -> io::Result<()> {
        if self.replace {
            return fs::rename(&self.temporary, &self.path);
        }
        match renameat_with(CWD, &self.temporary, CWD, &self.path, RenameFlags::NOREPLACE) {
            // Some network file systems do not support this flag. A hard link does not replace an existing file either.
            Err(Errno::INVAL | Errno::NOTSUP) => fs::hard_link(&self.temporary, &self.path),
            renamed => Ok(renamed?),
        }
    }

    fn failed(&self, error: &io::Error) -> CliError {
        CliError::Failed(format!("cannot write {}: {error}; nothing was kept", self.path.display()))
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        // After a rename the temporary name no longer exists, and this fails.
        let _ = fs::remove_file(&self.temporary);
    }
}

fn already_exists(path: &Path) -> CliError {
    CliError::Failed(format!("{} already exists", path.display()))
        .with_help("choose another name, or use `--force` to replace it")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt;

    fn names(dir: &Path) -> Vec<String> {
        let entries = fs::read_dir(dir).unwrap();
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
    }

    #[test]
    fn file_appears_complete_or_not_at_all() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("b");
        let mut file = NewFile::create(&path, false).unwrap();
        file.write(b"half").unwrap();
        assert!(!path.exists());
        drop(file);
        assert_eq!(names(dir.path()), Vec::<String>::new());
        let mut file = NewFile::create(&path, false).unwrap();
        file.write(b"whole").unwrap();
        assert_eq!(file.finish().unwrap(), path);
        assert_eq!(names(dir.path()), ["b"]);
        assert_eq!(fs::read(&path).unwrap(), b"whole");
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
    }

    #[test]
    fn existing_file_is_replaced_only_with_force() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("b");
        let late = NewFile::create(&path, false).unwrap();
        fs::write(&path, "old").unwrap();
        for refused in [late.finish().err(), NewFile::create(&path, false).err()] {
            assert_eq!(refused, Some(already_exists(&path)));
        }
        let mut file = NewFile::create(&path, true).unwrap();
        file.write(b"new").unwrap();
        file.finish().unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert!(NewFile::create(dir.path(), true).is_err(), "a directory was accepted as the file");
        assert!(NewFile::create(Path::new("/dev/null"), true).is_err(), "a device was accepted as the file");
    }
}
