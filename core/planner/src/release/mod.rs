//! Turns the decisions of `swarm_release` into commands.

mod facts;

#[cfg(test)]
pub use facts::service_facts;
pub use facts::stack_facts;

use crate::revival::revival;
use crate::timers::Now;
use alloc::boxed::Box;
use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;
use swarm_model::{ReleaseResult, ReleaseRun, ReleaseStep, ReleaseWait, Reversal, StoredSpec};
use swarm_release::{Action, Next, Patience, after_rejection, next};
use swarm_services::same_container_versions;
use swarm_state::{
    AdvanceRelease, Command, Refusal, ReleasePart, RunStep, ServiceChange, Stage, State, UpdateService,
    reversal_command,
};

/// How long a release waits for its restore point. An upload that has begun continues afterward.
const RESTORE_POINT_MS: u64 = 3 * 60_000;

/// Checks that the user of a release may still propose a command.
pub type Admit<'a> = &'a dyn Fn(&Command) -> bool;

/// Returns the next commands for the stack's open release. Propose them in order, up to the first one that is rejected. The command
/// of each `RunStep::Take` still has to be confined to the user's rights. `patience` belongs to this release.
pub fn plan_release(
    state: &State,
    stack: &str,
    now: Now,
    patience: &mut Patience,
    admit: Admit<'_>,
) -> Vec<AdvanceRelease> {
    let Some(open) = OpenRelease::of(state, stack) else { return Vec::new() };
    let facts = stack_facts(state, stack, open.run, now.wall_ms);
    let changes = match next(&open.run.steps, &facts, patience, now.steady_ms) {
        _ if facts.awaits_restore_point && patience.age_ms() >= RESTORE_POINT_MS => {
            Vec::from([RunStep::SkipRestorePoint])
        }
        Next::Act(actions) => {
            let changes = actions.into_iter().filter_map(|action| open.change_for(action, admit));
            open.set_wait(None).into_iter().chain(changes).collect()
        }
        Next::Watch => Vec::from_iter(open.set_wait(None)),
        Next::Wait(wait) => Vec::from_iter(open.set_wait(Some(wait))),
        Next::End(result) => Vec::from([RunStep::End(open.with_restore_point(result))]),
    };
    changes
        .into_iter()
        .map(|change| AdvanceRelease {
            stack: stack.into(),
            number: open.number,
            seen: state.revision(),
            change,
        })
        .collect()
}

/// Returns the command that records the rejection of a step. `None` if the step only has to be decided again.
pub fn step_rejected(state: &State, rejected: &AdvanceRelease, refusal: &Refusal) -> Option<AdvanceRelease> {
    let RunStep::Take { step, .. } = rejected.change else { return None };
    if matches!(refusal, Refusal::StepOutdated | Refusal::CheckOutdated | Refusal::ServiceChanged { .. }) {
        return None;
    }
    let steps = &OpenRelease::of(state, &rejected.stack)?.run.steps;
    let from = steps.get(step).filter(|step| step.is_pending())?.state.clone();
    let change = RunStep::Mark { step, from, to: after_rejection(steps, step, refusal.to_string()) };
    Some(AdvanceRelease { stack: rejected.stack.clone(), change, ..*rejected })
}

struct OpenRelease<'s> {
    state: &'s State,
    number: u32,
    run: &'s ReleaseRun,
    stage: &'s Stage,
}

impl<'s> OpenRelease<'s> {
    fn of(state: &'s State, stack: &str) -> Option<Self> {
        let (release, run) = state.history(stack)?.running()?;
        Some(Self { state, number: release.number, run, stage: state.stage(&run.stage)? })
    }

    fn set_wait(&self, wait: Option<ReleaseWait>) -> Option<RunStep> {
        (self.run.wait != wait).then_some(RunStep::Wait(wait))
    }

    /// The history and the events name it too. It comes first, because a long error is cut.
    fn with_restore_point(&self, result: ReleaseResult) -> ReleaseResult {
        match (result, self.run.restore_point.as_ref().and_then(|point| point.backup.as_ref())) {
            (ReleaseResult::Failed(error), Some(id)) => {
                ReleaseResult::Failed(format!("after restore point {id}: {error}"))
            }
            (result, _) => result,
        }
    }

    fn change_for(&self, action: Action, admit: Admit<'_>) -> Option<RunStep> {
        Some(match action {
            Action::Take(step) => RunStep::Take { step, command: Box::new(self.command(step)?) },
            Action::Mark(step, to) => {
                RunStep::Mark { step, from: self.run.steps.get(step)?.state.clone(), to }
            }
            Action::RollBack(step, failed) => {
                let is_allowed = self
                    .rollback_command(self.run.steps.get(step)?)
                    .is_some_and(|command| self.is_safe(&command) && admit(&command));
                RunStep::RollBack { step, failed, is_allowed }
            }
            Action::HandBack(step, failed, mut ways) => {
                ways.retain(|way| self.may_reverse(step, *way, admit));
                RunStep::HandBack { step, failed, ways }
            }
        })
    }

    /// The staged command was made for a copy of the state, whose services had other versions.
    fn command(&self, step: usize) -> Option<Command> {
        let mut command = self.stage.steps.get(step)?.command.clone()?;
        if let Command::UpdateService(update) = &mut command
            && let ServiceChange::To(spec) = &update.change
            && let Some(service) = self.state.service(&update.service)
        {
            update.same_container = same_container_versions(service, spec);
            update.if_revision = Some(service.revision);
        }
        Some(command)
    }

    fn may_reverse(&self, step: usize, way: Reversal, admit: Admit<'_>) -> bool {
        reversal_command(self.state, self.stage, step, way)
            .is_some_and(|command| way == Reversal::Nothing || (self.is_safe(&command) && admit(&command)))
    }

    /// False for an update that would bring back a second writer.
    fn is_safe(&self, command: &Command) -> bool {
        let Command::UpdateService(update) = command else { return true };
        let ServiceChange::To(spec) = &update.change else { return true };
        let is_rollback = true;
        self.state
            .service(&update.service)
            .is_some_and(|service| revival(self.state, service, spec, is_rollback).check().is_ok())
    }

    /// The update that has the effect of a rollback.
    fn rollback_command(&self, step: &ReleaseStep) -> Option<Command> {
        let service = self.state.service_of_stack(&self.stage.stack, &step.name)?;
        let stable = &self.stage.stable.get(&step.name)?.spec;
        Some(Command::UpdateService(Box::new(UpdateService {
            service: service.id,
            change: ServiceChange::To(Box::new(StoredSpec::clone(stable))),
            if_revision: None,
            same_container: Vec::new(),
            is_redeploy: false,
            release: ReleasePart::default(),
        })))
    }
}
