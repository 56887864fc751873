//! Reads files and standard input up to a limit, because they can be endless: `/dev/zero`, or a pipe.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

pub fn is_stdin(path: &Path) -> bool {
    path == Path::new("-")
}

/// Reads at most `limit + 1` bytes, so that the caller can tell whether the input exceeds the limit. `-` is standard input.
pub fn read_argument(path: &Path, limit: usize) -> io::Result<Vec<u8>> {
    if is_stdin(path) { read_past(io::stdin().lock(), limit) } else { read_file(path, limit) }
}

/// Like [`read_argument`], without a special meaning of `-`.
pub fn read_file(path: &Path, limit: usize) -> io::Result<Vec<u8>> {
    read_past(File::open(path)?, limit)
}

fn read_past(source: impl Read, limit: usize) -> io::Result<Vec<u8>> {
    let mut data = Vec::new();
    source.take(limit as u64 + 1).read_to_end(&mut data)?;
    Ok(data)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endless_file_is_read_only_to_the_limit() {
        assert_eq!(read_argument(Path::new("/dev/zero"), 9).unwrap().len(), 10);
    }
}
