//! The progress of a release as users see it. It is derived on request, and never stored.

use crate::FailureCause;
use alloc::string::String;

/// One service, or a network, secret or config that was rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceProgress {
    pub name: String,
    pub phase: ServicePhase,
    /// How far it is, or why it waits or has failed. Safe for viewers.
    pub text: String,
    /// See [`crate::TaskStatus::details`].
    pub details: String,
    /// Set if the service has failed the release, also while it rolls back.
    pub cause: Option<FailureCause>,
    /// The leader is about to take its step, or one for a network, secret or config.
    pub is_due: bool,
    /// Says what has become of the service after a failed transfer, as in `was rolled back`. May be empty.
    pub handback: String,
    /// How long the release still waits for a starting container; 0 if it is not waiting for one.
    pub time_left_ms: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServicePhase {
    Waiting,
    Pulling,
    Migrating,
    Starting,
    Stopping,
    AwaitingPromotion,
    RollingBack,
    Done,
    Unchanged,
    Removed,
    Failed,
    Skipped,
    /// Another service has failed, and this one has returned to its previous version.
    RolledBack,
    /// Another service has failed, and this one's update goes no further.
    Halted,
}
