//! Reads the packet size of a TCP connection from the kernel (tcp(7)).
#![allow(unsafe_code, reason = "TCP_INFO has no safe wrapper")]

use nix::libc;
use std::io;
use std::os::fd::{AsFd, AsRawFd};

/// Size of the first part of `struct tcp_info`, and positions of the fields in it.
const INFO_BYTES: usize = 24;
const OPTIONS_AT: usize = 5;
const SEGMENT_SIZE_AT: std::ops::Range<usize> = 16..20;
const TCPI_OPT_TIMESTAMPS: u8 = 1;
/// Bytes that the timestamp option takes in each segment.
const TIMESTAMPS_BYTES: u32 = 12;
const TCP_HEADER_BYTES: u32 = 20;

/// Returns how many bytes each packet of this connection can carry after its IP header. The kernel uses the
/// smaller of two limits: the segment size that the other side announced, and the MTU of its own route.
pub fn largest_payload(stream: &impl AsFd) -> io::Result<u32> {
    let mut info = [0u8; INFO_BYTES];
    let mut size = INFO_BYTES as libc::socklen_t;
    let fd = stream.as_fd().as_raw_fd();
    // SAFETY: the descriptor is open, and `info` is as long as `size` says during the call.
    let read = unsafe {
        libc::getsockopt(fd, libc::IPPROTO_TCP, libc::TCP_INFO, info.as_mut_ptr().cast(), &raw mut size)
    };
    if read < 0 {
        return Err(io::Error::last_os_error());
    }
    let segment = info.get(SEGMENT_SIZE_AT).and_then(|bytes| bytes.try_into().ok()).map(u32::from_ne_bytes);
    let has_timestamps = info.get(OPTIONS_AT).is_some_and(|options| options & TCPI_OPT_TIMESTAMPS != 0);
    let timestamps = if has_timestamps { TIMESTAMPS_BYTES } else { 0 };
    Ok(segment.unwrap_or_default() + timestamps + TCP_HEADER_BYTES)
}
