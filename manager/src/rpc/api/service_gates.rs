//! Checks the hook and the canaries of a service that is created or updated.

use swarm_model::{CANARY_LABEL, PRE_START_LABEL, RELEASES_LEVEL, Service, ServiceMode, StoredSpec};
use swarm_proto::v1;
use swarm_services::{AcceptedService, check_canaries, may_skip_hook};
use swarm_state::{ReleasePart, State};
use tonic::Status;

pub fn release_part(part: Option<&v1::ReleasePart>) -> ReleasePart {
    let number = part.map(|part| part.number).filter(|number| *number > 0);
    let v1::ReleasePart { is_rollback, skips_hook, queues_routes, .. } = part.copied().unwrap_or_default();
    ReleasePart {
        number,
        is_rollback,
        holds_start: false,
        skips_hook,
        queues_routes,
        has_safe_defaults: false,
    }
}

/// For a request that is not a restart.
pub fn check_runs_hook(release: ReleasePart) -> Result<(), Status> {
    if release.skips_hook {
        return Err(Status::invalid_argument("only a restart can skip the pre_start steps"));
    }
    Ok(())
}

/// No new code may start before its hook has succeeded.
pub fn check_skipped_hook(before: &Service, spec: &StoredSpec, release: ReleasePart) -> Result<(), Status> {
    if !release.skips_hook || may_skip_hook(before, spec) {
        return Ok(());
    }
    Err(Status::failed_precondition(format!(
        "service \"{}\" cannot skip its pre_start steps, because they have not succeeded for this version; \
         deploy it again, or roll it back",
        before.spec.name
    )))
}

/// Rejects the labels while a manager would ignore them. Those that an older release has stored only stay without effect, because their
/// service must remain updatable.
pub fn check_level(
    state: &State,
    accepted: &mut AcceptedService,
    previous: Option<&StoredSpec>,
) -> Result<(), Status> {
    let spec = &mut accepted.spec;
    if !spec.has_gates() || state.feature_level() >= RELEASES_LEVEL {
        return Ok(());
    }
    let (feature, label) =
        if spec.hook_steps > 0 { ("pre_start", PRE_START_LABEL) } else { ("canaries", CANARY_LABEL) };
    let reason =
        format!("a manager is too old for {feature} (label \"{label}\"); upgrade all managers first");
    if !previous.is_some_and(|previous| previous.has_ignored_gate_labels(&spec.labels)) {
        return Err(Status::failed_precondition(reason));
    }
    (spec.hook_steps, spec.canaries) = (0, 0);
    accepted.warnings.push(format!("a label has no effect: {reason}"));
    Ok(())
}

/// A global service loses its tasks on such a node, and no status would say so.
pub fn older_node_warning(state: &State, spec: &StoredSpec) -> Option<String> {
    let node = state
        .nodes()
        .find(|node| spec.hook_steps > 0 && node.engine.is_some() && node.features < RELEASES_LEVEL)?;
    Some(format!(
        "nodes with an older swarmd, such as \"{}\", get no tasks of a service with pre_start steps; upgrade them",
        node.hostname
    ))
}

/// Checks only numbers that the request chooses. A rollback of a stack combines an earlier spec with the current replicas.
pub fn check_canary_count(
    spec: &StoredSpec,
    previous: Option<&StoredSpec>,
    release: ReleasePart,
) -> Result<(), Status> {
    let ServiceMode::Replicated { replicas } = spec.mode else { return Ok(()) };
    let is_unchanged =
        previous.is_some_and(|previous| previous.canaries == spec.canaries && previous.mode == spec.mode);
    if is_unchanged || release.is_rollback {
        return Ok(());
    }
    check_canaries(spec.canaries, replicas).map_err(|e| Status::invalid_argument(e.to_string()))
}

/// Docker's client prints warnings, but not the message of a rollout, and waits until the promotion.
pub fn promotion_warning(updated: &Service) -> Option<String> {
    let name = &updated.spec.name;
    (updated.awaits_promotion() && updated.is_in_update()).then(|| {
        format!("the update replaces only the canaries, and then waits for `swarmctl service promote {name}`")
    })
}
