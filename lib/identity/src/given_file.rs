//! Reads small files that an operator names: tokens, keys, certificates, passphrases, settings. Their size is
//! limited, and a pipe without a writer is rejected instead of waited for.

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use std::fs::{File, Metadata, OpenOptions};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use swarm_model::text::{TextDecodeError, decode};
use zeroize::Zeroizing;

/// The largest size that is read. None of these files needs as much.
const MAX_BYTES: u64 = 64 << 10;

#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("it is a directory, not a file")]
    Directory,
    #[error("it is larger than {} KiB; is it the right file?", MAX_BYTES >> 10)]
    TooLarge,
    #[error("it is a pipe with no writer")]
    SilentPipe,
    #[error(transparent)]
    TextDecodeError(#[from] TextDecodeError),
}

/// An open file that has not been read yet.
#[derive(Debug)]
pub struct GivenFile {
    file: File,
    metadata: Metadata,
}

impl GivenFile {
    pub fn open(path: &Path) -> Result<Self, FileError> {
        // Without this flag, opening a pipe would wait for a writer.
        let file = OpenOptions::new().read(true).custom_flags(OFlag::O_NONBLOCK.bits()).open(path)?;
        let metadata = file.metadata()?;
        if metadata.is_dir() {
            return Err(FileError::Directory);
        }
        if metadata.len() > MAX_BYTES {
            return Err(FileError::TooLarge);
        }
        Ok(Self { file, metadata })
    }

    /// Returns the mode of a file that others than its owner can read. Pipes are not reported, because they
    /// store nothing.
    pub fn exposed_mode(&self) -> Option<u32> {
        let mode = self.metadata.mode();
        (self.metadata.is_file() && mode & 0o077 != 0).then_some(mode & 0o7777)
    }

    pub fn read(mut self) -> Result<Zeroizing<Vec<u8>>, FileError> {
        // One byte is read without blocking. A pipe without a writer returns 0 bytes; a pipe whose writer is slow would block.
        let mut first = [0];
        let first_length = match self.file.read(&mut first) {
            Ok(0) if self.metadata.file_type().is_fifo() => return Err(FileError::SilentPipe),
            Ok(read) => read,
            Err(e) if e.kind() == ErrorKind::WouldBlock => 0,
            Err(e) => return Err(e.into()),
        };
        // From here on reads wait for data, so a pipe with a writer is read to its end.
        fcntl(&self.file, FcntlArg::F_SETFL(OFlag::empty())).map_err(io::Error::from)?;
        read_bounded(first.as_slice().take(first_length as u64).chain(self.file))
    }
}

/// Reads a source such as standard input to its end.
pub fn read_bounded(source: impl Read) -> Result<Zeroizing<Vec<u8>>, FileError> {
    // All memory is reserved at once, because a growing vector leaves parts of a key in freed memory.
    let mut bytes = Zeroizing::new(Vec::with_capacity(MAX_BYTES as usize + 1));
    source.take(MAX_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(FileError::TooLarge);
    }
    Ok(bytes)
}

/// Reads a text file that contains no secret.
pub fn read_text(path: &Path) -> Result<String, FileError> {
    Ok(decode(&GivenFile::open(path)?.read()?)?.into_owned())
}

/// Resolves a typed path. Shells do not expand `~` after a `=`, and some programs write paths as URLs.
pub fn typed_path(path: PathBuf) -> PathBuf {
    let plain =
        path.to_str().and_then(|text| ["unix://", "file://"].iter().find_map(|url| text.strip_prefix(url)));
    let path = plain.map_or(path.as_path(), Path::new);
    match (path.strip_prefix("~"), std::env::home_dir()) {
        (Ok(inside), Some(home)) => home.join(inside),
        _ => path.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::sys::stat::Mode;
    use nix::unistd::mkfifo;
    use std::io::Write;

    #[test]
    fn directories_large_files_and_silent_pipes_are_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        let error = |path: &Path| GivenFile::open(path).and_then(GivenFile::read).unwrap_err();
        assert!(matches!(error(dir.path()), FileError::Directory));
        assert!(matches!(error(Path::new("/dev/zero")), FileError::TooLarge));
        let large = File::create(path("large")).unwrap();
        large.set_len(100 << 20).unwrap();
        assert!(matches!(error(&path("large")), FileError::TooLarge));
        mkfifo(&path("pipe"), Mode::S_IRWXU).unwrap();
        assert!(matches!(error(&path("pipe")), FileError::SilentPipe));
        assert!(matches!(error(&path("nothing")), FileError::Io(e) if e.kind() == ErrorKind::NotFound));
        assert!(GivenFile::open(Path::new("/dev/null")).and_then(GivenFile::read).unwrap().is_empty());
    }

    #[test]
    fn pipe_with_a_writer_is_read_to_its_end() {
        let (reader, mut writer) = io::pipe().unwrap();
        let path = format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&reader));
        let file = GivenFile::open(Path::new(&path)).unwrap();
        assert_eq!(file.exposed_mode(), None);
        let reading = std::thread::spawn(|| file.read().unwrap());
        for piece in ["one", " two"] {
            writer.write_all(piece.as_bytes()).unwrap();
        }
        drop(writer);
        assert_eq!(**reading.join().unwrap(), *b"one two");
    }

    #[test]
    fn home_and_url_prefixes_of_paths_are_resolved() {
        let home = std::env::home_dir().unwrap();
        for (typed, meant) in [
            ("~/x", home.join("x")),
            ("~", home.clone()),
            ("unix:///run/d.sock", "/run/d.sock".into()),
            ("file:///etc/x", "/etc/x".into()),
            ("a/~/b", "a/~/b".into()),
            ("~other/x", "~other/x".into()),
            ("-", "-".into()),
        ] {
            assert_eq!(typed_path(typed.into()), meant, "{typed}");
        }
    }
}
