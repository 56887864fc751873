//! Checks that a change of a service gives no data a second writer, and leaves none behind unnoticed. `swarm_services` decides.

use swarm_deployer::StackScope;
use swarm_model::{Service, ServiceMode, StoredSpec};
use swarm_planner::{link_warnings, new_clashes, revival, twin_warning};
use swarm_proto::v1;
use swarm_services::{Harm, LeftBehind, check_replica_writes, parse_stored};
use swarm_state::{Command, ServiceChange, State};
use tonic::Status;

const STOPPED: ServiceMode = ServiceMode::Replicated { replicas: 0 };

/// For a service that gets other mounts, or returns to an earlier state, without a deploy. Returns the warnings.
pub fn check_data(
    state: &State,
    before: &Service,
    after: &StoredSpec,
    params: &v1::UpdateServiceRequest,
) -> Result<Vec<String>, Status> {
    let is_started = before.spec.mode == STOPPED && after.mode != STOPPED;
    let mounts = |spec: &StoredSpec| parse_stored(spec).task.container.mounts;
    let is_remounted = || params.release.is_none() && mounts(&before.spec) != mounts(after);
    // The plan of a deploy has compared the whole stack.
    if params.is_redeploy || !(params.rollback || is_started || is_remounted()) {
        return Ok(Vec::new());
    }
    let revival = revival(state, before, after, params.rollback);
    let left_behind = revival.check().map_err(|e| Status::failed_precondition(e.to_string()))?;
    Ok(left_behind.iter().map(warning).collect())
}

pub fn check_writers(after: &StoredSpec, before: Option<&StoredSpec>) -> Result<(), Status> {
    check_replica_writes(after, before).map_err(|e| Status::failed_precondition(e.to_string()))
}

/// Rejects a command that gives the database of another stack a second server. Returns the warnings about other writers.
pub fn check_other_stacks(
    state: &State,
    scope: &StackScope,
    command: &Command,
) -> Result<Vec<String>, Status> {
    let Some((after, before)) = changed_spec(state, command) else { return Ok(Vec::new()) };
    let clashes = new_clashes(state, after, before);
    // A deployer learns nothing about storage that it may not mount. Its command is rejected later.
    if clashes.is_empty() || scope.admit(state, command.clone()).is_err() {
        return Ok(Vec::new());
    }
    let viewer = viewer(scope);
    match clashes.iter().find(|clash| clash.harm == Harm::Corruption) {
        Some(clash) => Err(Status::failed_precondition(clash.describe(viewer))),
        None => Ok(clashes.iter().map(|clash| clash.describe(viewer)).collect()),
    }
}

/// The warnings about the storage that these services share. In a deploy, they hold only after its last step.
pub fn sharing_warnings(state: &State, scope: &StackScope, specs: &[&StoredSpec]) -> Vec<String> {
    let mut warnings = Vec::from_iter(specs.iter().filter_map(|spec| twin_warning(state, spec)));
    warnings.sort();
    warnings.dedup();
    warnings.extend(link_warnings(state, specs, viewer(scope)));
    warnings
}

/// As [`sharing_warnings`], for a command that is no part of a deploy's plan.
pub fn sharing_warnings_of(state: &State, scope: &StackScope, command: &Command) -> Vec<String> {
    sharing_warnings(state, scope, changed_spec(state, command).map(|(after, _)| after).as_slice())
}

/// The spec that a command gives a service, and the one that it replaces.
fn changed_spec<'s>(
    state: &'s State,
    command: &'s Command,
) -> Option<(&'s StoredSpec, Option<&'s StoredSpec>)> {
    match command {
        Command::CreateService(create) => Some((&create.spec, None)),
        Command::UpdateService(update) => {
            let service = state.service(&update.service)?;
            let after: &StoredSpec = match &update.change {
                ServiceChange::To(spec) => spec,
                ServiceChange::Back => &service.rollback_target()?.spec,
            };
            Some((after, Some(&service.spec)))
        }
        _ => None,
    }
}

/// The only stack whose services the caller may know.
fn viewer(scope: &StackScope) -> Option<&str> {
    scope.grants().map(|grants| grants.stack.as_str())
}

fn warning(LeftBehind { storage, .. }: &LeftBehind) -> String {
    let target = &storage.target;
    format!(
        "the data at {target} stays behind in {storage}; if you still need it, mount it there again, or copy its files"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{apply, with_managers};
    use serde_json::json;
    use swarm_identity::random;
    use swarm_model::STACK_LABEL;
    use swarm_services::read_service;
    use swarm_state::{CreateService, ReleasePart};

    fn create(stack: &str, target: &str) -> Command {
        let mount = json!({ "Type": "volume", "Source": "data", "Target": target });
        let task = json!({ "ContainerSpec": { "Image": stack, "Mounts": [mount] } });
        let document = json!({ "Labels": { STACK_LABEL: stack }, "TaskTemplate": task }).to_string();
        let spec = read_service(&document, None, &stack.parse().unwrap(), None, &|_| None).unwrap().spec;
        Command::CreateService(Box::new(CreateService {
            id: random::new_id(),
            spec,
            release: ReleasePart::default(),
        }))
    }

    #[test]
    fn second_database_server_is_rejected_and_another_writer_gets_a_warning() {
        let mut state = with_managers(&[1]);
        apply(&mut state, create("live", "/data/db"));
        let check = |target| check_other_stacks(&state, &StackScope::Cluster, &create("trial", target));
        assert_eq!(check("/data/db").unwrap_err().code(), tonic::Code::FailedPrecondition);
        assert_eq!(check("/source").unwrap().len(), 1);
    }
}
