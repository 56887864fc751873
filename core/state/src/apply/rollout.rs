//! Records how a rollout ends: it completes, pauses, or turns into a rollback.

use super::service::existing;
use super::version::{put, roll_back};
use super::{Step, gates};
use crate::limits::MAX_OBJECT_BYTES;
use crate::size;
use crate::{JudgeVersion, Refusal, Reply, State, Verdict};
use alloc::format;
use alloc::string::String;
use swarm_model::{COMPLETION_LEVEL, RolloutCause, Service, ServiceUpdate, TENANT_LEVEL, UpdatePhase};

pub fn record_verdict(step: &mut Step<'_>, judge: &JudgeVersion) -> Result<Reply, Refusal> {
    let before = existing(step, judge.service)?;
    if let Verdict::Pause(reason) | Verdict::RollBack(reason) = &judge.verdict {
        size::check_text("the reason", reason, MAX_OBJECT_BYTES)?;
    }
    // A verdict on an earlier state of the service is ignored.
    let has_changed = step.state.has_slots() && judge.if_revision.is_some_and(|seen| seen != before.revision);
    if before.version != judge.version || has_changed {
        return Ok(Reply::Done);
    }
    let cause = judge.cause.unwrap_or(RolloutCause::TaskFailed);
    let mut service = match &judge.verdict {
        Verdict::Good => complete(step, Service { is_good: true, ..(*before).clone() }, Failures::None),
        Verdict::Accepted => {
            // Below `SLOTS_LEVEL`, the status does not mention accepted failures.
            let failures = if step.state.has_slots() { Failures::Accepted } else { Failures::None };
            complete(step, Service { is_good: false, ..(*before).clone() }, failures)
        }
        Verdict::Untested => complete(step, (*before).clone(), Failures::None),
        Verdict::CanariesStable => return Ok(gates::note_canaries_stable(step, &before)),
        Verdict::Pause(reason) => pause(step, &before, reason, cause),
        // The way back of a new service is the one that it replaces, and its release takes that.
        Verdict::RollBack(reason)
            if before.previous.is_none() && step.state.release_involving(&before).is_some() =>
        {
            pause(step, &before, reason, cause)
        }
        Verdict::RollBack(reason) => {
            let message = format!("update rolled back due to {reason}");
            roll_back(step, &before, before.previous.as_ref(), &message, cause).unwrap_or_else(|refusal| {
                let refusal = without_other_stacks(step.state, &before, refusal);
                pause(step, &before, &format!("{reason}; there is no way back: {refusal}"), cause)
            })
        }
    };
    // Clients send the revision that they have read with their next change. So it rises only for changes that they can see.
    if service.update != before.update {
        service.revision = step.index;
    }
    put(step, &before, service);
    Ok(Reply::Done)
}

/// A failed automatic rollback stores its error in the service, where the stack's deployer reads it.
fn without_other_stacks(state: &State, own: &Service, refusal: Refusal) -> Refusal {
    if state.feature_level() < TENANT_LEVEL || own.stack.is_none() {
        return refusal;
    }
    refusal.without_other_stacks(|name| {
        state.service_named(name).is_some_and(|holder| holder.stack == own.stack)
    })
}

/// The failures that the status of a completed rollout mentions.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Failures {
    None,
    Accepted,
}

fn complete(step: &Step<'_>, service: Service, failures: Failures) -> Service {
    let has_failures = failures == Failures::Accepted;
    let Some(update) = &service.update else { return service };
    let cause = match update.cause {
        Some(RolloutCause::Requested) if has_failures => RolloutCause::TaskFailed,
        Some(cause) => cause,
        None => RolloutCause::TaskFailed,
    };
    let (phase, message) = if update.phase.is_rollback() {
        // Operators still need to know what was wrong.
        (UpdatePhase::RolledBack, format!("{}{}", ServiceUpdate::ROLLED_BACK, update.message))
    } else if has_failures {
        (UpdatePhase::Completed, "update completed, but some tasks have failed".into())
    } else {
        (UpdatePhase::Completed, "update completed".into())
    };
    end(step, service, phase, message, cause)
}

pub fn pause(step: &Step<'_>, before: &Service, reason: &str, cause: RolloutCause) -> Service {
    let is_rollback = before.update.as_ref().is_some_and(|update| update.phase.is_rollback());
    let (phase, operation) =
        if is_rollback { (UpdatePhase::RollbackPaused, "rollback") } else { (UpdatePhase::Paused, "update") };
    end(step, before.clone(), phase, format!("{operation} paused due to {reason}"), cause)
}

/// Sets the final status of the service's rollout, if that is still open.
fn end(
    step: &Step<'_>,
    mut service: Service,
    phase: UpdatePhase,
    message: String,
    cause: RolloutCause,
) -> Service {
    if let Some(update) = service.update.as_mut().filter(|update| update.phase.is_open()) {
        update.phase = phase;
        update.message = message;
        update.ended_ms = Some(step.wall_ms);
        update.cause = step.state.has_slots().then_some(cause);
        if !phase.is_paused() && step.state.feature_level() >= COMPLETION_LEVEL {
            update.completed_after = Some(service.revision);
        }
    }
    service
}
