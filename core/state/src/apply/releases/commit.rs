//! Stages the steps of a release, and commits them. Staged steps have no effect, and expire without a commit.

use super::{history_for, inheritance, record, store, trim};
use crate::apply::{Step, images, secrets_and_configs};
use crate::limits::{
    ADMIN_RESERVE_DIVISOR, MAX_RELEASE_STEPS, MAX_STAGED_BYTES, STACK_QUOTA_DIVISOR, STAGE_MS,
};
use crate::{CommitRelease, Refusal, Reply, Stage, StageSteps, StagedStep, State};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{
    EarlierVersion, ReleaseResult, ReleaseRun, ReleaseStep, Service, ServiceMode, StackHistory, StepKind,
    StepState, StoredSpec, Undo,
};

/// Two managers may have timed the two deploys that are compared.
const CLOCK_SKEW_MS: u64 = 1_000;

pub fn stage(step: &mut Step<'_>, stack: &str, steps: &StageSteps) -> Result<Reply, Refusal> {
    let stage = extended(step, stack, steps)?;
    step.state.tables.stages.insert(stage.id, Arc::new(stage));
    Ok(Reply::Done)
}

fn extended(step: &Step<'_>, stack: &str, added: &StageSteps) -> Result<Stage, Refusal> {
    let staged_ms = Some(step.state.tables.clock.ms);
    let empty = Stage {
        id: added.stage,
        stack: stack.into(),
        staged_ms,
        steps: Vec::new(),
        bytes: 0,
        stable: BTreeMap::new(),
        replaced: BTreeMap::new(),
    };
    let mut stage = step.state.stage(&added.stage).cloned().unwrap_or(empty);
    if *stage.stack != *stack || stage.staged_ms.is_none() || stage.steps.len() != added.after {
        return Err(Refusal::PlanOutdated(stack.into()));
    }
    added
        .steps
        .iter()
        .filter_map(StagedStep::spec)
        .try_for_each(|spec| images::check_recorded(step.state, spec))?;
    stage.staged_ms = staged_ms;
    stage.bytes += added.steps.iter().map(StagedStep::bytes).sum::<usize>();
    stage.steps.extend(added.steps.iter().cloned().map(Arc::new));
    check_room(step, &stage)?;
    Ok(stage)
}

/// The stack's open release does not count, because it must not keep a rollback from superseding it.
fn check_room(step: &Step<'_>, stage: &Stage) -> Result<(), Refusal> {
    if stage.steps.len() > MAX_RELEASE_STEPS {
        return Err(Refusal::TooMany { what: "changes".into(), limit: MAX_RELEASE_STEPS });
    }
    let others = step.state.stages().filter(|other| other.id != stage.id);
    let (own, foreign): (Vec<_>, Vec<_>) = others.partition(|other| other.stack == stage.stack);
    let own = stage.bytes
        + own.iter().filter(|other| other.staged_ms.is_some()).map(|other| other.bytes).sum::<usize>();
    let total = own + foreign.iter().map(|other| other.bytes).sum::<usize>();
    let mut limits = Vec::from([(total, MAX_STAGED_BYTES)]);
    if step.deployer.is_some() {
        limits.push((own, MAX_STAGED_BYTES / STACK_QUOTA_DIVISOR));
        limits.push((total, MAX_STAGED_BYTES - MAX_STAGED_BYTES / ADMIN_RESERVE_DIVISOR));
    }
    match limits.into_iter().find(|(bytes, limit)| bytes > limit) {
        Some((_, limit)) => Err(Refusal::Limit { what: "bytes of open releases".into(), limit }),
        None => Ok(()),
    }
}

pub fn commit(step: &mut Step<'_>, stack: &str, commit: &CommitRelease) -> Result<Reply, Refusal> {
    if let Some(number) = step.state.committed_by(stack, commit.request) {
        return Ok(Reply::Release(number));
    }
    let mut history = history_for(step.state, stack, &commit.release)?;
    step.state.check_basis(stack, &commit.basis, commit.requested_ms)?;
    let mut stage = Stage { staged_ms: None, ..extended(step, stack, &commit.last_steps)? };
    if let Some(number) = repeated(step.state, &history, &stage, commit) {
        confirm(step, stack, commit);
        return Ok(Reply::Release(number));
    }
    let mut run = new_run(step, &mut stage, commit);
    if is_needless(step.state, &history, &run) {
        confirm(step, stack, commit);
        return Ok(Reply::Done);
    }
    if stage.steps.iter().any(|staged| staged.command.is_some()) {
        check_not_confirmed(step, &history, commit)?;
    }
    if commit.release.restores.is_none() {
        inheritance::inherit(step.state, &history, &mut run.steps, &mut stage)?;
    }
    for open in history.releases.iter_mut().filter(|release| release.result.is_none()) {
        Arc::make_mut(open).end(ReleaseResult::Superseded);
    }
    let number = record::add_release(step, &mut history, &commit.release);
    // The steps of a rollback have only the dependencies that it waits for.
    let restored =
        commit.release.restores.and_then(|target| Some(history.release(target)?.dependencies.clone()));
    if let Some(release) = history.releases.last_mut().map(Arc::make_mut) {
        let dependent = stage.steps.iter().filter(|staged| !staged.depends_on.is_empty());
        release.dependencies = restored.unwrap_or_else(|| {
            dependent.map(|staged| (staged.step.name.clone(), staged.depends_on.clone())).collect()
        });
        release.run = Some(run);
    }
    step.state.tables.stages.insert(stage.id, Arc::new(stage));
    trim::make_room_for_stack(step.state, stack);
    store(step.state, history);
    Ok(Reply::Release(number))
}

