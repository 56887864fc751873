//! The state that the task in `edge/` shares with the rest of the worker.

use std::path::PathBuf;
use std::time::Duration;
use swarm_model::{Revision, SiteName};
use tokio::sync::watch;

#[derive(Default)]
pub(crate) struct EdgeStatus {
    /// The last revision whose endpoints the kernel was configured to reach. `None` until the kernel may be changed.
    pub(crate) in_kernel: watch::Sender<Option<Revision>>,
    pub(crate) proxy: watch::Sender<ProxyStatus>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct ProxyStatus {
    /// No request follows a table that is older than this revision: the proxy has the table, or no proxy runs.
    pub(crate) revision: Revision,
    /// A proxy serves the routes and certificates of `revision`, on its ports.
    pub(crate) is_current: bool,
    /// Why that is not so; empty if it is, or is about to be.
    pub(crate) error: String,
    /// The hosts whose certificate the proxy has rejected, with the reason.
    pub(crate) unusable_certificates: Vec<(SiteName, String)>,
    /// The control socket of the proxy that accepts connections.
    pub(crate) socket: Option<PathBuf>,
}

impl EdgeStatus {
    /// Waits until [`ProxyStatus::revision`] has reached `revision`; false after the timeout.
    pub(crate) async fn reached(&self, revision: Revision, within: Duration) -> bool {
        let mut status = self.proxy.subscribe();
        let reached = status.wait_for(|status| status.revision >= revision);
        tokio::time::timeout(within, reached).await.is_ok_and(|result| result.is_ok())
    }
}
