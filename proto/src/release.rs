//! Converts the steps and the progress of a release.

use crate::{ConvertError, enum_field, parse, parse_all, v1};
use swarm_model::{DnsName, ReleaseStep, ServiceProgress, StepKind, StepWait, Takeover};

const SERVICE: &str = "the name of a service";

impl From<&StepWait> for v1::StepWait {
    fn from(wait: &StepWait) -> Self {
        Self {
            service: wait.service.clone(),
            until: v1::Until::from(wait.until).into(),
            is_required: wait.is_required,
        }
    }
}

impl TryFrom<v1::StepWait> for StepWait {
    type Error = ConvertError;
    fn try_from(wait: v1::StepWait) -> Result<Self, ConvertError> {
        parse::<DnsName>("service", &wait.service, SERVICE)?;
        Ok(Self {
            until: enum_field("until", wait.until)?,
            service: wait.service,
            is_required: wait.is_required,
        })
    }
}

impl From<&ReleaseStep> for v1::ReleaseStep {
    fn from(step: &ReleaseStep) -> Self {
        Self {
            name: step.name.clone(),
            kind: v1::StepKind::from(step.kind).into(),
            after: step.after.iter().map(Into::into).collect(),
            takes_from: step.takes_from.clone(),
            group: step.group,
            rollback: v1::GroupRollback::from(step.rollback).into(),
            takeover: step
                .takeover
                .clone()
                .map(|Takeover { predecessors, may_be_shared }| v1::Takeover { predecessors, may_be_shared }),
        }
    }
}

impl TryFrom<v1::ReleaseStep> for ReleaseStep {
    type Error = ConvertError;
    fn try_from(step: v1::ReleaseStep) -> Result<Self, ConvertError> {
        let kind = enum_field("kind", step.kind)?;
        if kind != StepKind::Provide {
            parse::<DnsName>("name", &step.name, SERVICE)?;
        }
        parse_all::<DnsName>("takes_from", &step.takes_from, SERVICE)?;
        if let Some(takeover) = &step.takeover {
            parse_all::<DnsName>("predecessors", &takeover.predecessors, SERVICE)?;
        }
        Ok(Self {
            after: step.after.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            takes_from: step.takes_from,
            group: step.group,
            rollback: enum_field("rollback", step.rollback)?,
            takeover: step
                .takeover
                .map(|v1::Takeover { predecessors, may_be_shared }| Takeover { predecessors, may_be_shared }),
            ..Self::new(step.name, kind)
        })
    }
}

impl From<ServiceProgress> for v1::ServiceProgress {
    fn from(
        ServiceProgress { name, phase, text, details, cause, is_due, handback, time_left_ms }: ServiceProgress,
    ) -> Self {
        let cause = cause.map(v1::FailureCause::from).unwrap_or_default();
        Self {
            name,
            phase: v1::ServicePhase::from(phase).into(),
            text,
            details,
            cause: cause.into(),
            hook: None,
            is_due,
            handback,
            time_left_ms,
        }
    }
}
