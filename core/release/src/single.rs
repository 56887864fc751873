//! Judges a command that changes one service, as if it were the only step of a release.

use crate::health::{Health, counts, of_service};
use crate::{Patience, ServiceFacts};
use alloc::format;
use alloc::string::String;
use swarm_model::{ReleaseStep, RolloutCause, ServicePhase, StepFailure, StepKind, Undo};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ServiceResult {
    /// `text` is as in `2 of 3 updated`, with the reason for a delay. See [`swarm_model::TaskStatus::details`] for the other.
    Waiting {
        text: String,
        details: String,
    },
    Done(String),
    Failed(StepFailure),
}

/// `must_confirm_stop`: with 0 replicas, a container that may still run on a lost node is a failure. `steady_ms` is from a clock that
/// never jumps.
pub fn judge_service(
    service: &ServiceFacts,
    must_confirm_stop: bool,
    patience: &mut Patience,
    steady_ms: u64,
) -> ServiceResult {
    patience.advance(steady_ms);
    let has_failed = service.update.as_ref().is_some_and(|update| {
        update.phase.is_rollback() && !update.phase.is_open() && update.cause != Some(RolloutCause::Requested)
    });
    let kind = if must_confirm_stop || service.wanted > 0 { StepKind::Deploy } else { StepKind::Keep };
    let undo = if has_failed { Undo::Done } else { Undo::Possible };
    match of_service(&ReleaseStep { undo, ..ReleaseStep::new(String::new(), kind) }, service) {
        Health::Working(work) => match patience.after_limit(0, &work) {
            Some(failure) => ServiceResult::Failed(failure),
            None if work.phase == ServicePhase::Pulling && work.text == counts(service) => {
                ServiceResult::Waiting {
                    text: format!("{}: pulling the image", work.text),
                    details: work.details,
                }
            }
            None => ServiceResult::Waiting { text: work.text, details: work.details },
        },
        Health::Prepared | Health::Promotable | Health::Done => ServiceResult::Done(counts(service)),
        Health::Failed(failure) => ServiceResult::Failed(failure),
    }
}
