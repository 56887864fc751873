//! Describes the steps of a plan as those of a release.

use super::{Action, Part, Plan, PredecessorKind, Step};
use std::collections::BTreeSet;
use swarm_model::{FailureAction, GroupRollback, ReleaseStep, SCHEDULE_LABEL, StepKind, StepWait, Takeover};
use swarm_spec::ServiceSpec;

#[derive(Debug, Clone)]
pub struct PlannedStep<'p> {
    pub step: &'p Step,
    pub outline: ReleaseStep,
    /// As in [`Step`].
    pub depends_on: Vec<StepWait>,
}

impl Plan {
    /// One for each of [`Self::all_steps`], in that order.
    pub fn release_steps(&self) -> Vec<PlannedStep<'_>> {
        let steps = self.steps.iter().map(|step| self.planned(step, kind(step)));
        steps.chain(self.cleanup.iter().map(|step| self.planned(step, StepKind::Prune))).collect()
    }

    fn planned<'p>(&self, step: &'p Step, kind: StepKind) -> PlannedStep<'p> {
        let deploys = matches!(kind, StepKind::Deploy | StepKind::Prepare) && !step.only_releases();
        let outline = ReleaseStep {
            after: step.after.clone(),
            group: step.group,
            rollback: step.rollback,
            takes_from: step.takes_from.clone(),
            takeover: self.takeover(step).filter(|_| deploys),
            ..ReleaseStep::new(step.name.clone(), kind)
        };
        PlannedStep { step, outline, depends_on: step.depends_on.clone() }
    }

    fn takeover(&self, step: &Step) -> Option<Takeover> {
        let writers = Vec::from_iter(self.new_writers.iter().filter(|writer| writer.service == step.name));
        if writers.is_empty() && !step.is_of_new_service() {
            return None;
        }
        let all = writers.iter().flat_map(|writer| &writer.predecessors);
        let stopping = all.filter(|other| stops_before(other.kind, step));
        let names = BTreeSet::from_iter(stopping.map(|other| other.service.clone()));
        Some(Takeover {
            predecessors: names.into_iter().collect(),
            may_be_shared: writers.iter().any(|writer| writer.storage.may_be_shared()),
        })
    }
}

fn stops_before(predecessor: PredecessorKind, step: &Step) -> bool {
    match predecessor {
        PredecessorKind::Stopped | PredecessorKind::Updated => true,
        PredecessorKind::Pruned => step.part != Part::Prepare,
        PredecessorKind::Orphaned | PredecessorKind::Inactive => false,
    }
}

fn kind(step: &Step) -> StepKind {
    match step.action {
        _ if step.part == Part::Prepare => StepKind::Prepare,
        Action::CreateNetwork(_) | Action::CreateFile { .. } | Action::UpdateFile { .. } => StepKind::Provide,
        Action::CreateService(_) | Action::UpdateService { .. } => StepKind::Deploy,
        Action::RemoveService { .. } => StepKind::Remove,
        Action::KeepService => StepKind::Keep,
    }
}

pub fn group_rollback(spec: &ServiceSpec) -> GroupRollback {
    if spec.mode.is_job() && !spec.labels.contains_key(SCHEDULE_LABEL) {
        GroupRollback::Never
    } else if spec.update.failure_action == Some(FailureAction::Rollback) {
        GroupRollback::Asks
    } else if spec.task.has_writable_data() {
        GroupRollback::Never
    } else {
        GroupRollback::Follows
    }
}
