//! Reads a directory as a tar archive, with numeric owners, modes and symbolic links.

use std::fs::{self, Metadata};
use std::io::{self, BufWriter, PipeReader, PipeWriter, Read};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;
use tar::Builder;

/// Ends with an error instead of the end of the file, if the archive is incomplete.
pub struct DirectoryArchive {
    archive: PipeReader,
    packer: Option<JoinHandle<io::Result<()>>>,
}

impl DirectoryArchive {
    pub fn open(directory: &Path) -> io::Result<Self> {
        let root = directory.canonicalize()?;
        let (archive, writer) = io::pipe()?;
        let packer = std::thread::Builder::new().spawn(move || pack(&root, writer))?;
        Ok(Self { archive, packer: Some(packer) })
    }
}

impl Read for DirectoryArchive {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.archive.read(buffer)?;
        if let Some(packer) = self.packer.take_if(|_| length == 0 && !buffer.is_empty()) {
            packer.join().map_err(|_| io::Error::other("packing has failed"))??;
        }
        Ok(length)
    }
}

fn pack(root: &Path, output: PipeWriter) -> io::Result<()> {
    let mut builder = Builder::new(BufWriter::new(output));
    builder.follow_symlinks(false);
    builder.sparse(false);
    let mut packed = Vec::new();
    let mut pending = vec![PathBuf::from(".")];
    while let Some(name) = pending.pop() {
        let found = append(&mut builder, root, &name, &mut pending).map_err(|e| with_name(&name, &e))?;
        packed.push((name, version(&found)));
    }
    // The files of a running database would not fit together.
    for (name, before) in packed {
        if !fs::symlink_metadata(root.join(&name)).is_ok_and(|now| version(&now) == before) {
            let cause = io::Error::other("it changed while it was read (stop the program that writes to it)");
            return Err(with_name(&name, &cause));
        }
    }
    builder.into_inner()?.into_inner()?;
    Ok(())
}

/// Adds the names in a directory to `pending`.
fn append(
    builder: &mut Builder<BufWriter<PipeWriter>>,
    root: &Path,
    name: &Path,
    pending: &mut Vec<PathBuf>,
) -> io::Result<Metadata> {
    let path = root.join(name);
    let found = fs::symlink_metadata(&path)?;
    if !found.file_type().is_socket() {
        builder.append_path_with_name(&path, name)?;
    }
    if found.is_dir() {
        for entry in fs::read_dir(&path)? {
            pending.push(name.join(entry?.file_name()));
        }
    }
    Ok(found)
}

fn version(found: &Metadata) -> (u64, i64, i64) {
    (found.len(), found.ctime(), found.ctime_nsec())
}

fn with_name(name: &Path, error: &io::Error) -> io::Error {
    io::Error::other(format!("{}: {error}", name.display()))
}

#[cfg(test)]
#[test]
fn file_that_changes_fails_the_archive() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("db");
    // Larger than a pipe, so that the packer waits for the reader.
    fs::write(&file, vec![1; 2 << 20]).unwrap();
    let mut archive = DirectoryArchive::open(directory.path()).unwrap();
    archive.read_exact(&mut [0; 4096]).unwrap();
    fs::write(&file, "shorter").unwrap();
    let error = io::copy(&mut archive, &mut io::sink()).unwrap_err().to_string();
    assert!(error.starts_with("./db: it changed"), "{error}");
}
