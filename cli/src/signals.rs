//! Receives the signals that would terminate this program.

use crate::error::{CliError, exit};
use nix::sys::signal::Signal;
use std::fs::File;
use tokio::signal::unix::{self, SignalKind};

/// Catches SIGINT, SIGQUIT, SIGTERM and SIGHUP until this program exits.
pub struct Signals {
    int: Option<unix::Signal>,
    quit: Option<unix::Signal>,
    term: Option<unix::Signal>,
    hup: Option<unix::Signal>,
}

impl Signals {
    pub fn catch() -> Result<Self, CliError> {
        Self::catch_except(0)
    }

    /// Leaves the signals alone that this program inherited as ignored, as under `nohup`. Without /proc, it leaves SIGHUP alone.
    pub fn catch_unless_ignored() -> Result<Self, CliError> {
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
        let ignored = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
        Self::catch_except(ignored.unwrap_or(bit(SignalKind::hangup())))
    }

    fn catch_except(mask: u64) -> Result<Self, CliError> {
        let catch = |kind: SignalKind| {
            let caught = (mask & bit(kind) == 0).then(|| unix::signal(kind)).transpose();
            caught.map_err(|e| CliError::Failed(format!("cannot install a signal handler: {e}")))
        };
        Ok(Self {
            int: catch(SignalKind::interrupt())?,
            quit: catch(SignalKind::quit())?,
            term: catch(SignalKind::terminate())?,
            hup: catch(SignalKind::hangup())?,
        })
    }

    /// Waits for the next signal.
    pub async fn next(&mut self) -> Signal {
        tokio::select! {
            _ = receive(self.int.as_mut()) => Signal::SIGINT,
            _ = receive(self.quit.as_mut()) => Signal::SIGQUIT,
            _ = receive(self.term.as_mut()) => Signal::SIGTERM,
            _ = receive(self.hup.as_mut()) => Signal::SIGHUP,
        }
    }
}

/// After a signal, `explain` says what becomes of the work.
pub async fn interruptible(
    work: impl Future<Output = Result<(), CliError>>,
    explain: impl FnOnce(),
) -> Result<(), CliError> {
    let mut signals = Signals::catch_unless_ignored()?;
    tokio::select! {
        biased;
        _ = signals.next() => explain(),
        result = Box::pin(work) => return result,
    }
    Err(CliError::Ended(exit::INTERRUPTED))
}

fn bit(kind: SignalKind) -> u64 {
    1 << (kind.as_raw_value() - 1)
}

async fn receive(signal: Option<&mut unix::Signal>) -> Option<()> {
    match signal {
        Some(signal) => signal.recv().await,
        None => std::future::pending().await,
    }
}

/// Whether to pass a signal on. Ctrl-C and Ctrl-\ reach the whole foreground group of a terminal, including the command, which would
/// otherwise get them twice.
pub fn to_be_passed_on(signal: Signal) -> bool {
    match signal {
        Signal::SIGINT | Signal::SIGQUIT => !in_terminals_foreground(),
        _ => true,
    }
}

fn in_terminals_foreground() -> bool {
    let terminal = File::open("/dev/tty");
    terminal.is_ok_and(|tty| nix::unistd::tcgetpgrp(&tty) == Ok(nix::unistd::getpgrp()))
}
