//! Rules for the versions of a service: which changes of its spec start a rollout, and how it is rolled back.

use super::gates::{self, Intent};
use super::service::{check_spec, choose_ports, existing};
use super::{
    Step, capacity, hook, job, name_owners, ownership, probes, quota, rebalance, releases, rollbacks, routes,
    safe_defaults, secrets_and_configs, slot,
};
use crate::{Event, NameChange, Refusal, ReleasePart, Reply, ServiceChange, UpdateService};
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{
    EarlierVersion, Revision, RolloutCause, STREAMS_LEVEL, SecretOrConfigId, SecretOrConfigRef, Service,
    ServiceId, ServiceUpdate, StoredSpec, UpdatePhase, is_one_off,
};

pub const IN_PROGRESS: &str = "update in progress";

pub fn update(step: &mut Step<'_>, update: &UpdateService) -> Result<Reply, Refusal> {
    let before = existing(step, update.service)?;
    hook::check_changeable(step.state, &before)?;
    releases::check_not_superseded(step.state, before.stack.as_deref(), update.release)?;
    if let Some(expected) = update.if_revision.filter(|expected| !before.is_unchanged_since(*expected)) {
        let name = before.spec.name.clone();
        return Err(Refusal::ServiceChanged { name, expected, found: before.revision });
    }
    match &update.change {
        ServiceChange::To(spec) => change_to(step, &before, spec, update)?,
        ServiceChange::Back => roll_back_on_request(step, &before, update.release)?,
    }
    Ok(Reply::Service { service: before.id, revision: step.index })
}

/// A second request undoes the first.
fn roll_back_on_request(step: &mut Step<'_>, before: &Service, part: ReleasePart) -> Result<(), Refusal> {
    let target = before.rollback_target();
    let mut service =
        roll_back(step, before, target, "manually requested rollback", RolloutCause::Requested)?;
    capacity::check_replicas(step.state, &service.spec, Some(before))?;
    releases::check_rollback(step, before, &service.spec)?;
    let undone = Some(as_earlier(before));
    if step.state.has_slots() {
        // An automatic rollback must never return to a version that was not stable.
        service.previous = if before.is_good { undone.clone() } else { before.previous.clone() };
        service.last_changed = undone;
    } else {
        service.previous = undone;
    }
    safe_defaults::follow_update(step, before, &mut service, part);
    quota::check_tasks(step, &service, Some(before))?;
    rollbacks::note_undone(step, before, &service.spec);
    put(step, before, service);
    Ok(())
}

fn as_earlier(service: &Service) -> EarlierVersion {
    EarlierVersion { version: service.version, spec: Arc::clone(&service.spec) }
}

fn change_to(
    step: &mut Step<'_>,
    before: &Service,
    spec: &StoredSpec,
    update: &UpdateService,
) -> Result<(), Refusal> {
    if spec.name != before.spec.name {
        return Err(Refusal::ServiceRenamed(before.spec.name.clone()));
    }
    if spec.mode.is_other_kind(before.spec.mode) {
        return Err(Refusal::ServiceModeChanged(before.spec.name.clone()));
    }
    let login = spec.login.clone().or_else(|| before.spec.login.clone());
    let kept_versions: &[SecretOrConfigRef] = if update.is_redeploy { &[] } else { &before.spec.files };
    let files = secrets_and_configs::choose_versions(step, &spec.files, kept_versions)?;
    let spec = Arc::new(StoredSpec { login, files, ..spec.clone() });
    capacity::check_replicas(step.state, &spec, Some(before))?;
    releases::check_change(step, before, &spec)?;
    check_spec(step, &spec)?;
    name_owners::check(step, NameChange::Spec(before.id, &spec))?;
    let is_scaling = !update.is_redeploy && only_scales(&before.spec, &spec);
    let keeps_pause = step.state.has_data_rules() && before.is_paused() && is_scaling;
    let mut service = with_spec(step, before, spec, &update.same_container)?;
    if keeps_pause {
        service.update.clone_from(&before.update);
    }
    if is_scaling {
        rollbacks::keep_scaling(step.state, before, &mut service);
    }
    rollbacks::choose_rules(step.state, before, &mut service, update.release);
    gates::follow_spec(step.state, before, &mut service, intent_of(update));
    let holds_start = update.release.holds_start || stays_held(before, &service.spec, update)?;
    gates::follow_hold(step.state, before, &mut service, ReleasePart { holds_start, ..update.release });
    probes::follow_update(step, before, &mut service, update.release);
    safe_defaults::follow_update(step, before, &mut service, update.release);
    capacity::check_spec_bytes(step.state, &service, Some(before))?;
    quota::check_service(step, &service, Some(before))?;
    service.stack = service.stack.or_else(|| ownership::first_owner(step.state, &service.spec.labels));
    routes::queue(step.state, &mut service, update.release.queues_routes.then_some(step.index));
    routes::check_service(step.state, &service)?;
    if update.is_redeploy && !service.is_scheduled() && slot::retry_given_up(step, &service) {
        // The new tasks have to pass `monitor`, as the first ones had to.
        service.is_good = false;
    }
    rollbacks::note_rescale(step, before, &service, update.release);
    put(step, before, service);
    Ok(())
}

