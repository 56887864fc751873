//! Makes a file's copy equal to it: with a reflink, or else by writing the blocks that differ, which also keeps holes.

use super::{Check, Pass};
use rustix::fs::ioctl_ficlone;
use std::fs::File;
use std::io;
use std::num::NonZero;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::thread;

/// Two of these fit into a processor's cache.
const CHUNK_BYTES: u64 = 128 << 10;
const BLOCK_BYTES: usize = 4 << 10;
/// During a pause the processors are idle, so each takes a part of a large file.
const MIN_PART_BYTES: u64 = 8 << 20;
const MAX_THREADS: usize = 4;

pub fn update(source: &File, copy: &File, size: u64, pass: Pass, check: Check<'_>) -> io::Result<()> {
    if copy.metadata()?.len() != size {
        copy.set_len(size)?;
    }
    if size == 0 || ioctl_ficlone(copy, source).is_ok() {
        return Ok(());
    }
    if pass == Pass::Live || size <= MIN_PART_BYTES {
        return update_range(source, copy, 0..size, check);
    }
    let threads = thread::available_parallelism().map_or(1, NonZero::get).min(MAX_THREADS);
    let part_bytes = size.div_ceil(threads as u64).next_multiple_of(MIN_PART_BYTES);
    thread::scope(|scope| {
        let start = |part| {
            thread::Builder::new().spawn_scoped(scope, move || update_range(source, copy, part, check))
        };
        let workers: Vec<_> = pieces(0..size, part_bytes).map(start).collect();
        workers
            .into_iter()
            .try_for_each(|worker| worker?.join().map_err(|_| io::Error::other("a thread has failed"))?)
    })
}

fn pieces(Range { start, end }: Range<u64>, bytes: u64) -> impl Iterator<Item = Range<u64>> {
    (0..(end - start).div_ceil(bytes))
        .map(move |number| start + number * bytes..end.min(start + (number + 1) * bytes))
}

fn update_range(source: &File, copy: &File, range: Range<u64>, check: Check<'_>) -> io::Result<()> {
    let mut new = Vec::new();
    let mut old = Vec::new();
    for chunk in pieces(range, CHUNK_BYTES) {
        check(chunk.end - chunk.start)?;
        read(source, &chunk, &mut new)?;
        read(copy, &chunk, &mut old)?;
        write_differences(copy, chunk.start, &new, &old)?;
    }
    Ok(())
}

/// A file that has shrunk counts as vanished.
fn read(file: &File, range: &Range<u64>, buffer: &mut Vec<u8>) -> io::Result<()> {
    buffer.resize((range.end - range.start) as usize, 0);
    file.read_exact_at(buffer, range.start).map_err(|e| match e.kind() {
        io::ErrorKind::UnexpectedEof => {
            io::Error::new(io::ErrorKind::NotFound, "the file has shrunk while it was read")
        }
        _ => e,
    })
}

fn write_differences(copy: &File, mut offset: u64, mut new: &[u8], old: &[u8]) -> io::Result<()> {
    let differs: Vec<bool> =
        new.chunks(BLOCK_BYTES).zip(old.chunks(BLOCK_BYTES)).map(|(new, old)| new != old).collect();
    for run in differs.chunk_by(bool::eq) {
        let (blocks, rest) = new.split_at(new.len().min(run.len() * BLOCK_BYTES));
        if run.contains(&true) {
            copy.write_all_at(blocks, offset)?;
        }
        offset += blocks.len() as u64;
        new = rest;
    }
    Ok(())
}
