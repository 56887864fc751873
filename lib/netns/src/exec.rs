//! Runs a command in the namespaces of a running process.

use crate::spawn::{SpawnError, Spawned, cwd, start};
use crate::steps::{Isolation, Steps};
use crate::{NetNs, Process, ProcessId};
use std::ffi::OsString;
use std::fs::File;

/// A command, and the process whose network, mount and UTS namespaces it enters.
#[derive(Debug, Clone)]
pub struct ExecSpec {
    pub pid: i32,
    /// The start time of the process. If set, the command is refused if another process has this pid now.
    pub start_ticks: Option<u64>,
    pub command: Vec<OsString>,
    /// Added to the caller's environment.
    pub env: Vec<(OsString, OsString)>,
}

/// Starts the command as a child of the caller. Returns after the child's exec.
pub fn exec_in(spec: &ExecSpec) -> Result<Spawned, SpawnError> {
    let process = match spec.start_ticks {
        Some(start_ticks) => Process::reopen(ProcessId { pid: spec.pid, start_ticks })?,
        None => Process::open(spec.pid)?,
    };
    let open = |kind: &str| {
        let path = format!("/proc/{}/ns/{kind}", spec.pid);
        File::open(&path).map_err(|e| SpawnError::Step { step: format!("open {path}"), source: e })
    };
    let steps = Steps {
        mount_ns: Some(open("mnt")?),
        uts_ns: Some(open("uts")?),
        netns: NetNs::of_pid(spec.pid)?,
        isolation: Isolation::None,
        binds: Vec::new(),
        hostname: None,
        cwd: cwd()?,
        detached: false,
    };
    // If the process has exited, the opened files may belong to another process with the same pid.
    if process.has_exited() {
        return Err(crate::NsError::NoSuchProcess { pid: spec.pid }.into());
    }
    start(&spec.command, &spec.env, steps)
}
