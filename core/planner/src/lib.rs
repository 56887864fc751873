//! Decides which tasks a service gets next, on which nodes, and which have to stop.
//!
//! The leader calls [`plan`] after each change that concerns a service, carries out the answer, and calls it again until nothing is left to
//! do. So each answer is only the next step, and a new leader continues where the last one has stopped.
//!
//! The crate is `no_std`, so it has no I/O, clocks or randomness.
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::unreachable))]
#![cfg_attr(not(test), deny(clippy::indexing_slicing, clippy::string_slice))]
#![no_std]

extern crate alloc;

mod choose;
mod lost;
mod obstacle;
mod outcome;
mod slots;
mod trial;

use alloc::string::String;
use alloc::vec::Vec;
use choose::Candidates;
pub use lost::is_task_lost;
use slots::{Place, Places, Step};
use swarm_model::{Id, NodeId, Revision, Service, ServiceMode, TaskId, TaskState};
use swarm_state::{MAX_TASKS_PER_COMMAND, NewTask, State, Verdict, endpoints_of_task};
use trial::judge_version;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    /// The leader's verdict on the service's current version, if there is a new one.
    pub verdict: Option<Verdict>,
    pub stop: Vec<TaskId>,
    pub place: Vec<NewTask>,
    /// When to plan again although nothing has changed.
    pub due_ms: Option<u64>,
}

impl Plan {
    pub fn is_empty(&self) -> bool {
        self.verdict.is_none() && self.stop.is_empty() && self.place.is_empty()
    }
}

/// A task that no node can run now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Waiting {
    /// 0 if the service has one task on every node.
    pub slot: u32,
    pub node: Option<NodeId>,
    /// One sentence that says for all nodes why they cannot run it.
    pub reason: String,
    pub since_ms: u64,
}

/// Returns the next step, with no more tasks than fit into one command. `now_ms`: the leader's clock. `random`: sixteen random
/// bytes for each id.
pub fn plan(state: &State, service: &Service, now_ms: u64, random: &mut dyn FnMut() -> [u8; 16]) -> Plan {
    let mut places = Places::new(state, service, now_ms);
    let why_waiting = || waiting(state, service, now_ms).into_iter().next().map(|waiting| waiting.reason);
    let (verdict, due_ms) = judge_version(&places, why_waiting);
    if matches!(verdict, Some(Verdict::Pause(_) | Verdict::RollBack(_))) {
        // The verdict changes the service, so the next step is planned after it has been applied.
        return Plan { verdict, ..Plan::default() };
    }
    let due_ms = due_ms.into_iter().chain(places.due_ms()).min();
    let mut plan = Plan { verdict, stop: places.surplus(), place: Vec::new(), due_ms };
    // Most plans place no task.
    let mut candidates = None;
    for place in places.wanted.clone() {
        if plan.place.len() >= MAX_TASKS_PER_COMMAND || plan.stop.len() >= MAX_TASKS_PER_COMMAND {
            break;
        }
        let step = places.next_step(&place);
        let mut add = |node, earlier_failures| {
            let new = new_task(service, places.version_of(&place), &place, node, random);
            plan.place.extend(new.map(|new| NewTask { earlier_failures, ..new }));
        };
        let instead_of = match step {
            Step::Nothing => continue,
            Step::Stop(tasks) => {
                plan.stop.extend(tasks);
                continue;
            }
            Step::LeaveFailingNode(task) => {
                let candidates = candidates.get_or_insert_with(|| Candidates::new(&places));
                if places.local_volume(&place).is_none()
                    && let Some(node) = candidates.choose_without_failures(&place)
                {
                    add(node, places.earlier_failures(task));
                }
                continue;
            }
            Step::Start => Vec::new(),
            Step::Move(ref tasks) | Step::Replace(ref tasks) => tasks.clone(),
        };
        let candidates = candidates.get_or_insert_with(|| Candidates::new(&places));
        candidates.note_leaving(&instead_of);
        match candidates.choose(&place, places.local_volume(&place)) {
            Ok(node) => add(node, 0),
            // No node can run the new task now. The old tasks stop if they cannot stay anyway, or if that makes room for it.
            Err(_) if matches!(step, Step::Move(_)) || candidates.can_run_after(&instead_of) => {
                plan.stop.extend(instead_of);
            }
            // Every suitable node has the maximum number of tasks, so the update continues with the other places.
            Err(_) if candidates.hit_task_limit => places.skip_in_update(&place),
            Err(_) => {}
        }
    }
    plan.stop.truncate(MAX_TASKS_PER_COMMAND);
    plan
}

/// `None` if the service has no such version any more.
fn new_task(
    service: &Service,
    version: Revision,
    place: &Place,
    node: NodeId,
    random: &mut dyn FnMut() -> [u8; 16],
) -> Option<NewTask> {
    let spec = service.spec_of(version)?;
    Some(NewTask {
        id: Id::from_random(random()),
        service: service.id,
        version,
        slot: place.slot,
        node,
        endpoints: (0..endpoints_of_task(spec)).map(|_| Id::from_random(random())).collect(),
        earlier_failures: 0,
    })
}

/// How many of the service's tasks are running, except those that have been told to stop, or are lost with their node.
pub fn count_running(state: &State, service: &Service, now_ms: u64) -> usize {
    let running =
        state.tasks_of(&service.id).filter(|task| task.wanted && task.status.state == TaskState::Running);
    running.filter(|task| !is_task_lost(state, task, now_ms)).count()
}

/// How many tasks the service should have.
pub fn count_wanted(state: &State, service: &Service, now_ms: u64) -> usize {
    match service.spec.mode {
        ServiceMode::Replicated { replicas } => replicas as usize,
        ServiceMode::ReplicatedJob { completions, .. } => completions as usize,
        ServiceMode::Global | ServiceMode::GlobalJob => Places::new(state, service, now_ms).wanted.len(),
    }
}

/// The tasks that the service should have and that no node can run now.
pub fn waiting(state: &State, service: &Service, now_ms: u64) -> Vec<Waiting> {
    let mut places = Places::new(state, service, now_ms);
    let mut candidates = Candidates::new(&places);
    let wanted = places.wanted.clone();
    let wait = |place: Place| {
        let old = match places.next_step(&place) {
            Step::Start => Vec::new(),
            Step::Replace(tasks) => tasks,
            Step::Nothing | Step::Stop(_) | Step::Move(_) | Step::LeaveFailingNode(_) => return None,
        };
        // A task does not count as waiting if it can run as soon as the old tasks have stopped.
        let reason = candidates
            .choose(&place, places.local_volume(&place))
            .err()
            .filter(|_| !candidates.can_run_after(&old))?;
        let since_ms = places.empty_since(&place);
        Some(Waiting { slot: place.slot, node: place.node, reason, since_ms })
    };
    wanted.into_iter().filter_map(wait).collect()
}

#[cfg(test)]
mod tests;
