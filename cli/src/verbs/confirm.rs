//! Asks a yes-or-no question at the terminal.

use crate::error::CliError;
use std::io::{IsTerminal, Write, stderr, stdin};
use tokio::sync::oneshot;

pub fn is_possible() -> bool {
    stdin().is_terminal()
}

/// For a command that does nothing without an answer.
pub fn check_possible() -> Result<(), CliError> {
    if is_possible() {
        return Ok(());
    }
    Err(CliError::Usage("there is no terminal to ask for confirmation".into()).with_help("pass `--yes`"))
}

/// Anything but yes means no.
pub async fn ask(question: &str) -> bool {
    let _ = write!(stderr(), "{question} [y/N] ");
    let (send, receive) = oneshot::channel();
    // Not a thread of the runtime, for which the program would wait after Ctrl-C.
    std::thread::spawn(move || send.send(stdin().lines().next()));
    matches!(receive.await, Ok(Some(Ok(answer))) if matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}

pub async fn to_continue() -> Result<(), CliError> {
    if ask("Continue?").await {
        Ok(())
    } else {
        Err(CliError::Failed("canceled, and nothing was changed".into()))
    }
}
