//! Conversions of the phase and cause of a rollout.

use crate::v1;
use swarm_model as model;

impl From<model::UpdatePhase> for v1::RolloutPhase {
    fn from(phase: model::UpdatePhase) -> Self {
        match phase {
            model::UpdatePhase::Updating => Self::Updating,
            model::UpdatePhase::Paused => Self::Paused,
            model::UpdatePhase::Completed => Self::Completed,
            model::UpdatePhase::RollingBack => Self::RollingBack,
            model::UpdatePhase::RollbackPaused => Self::RollbackPaused,
            model::UpdatePhase::RolledBack => Self::RolledBack,
        }
    }
}

impl From<model::RolloutCause> for v1::RolloutCause {
    fn from(cause: model::RolloutCause) -> Self {
        match cause {
            model::RolloutCause::Requested => Self::Requested,
            model::RolloutCause::TaskFailed => Self::TaskFailed,
            model::RolloutCause::NoSuitableNode => Self::NoSuitableNode,
            model::RolloutCause::NoProgress => Self::NoProgress,
            model::RolloutCause::HookFailed => Self::HookFailed,
        }
    }
}

/// The next step if a service of this stack has no previous spec. The control API and the Docker API both give it.
pub fn stack_rollback_help(stack: &str) -> String {
    format!(
        "to restore an earlier release, run `swarmctl stack rollback {stack}`, or choose one from `swarmctl stack history {stack}`"
    )
}

impl v1::ServiceUpdate {
    /// `None` if the phase is unknown. The revisions are not sent.
    pub fn to_model(&self) -> Option<model::ServiceUpdate> {
        let cause = match self.cause() {
            v1::RolloutCause::Unspecified => None,
            v1::RolloutCause::Requested => Some(model::RolloutCause::Requested),
            v1::RolloutCause::TaskFailed => Some(model::RolloutCause::TaskFailed),
            v1::RolloutCause::NoSuitableNode => Some(model::RolloutCause::NoSuitableNode),
            v1::RolloutCause::NoProgress => Some(model::RolloutCause::NoProgress),
            v1::RolloutCause::HookFailed => Some(model::RolloutCause::HookFailed),
        };
        Some(model::ServiceUpdate {
            phase: self.phase.parse().ok()?,
            message: self.message.clone(),
            started_ms: self.started_ms,
            ended_ms: Some(self.ended_ms).filter(|ms| *ms > 0),
            cause,
            started: None,
            completed_after: None,
            restore_rules: None,
        })
    }

    /// The phase, also from older managers, which send only Docker's name for it.
    pub fn rollout_phase(&self) -> v1::RolloutPhase {
        match self.state() {
            v1::RolloutPhase::Unspecified => {
                self.phase.parse::<model::UpdatePhase>().map(Into::into).unwrap_or_default()
            }
            known => known,
        }
    }
}
