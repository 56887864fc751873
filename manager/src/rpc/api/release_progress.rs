//! Reports how far a release has got. Any manager derives that from its records, but only the leader gives the verdict.

use super::gates;
use super::releases::required_stack;
use crate::access::Authorized;
use crate::replica::release_status;
use crate::rpc::ManagerContext;
use crate::rpc::failure::refusal;
use swarm_model::{ReleaseResult, ReleaseRun, RestorePoint, ServiceProgress};
use swarm_os::now_ms;
use swarm_planner::stack_facts;
use swarm_proto::v1;
use swarm_services::SpecView;
use swarm_state::{Refusal, State};
use tonic::Status;

pub fn get(
    ctx: &ManagerContext,
    permit: &Authorized<v1::GetReleaseProgressRequest>,
) -> Result<v1::ReleaseProgress, Status> {
    required_stack(&permit.request().stack)?;
    ctx.replica.read(|state| read(state, permit)).map_err(|e| refusal(&e))
}

fn read(
    state: &State,
    permit: &Authorized<v1::GetReleaseProgressRequest>,
) -> Result<v1::ReleaseProgress, Refusal> {
    let v1::GetReleaseProgressRequest { stack, number } = permit.request();
    let mut releases =
        permit.scope().history(state, stack)?.into_iter().flat_map(|history| &history.releases);
    let release = releases.rfind(|release| [0, release.number].contains(number));
    let release =
        release.ok_or_else(|| Refusal::ReleaseNotFound { stack: stack.clone(), number: *number })?;
    let has_details = permit.spec_view() == SpecView::Whole;
    let status = release_status(state, stack, release, now_ms());
    let mut progress = v1::ReleaseProgress { release: Some(status), ..Default::default() };
    let Some(run) = &release.run else { return Ok(progress) };
    let facts = stack_facts(state, stack, run, now_ms());
    let lines = swarm_release::progress(&run.steps, &facts).into_iter();
    progress.services = lines.map(|line| line_message(state, stack, run, line, has_details)).collect();
    let awaited = facts.awaits_restore_point && release.result.is_none();
    progress.restore_point = run.restore_point.clone().map(point_message).or(awaited.then(Default::default));
    match release.result {
        None if run.has_passed_steps() => progress.awaited_nodes = facts.behind_on_logins,
        Some(ReleaseResult::Failed(_)) => progress.opened_routes = state.routes_opened_since(release),
        _ => {}
    }
    Ok(progress)
}

fn point_message(RestorePoint { backup, error }: RestorePoint) -> v1::RestorePoint {
    v1::RestorePoint { backup: backup.unwrap_or_default(), error: error.unwrap_or_default() }
}

fn line_message(
    state: &State,
    stack: &str,
    run: &ReleaseRun,
    mut line: ServiceProgress,
    has_details: bool,
) -> v1::ServiceProgress {
    if !has_details {
        line.details.clear();
    }
    let service = state.service_of_stack(stack, &line.name).filter(|_| run.involves(&line.name));
    let hook = service.and_then(|service| gates::to_message(state, service, has_details)?.hook);
    let hook = hook.filter(|hook| hook.started > run.committed || hook.state() == v1::HookState::Running);
    v1::ServiceProgress { hook, ..line.into() }
}
