//! Decides for each step whether its turn has come. A step waits only for earlier ones, so one pass in order is enough.

use crate::health::{Health, failure, health};
use crate::takeover::{describe, outgoing};
use crate::{ServiceFacts, StackFacts, group};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{FailureCause, ReleaseStep, StepFailure, StepKind, StepState, StepWait, Undo, Until};

/// A step with the conclusions about it.
pub struct Standing<'r> {
    pub index: usize,
    pub step: &'r ReleaseStep,
    pub service: Option<&'r ServiceFacts>,
    /// Set while the step's service is judged.
    pub health: Option<Health>,
    /// For a kept service, that of its own dependencies, which hold for its dependents too.
    pub turn: Turn,
}

/// The texts say why a step waits.
#[derive(Clone)]
pub enum Turn {
    Now,
    AfterStep(String),
    /// Containers have to exit, or scheduling has to resume.
    AfterCluster(String),
    /// The unchanged service of the step at this position does not run.
    AfterRecovery(usize, String),
    Unsafe(StepFailure),
    /// This object has failed.
    Never(String),
}

impl Turn {
    /// A failure outranks any wait, and an earlier wait a later one.
    fn and(self, other: Self) -> Self {
        match (&self, &other) {
            (Self::Never(_), _) => self,
            (Self::Now, _) | (_, Self::Never(_)) => other,
            _ => self,
        }
    }
}

pub fn standings<'r>(steps: &'r [ReleaseStep], facts: &'r StackFacts) -> Vec<Standing<'r>> {
    let mut pass = Pass { steps, facts, earlier: Vec::new(), latest: BTreeMap::new(), provided: Turn::Now };
    for (index, step) in steps.iter().enumerate() {
        pass.add(index, step);
    }
    pass.earlier
}

struct Pass<'r> {
    steps: &'r [ReleaseStep],
    facts: &'r StackFacts,
    earlier: Vec<Standing<'r>>,
    /// The position of each service's last step so far.
    latest: BTreeMap<&'r str, usize>,
    /// The wait for the networks, secrets and configs so far.
    provided: Turn,
}

impl<'r> Pass<'r> {
    fn add(&mut self, index: usize, step: &'r ReleaseStep) {
        let is_undone = step.state == StepState::Done && step.undo == Undo::Done && !step.is_removal();
        let is_judged = step.state == StepState::Running || is_undone;
        let health = is_judged.then(|| health(step, self.facts));
        let turn = if step.is_pending() || step.kind == StepKind::Keep { self.turn(step) } else { Turn::Now };
        let service = self.facts.services.get(&step.name).filter(|_| step.kind != StepKind::Provide);
        self.earlier.push(Standing { index, step, service, health, turn });
        if step.kind == StepKind::Provide {
            self.provided =
                self.provided.clone().and(after_end(step, "waiting for networks, secrets and configs"));
        } else {
            self.latest.insert(&step.name, index);
        }
    }

    fn turn(&self, step: &ReleaseStep) -> Turn {
        let turn = match (step.kind, &self.provided) {
            (_, Turn::Never(_)) => self.provided.clone(),
            (StepKind::Provide, _) => Turn::Now,
            (StepKind::Prune, _) => self.after_success(),
            _ => self.provided.clone().and(self.after_services(step)),
        };
        match turn {
            Turn::Now
                if step.state == StepState::Postponed
                    && self.earlier.iter().any(|other| other.step.is_pending()) =>
            {
                Turn::AfterStep("waiting for the changes before it".into())
            }
            Turn::Now
                if self.facts.awaits_restore_point && step.is_pending() && step.kind != StepKind::Provide =>
            {
                Turn::AfterCluster("waiting for the restore point".into())
            }
            // The service that takes its place could not start.
            Turn::Now if step.kind == StepKind::Remove && self.facts.is_scheduling_paused => {
                Turn::AfterCluster("waiting until scheduling resumes".into())
            }
            Turn::Now => self.after_exits(step),
            turn => turn,
        }
    }

    fn after_success(&self) -> Turn {
        let others = self.steps.iter().filter(|other| other.kind != StepKind::Prune);
        others
            .map(|other| after_end(other, "is removed once the release has succeeded"))
            .fold(Turn::Now, Turn::and)
    }

    /// Once a service has been removed to make way, the step no longer waits for what that removal has waited for. Otherwise a late
    /// failure would leave neither of the two.
    fn after_services(&self, step: &ReleaseStep) -> Turn {
        let own = StepWait { service: step.name.clone(), until: Until::Converged, is_required: true };
        let waits = || {
            step.after.iter().chain([&own]).filter_map(|wait| Some((wait, self.latest_of(&wait.service)?)))
        };
        let has_made_way = |other: &&ReleaseStep| {
            other.is_removal() && matches!(other.state, StepState::Running | StepState::Done)
        };
        let removals: Vec<_> = waits().map(|(_, other)| other.step).filter(has_made_way).collect();
        let open = waits().filter(|(wait, _)| {
            **wait == own || !removals.iter().any(|removal| removal.after.contains(wait))
        });
        let turn = open.map(|(wait, other)| self.after(step, wait, other)).fold(Turn::Now, Turn::and);
        match group::culprit(self.steps, step) {
            Some(failed) if removals.is_empty() && step.kind != StepKind::Keep => Turn::Never(failed.into()),
            _ => turn,
        }
    }

