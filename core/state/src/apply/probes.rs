//! Decides which containers of a service must respond to HTTP before they are ready.
//!
//! A program that was deployed below `RELEASE_RUNS_LEVEL` may serve with a dead route. A probe would take its other routes down at the next
//! restart, so it stays exempt until it is replaced.

use super::Step;
use crate::spec_edits::unforced;
use crate::{ReleasePart, State};
use swarm_model::{RELEASE_RUNS_LEVEL, Service, StoredSpec};

/// Call this for a service that is about to be created.
pub fn begin(step: &Step<'_>, service: &mut Service, part: ReleasePart) {
    if step.state.feature_level() >= RELEASE_RUNS_LEVEL
        && !service.spec.routes.is_empty()
        && !restores_exempt_program(step.state, service, part)
    {
        service.probed_from.get_or_insert(step.index);
    }
}

/// Call this for a service that is about to be stored with a new spec.
pub fn follow_update(step: &Step<'_>, before: &Service, service: &mut Service, part: ReleasePart) {
    if restores_exempt_program(step.state, service, part) {
        service.probed_from = None;
    } else if is_restart(&before.spec, &service.spec) {
        follow_restart(before, service);
    } else {
        begin(step, service, part);
    }
}

/// Passes the exemption on to a new container of the same program.
pub fn follow_restart(before: &Service, service: &mut Service) {
    if !before.is_probed(before.version) && service.is_probed(service.version) {
        service.probed_from = None;
    }
}

fn is_restart(before: &StoredSpec, after: &StoredSpec) -> bool {
    before.files == after.files
        && after.routes.iter().all(|route| before.routes.iter().any(|old| old.action == route.action))
        && (before.template == after.template || unforced(&before.template) == unforced(&after.template))
}

fn restores_exempt_program(state: &State, service: &Service, part: ReleasePart) -> bool {
    let Some(history) = service.stack.as_deref().and_then(|stack| state.history(stack)) else { return false };
    let target = history.releases.last().and_then(|latest| history.release(latest.restores?));
    let restored = target.and_then(|release| release.services.get(&service.spec.name));
    part.is_rollback && restored.is_some_and(|restored| !restored.is_probed)
}