/// After a success, a release without changes waits only for a rollout in progress or a new login. That success has left the other
/// services alone too.
fn is_needless(state: &State, history: &StackHistory, run: &ReleaseRun) -> bool {
    let mut awaited = run.steps.iter().filter(|step| step.state != StepState::Unchanged);
    let Some(latest) = history.releases.last() else { return awaited.next().is_none() };
    let is_updating = |step: &ReleaseStep| {
        state.service_of_stack(&history.stack, &step.name).is_some_and(Service::is_in_update)
    };
    latest.result == Some(ReleaseResult::Succeeded)
        && state.nodes_behind_on_logins(&history.stack).is_empty()
        && awaited.all(|step| step.kind == StepKind::Keep && !is_updating(step))
}

/// A deploy that reverts a commit finds nothing to change while the deploy of that commit is still building, and must outrank it too.
fn confirm(step: &mut Step<'_>, stack: &str, commit: &CommitRelease) {
    let now_ms = step.wall_ms;
    if let Some(history) = step.state.tables.histories.get_mut(stack).map(Arc::make_mut) {
        history.confirmed_ms = history.confirmed_ms.filter(|ms| *ms <= now_ms).max(Some(commit.requested_ms));
    }
}

/// A time in the future is from a wrong clock, and must not block deploys.
fn check_not_confirmed(
    step: &Step<'_>,
    history: &StackHistory,
    commit: &CommitRelease,
) -> Result<(), Refusal> {
    let later = commit.requested_ms.saturating_add(CLOCK_SKEW_MS)..=step.wall_ms;
    if history.confirmed_ms.is_some_and(|ms| later.contains(&ms)) {
        return Err(Refusal::NewerRelease {
            stack: String::from(&*history.stack),
            number: history.last_number,
        });
    }
    Ok(())
}

/// The number of the open release, if the new one only asks for its remainder.
fn repeated(state: &State, history: &StackHistory, stage: &Stage, commit: &CommitRelease) -> Option<u32> {
    let (open, run) = history.running()?;
    let pending = state.stage(&run.stage)?.steps.iter().zip(&run.steps).filter(|(_, step)| step.is_pending());
    let is_same = open.restores == commit.release.restores
        && run.steps.iter().all(|step| step.failure().is_none() && step.undo != Undo::Done)
        && stage.steps.iter().all(|staged| staged.step.kind != StepKind::Provide)
        && outcome(pending.map(|(staged, _)| staged)) == outcome(stage.steps.iter());
    is_same.then_some(open.number)
}

/// The last spec that the steps give each object; `None` for one that they remove.
fn outcome<'s>(
    steps: impl Iterator<Item = &'s Arc<StagedStep>>,
) -> BTreeMap<&'s str, Option<&'s StoredSpec>> {
    steps
        .filter(|staged| staged.command.is_some())
        .map(|staged| (staged.step.name.as_str(), staged.spec()))
        .collect()
}

fn new_run(step: &Step<'_>, stage: &mut Stage, commit: &CommitRelease) -> ReleaseRun {
    let mut steps: Vec<ReleaseStep> = stage.steps.iter().map(|staged| staged.step.clone()).collect();
    let kept = stage.steps.iter().filter(|staged| staged.step.kind == StepKind::Keep);
    let kept = kept.filter_map(|staged| step.state.service_of_stack(&stage.stack, &staged.step.name));
    for service in kept.filter(|service| is_unproven(service)) {
        let name = service.spec.name.as_str();
        let stable = stable_version(service).filter(|_| !service.is_good);
        ReleaseStep::adopt(
            &mut steps,
            name,
            if stable.is_some() { Undo::Possible } else { Undo::Impossible },
        );
        stage.stable.extend(stable.map(|stable| (name.into(), stable)));
    }
    ReleaseRun {
        request: commit.request,
        stage: stage.id,
        user: commit.user,
        requested_ms: commit.requested_ms,
        committed: step.index,
        disturbed: step.index,
        steps,
        wait: None,
        overtaken_at: None,
        restore_point: None,
    }
}

/// True if the service's last change has no result yet. A release that ignored it could succeed with a spec that never runs.
fn is_unproven(service: &Service) -> bool {
    let has_no_tasks = matches!(
        service.spec.mode,
        ServiceMode::Replicated { replicas: 0 } | ServiceMode::ReplicatedJob { completions: 0, .. }
    );
    service.is_in_update() || !(service.is_good || has_no_tasks)
}

/// The version to which a release can return the service.
pub fn stable_version(service: &Service) -> Option<EarlierVersion> {
    let is_rollback = service.update.as_ref().is_some_and(|update| update.phase.is_rollback());
    if service.is_good {
        return Some(EarlierVersion { version: service.version, spec: Arc::clone(&service.spec) });
    }
    let stable = service
        .stable_version()
        .filter(|version| !is_rollback && service.gates.has_passed(service.container_of(*version)));
    stable.and(service.previous.clone())
}

/// Drops the stages of releases that have ended, and those that were abandoned before their commit.
pub fn drop_unused_stages(step: &mut Step<'_>) {
    let unused: Vec<_> =
        step.state.stages().filter(|stage| !is_in_use(step.state, stage)).map(|stage| stage.id).collect();
    for id in unused {
        step.state.tables.stages.remove(&id);
        secrets_and_configs::forget_unused_versions(step);
    }
}

fn is_in_use(state: &State, stage: &Stage) -> bool {
    match stage.staged_ms {
        Some(staged_ms) => state.tables.clock.ms.saturating_sub(staged_ms) < STAGE_MS,
        None => state
            .history(&stage.stack)
            .and_then(StackHistory::running)
            .is_some_and(|(_, run)| run.stage == stage.id),
    }
}
