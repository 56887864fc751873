//! Writes text files to a POSIX `tar` (ustar) archive. Each file is a 512-byte header followed by its contents.

use crate::error::CliError;
use crate::verbs::output::Output;
use std::path::PathBuf;

const BLOCK: usize = 512;

/// The archive is streamed, so it does not have to fit in memory.
pub struct Archive {
    file: Output,
    now_s: u64,
}

impl Archive {
    pub fn new(file: Output) -> Self {
        Self { file, now_s: swarm_os::since_epoch().as_secs() }
    }

    /// `directory`: at most 154 bytes, may be empty. `name`: at most 99 bytes.
    pub fn add(&mut self, directory: &str, name: &str, text: &str) -> Result<(), CliError> {
        self.file.write(&header(directory, name, text.len(), self.now_s))?;
        self.file.write(text.as_bytes())?;
        self.file.write(&vec![0; text.len().next_multiple_of(BLOCK) - text.len()])
    }

    pub fn finish(mut self) -> Result<Option<PathBuf>, CliError> {
        // Two blocks of zeros mark the end of an archive.
        self.file.write(&[0; 2 * BLOCK])?;
        self.file.finish()
    }
}

/// The header of one file. The numbers are widths in bytes.
fn header(directory: &str, name: &str, size: usize, time_s: u64) -> Vec<u8> {
    let before_checksum = [
        text(name, 100),
        octal(0o600, 8), // mode
        octal(0, 8),     // UID
        octal(0, 8),     // GID
        octal(u64::try_from(size).unwrap_or(u64::MAX), 12),
        octal(time_s, 12),
    ]
    .concat();
    let after_checksum = [
        b"0".to_vec(),        // type: regular file
        text("", 100),        // link name
        text("ustar", 6),     // magic
        b"00".to_vec(),       // version
        text("", 80),         // owner, group and device numbers
        text(directory, 167), // path prefix and padding
    ]
    .concat();
    // The checksum field itself counts as eight spaces.
    let bytes = before_checksum.iter().chain(b"        ").chain(&after_checksum);
    let sum: u32 = bytes.map(|byte| u32::from(*byte)).sum();
    [before_checksum, format!("{sum:06o}\0 ").into_bytes(), after_checksum].concat()
}

/// A NUL-terminated, NUL-padded field.
fn text(text: &str, width: usize) -> Vec<u8> {
    let mut bytes: Vec<u8> = text.bytes().take(width - 1).collect();
    bytes.resize(width, 0);
    bytes
}

fn octal(number: u64, width: usize) -> Vec<u8> {
    format!("{number:0digits$o}\0", digits = width - 1).into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    #[test]
    fn tar_reads_the_archive() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.tar");
        let mut archive = Archive::new(Output::open(&path, false).unwrap());
        let (long, folder) = ("x".repeat(BLOCK), "f".repeat(120));
        archive.add("", "empty", "").unwrap();
        archive.add(&folder, "long", &long).unwrap();
        archive.add("h1", "text", "héllo\n").unwrap();
        archive.finish().unwrap();
        assert_eq!(std::fs::metadata(&path).unwrap().len(), 7 * 512);
        let tar = |words: &[&str]| {
            let output = Command::new("tar").args(words).arg("-f").arg(&path).output().unwrap();
            assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
            String::from_utf8(output.stdout).unwrap()
        };
        assert_eq!(tar(&["-t"]), format!("empty\n{folder}/long\nh1/text\n"));
        assert_eq!(tar(&["-x", "-O"]), long + "héllo\n");
    }
}
