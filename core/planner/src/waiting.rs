//! Finds out why tasks are pending, with a pass of the scheduler whose changes are discarded.

use crate::choose::{Candidates, Request};
use crate::load::Loads;
use crate::obstacle::{Blocked, Prospect, Waiting};
use crate::pass::Pass;
use crate::runs::next_run_ms;
use crate::slots::ServiceView;
use crate::steps::Steps;
use crate::timers::Timers;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{Service, SlotId};
use swarm_state::State;

/// The tasks that the service should have and that cannot be placed or started now.
pub fn waiting(state: &State, service: &Service, now_ms: u64) -> Vec<Waiting> {
    let Some(service) = service.in_effect() else { return Vec::new() };
    single_pass(&ServiceView::new(state, &service, now_ms), &mut || [0; 16]).waiting
}

/// The steps that follow from the recorded times.
pub fn single_pass<'a>(view: &ServiceView<'a>, random: &mut dyn FnMut() -> [u8; 16]) -> Steps<'a> {
    Pass::run(view, &Timers::from_records(view), random)
}

/// Why no node could run the first task of a scheduled job now. `None` if no run is due, during a run, which [`waiting`] explains, and while a suitable
/// node is only restarting.
pub fn next_run_obstacle(state: &State, service: &Service, now_ms: u64) -> Option<String> {
    if next_run_ms(service).is_none() || service.runs.open().is_some() {
        return None;
    }
    first_task_obstacle(state, service, now_ms).map(|blocked| blocked.reason)
}

/// Why no node could run the first task of a job now. `None` while a suitable node is only restarting.
pub fn first_task_obstacle(state: &State, service: &Service, now_ms: u64) -> Option<Blocked> {
    let view = ServiceView::new(state, service, now_ms);
    let mut candidates = Candidates::new(&view, Loads::new(&view));
    let (version, spec) = (service.version, &*service.spec);
    let may_be_tied_to_volume = !spec.mode.is_global() && !spec.local_volumes.is_empty();
    let blocked = if may_be_tied_to_volume {
        let slot = SlotId::Replica(1);
        let request = Request { slot, version, spec, replaces: &[], stops_first: false, destination: None };
        candidates.choose(&request).err()?
    } else if candidates.has_suitable_node(spec) {
        return None;
    } else {
        candidates.why_none(version, spec)
    };
    (blocked.prospect != Prospect::Soon).then_some(blocked)
}
