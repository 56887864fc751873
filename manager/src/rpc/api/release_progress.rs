//! Reports how far a release has got. Any manager derives that from its records, but only the leader gives the verdict.

use super::gates;
use super::releases::required_stack;
use crate::access::Authorized;
use crate::replica::release_status;
use crate::rpc::ManagerContext;
use crate::rpc::failure::refusal;
use swarm_model::{ReleaseRun, ServiceProgress};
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
    let mut services = Vec::new();
    if let Some(run) = &release.run {
        let lines = swarm_release::progress(&run.steps, &stack_facts(state, stack, run, now_ms()));
        services.extend(lines.into_iter().map(|line| line_message(state, stack, run, line, has_details)));
    }
    Ok(v1::ReleaseProgress { release: Some(release_status(state, stack, release, now_ms())), services })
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
