//! Finds out why tasks are pending, with a pass of the scheduler whose changes are discarded.

use crate::obstacle::Waiting;
use crate::replace::Pass;
use crate::slots::ServiceView;
use crate::timers::{Now, Timers};
use alloc::vec::Vec;
use swarm_model::Service;
use swarm_state::State;

/// The tasks that the service should have and that cannot be placed or started now.
pub fn waiting(state: &State, service: &Service, now_ms: u64) -> Vec<Waiting> {
    let Some(service) = service.in_effect() else { return Vec::new() };
    let (view, mut timers) = (ServiceView::new(state, &service, now_ms), Timers::default());
    timers.observe(&view, Now { wall_ms: now_ms, steady_ms: 0 });
    Pass::run(&view, &timers, &mut || [0; 16]).waiting
}
