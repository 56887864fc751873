//! The changes that a decision asks of whoever carries out the release.

use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{Reversal, StepState};

/// Each begins with the position of its step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Make the change, and call [`swarm_model::ReleaseStep::note_taken`] or [`crate::after_rejection`].
    Take(usize),
    /// Set the state. `Halted` also pauses the service's rollout.
    Mark(usize, StepState),
    /// Roll the service back, because the named one has failed. Set `undo` to `Done` or `Impossible`, and the state to `Halted`
    /// unless it is `Failed`.
    RollBack(usize, String),
    /// Reverse the step in the first way that works, because the named object has failed, and set `handback`. Only for a step with
    /// `Handback::Possible`.
    HandBack(usize, String, Vec<Reversal>),
}
