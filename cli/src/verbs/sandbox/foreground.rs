//! Waits for a command in the foreground: forwards signals to it and returns its exit code.

use crate::error::{CliError, exit};
use crate::signals::{Signals, to_be_passed_on};
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, ExitStatus};
use swarm_netns::Process;

/// Waits until the command exits. An exit code other than 0 becomes this program's own.
pub async fn wait_in_foreground(mut child: Child, signals: &mut Signals) -> Result<(), CliError> {
    // If opening fails, the command has already exited. This never opens another process, because the id of a child is not reused before
    // `wait`.
    if let Ok(process) = Process::open(child.id().cast_signed()) {
        loop {
            tokio::select! {
                _ = process.exited() => break,
                signal = signals.next() => pass_on(&process, signal),
            }
        }
    }
    let status = child.wait().map_err(|e| CliError::RunFailed {
        code: exit::RUN_FAILED,
        message: format!("cannot get the exit status of the command: {e}"),
    })?;
    match code(status) {
        0 => Ok(()),
        code => Err(CliError::Ended(code)),
    }
}

fn pass_on(process: &Process, signal: nix::sys::signal::Signal) {
    if to_be_passed_on(signal) {
        // The command may just have exited, so a failure is ignored.
        let _ = process.signal(signal);
    }
}

/// The exit code. For a command killed by a signal it is 128 plus the signal's number, as in shells.
fn code(status: ExitStatus) -> u8 {
    let code = status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or(0));
    u8::try_from(code).unwrap_or(exit::RUN_FAILED)
}
