//! Gives the job of `service run` the versions of secrets and configs that its spec names, also those that only a release still has.

use super::{Step, secrets_and_configs};
use crate::{Refusal, State};
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{RELEASE_RUNS_LEVEL, ReleasedFile, SecretOrConfigRef, StoredSpec, is_one_off, stack_name};

/// Empty for any other service, which gets the latest versions.
pub fn pinned_files<'s>(state: &State, spec: &'s StoredSpec) -> &'s [SecretOrConfigRef] {
    if state.feature_level() >= RELEASE_RUNS_LEVEL && is_one_off(&spec.labels) { &spec.files } else { &[] }
}

/// The pinned versions that have to be restored from the stack's history.
pub fn released_files(step: &Step<'_>, spec: &StoredSpec) -> Result<Vec<ReleasedFile>, Refusal> {
    let pinned = pinned_files(step.state, spec);
    let history = stack_name(&spec.labels).and_then(|stack| step.state.history(stack));
    let released: Vec<ReleasedFile> = history
        .into_iter()
        .flat_map(|history| &history.files)
        .filter(|kept| pinned.iter().any(|used| (used.file, used.version) == kept.key()))
        .filter(|kept| step.state.file(&kept.id).is_some_and(|file| file.data_of(kept.version).is_none()))
        .cloned()
        .collect();
    if !released.is_empty() {
        secrets_and_configs::check_total_size(step, released.iter().map(|kept| kept.data.0.len()).sum())?;
    }
    Ok(released)
}

pub fn with_released(chosen: &[SecretOrConfigRef], released: &[ReleasedFile]) -> Arc<[SecretOrConfigRef]> {
    let pin = |used: &SecretOrConfigRef| {
        let kept = released.iter().find(|kept| kept.id == used.file);
        SecretOrConfigRef { version: kept.map_or(used.version, |kept| kept.version), ..used.clone() }
    };
    chosen.iter().map(pin).collect()
}

/// Nodes read the data as an earlier version, which is forgotten again with the job.
pub fn restore_files(step: &mut Step<'_>, released: Vec<ReleasedFile>) {
    for kept in released {
        let Some(mut file) = step.state.file(&kept.id).cloned() else { continue };
        file.earlier.insert(kept.version, kept.data);
        step.state.put_secret_or_config(file, &mut step.events);
    }
}
