//! Identifies the timers of a member.

/// Timers fire in the order of their keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TimerKey {
    pub due: u64,
    /// Distinguishes timers that are due at the same time.
    pub sequence: u64,
}
