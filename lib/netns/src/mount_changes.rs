//! Waits for changes of this process's mounts, such as a new name of a network namespace.
#![allow(unsafe_code, reason = "tokio watches a descriptor only on the promise that it stays open")]

use crate::NsError;
use std::fs::File;
use std::io;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// The kernel reports a change of mounts as urgent data on the open mount table (proc(5)).
pub struct MountChanges(AsyncFd<File>);

impl MountChanges {
    /// Notices all changes from now on. Must be called within a tokio runtime.
    pub fn watch() -> Result<Self, NsError> {
        let failed = |e| NsError::system("watch the mount table", e);
        let table = File::open("/proc/self/mountinfo").map_err(failed)?;
        // SAFETY: the watch owns the file, so the descriptor stays open and the same until the watch is dropped.
        let watched = unsafe { AsyncFd::register_with_interest(table, Interest::PRIORITY) };
        watched.map(Self).map_err(|e| failed(io::Error::other(e.to_string())))
    }

    /// Returns once something was mounted or unmounted since the last call.
    pub async fn next(&self) {
        match self.0.ready(Interest::PRIORITY).await {
            Ok(mut ready) => ready.clear_ready(),
            // The runtime is shutting down.
            Err(_) => std::future::pending().await,
        }
    }
}
