//! Makes the kernel match the desired state, and repairs differences that arise later.
//!
//! There is one actor for each scope: the host's gateway, the macvlan interfaces, and each overlay or local network. Scopes do not wait for
//! each other, and only one pass at a time works on a scope.

mod actor;
mod describe;
mod handle;
mod leaving;
mod pass;
mod timing;

use std::path::PathBuf;
use std::time::Duration;

pub use handle::{Reconciler, ReconcilerHandle, Submitted};

#[derive(Debug, Clone)]
pub struct ReconcileConfig {
    /// The directory of the overlays' namespaces: `<run-dir>/netns`. Created if it is missing.
    pub netns_dir: PathBuf,
    /// How often everything is compared, even without an event.
    pub audit_interval: Duration,
}

impl ReconcileConfig {
    pub const AUDIT_INTERVAL: Duration = Duration::from_secs(30);

    pub fn new(netns_dir: PathBuf) -> Self {
        Self { netns_dir, audit_interval: Self::AUDIT_INTERVAL }
    }
}

/// Why the kernel does not match. Each reason is a message for the user.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", summarize(.reasons))]
pub struct ReconcileError {
    pub reasons: Vec<String>,
}

fn summarize(reasons: &[String]) -> String {
    match reasons {
        [only] => only.clone(),
        several => format!("several kernel changes failed ({})", several.join("; ")),
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Counters {
    /// Operations that repaired a difference, as opposed to those for a new desired state.
    pub repairs: u64,
    /// What was repaired last, and where; empty if nothing was.
    pub last_repair: String,
    /// All operations.
    pub steps: u64,
    /// How often a scope was read from the kernel and compared.
    pub audits: u64,
    /// How often notifications were lost because there were too many. An audit follows each loss.
    pub lost: u64,
    /// Operations that failed.
    pub failures: u64,
    /// The first difference that remains now, as a message. `None` if none is known.
    pub last_error: Option<String>,
}
