//! Chooses the release to which a stack returns if its rollback names none.

use crate::spec_edits::is_same_deployment;
use alloc::sync::Arc;
use swarm_model::{Release, ReleaseResult, ReleasedService, StoredSpec};

/// The number of the last release before the latest one that served well. `releases` has the oldest first.
pub fn rollback_target(releases: &[Arc<Release>]) -> Option<u32> {
    let (latest, earlier) = releases.split_last()?;
    let has_succeeded = latest.result == Some(ReleaseResult::Succeeded);
    // A script may repeat its rollback. That must neither return to the release that an unfinished one was leaving, nor go further back
    // after one that has left a failed release.
    let can_be_undone = has_succeeded && earlier.last().is_some_and(|left| left.is_rollback_target());
    if !can_be_undone && latest.restores.is_some() && latest.restores == rollback_target(earlier) {
        return latest.restores;
    }
    // A rollback can differ from its target, because it leaves jobs and added services alone.
    let restored = earlier.iter().find(|release| Some(release.number) == latest.restores);
    let is_running = |release: &Release| {
        has_succeeded
            && restored.into_iter().chain([latest]).any(|running| has_same_services(running, release))
    };
    let candidates = || earlier.iter().rev().filter(|release| release.is_rollback_target());
    let target = candidates().find(|release| !is_running(release)).or_else(|| candidates().next());
    target.map(|release| release.number)
}

fn has_same_services(one: &Release, other: &Release) -> bool {
    let is_same =
        |one: &StoredSpec, other: &StoredSpec| one.mode == other.mode && is_same_deployment(one, other);
    let mut pairs = one.services.values().zip(other.services.values());
    one.services.len() == other.services.len()
        && pairs.all(|(one, other)| is_same(&one.spec, &other.spec) && has_same_users(one, other))
}

/// New passwords change no spec. Their release still counts, or its rollback would undo an earlier one.
fn has_same_users(one: &ReleasedService, other: &ReleasedService) -> bool {
    one.files == other.files || one.spec.routes.iter().all(|route| route.basic_auth.is_none())
}
