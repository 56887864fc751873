//! Promotes a service together with its group, unless its release has failed.

use super::open_run;
use crate::apply::service::existing;
use crate::apply::{Step, gates};
use crate::{Promote, Refusal, Reply, State};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{ReleaseRun, Service, Undo, Until};

pub fn promote(step: &mut Step<'_>, promote: &Promote) -> Result<Reply, Refusal> {
    let service = existing(step, promote.service)?;
    let stack = service.stack.as_deref().unwrap_or_default();
    let run = step.state.release_involving(&service).map(|(_, run)| run);
    // A client that promotes each service of a group finds the later ones promoted.
    if run.is_some() && service.spec.canaries > 0 && service.version == promote.version && !service.is_gated()
    {
        return Ok(Reply::Done);
    }
    check_release(step.state, stack, &service)?;
    gates::check_promotion(step.state, &service, promote.version)?;
    let others =
        run.map(|run| other_members(step.state, stack, run, &service)).transpose()?.unwrap_or_default();
    for member in others.into_iter().chain([Service::clone(&service)]) {
        gates::promote(step, member);
    }
    let index = step.index;
    if let Some((run, _)) = open_run(step, stack) {
        run.disturbed = index;
        run.wait = None;
    }
    Ok(Reply::Done)
}

/// Canaries that a later `service update` has started belong to no release.
fn check_release(state: &State, stack: &str, service: &Service) -> Result<(), Refusal> {
    let name = &service.spec.name;
    if let Some(latest) = state.history(stack).and_then(|history| history.releases.last())
        && latest.services.get(name).is_some_and(|released| released.container == service.container())
        && let Some(run) = latest.run.as_ref().filter(|run| run.involves(name.as_str()))
        && let Some(obstacle) = obstacle(run)
    {
        let reason = format!("{obstacle} in release {}; deploy again, or roll the stack back", latest.number);
        return Err(gates::cannot_promote(service, &reason));
    }
    Ok(())
}

fn obstacle(run: &ReleaseRun) -> Option<String> {
    if let Some(failed) = run.steps.iter().find(|step| step.failure().is_some() || step.undo == Undo::Done) {
        return Some(format!("{} has failed", failed.name));
    }
    // Nothing keeps the groups of a superseded release together.
    let overtaken =
        run.overtaken_at.as_ref().filter(|_| run.steps.iter().any(|step| step.group.is_some()))?;
    Some(format!("another command has changed {overtaken}"))
}

/// Fails unless all canaries of the group are ready.
fn other_members(
    state: &State,
    stack: &str,
    run: &ReleaseRun,
    service: &Service,
) -> Result<Vec<Service>, Refusal> {
    let name = service.spec.name.as_str();
    let group = run.steps.iter().filter(|step| step.is_of_service(name)).find_map(|step| step.group);
    let mut members = Vec::new();
    for step in run.steps.iter().filter(|step| group.is_some() && step.group == group && step.name != name) {
        let Some(member) = state.service_of_stack(stack, &step.name) else { continue };
        let is_on_its_way = step.is_pending()
            && run.wait.is_none()
            && step.after.iter().all(|wait| wait.until != Until::Promoted);
        if is_on_its_way && member.spec.canaries > 0 {
            return Err(gates::cannot_promote(
                service,
                &format!("the canaries of {} have not started yet", step.name),
            ));
        }
        if member.awaits_promotion() && !step.is_pending() && !member.gates.is_start_held {
            gates::check_promotion(state, member, member.version)?;
            members.push(member.clone());
        }
    }
    Ok(members)
}
