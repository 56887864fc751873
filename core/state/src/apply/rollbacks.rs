//! Records what later rollbacks need to know: who has set a replica count, and which releases an operator has undone. Also gives the
//! updates of a stack's rollback their rules. None of this applies below `RELEASE_RUNS_LEVEL`.

use super::Step;
use crate::spec_edits::{has_rollback_order, is_same_deployment, is_same_program, with_replicas};
use crate::{Event, ReleasePart, State};
use alloc::sync::Arc;
use swarm_model::{RELEASE_RUNS_LEVEL, Release, Rescale, Service, StoredSpec, UpdatePhase, UpdateRules};

/// Gives an operator's new count to the stable version too, so that undoing an earlier update does not undo the scaling. Quotas and
/// clients then see the spec that a rollback will restore.
pub fn keep_scaling(state: &State, before: &Service, service: &mut Service) {
    if state.feature_level() >= RELEASE_RUNS_LEVEL
        && let Some(stable) = &mut service.previous
        && stable.version != before.version
        && stable.spec != before.spec
    {
        stable.spec = Arc::new(with_replicas(&stable.spec, service.spec.mode));
    }
}

/// Sets the rules of an update that a stack's rollback has started. They outlast a retry or a restart.
pub fn choose_rules(state: &State, before: &Service, service: &mut Service, part: ReleasePart) {
    let latest = before.stack.as_deref().and_then(|stack| state.history(stack)?.releases.last());
    // A deploy sets `is_rollback` too, when it only takes a port from a service.
    let begins = part.is_rollback && latest.is_some_and(|release| release.restores.is_some());
    let continues = before.is_restoring() && is_same_program(&before.spec, &service.spec);
    if state.feature_level() >= RELEASE_RUNS_LEVEL
        && let Some(update) = &mut service.update
        && update.phase == UpdatePhase::Updating
        && (begins || continues || update.restore_rules.is_some())
    {
        update.restore_rules = Some(restore_rules(&service.spec));
    }
}

/// Docker's default order for a rollback is stop-first, which would interrupt a service whose updates do not.
fn restore_rules(spec: &StoredSpec) -> UpdateRules {
    if has_rollback_order(spec) {
        spec.rollback
    } else if spec.rollback == UpdateRules::default() {
        spec.update
    } else {
        UpdateRules { order: spec.update.order, ..spec.rollback }
    }
}

/// Call this for an accepted update. It records the count if a release has changed that.
pub fn note_rescale(step: &mut Step<'_>, before: &Service, service: &Service, part: ReleasePart) {
    if (step.is_of_release || part.number.is_some())
        && let Some(rescale) = Rescale::between(before.spec.mode, service.spec.mode)
        && let Some(latest) = releases_of(step.state, before).and_then(<[_]>::last_mut)
    {
        Arc::make_mut(latest).rescaled.entry(before.spec.name.clone()).or_insert(rescale).to = rescale.to;
    }
}

/// Call this for an accepted `service rollback`. It marks the releases with the undone spec, and clears those with the restored one.
pub fn note_undone(step: &mut Step<'_>, before: &Service, restored: &StoredSpec) {
    let Some(releases) = releases_of(step.state, before) else { return };
    let name = &restored.name;
    let only_scales = is_same_deployment(&before.spec, restored);
    let is_same = |recorded: &StoredSpec, spec: &StoredSpec| {
        is_same_deployment(recorded, spec) && (!only_scales || recorded.mode == spec.mode)
    };
    // Undoing a count or another rollback says nothing against a release, unless it returns to an older one.
    let mut goes_back =
        !only_scales && before.update.as_ref().is_none_or(|update| !update.phase.is_rollback());
    for release in releases {
        let Some(recorded) = release.services.get(name) else { continue };
        if is_same(&recorded.spec, restored) {
            Arc::make_mut(release).undone.remove(name);
            goes_back = true;
        } else if goes_back && is_same(&recorded.spec, &before.spec) {
            Arc::make_mut(release).undone.insert(name.clone());
        }
    }
    step.events.push(Event::ReleasesChanged);
}

fn releases_of<'s>(state: &'s mut State, service: &Service) -> Option<&'s mut [Arc<Release>]> {
    let stack = service.stack.as_deref().filter(|_| state.feature_level() >= RELEASE_RUNS_LEVEL)?;
    Some(Arc::make_mut(state.tables.histories.get_mut(stack)?).releases.as_mut_slice())
}
