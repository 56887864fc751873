//! Handles for processes that stay correct when a pid is reused.
#![allow(unsafe_code, reason = "pidfd_open(2) and ioctl_nsfs(2) have no safe wrappers")]

use crate::NsError;
use nix::libc;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// A process by pid and start time (clock ticks since boot). The kernel reuses pids, but the next process
/// with the same pid has a later start time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ProcessId {
    pub pid: i32,
    pub start_ticks: u64,
}

/// A handle for one process. It never refers to another process with the same pid.
#[derive(Debug)]
pub struct Process {
    id: ProcessId,
    pidfd: OwnedFd,
}

impl Process {
    /// Opens the process that has this pid now.
    pub fn open(pid: i32) -> Result<Self, NsError> {
        let pidfd = pidfd_open(pid)?;
        // The start time is read after the pidfd is open. If another process got the pid in between, the
        // process of the pidfd has ended, which the check below notices.
        let start_ticks = start_ticks(pid)?;
        let process = Self { id: ProcessId { pid, start_ticks }, pidfd };
        if process.has_exited() { Err(NsError::NoSuchProcess { pid }) } else { Ok(process) }
    }

    /// Opens a known process if it is still running.
    pub fn reopen(id: ProcessId) -> Result<Self, NsError> {
        let process = Self::open(id.pid)?;
        if process.id == id { Ok(process) } else { Err(NsError::OtherProcess { pid: id.pid }) }
    }

    pub fn id(&self) -> ProcessId {
        self.id
    }

    /// Returns whether the process has exited. Also true for a zombie, for which its parent has not waited
    /// yet.
    pub fn has_exited(&self) -> bool {
        has_process_exited(&self.pidfd)
    }

    /// Waits for the process to exit. Needs a tokio runtime.
    pub async fn exited(&self) -> io::Result<()> {
        // SAFETY: the descriptor is borrowed from `self`, so it stays open and the same until the watch is
        // dropped.
        let watched = unsafe { AsyncFd::register_with_interest(self.pidfd.as_fd(), Interest::READABLE) };
        watched.map_err(|e| io::Error::other(e.to_string()))?.readable().await.map(drop)
    }

    /// Sends a signal. Succeeds if the process has already exited.
    pub fn signal(&self, signal: nix::sys::signal::Signal) -> io::Result<()> {
        let (fd, number) = (self.pidfd.as_raw_fd(), signal as libc::c_int);
        // SAFETY: pidfd_send_signal(2) takes plain numbers and a null siginfo; the descriptor is open.
        let sent = unsafe {
            libc::syscall(libc::SYS_pidfd_send_signal, fd, number, std::ptr::null::<libc::siginfo_t>(), 0)
        };
        if sent == 0 {
            return Ok(());
        }
        let error = io::Error::last_os_error();
        if error.raw_os_error() == Some(libc::ESRCH) { Ok(()) } else { Err(error) }
    }
}

/// The pidfd. Another process can watch it without any privilege.
impl From<Process> for OwnedFd {
    fn from(process: Process) -> Self {
        process.pidfd
    }
}

/// See [`Process::has_exited`].
pub fn has_process_exited(pidfd: &OwnedFd) -> bool {
    use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
    let mut fds = [PollFd::new(pidfd.as_fd(), PollFlags::POLLIN)];
    poll(&mut fds, PollTimeout::ZERO).is_ok_and(|ready| ready > 0)
}

fn pidfd_open(pid: i32) -> Result<OwnedFd, NsError> {
    if pid <= 0 {
        return Err(NsError::NoSuchProcess { pid });
    }
    // SAFETY: pidfd_open(2) takes two plain numbers.
    let fd = unsafe { libc::syscall(libc::SYS_pidfd_open, pid, 0) };
    if fd >= 0 {
        // SAFETY: the kernel has just handed out this descriptor and nothing else owns it.
        return Ok(unsafe { OwnedFd::from_raw_fd(fd as i32) });
    }
    let error = io::Error::last_os_error();
    match error.raw_os_error() {
        // EINVAL: the number belongs to a thread.
        Some(libc::ESRCH | libc::EINVAL) => Err(NsError::NoSuchProcess { pid }),
        _ => Err(NsError::system(format!("watch process {pid}"), error)),
    }
}

/// Field 22 of `/proc/<pid>/stat` (proc_pid_stat(5)). The command in field 2 may contain spaces and
/// parentheses, so the fields are counted from the last `)`.
fn start_ticks(pid: i32) -> Result<u64, NsError> {
    let text =
        std::fs::read_to_string(format!("/proc/{pid}/stat")).map_err(|_| NsError::NoSuchProcess { pid })?;
    // Field 3 is the first after the command, so field 22 has index 19.
    let field = text.rsplit_once(')').and_then(|(_, rest)| rest.split_whitespace().nth(19));
    field.and_then(|ticks| ticks.parse().ok()).ok_or_else(|| {
        NsError::system(
            format!("read the start time of process {pid}"),
            io::Error::from(io::ErrorKind::InvalidData),
        )
    })
}

/// `NS_GET_NSTYPE` of linux/nsfs.h: `_IO(0xb7, 0x3)`.
const NS_GET_NSTYPE: libc::c_ulong = 0xb703;

/// The `CLONE_NEW…` flag for the namespace's type.
pub(crate) fn namespace_type(file: &File) -> Option<i32> {
    // SAFETY: this ioctl takes no argument and the descriptor is open.
    let kind = unsafe { libc::ioctl(file.as_raw_fd(), NS_GET_NSTYPE) };
    (kind >= 0).then_some(kind)
}
