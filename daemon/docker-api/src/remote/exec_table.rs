//! Remembers commands on other nodes. Docker's clients create, start, resize and inspect a command in separate requests, while a node
//! runs it in one stream.

use crate::error::ApiError;
use hyper::StatusCode;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::sync::Arc;
use swarm_proto::v1::TerminalSize;
use tokio::sync::watch;

/// Beyond these limits, the oldest commands that are not running are forgotten.
const MAX_EXECS: usize = 2048;
const MAX_BYTES: usize = 32 << 20;

/// Has no `Debug`, because arguments and variables often hold passwords.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ExecOptions {
    pub cmd: Vec<String>,
    pub env: Vec<String>,
    pub user: String,
    pub working_dir: String,
    pub privileged: bool,
    pub detach_keys: String,
    pub attach_stdin: bool,
    pub attach_stdout: bool,
    pub attach_stderr: bool,
    pub tty: bool,
    pub console_size: Option<[u32; 2]>,
}

#[derive(Clone, Copy, Default, PartialEq)]
pub enum Phase {
    #[default]
    Created,
    Running,
    /// The exit code is unknown if the command is detached or its client has left.
    Ended(Option<i32>),
}

#[derive(Default)]
pub struct RemoteExec {
    pub id: String,
    pub task: String,
    pub container: String,
    pub options: ExecOptions,
    /// The size of the request that created it.
    pub bytes: usize,
    pub size: watch::Sender<Option<TerminalSize>>,
    pub phase: Mutex<Phase>,
}

/// Records the end of a command when it is dropped.
pub struct RunningExec {
    pub exec: Arc<RemoteExec>,
    pub exit_code: Option<i32>,
}

impl Drop for RunningExec {
    fn drop(&mut self) {
        *self.exec.phase.lock() = Phase::Ended(self.exit_code);
    }
}

impl RemoteExec {
    pub fn begin(self: &Arc<Self>) -> Result<RunningExec, ApiError> {
        let mut phase = self.phase.lock();
        if *phase != Phase::Created {
            return Err(ApiError::new(
                StatusCode::CONFLICT,
                format!("exec command {} has already run", self.id),
            ));
        }
        *phase = Phase::Running;
        Ok(RunningExec { exec: self.clone(), exit_code: None })
    }

    /// The response to `/exec/{id}/json`.
    pub fn describe(&self) -> Value {
        let (phase, options) = (*self.phase.lock(), &self.options);
        let exit_code = if let Phase::Ended(code) = phase { code } else { None };
        json!({
            "ID": self.id,
            "ContainerID": self.container,
            "Running": phase == Phase::Running,
            "ExitCode": exit_code,
            "Pid": 0,
            "OpenStdin": options.attach_stdin,
            "OpenStdout": options.attach_stdout,
            "OpenStderr": options.attach_stderr,
            "ProcessConfig": {
                "entrypoint": options.cmd.first(),
                "arguments": options.cmd.get(1..),
                "tty": options.tty,
                "privileged": options.privileged,
                "user": options.user,
            },
        })
    }
}

/// Oldest first.
#[derive(Default)]
pub struct ExecTable(Mutex<VecDeque<Arc<RemoteExec>>>);

impl ExecTable {
    pub(super) fn get(&self, id: &str) -> Option<Arc<RemoteExec>> {
        self.0.lock().iter().rfind(|exec| exec.id == id).cloned()
    }

    pub(super) fn add(&self, new: RemoteExec) -> Result<(), ApiError> {
        let mut execs = self.0.lock();
        while execs.len() >= MAX_EXECS || execs.iter().map(|exec| exec.bytes).sum::<usize>() > MAX_BYTES {
            let idle = execs.iter().position(|exec| *exec.phase.lock() != Phase::Running);
            execs.remove(
                idle.ok_or_else(|| ApiError::unavailable("too many commands are running on other nodes"))?,
            );
        }
        execs.push_back(Arc::new(new));
        Ok(())
    }
}

/// I18
#[cfg(test)]
#[test]
fn command_runs_once_and_is_not_forgotten_while_it_runs() {
    let table = ExecTable::default();
    let add = |id: usize| {
        table.add(RemoteExec { id: id.to_string(), bytes: MAX_BYTES / 2, ..Default::default() }).unwrap()
    };
    add(0);
    let mut running = table.get("0").unwrap().begin().unwrap();
    (1..4).for_each(add);
    assert_eq!(["0", "1", "2"].map(|id| table.get(id).is_some()), [true, false, true]);
    running.exit_code = Some(7);
    drop(running);
    let ended = table.get("0").unwrap();
    assert_eq!(ended.describe()["ExitCode"], 7);
    assert!(ended.begin().is_err());
}
