//! Takes over descriptors that this process was started with, such as sockets that systemd kept for it.
#![allow(unsafe_code, reason = "A descriptor that only a number names has no safe wrapper")]

use std::io;
use std::os::fd::{BorrowedFd, OwnedFd, RawFd};

/// A copy of the descriptor with this number.
///
/// # Errors
/// The process was not started with it.
pub fn passed_descriptor(number: RawFd) -> io::Result<OwnedFd> {
    if number < 0 {
        return Err(io::Error::from(io::ErrorKind::InvalidInput));
    }
    // SAFETY: the number is not -1, and the kernel checks that the descriptor is open. The borrow ends with this call.
    unsafe { BorrowedFd::borrow_raw(number) }.try_clone_to_owned()
}

#[cfg(test)]
#[test]
fn copy_of_a_descriptor_outlives_it_and_a_closed_one_is_refused() {
    use std::io::Read;
    use std::os::fd::AsRawFd;
    let (reader, writer) = std::io::pipe().unwrap();
    let mut copy = std::io::PipeReader::from(passed_descriptor(reader.as_raw_fd()).unwrap());
    drop((reader, writer));
    assert_eq!(copy.read(&mut [0]).unwrap(), 0);
    assert!(passed_descriptor(-1).is_err() && passed_descriptor(1_000_000).is_err());
}