/// Only a deploy knows what must happen before a held service starts.
fn stays_held(before: &Service, spec: &StoredSpec, update: &UpdateService) -> Result<bool, Refusal> {
    let stays = before.gates.is_start_held && !update.is_redeploy;
    if stays && !only_scales(&before.spec, spec) && *before.spec != *spec {
        return Err(Refusal::Invalid(format!(
            "a release has prepared service \"{}\", and has not started it; deploy the stack, or roll it back",
            spec.name
        )));
    }
    Ok(stays)
}

fn intent_of(update: &UpdateService) -> Intent {
    match (update.release.is_rollback, update.is_redeploy) {
        (true, _) => Intent::Rollback,
        (false, true) => Intent::Redeploy,
        (false, false) => Intent::Change,
    }
}

/// The document has the replica count too. Its other parts have fields of their own.
fn only_scales(before: &StoredSpec, spec: &StoredSpec) -> bool {
    let unscaled = StoredSpec { mode: before.mode, document: Arc::clone(&before.document), ..spec.clone() };
    spec.mode != before.mode && unscaled == *before
}

/// Returns the service with the spec that an operator has given. Starts a rollout if that needs a new version.
fn with_spec(
    step: &Step<'_>,
    before: &Service,
    spec: Arc<StoredSpec>,
    same_container: &[Revision],
) -> Result<Service, Refusal> {
    let ports = choose_ports(step, &spec, Some(before))?;
    let mut service = Service { ports, updated_ms: step.wall_ms, revision: step.index, ..before.clone() };
    let rollout = || Some(new_rollout(step, UpdatePhase::Updating, IN_PROGRESS, RolloutCause::Requested));
    // A paused rollout is tried again. The status of a finished one is removed, as Docker's clients expect.
    if before.is_paused() {
        service.update = rollout();
    } else if !before.is_in_update() {
        service.update = None;
    }
    if spec == before.spec {
        return Ok(service);
    }
    let has_same_container = |(version, known): &(Revision, &Arc<StoredSpec>)| {
        let is_identical = known.template == spec.template && known.labels == spec.labels;
        (is_identical || same_container.contains(version)) && known.has_same_attachments(&spec)
    };
    let container =
        before.versions().find(has_same_container).map(|(version, _)| before.container_of(version));
    let has_new_version = choose_version(step, &mut service, &spec, container);
    // Jobs have no rollout: all their slots run the new version at once.
    if has_new_version && !spec.mode.is_job() {
        service.update = rollout();
    }
    // After several bad versions, a rollback still finds the last stable one.
    if before.is_good || (before.previous.is_none() && !before.gates.is_start_held) {
        service.previous = Some(as_earlier(before));
    }
    if !before.gates.is_start_held {
        service.last_changed = step.state.has_slots().then(|| as_earlier(before));
    }
    service.spec = spec;
    Ok(service)
}

/// Gives the service the version for this spec, and returns true if that is not the current one. `container` is set if a known
/// version has the same container as the spec. If live tasks of an earlier version match the spec, that version's number is used
/// again, so that they keep running.
fn choose_version(
    step: &Step<'_>,
    service: &mut Service,
    spec: &StoredSpec,
    container: Option<Revision>,
) -> bool {
    let is_job = spec.mode.is_job();
    let satisfies_spec = |version: Revision, known: &StoredSpec| {
        if !step.state.has_slots() {
            // Below `SLOTS_LEVEL`, every change of a job runs it again.
            return !is_job && !known.needs_new_tasks(spec);
        }
        let has_same_container = container == Some(service.container_of(version));
        has_same_container && (is_job || known.has_same_placement(spec))
    };
    if satisfies_spec(service.version, &service.spec) {
        return false;
    }
    let has_live_task =
        |version| step.state.tasks_of(&service.id).any(|task| task.is_live() && task.version == version);
    let reusable = service
        .earlier
        .iter()
        .rev()
        .find(|(version, known)| satisfies_spec(**version, known) && has_live_task(**version));
    let version = reusable.map_or(step.index, |(version, _)| *version);
    service.earlier.insert(service.version, Arc::clone(&service.spec));
    service.earlier.remove(&version);
    service.version = version;
    service.is_good = false;
    // A container is identified by the first version that had it. Only later versions with the same container need an entry.
    if step.state.has_slots()
        && let Some(container) = container
        && container != version
    {
        service.containers.insert(version, container);
    }
    true
}

fn new_rollout(step: &Step<'_>, phase: UpdatePhase, message: &str, cause: RolloutCause) -> ServiceUpdate {
    let cause = step.state.has_slots().then_some(cause);
    let started = step.state.has_slots().then_some(step.index);
    ServiceUpdate {
        phase,
        message: message.into(),
        started_ms: step.wall_ms,
        ended_ms: None,
        cause,
        started,
        completed_after: None,
        restore_rules: None,
    }
}

