//! The steps of a child process between fork and exec. They only make system calls, because allocating or
//! locking is not safe there.
#![allow(unsafe_code, reason = "fork(2)")]

use crate::NetNs;
use nix::errno::Errno;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns, unshare};
use nix::unistd::{AccessFlags, ForkResult, access, chdir, fork, getpid, sethostname, setsid, write};
use std::ffi::{CStr, CString, OsString};
use std::fs::File;
use std::io::{PipeReader, PipeWriter, Read};

/// The prepared arguments of the system calls.
pub(crate) struct Steps {
    pub mount_ns: Option<File>,
    pub uts_ns: Option<File>,
    pub netns: NetNs,
    pub isolation: Isolation,
    /// Sources and targets.
    pub binds: Vec<(CString, CString)>,
    pub hostname: Option<OsString>,
    pub cwd: CString,
    pub detached: bool,
}

/// The namespaces that are made for the command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Isolation {
    None,
    /// A mount and a UTS namespace.
    All,
    /// The calling thread has made a mount namespace for the command.
    AllButMounts,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    EnterMounts,
    EnterUts,
    Isolate,
    EnterNet,
    /// The index of the bind mount.
    Bind(u8),
    Hostname,
    Detach,
}

impl Step {
    pub(crate) fn describe(self) -> &'static str {
        match self {
            Self::EnterMounts => "enter the mount namespace",
            Self::EnterUts => "enter the UTS namespace",
            Self::Isolate => "create mount and UTS namespaces (this needs root)",
            Self::EnterNet => "enter the network namespace (this needs root)",
            Self::Bind(_) => "mount the sandbox's files",
            Self::Hostname => "set the hostname",
            Self::Detach => "detach from the terminal",
        }
    }

    fn code(self) -> [u8; 2] {
        match self {
            Self::EnterMounts => [1, 0],
            Self::EnterUts => [2, 0],
            Self::Isolate => [3, 0],
            Self::EnterNet => [4, 0],
            Self::Bind(nth) => [5, nth],
            Self::Hostname => [6, 0],
            Self::Detach => [7, 0],
        }
    }

    fn from_code(code: [u8; 2]) -> Option<Self> {
        Some(match code {
            [1, _] => Self::EnterMounts,
            [2, _] => Self::EnterUts,
            [3, _] => Self::Isolate,
            [4, _] => Self::EnterNet,
            [5, nth] => Self::Bind(nth),
            [6, _] => Self::Hostname,
            [7, _] => Self::Detach,
            _ => return None,
        })
    }
}

impl Steps {
    pub(crate) fn run(&self, reports: &PipeWriter) -> Result<(), (Step, Errno)> {
        let failed = |step| move |errno| (step, errno);
        if let Some(mounts) = &self.mount_ns {
            setns(mounts, CloneFlags::CLONE_NEWNS).map_err(failed(Step::EnterMounts))?;
            // Entering changed the working directory to the root. The previous one may not exist here.
            let _ = chdir(self.cwd.as_c_str());
        }
        if let Some(uts) = &self.uts_ns {
            setns(uts, CloneFlags::CLONE_NEWUTS).map_err(failed(Step::EnterUts))?;
        }
        isolate(self.isolation).map_err(failed(Step::Isolate))?;
        setns(&self.netns, CloneFlags::CLONE_NEWNET).map_err(failed(Step::EnterNet))?;
        for (nth, (source, target)) in self.binds.iter().enumerate() {
            let flags = MsFlags::MS_BIND;
            let bound =
                mount(Some(source.as_c_str()), target.as_c_str(), None::<&CStr>, flags, None::<&CStr>);
            match bound {
                Err(Errno::ENOENT) if is_missing(target) => {}
                other => other.map_err(failed(Step::Bind(nth as u8)))?,
            }
        }
        if let Some(hostname) = &self.hostname {
            sethostname(hostname).map_err(failed(Step::Hostname))?;
        }
        if self.detached { detach(reports).map_err(failed(Step::Detach)) } else { Ok(()) }
    }
}

fn isolate(isolation: Isolation) -> Result<(), Errno> {
    match isolation {
        Isolation::None => return Ok(()),
        Isolation::All => isolate_mounts()?,
        Isolation::AllButMounts => {}
    }
    unshare(CloneFlags::CLONE_NEWUTS)
}

/// Gives the calling thread a mount namespace of its own. Its mounts do not appear on the host. Later mounts of the host appear
/// there if the host shares them, as systemd sets it up.
pub(crate) fn isolate_mounts() -> Result<(), Errno> {
    unshare(CloneFlags::CLONE_NEWNS)?;
    let flags = MsFlags::MS_REC | MsFlags::MS_SLAVE;
    mount(None::<&CStr>, c"/", None::<&CStr>, flags, None::<&CStr>)
}

/// Returns whether `path` does not exist, or is a symbolic link to a missing file.
fn is_missing(path: &CStr) -> bool {
    access(path, AccessFlags::F_OK) == Err(Errno::ENOENT)
}

/// Leaves the terminal's session and continues as a grandchild, so that the caller need not wait for the
/// command.
fn detach(reports: &PipeWriter) -> Result<(), Errno> {
    setsid()?;
    // SAFETY: this process was just forked and has one thread. The child only makes system calls.
    match unsafe { fork() }? {
        // SAFETY: _exit(2) runs no code of the parent program.
        ForkResult::Parent { .. } => unsafe { nix::libc::_exit(0) },
        ForkResult::Child => {
            report(reports, Report::Pid(getpid().as_raw()));
            Ok(())
        }
    }
}

/// A report has two bytes for its kind (zeros for a pid, otherwise [`Step::code`]), and four for the pid or the errno.
const REPORT_BYTES: usize = 6;

/// The child's message to the parent, written with one system call.
pub(crate) enum Report {
    Failed(Step, Errno),
    Pid(i32),
}

pub(crate) fn report(pipe: &PipeWriter, report: Report) {
    let ([kind, nth], number) = match report {
        Report::Failed(step, errno) => (step.code(), errno as i32),
        Report::Pid(pid) => ([0, 0], pid),
    };
    let [a, b, c, d] = number.to_ne_bytes();
    // A failed write cannot be reported.
    let _ = write(pipe, &[kind, nth, a, b, c, d]);
}

/// Waits until the child has executed the command or died, and returns its report. There is none if a child
/// that is not detached succeeds in all steps.
pub(crate) fn read_report(mut pipe: PipeReader) -> Option<Report> {
    let mut bytes = Vec::new();
    pipe.read_to_end(&mut bytes).ok()?;
    let last = bytes.as_chunks::<REPORT_BYTES>().0.last()?;
    let (kind, number) = last.split_first_chunk::<2>()?;
    let number = i32::from_ne_bytes(number.try_into().ok()?);
    match kind {
        [0, _] => Some(Report::Pid(number)),
        code => Some(Report::Failed(Step::from_code(*code)?, Errno::from_raw(number))),
    }
}
