//! Collects what decides whether a service may return to storage that it had before.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use swarm_model::{Service, StoredSpec, is_derived_job};
use swarm_services::{Neighbor, Revival, parse_stored};
use swarm_state::State;

pub fn revival<'s>(
    state: &'s State,
    service: &Service,
    after: &StoredSpec,
    is_rollback: bool,
) -> Revival<'s> {
    let history = service.stack.as_deref().and_then(|stack| state.history(stack));
    let in_stack = state.services().filter(|other| history.is_some() && other.stack == service.stack);
    let others = in_stack.filter(|other| other.id != service.id && !is_derived_job(&other.spec.labels));
    Revival {
        before: parse_stored(&service.spec),
        after: parse_stored(after),
        is_rollback,
        neighbors: others.filter_map(|other| neighbor(state, other)).collect(),
        releases: history.map_or(&[], |history| &history.releases),
    }
}

/// A service whose start is held writes only where its earlier tasks do.
fn neighbor(state: &State, service: &Service) -> Option<Neighbor> {
    let running = state.tasks_of(&service.id).filter(|task| !task.is_held && !task.status.state.is_final());
    let versions: BTreeSet<_> = running.map(|task| task.version).collect();
    let specs = versions.into_iter().filter_map(|version| service.spec_of(version));
    let running: Vec<_> = specs.map(|spec| parse_stored(spec)).collect();
    let spec =
        if service.gates.is_start_held { running.first()?.clone() } else { parse_stored(&service.spec) };
    Some(Neighbor { spec, running })
}
