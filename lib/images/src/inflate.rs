//! Compresses blobs, and verifies them while it inflates them. Memory does not depend on a blob's size.

use flate2::Compression;
use flate2::write::{GzEncoder, MultiGzDecoder};
use ring::digest::{Context, SHA256};
use std::io::{self, Write};
use swarm_model::Digest;

/// Higher levels take much longer, and save only a few percent.
const LEVEL: Compression = Compression::new(2);

pub fn sha256(bytes: &[u8]) -> Digest {
    let mut hash = Context::new(&SHA256);
    hash.update(bytes);
    finish(hash)
}

fn finish(hash: Context) -> Digest {
    let mut bytes = [0; 32];
    bytes.copy_from_slice(hash.finish().as_ref());
    Digest(bytes)
}

/// Call `finish` on the result after the last write.
pub fn compress<W: Write>(sink: W) -> GzEncoder<W> {
    GzEncoder::new(sink, LEVEL)
}

#[derive(Debug, thiserror::Error)]
pub enum BlobError {
    #[error("it is not valid gzip: {0}")]
    NotGzip(io::Error),
    #[error("it inflates to more than {0} bytes")]
    TooLarge(u64),
    #[error("its content has the digest {0}")]
    OtherDigest(Digest),
    /// The sink has failed; the blob may be sound.
    #[error("{0}")]
    Sink(io::Error),
}

/// Inflates a blob into a sink, which gets the bytes before they are verified. It blocks for as long as the sink does.
pub struct Inflater<W: Write> {
    decoder: MultiGzDecoder<Hashed<W>>,
    expected: Digest,
}

struct Hashed<W> {
    sink: W,
    hash: Context,
    size: u64,
    max_size: u64,
    /// Tells this writer's errors from the decoder's.
    failure: Option<BlobError>,
}

impl<W: Write> Inflater<W> {
    /// The sink never gets more than `max_size` bytes.
    pub fn new(expected: Digest, max_size: u64, sink: W) -> Self {
        let hashed = Hashed { sink, hash: Context::new(&SHA256), size: 0, max_size, failure: None };
        Self { decoder: MultiGzDecoder::new(hashed), expected }
    }

    /// Takes the next compressed bytes.
    pub fn push(&mut self, compressed: &[u8]) -> Result<(), BlobError> {
        self.decoder.write_all(compressed).map_err(|e| self.cause(e))
    }

    /// Verifies the digest, and returns the uncompressed size.
    pub fn finish(mut self) -> Result<u64, BlobError> {
        self.decoder.try_finish().map_err(|e| self.cause(e))?;
        let hashed = self.decoder.get_ref();
        match finish(hashed.hash.clone()) {
            found if found == self.expected => Ok(hashed.size),
            found => Err(BlobError::OtherDigest(found)),
        }
    }

    fn cause(&mut self, error: io::Error) -> BlobError {
        self.decoder.get_mut().failure.take().unwrap_or(BlobError::NotGzip(error))
    }
}

impl<W: Write> Hashed<W> {
    fn pass_on(&mut self, bytes: &[u8]) -> Result<(), BlobError> {
        self.size = self.size.saturating_add(bytes.len() as u64);
        if self.size > self.max_size {
            return Err(BlobError::TooLarge(self.max_size));
        }
        self.hash.update(bytes);
        self.sink.write_all(bytes).map_err(BlobError::Sink)
    }
}

impl<W: Write> Write for Hashed<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.failure = self.pass_on(bytes).err();
        if self.failure.is_some() { Err(io::ErrorKind::Other.into()) } else { Ok(bytes.len()) }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONTENT: &[u8] = &[7; 100_000];

    fn gzip(content: &[u8]) -> Vec<u8> {
        let mut encoder = compress(Vec::new());
        encoder.write_all(content).unwrap();
        encoder.finish().unwrap()
    }

    fn inflate(compressed: &[u8], max_size: u64) -> Result<Vec<u8>, BlobError> {
        let mut content = Vec::new();
        let mut inflater = Inflater::new(sha256(CONTENT), max_size, &mut content);
        compressed.chunks(7).try_for_each(|chunk| inflater.push(chunk))?;
        assert_eq!(inflater.finish()?, CONTENT.len() as u64);
        Ok(content)
    }

    #[test]
    fn blob_in_several_gzip_members_is_inflated_whole() {
        let (first, second) = CONTENT.split_at(1000);
        assert_eq!(inflate(&[gzip(first), gzip(second)].concat(), 100_000).unwrap(), CONTENT);
    }

    #[test]
    fn blob_that_is_cut_anywhere_is_rejected() {
        let whole = gzip(CONTENT);
        for length in 0..whole.len() {
            assert!(inflate(&whole[..length], u64::MAX).is_err(), "{length}");
        }
    }

    #[test]
    fn other_or_larger_content_is_rejected() {
        assert!(matches!(inflate(&gzip(b"other"), u64::MAX), Err(BlobError::OtherDigest(_))));
        assert!(matches!(inflate(&gzip(CONTENT), 99_999), Err(BlobError::TooLarge(99_999))));
        assert!(matches!(inflate(CONTENT, u64::MAX), Err(BlobError::NotGzip(_))));
    }
}
