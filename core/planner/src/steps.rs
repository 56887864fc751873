//! The result of one pass over the slots.

use crate::obstacle::Waiting;
use crate::status::SlotStatus;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{ServiceId, Task};
use swarm_state::TaskChange;

#[derive(Default)]
pub struct Steps<'a> {
    pub changes: Vec<TaskChange>,
    /// The tasks that have to leave their nodes and get no replacement. `drain_order` decides when they stop.
    pub unreplaced: Vec<&'a Task>,
    pub waiting: Vec<Waiting>,
    /// One for each slot that counts for the rollout.
    pub statuses: Vec<SlotStatus>,
    /// The held task on whose node the next step of the hook may run.
    pub prepared_for_hook: Option<&'a Task>,
    /// The directories whose copies could end a wait for a lost node.
    pub wanted_paths: BTreeSet<String>,
    /// The linked services whose progress has decided about a step.
    pub awaited: BTreeSet<ServiceId>,
    pub due_in_ms: Option<u64>,
}
