//! Tells the leader which containers have exited while the daemon is away.
//!
//! The standby has no credentials with which to call a manager. But the leader keeps probing the gossip port, which is free until the
//! daemon returns. The standby listens there once it has something to report, and reads nothing.

use super::duties::Duties;
use crate::cluster::gossip::listen_for_streams;
use std::io;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use tokio::sync::{Mutex, watch};
use tokio::time::{sleep, timeout};

/// How often the standby looks for the first exit, or tries a port that is in use.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The pause between two callers, so that nobody can keep the name servers' thread busy by connecting.
const ACCEPT_PAUSE: Duration = Duration::from_millis(10);
const SEND_DEADLINE: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct ExitReporter {
    /// The number of daemons that are connected.
    daemons: watch::Sender<usize>,
    /// Held while the standby may have the port.
    port: Mutex<()>,
}

impl ExitReporter {
    /// Returns when the port is free for the daemon.
    pub(super) async fn note_daemon(&self) {
        self.daemons.send_modify(|count| *count += 1);
        drop(self.port.lock().await);
    }

    pub(super) fn note_daemon_gone(&self) {
        self.daemons.send_modify(|count| *count -= 1);
    }

    /// Runs until it is dropped.
    pub(super) async fn run(&self, duties: &Duties) {
        let mut daemons = self.daemons.subscribe();
        while daemons.wait_for(|count| *count == 0).await.is_ok() {
            let _port = self.port.lock().await;
            tokio::select! {
                () = report(duties) => {}
                _ = daemons.wait_for(|count| *count > 0) => {}
            }
        }
    }
}

/// Never returns.
async fn report(duties: &Duties) {
    let listener = listen_after_first_exit(duties).await;
    loop {
        // The leader asks again.
        let _ = report_to_next_caller(&listener, duties).await;
        sleep(ACCEPT_PAUSE).await;
    }
}

async fn listen_after_first_exit(duties: &Duties) -> TcpListener {
    loop {
        sleep(CHECK_INTERVAL).await;
        if !duties.exits().tasks.is_empty()
            && let Ok(listener) = listen_for_streams().await
        {
            return listener;
        }
    }
}

async fn report_to_next_caller(listener: &TcpListener, duties: &Duties) -> io::Result<()> {
    let (mut caller, _) = listener.accept().await?;
    let report = serde_json::to_vec(&duties.exits())?;
    timeout(SEND_DEADLINE, caller.write_all(&report)).await?
}
