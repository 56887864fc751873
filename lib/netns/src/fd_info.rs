//! Reads what the kernel reports about an open file in `/proc`.

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};

pub(crate) struct FdInfo(String);

impl FdInfo {
    pub(crate) fn read(fd: BorrowedFd<'_>) -> io::Result<Self> {
        std::fs::read_to_string(format!("/proc/thread-self/fdinfo/{}", fd.as_raw_fd())).map(Self)
    }

    /// The value in the line `NAME:\tVALUE`.
    pub(crate) fn field(&self, name: &str) -> Option<&str> {
        self.0.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(str::trim)
    }
}
