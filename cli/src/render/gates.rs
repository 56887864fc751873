//! The printed form of the gate that holds a service back: its `pre_start` hook, or the promotion of its canaries.

use super::time::span;
use serde::Serialize;
use swarm_model::{rfc3339, step_name};
use swarm_proto::v1::{self, HookState, RolloutCause};

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct GateStatus {
    /// hook_running, hook_failed, start_held or awaiting_promotion.
    state: &'static str,
    message: String,
    /// When the hook began, the service was prepared, or the canaries became stable.
    since: String,
    /// The last log lines of a failed step; empty for viewers.
    pub output: String,
    #[serde(skip)]
    brief: String,
    #[serde(skip)]
    since_ms: u64,
}

impl GateStatus {
    /// `None` unless a hook runs or has failed, a release holds the start, or canaries wait for promotion.
    pub fn of(service: &v1::Service) -> Option<Self> {
        if let Some(since_ms) = promotable_since_ms(service) {
            return Some(Self::new("awaiting_promotion", "waiting for promotion".to_owned(), since_ms));
        }
        // No further step begins while the update is paused.
        let is_paused =
            service.update.as_ref().is_some_and(|update| update.state() == v1::RolloutPhase::Paused);
        if let Some(hook) = running_hook(service).filter(|_| !is_paused) {
            return Some(Self::new("hook_running", running_step(hook, hook.jobs.len()), hook.started_ms));
        }
        if awaits_start(service) {
            return Some(Self::new(
                "start_held",
                "waiting for a release to start it".to_owned(),
                service.updated_ms,
            ));
        }
        // After an automatic rollback, the hook belongs to another version.
        let has_caused_rollback =
            service.update.as_ref().is_some_and(|update| update.cause() == RolloutCause::HookFailed);
        let hook = failed_hook(service).filter(|hook| hook.is_current || has_caused_rollback)?;
        let failed = Self::new("hook_failed", "pre_start failed".to_owned(), hook.started_ms);
        Some(Self { message: hook.error.clone(), output: hook.details.clone(), ..failed })
    }

    fn new(state: &'static str, brief: String, since_ms: u64) -> Self {
        Self {
            state,
            message: brief.clone(),
            since: rfc3339(since_ms),
            output: String::new(),
            brief,
            since_ms,
        }
    }

    /// For a table cell, as in `waiting for promotion (5 minutes)`.
    pub fn cell(&self, now_ms: u64) -> String {
        format!("{} ({})", self.brief, self.age(now_ms))
    }

    /// Like [`Self::cell`], but with the error of a failed hook.
    pub fn line(&self, now_ms: u64) -> String {
        format!("{} ({})", self.message, self.age(now_ms))
    }

    fn age(&self, now_ms: u64) -> String {
        span(now_ms.saturating_sub(self.since_ms))
    }
}

/// The last hook that has begun, also if the service has since got another version.
pub fn last_hook(service: &v1::Service) -> Option<&v1::Hook> {
    service.gates.as_ref()?.hook.as_ref()
}

pub fn running_hook(service: &v1::Service) -> Option<&v1::Hook> {
    last_hook(service).filter(|hook| hook.state() == HookState::Running)
}

pub fn failed_hook(service: &v1::Service) -> Option<&v1::Hook> {
    last_hook(service).filter(|hook| hook.state() == HookState::Failed)
}

/// `number` counts from 1.
pub fn running_step(hook: &v1::Hook, number: usize) -> String {
    format!("running {}", step_name(number, hook.steps))
}

pub fn awaits_hook(service: &v1::Service) -> bool {
    service.gates.as_ref().is_some_and(|gates| gates.awaits_hook)
}

/// True if a release has prepared the current version, which only a deploy can start.
pub fn is_start_held(service: &v1::Service) -> bool {
    service.gates.as_ref().is_some_and(|gates| gates.is_start_held)
}

fn awaits_start(service: &v1::Service) -> bool {
    is_start_held(service)
        && last_hook(service).is_none_or(|hook| !hook.is_current || hook.state() == HookState::Succeeded)
}

pub fn awaits_promotion(service: &v1::Service) -> bool {
    service.gates.as_ref().is_some_and(|gates| gates.awaits_promotion)
}

/// `None` unless the canaries are stable and the rollout waits.
pub fn promotable_since_ms(service: &v1::Service) -> Option<u64> {
    Some(service.gates.as_ref()?.promotable_since_ms).filter(|since_ms| *since_ms > 0)
}

pub fn is_canary(service: &v1::Service, task: &v1::Task) -> bool {
    task.is_canary.unwrap_or_else(|| has_unpromoted_version(service, task))
}

/// An estimate for older managers, which do not mark canaries. Two versions can have the same container.
fn has_unpromoted_version(service: &v1::Service, task: &v1::Task) -> bool {
    awaits_promotion(service) && !awaits_hook(service) && task.wanted && task.version == service.version
}

#[cfg(test)]
#[test]
fn versions_identify_a_canary_only_if_the_manager_does_not() {
    let gates = v1::Gates { awaits_promotion: true, ..Default::default() };
    let service = v1::Service { version: 5, gates: Some(gates), ..Default::default() };
    for (sent, version, expected) in
        [(Some(true), 4, true), (Some(false), 5, false), (None, 5, true), (None, 4, false)]
    {
        let task = v1::Task { is_canary: sent, version, wanted: true, ..Default::default() };
        assert_eq!(is_canary(&service, &task), expected, "{task:?}");
    }
}

#[cfg(test)]
#[test]
fn held_start_is_shown_unless_the_hook_explains_the_wait() {
    for (state, expected) in [
        (None, "start_held"),
        (Some(HookState::Succeeded), "start_held"),
        (Some(HookState::Running), "hook_running"),
        (Some(HookState::Failed), "hook_failed"),
    ] {
        let hook =
            state.map(|state| v1::Hook { is_current: true, state: state.into(), ..Default::default() });
        let gates = Some(v1::Gates { awaits_hook: true, is_start_held: true, hook, ..Default::default() });
        assert_eq!(GateStatus::of(&v1::Service { gates, ..Default::default() }).unwrap().state, expected);
    }
}