/// The service with the spec of `target` again.
pub fn roll_back(
    step: &Step<'_>,
    before: &Service,
    target: Option<&EarlierVersion>,
    message: &str,
    cause: RolloutCause,
) -> Result<Service, Refusal> {
    let EarlierVersion { version, spec } = target.cloned().ok_or_else(|| {
        Refusal::Invalid(format!("service {} does not have a previous spec", before.spec.name))
    })?;
    gates::check_rollback(before, version)?;
    secrets_and_configs::check_versions(step, &spec)?;
    check_spec(step, &spec)?;
    name_owners::check(step, NameChange::Spec(before.id, &spec))?;
    let ports = choose_ports(step, &spec, Some(before))?;
    let mut service = Service { ports, updated_ms: step.wall_ms, revision: step.index, ..before.clone() };
    choose_version(step, &mut service, &spec, Some(before.container_of(version)));
    service.update =
        (!spec.mode.is_job()).then(|| new_rollout(step, UpdatePhase::RollingBack, message, cause));
    let mut service = Service { previous: None, last_changed: None, spec, ..service };
    gates::follow_rollback(step.state, before, &mut service);
    // A route that the release has just handed over must not keep a failed version running.
    routes::queue(step.state, &mut service, step.state.release_involving(before).map(|_| step.index));
    routes::check_service(step.state, &service)?;
    Ok(service)
}

/// Stores a changed service.
pub fn put(step: &mut Step<'_>, before: &Service, mut service: Service) {
    let id = service.id;
    releases::note_change(step, before, &service);
    job::follow_spec(step, Some(before), &mut service);
    if service.version != before.version || service.spec.mode != before.spec.mode {
        rebalance::cancel_all(step, id);
    }
    // Tasks that stay get the parts of the spec that do not reach their container, such as the restart policy.
    let assigned_parts = |spec: &StoredSpec| {
        (Arc::clone(&spec.template), spec.labels.clone(), spec.login.clone(), spec.checked_volumes.clone())
    };
    if before
        .spec_of(service.version)
        .is_some_and(|known| assigned_parts(known) != assigned_parts(&service.spec))
    {
        let tasks = step.state.tasks_of(&id).filter(|task| task.version == service.version);
        step.events.extend(tasks.map(|task| Event::TaskChanged { task: task.id, node: task.node }));
    }
    let is_new_rollout = service.is_in_update() && service.update != before.update;
    let has_changed = service.version != before.version || service.spec.template != before.spec.template;
    if is_new_rollout || (has_changed && !service.is_scheduled()) {
        slot::forgive_failures(step, &service, is_new_rollout);
    }
    gates::end_waits(before, &mut service, is_new_rollout);
    name_owners::put_service(step, Some(before), service);
    hook::follow_service(step, before);
    forget_unused(step, id);
}

/// Removes the specs, secrets and configs of earlier versions that nothing needs anymore.
pub fn forget_unused(step: &mut Step<'_>, service: ServiceId) {
    step.state.forget_unused_versions(service);
    secrets_and_configs::forget_unused_versions(step);
}

/// Updates every service that uses another version of this secret or config to `version`, except the `deferred` ones and derived jobs.
pub fn update_services_using(
    step: &mut Step<'_>,
    file: SecretOrConfigId,
    version: Revision,
    deferred: &[ServiceId],
) -> Result<(), Refusal> {
    let is_outdated = |used: &SecretOrConfigRef| used.file == file && used.version != version;
    let services = step.state.services().filter(|service| service.spec.files.iter().any(is_outdated));
    // A new version would stop the command of `service run`, and nothing would run it again.
    let has_one_offs = step.state.feature_level() >= STREAMS_LEVEL;
    let keeps_version = |service: &Service| {
        deferred.contains(&service.id)
            || (has_one_offs && is_one_off(&service.spec.labels))
            || step.state.step_owner(service).is_some()
    };
    let services: Vec<Service> = services.filter(|service| !keeps_version(service)).cloned().collect();
    for before in services {
        let renew = |used: &SecretOrConfigRef| {
            if used.file == file { SecretOrConfigRef { version, ..used.clone() } } else { used.clone() }
        };
        let files = before.spec.files.iter().map(renew).collect();
        let spec = Arc::new(StoredSpec { files, ..(*before.spec).clone() });
        let mut service = with_spec(step, &before, spec, &[])?;
        rollbacks::choose_rules(step.state, &before, &mut service, ReleasePart::default());
        gates::follow_spec(step.state, &before, &mut service, Intent::Change);
        let part = ReleasePart { holds_start: before.gates.is_start_held, ..ReleasePart::default() };
        gates::follow_hold(step.state, &before, &mut service, part);
        probes::follow_restart(&before, &mut service);
        // Docker's client cannot change the data.
        let part = ReleasePart { has_safe_defaults: true, ..ReleasePart::default() };
        safe_defaults::follow_update(step, &before, &mut service, part);
        put(step, &before, service);
    }
    Ok(())
}