    fn latest_of(&self, service: &str) -> Option<&Standing<'r>> {
        self.earlier.get(*self.latest.get(service)?)
    }

    fn after(&self, step: &ReleaseStep, wait: &StepWait, other: &Standing<'_>) -> Turn {
        let turn = match other.step.state {
            StepState::Unchanged if step.kind != StepKind::Keep && self.needs_recovery(wait, other) => {
                Turn::AfterRecovery(
                    other.index,
                    format!("waiting for {}, which is unchanged and down", wait.service),
                )
            }
            StepState::Done if wait.until == Until::Migrated && other.service.is_some_and(cannot_migrate) => {
                let error = format!("{} has no replicas, so its pre_start steps have not run", wait.service);
                Turn::Unsafe(failure(FailureCause::DependencyDown, error))
            }
            StepState::Running if self.has_reached(step, other, wait.until) => Turn::Now,
            _ => after_end(other.step, &reason(wait, other.step)),
        };
        let inherited = if other.step.kind == StepKind::Keep { other.turn.clone() } else { Turn::Now };
        match inherited.and(turn) {
            Turn::Never(_) if !wait.is_required => Turn::Now,
            turn => turn,
        }
    }

    fn needs_recovery(&self, wait: &StepWait, other: &Standing<'_>) -> bool {
        let must_run = wait.is_required && matches!(wait.until, Until::Started | Until::Converged);
        let has_started =
            |service: &ServiceFacts| wait.until == Until::Started && service.has_started(service.live());
        must_run
            && !self.facts.is_scheduling_paused
            && !other.service.is_some_and(|service| service.is_up() || has_started(service))
    }

    fn has_reached(&self, step: &ReleaseStep, other: &Standing<'_>, until: Until) -> bool {
        let Some(service) = other.service.filter(|_| !other.step.is_removal()) else { return false };
        match (until, &other.health) {
            (_, Some(Health::Prepared)) | (Until::Started | Until::Converged, Some(Health::Promotable)) => {
                true
            }
            _ if service.awaits_hook => false,
            (Until::Migrated, _) => true,
            // A whole stack can be stored before scheduling resumes.
            (Until::Started, _) if self.facts.is_scheduling_paused => true,
            // A health check can only be waiting for a service that is down. One that works is not replaced for an unproven version.
            (Until::Started, _) if self.facts.services.get(&step.name).is_some_and(ServiceFacts::is_up) => {
                service.running() > 0
            }
            (Until::Started, _) => service.has_started(service.current()),
            (Until::Promoted, _) => !service.awaits_promotion,
            (Until::Converged | Until::Finished, _) => false,
        }
    }

    fn after_exits(&self, step: &ReleaseStep) -> Turn {
        let Some(takeover) = step.takeover.as_ref().filter(|_| step.is_pending()) else { return Turn::Now };
        match outgoing(takeover, self.steps, self.facts) {
            Ok(tasks) if tasks.is_empty() => Turn::Now,
            Ok(tasks) => Turn::AfterCluster(format!("waiting for {} to exit", describe(&tasks))),
            Err(error) => Turn::Unsafe(failure(FailureCause::NodeDown, error)),
        }
    }
}

fn cannot_migrate(service: &ServiceFacts) -> bool {
    service.wanted == 0 && service.awaits_hook && !service.awaits_start
}

/// The turn of a step that waits for the end of `other`.
fn after_end(other: &ReleaseStep, reason: &str) -> Turn {
    match &other.state {
        StepState::Done | StepState::Unchanged => Turn::Now,
        StepState::Pending | StepState::Postponed | StepState::Running => Turn::AfterStep(reason.into()),
        StepState::Failed(_) => Turn::Never(other.name.clone()),
        StepState::Skipped(failed) | StepState::Halted(failed) => Turn::Never(failed.clone()),
    }
}

fn reason(wait: &StepWait, other: &ReleaseStep) -> String {
    let service = &wait.service;
    match wait.until {
        _ if other.is_removal() => format!("waiting for the removal of {service}"),
        _ if other.kind == StepKind::Prepare => format!("waiting until {service} is ready to start"),
        Until::Migrated => format!("waiting for the pre_start steps of {service}"),
        Until::Started => format!("waiting for {service} to start"),
        Until::Promoted => format!("waiting for the promotion of {service}"),
        Until::Converged | Until::Finished => format!("waiting for {service}"),
    }
}
