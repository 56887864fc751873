//! Writes an archive to a new file, or to standard output if the file is named `-`.

use super::new_file::NewFile;
use crate::error::CliError;
use std::io::{IsTerminal, Write};
use std::path::{Path, PathBuf};

pub enum Output {
    Stdout,
    File(NewFile),
}

impl Output {
    /// Fails if the file cannot be written. `replace`: an existing file is replaced.
    pub fn open(path: &Path, replace: bool) -> Result<Self, CliError> {
        if path.as_os_str() != "-" {
            return NewFile::create(path, replace).map(Self::File);
        }
        if std::io::stdout().is_terminal() {
            return Err(CliError::Usage("cannot write an archive to a terminal".into())
                .with_help("write it to a file or a pipe"));
        }
        Ok(Self::Stdout)
    }

    pub fn write(&mut self, bytes: &[u8]) -> Result<(), CliError> {
        match self {
            Self::File(file) => file.write(bytes),
            Self::Stdout => std::io::stdout().write_all(bytes).map_err(|e| not_written(&e)),
        }
    }

    /// Returns the name of the file; `None` for standard output.
    pub fn finish(self) -> Result<Option<PathBuf>, CliError> {
        match self {
            Self::File(file) => file.finish().map(Some),
            Self::Stdout => std::io::stdout().flush().map(|()| None).map_err(|e| not_written(&e)),
        }
    }
}

fn not_written(error: &std::io::Error) -> CliError {
    CliError::Failed(format!("cannot write to standard output: {error}"))
}
