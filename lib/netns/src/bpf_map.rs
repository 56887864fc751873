//! Reads and writes BPF maps many entries at a time (bpf(2)). Linux 5.6 or later.
#![allow(unsafe_code, reason = "There is no safe wrapper: aya handles one entry per system call")]

use crate::fd_info::FdInfo;
use nix::errno::Errno;
use nix::libc;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};

const LOOKUP_BATCH: libc::c_int = 24;
const UPDATE_BATCH: libc::c_int = 26;
/// `BPF_MAP_TYPE_HASH`.
const HASH: u64 = 1;
/// Entries that are read with one system call. The kernel returns whole buckets, and a bucket has only a few.
const MAX_READ: usize = 4096;

/// The part of `union bpf_attr` for these commands.
#[repr(C)]
#[derive(Default)]
struct Batch {
    /// The address of the bucket number at which reading continues; 0 (null) starts at the beginning.
    from: u64,
    /// The address at which the kernel stores the bucket number for the next call.
    next: u64,
    keys: u64,
    values: u64,
    count: u32,
    map: u32,
    element_flags: u64,
    flags: u64,
}

/// Adds these entries to a hash map, or replaces them.
pub fn put_entries<const K: usize, const V: usize>(
    map: BorrowedFd<'_>,
    entries: impl IntoIterator<Item = ([u8; K], [u8; V])>,
) -> io::Result<()> {
    check_sizes::<K, V>(map)?;
    let (keys, values): (Vec<[u8; K]>, Vec<[u8; V]>) = entries.into_iter().unzip();
    if keys.is_empty() {
        return Ok(());
    }
    let mut batch = Batch {
        keys: keys.as_ptr().expose_provenance() as u64,
        values: values.as_ptr().expose_provenance() as u64,
        count: u32::try_from(keys.len()).map_err(|_| io::ErrorKind::InvalidInput)?,
        ..Batch::default()
    };
    // SAFETY: both buffers have `count` items of the map's sizes. The kernel only reads them.
    Ok(unsafe { call(UPDATE_BATCH, map, &mut batch) }?)
}

/// All entries of a hash map. If others change it in the meantime, some may be missing.
pub fn read_entries<const K: usize, const V: usize>(
    map: BorrowedFd<'_>,
) -> io::Result<Vec<([u8; K], [u8; V])>> {
    check_sizes::<K, V>(map)?;
    let (mut keys, mut values) = (vec![[0; K]; MAX_READ], vec![[0; V]; MAX_READ]);
    let mut found = Vec::new();
    // The kernel uses four bytes of each.
    let (mut bucket, mut next_bucket) = (0u64, 0u64);
    loop {
        let mut batch = Batch {
            from: if bucket == 0 { 0 } else { (&raw const bucket).expose_provenance() as u64 },
            next: (&raw mut next_bucket).expose_provenance() as u64,
            keys: keys.as_mut_ptr().expose_provenance() as u64,
            values: values.as_mut_ptr().expose_provenance() as u64,
            count: MAX_READ as u32,
            ..Batch::default()
        };
        // SAFETY: both buffers have room for `count` items of the map's sizes, and `next_bucket` for more than a bucket's number.
        let read = unsafe { call(LOOKUP_BATCH, map, &mut batch) };
        let is_last_batch = match read {
            Ok(()) => false,
            // `ENOENT` marks the end of the map. That call may still have returned entries.
            Err(Errno::ENOENT) => true,
            Err(errno) => return Err(errno.into()),
        };
        let count = usize::try_from(batch.count).unwrap_or_default();
        found.extend(keys.iter().copied().zip(values.iter().copied()).take(count));
        if is_last_batch {
            return Ok(found);
        }
        bucket = next_bucket;
    }
}

/// # Safety
/// The buffers that `batch` points to must fit its count and the map's sizes.
unsafe fn call(command: libc::c_int, map: BorrowedFd<'_>, batch: &mut Batch) -> nix::Result<()> {
    batch.map = map.as_raw_fd().cast_unsigned();
    // SAFETY: `batch` is the beginning of a `bpf_attr` and lives until the call has returned. The caller vouches for its pointers.
    let done = unsafe { libc::syscall(libc::SYS_bpf, command, &raw mut *batch, size_of::<Batch>()) };
    Errno::result(done).map(drop)
}

/// Returns an error unless this is a hash map with keys and values of these sizes. For another one, the kernel would use more memory than
/// the buffers have.
fn check_sizes<const K: usize, const V: usize>(map: BorrowedFd<'_>) -> io::Result<()> {
    let fd_info = FdInfo::read(map)?;
    let field = |name| fd_info.field(name).and_then(|value| value.parse::<u64>().ok());
    let sizes = [field("map_type"), field("key_size"), field("value_size")];
    if sizes == [Some(HASH), Some(K as u64), Some(V as u64)] {
        Ok(())
    } else {
        Err(io::Error::new(io::ErrorKind::InvalidInput, "unexpected BPF map type or entry size"))
    }
}
