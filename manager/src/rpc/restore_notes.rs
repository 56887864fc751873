//! Gathers `doctor`'s notes on what a restore would lack, and on the copies that stand in for files since one.

use std::collections::BTreeSet;
use swarm_health::RestoreGaps;
use swarm_model::{Escaped, Service, Task, is_derived_job};
use swarm_services::parse_stored;
use swarm_state::State;

pub fn restore_notes(state: &State) -> Vec<String> {
    let mut gaps = RestoreGaps::default();
    let mut copies = BTreeSet::new();
    for service in state.services().filter(|service| !is_derived_job(&service.spec.labels)) {
        let tasks = Vec::from_iter(state.tasks_of(&service.id).filter(|task| task.is_live()));
        copies.extend(tasks.iter().flat_map(|task| used_copies(state, task)));
        if state.backup_settings().repository.is_some() {
            add_gaps(&mut gaps, state, service, &tasks);
        }
    }
    gaps.notes().into_iter().chain(copies).collect()
}

fn add_gaps(gaps: &mut RestoreGaps, state: &State, service: &Service, tasks: &[&Task]) {
    let engines = tasks.iter().filter_map(|task| state.node(&task.node)?.engine.as_ref());
    let shares = Vec::from_iter(engines.flat_map(|engine| &engine.shares).map(String::as_str));
    gaps.add_service(&parse_stored(&service.spec), &shares);
    // Each run of a job starts with new anonymous volumes.
    for task in tasks.iter().filter(|_| !service.spec.mode.is_job()) {
        gaps.add_task(service.spec.name.as_str(), &task.status.data);
    }
}

fn used_copies(state: &State, task: &Task) -> impl Iterator<Item = String> {
    let host = state.hostname(task.node);
    let notices = task.status.data.used_copies();
    notices.map(move |notice| Escaped(&notice.describe(task.service_name.as_str(), &host)).to_string())
}
