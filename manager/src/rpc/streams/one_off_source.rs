//! Chooses the version of a service from which `swarmctl service run` derives its container.

use crate::rpc::failure::refusal;
use std::sync::Arc;
use swarm_deployer::StackScope;
use swarm_model::{RELEASE_RUNS_LEVEL, RegistryLogin, Service, StoredSpec};
use swarm_services::{login_for, parse_stored};
use swarm_state::State;
use tonic::Status;

pub struct OneOffSource {
    pub spec: StoredSpec,
    /// Names the version if the user could expect another one.
    pub note: Option<String>,
}

impl OneOffSource {
    /// New code runs before its migration only to repair a failed one.
    pub fn current(service: &Service) -> Result<Self, Status> {
        let name = &service.spec.name;
        if service.awaits_hook() && service.hook_failure().is_none() {
            let by_release = if service.stack.is_some() { "choose a version with `--release`, " } else { "" };
            return Err(Status::failed_precondition(format!(
                "service \"{name}\" cannot run its new version until the pre_start steps have succeeded; complete the deploy \
                 or roll it back, {by_release}or enter a running task with `swarmctl service exec {name}`"
            )));
        }
        let note = describe_current(service).map(|version| note(version, &service.spec));
        Ok(Self { spec: StoredSpec::clone(&service.spec), note })
    }

    pub fn released(
        state: &State,
        scope: &StackScope,
        service: &Service,
        number: u32,
    ) -> Result<Self, Status> {
        if state.feature_level() < RELEASE_RUNS_LEVEL {
            return Err(Status::failed_precondition(
                "a manager is too old for `--release`; upgrade all managers first",
            ));
        }
        let mut spec = scope.released_spec(state, service, number).map_err(|e| refusal(&e))?;
        spec.login = known_login(state, service, &image(&spec));
        Ok(Self { note: Some(note(&format!("the version of release {number}"), &spec)), spec })
    }
}

fn describe_current(service: &Service) -> Option<&'static str> {
    if service.awaits_hook() {
        Some("the new version, whose pre_start step has failed")
    } else if service.update.as_ref().is_some_and(|update| update.phase.is_rollback()) {
        Some("the version that the rollback has restored")
    } else {
        (service.is_in_update() || service.is_paused())
            .then_some("the new version, whose rollout has not completed")
    }
}

fn note(version: &str, spec: &StoredSpec) -> String {
    format!("note: using {version} (image {})", image(spec))
}

fn image(spec: &StoredSpec) -> String {
    parse_stored(spec).task.container.image
}

/// The history stores no logins. After a rollback, only the job of a step may still have that of the failed version.
fn known_login(state: &State, service: &Service, image: &str) -> Option<Arc<RegistryLogin>> {
    let rollback_targets = service.last_changed.iter().chain(&service.previous).map(|target| &target.spec);
    let steps = service.step_jobs().iter().filter_map(|job| state.service(job)).map(|job| &job.spec);
    let mut specs = service.versions().map(|(_, spec)| spec).chain(rollback_targets).chain(steps);
    specs.find_map(|spec| login_for(spec, image)).cloned().map(Arc::new)
}
