//! The audit log of requests to a host's own daemon, whether the host is a manager or not.

use super::record::{CallerInfo, local};
use super::{Audit, PendingRecord};
use std::path::PathBuf;
use std::sync::Arc;
use tonic::Request;

/// Separate from the files of [`Audit`] on a manager, because a file must have only one writer.
const LOCAL: &str = "local.log";

/// Cheap to clone; all clones are the same log.
#[derive(Clone)]
pub struct LocalAudit(Audit);

/// The caller of a request. It is read before the request is consumed.
pub struct LocalCaller(CallerInfo);

impl LocalCaller {
    pub fn of<R>(request: &Request<R>) -> Self {
        Self(local(request))
    }
}

impl LocalAudit {
    /// Writes to a file in `dir`, which is created with the first line.
    pub fn start(dir: PathBuf) -> Self {
        Self(Audit::begin(dir, LOCAL, Arc::default()))
    }

    /// Begins the record of a call. `what` must not contain secrets.
    pub fn open(&self, caller: LocalCaller, method: &'static str, what: String) -> PendingRecord {
        PendingRecord::new(self.0.clone(), caller.0, method, what)
    }

    pub async fn flush(&self) {
        self.0.flush().await;
    }
}
