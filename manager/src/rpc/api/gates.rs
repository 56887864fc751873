//! Promotes canaries, and reports a service's hook and canaries.

use super::service::find;
use crate::access::Authorized;
use crate::audit::AuditObject;
use crate::rpc::failure::unexpected;
use crate::rpc::{ManagerContext, request_id};
use swarm_model::{HookRun, HookState, Service, Task};
use swarm_os::now_ms;
use swarm_planner::is_task_lost;
use swarm_proto::v1;
use swarm_state::{Command, Promote, Reply, State};
use tonic::Status;

/// The caller must have waited for current records.
pub async fn promote(
    ctx: &ManagerContext,
    permit: Authorized<v1::PromoteServiceRequest>,
    object: &AuditObject,
) -> Result<v1::PromoteServiceResponse, Status> {
    let request = request_id(&permit.request().request_id)?;
    let Service { id, spec, .. } = find(&*ctx.replica, permit.scope(), &permit.request().reference)?;
    object.set(spec.name.as_str(), id.as_str());
    let command = permit.map(|params| Command::Promote(Promote { service: id, version: params.version }));
    match ctx.proposer.propose(command, request).await?.reply {
        Reply::Done => Ok(v1::PromoteServiceResponse {}),
        other => Err(unexpected(&other)),
    }
}

/// `None` if the service neither has nor has had a gate.
pub fn to_message(state: &State, service: &Service, has_details: bool) -> Option<v1::Gates> {
    if !service.spec.has_gates() && service.gates.is_unused() {
        return None;
    }
    let hook = service.gates.hook.as_ref();
    Some(v1::Gates {
        awaits_hook: service.awaits_hook(),
        is_start_held: service.gates.is_start_held,
        hook: hook.and_then(|hook| hook_message(hook, service.current_hook().is_some(), has_details)),
        awaits_promotion: service.awaits_promotion(),
        promotable_since_ms: service.promotable_since_ms().unwrap_or_default(),
        canaries: u32::try_from(count_canaries(state, service)).unwrap_or(u32::MAX),
    })
}

fn count_canaries(state: &State, service: &Service) -> usize {
    let is_running = |task: &&Task| task.is_running() && !is_task_lost(state, task, now_ms());
    state.tasks_of(&service.id).filter(|task| service.is_current_canary(task)).filter(is_running).count()
}

/// `None` if the hook was superseded.
fn hook_message(hook: &HookRun, is_current: bool, has_details: bool) -> Option<v1::Hook> {
    let (state, failure) = match &hook.state {
        HookState::Running => (v1::HookState::Running, None),
        HookState::Succeeded => (v1::HookState::Succeeded, None),
        HookState::Failed(failure) => (v1::HookState::Failed, Some(failure)),
        HookState::Superseded => return None,
    };
    Some(v1::Hook {
        is_current,
        started: hook.started,
        started_ms: hook.started_ms,
        steps: hook.steps,
        jobs: hook.jobs.iter().map(ToString::to_string).collect(),
        state: state.into(),
        error: failure.map(|failure| failure.error.clone()).unwrap_or_default(),
        details: failure.filter(|_| has_details).map(|failure| failure.details.clone()).unwrap_or_default(),
    })
}

#[cfg(test)]
#[test]
fn viewer_gets_the_error_of_a_hook_without_its_log_lines() {
    let failure = swarm_model::HookFailure { error: "exit code 3".into(), details: "password".into() };
    let hook = HookRun {
        container: 1,
        started: 2,
        started_ms: 3,
        steps: 1,
        jobs: Vec::new(),
        node: crate::testing::node_id(1),
        state: HookState::Failed(failure),
    };
    for (has_details, details) in [(true, "password"), (false, "")] {
        let message = hook_message(&hook, true, has_details).unwrap();
        assert_eq!((message.error.as_str(), message.details.as_str()), ("exit code 3", details));
    }
    assert_eq!(hook_message(&HookRun { state: HookState::Superseded, ..hook }, false, true), None);
}
