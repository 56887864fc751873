//! Hands the user's terminal over to a remote process.

use crate::error::CliError;
use ratatui::crossterm::terminal::{disable_raw_mode, enable_raw_mode, window_size};
use swarm_proto::stream::{Frame, StreamSender};
use swarm_proto::v1::TerminalSize;
use tokio::signal::unix::{SignalKind, signal};

/// Restores the terminal when it is dropped.
pub struct RawMode(());

impl RawMode {
    pub fn enter() -> Result<Self, CliError> {
        enable_raw_mode().map(Self).map_err(|e| CliError::Failed(format!("cannot set up the terminal: {e}")))
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        // This fails only if the terminal is gone.
        let _ = disable_raw_mode();
    }
}

pub fn size() -> Option<TerminalSize> {
    let size = window_size().ok().filter(|size| size.rows > 0 && size.columns > 0)?;
    Some(TerminalSize { rows: size.rows.into(), columns: size.columns.into() })
}

/// Sends the size after each change, and once at the start, because it may have changed since the request.
pub async fn send_sizes(tx: &StreamSender) -> Result<(), CliError> {
    let changes = signal(SignalKind::window_change());
    let mut changes =
        changes.map_err(|e| CliError::Failed(format!("cannot install a signal handler: {e}")))?;
    loop {
        if let Some(size) = size()
            && tx.send(Frame::Resize(size)).await.is_err()
        {
            return Ok(());
        }
        changes.recv().await;
    }
}
