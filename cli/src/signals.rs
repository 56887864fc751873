//! Receives the signals that would terminate this program.

use crate::error::CliError;
use nix::sys::signal::Signal;
use std::fs::File;
use tokio::signal::unix::{self, SignalKind};

/// Catches SIGINT, SIGQUIT, SIGTERM and SIGHUP until this program exits.
pub struct Signals {
    int: unix::Signal,
    quit: unix::Signal,
    term: unix::Signal,
    hup: unix::Signal,
}

impl Signals {
    pub fn catch() -> Result<Self, CliError> {
        let catch = |kind| {
            unix::signal(kind).map_err(|e| CliError::Failed(format!("cannot install a signal handler: {e}")))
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
            _ = self.int.recv() => Signal::SIGINT,
            _ = self.quit.recv() => Signal::SIGQUIT,
            _ = self.term.recv() => Signal::SIGTERM,
            _ = self.hup.recv() => Signal::SIGHUP,
        }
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
