//! Remembers which rules and DNS servers of a namespace could not be set up, so that `doctor` reports them.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use swarm_health::sandbox::{RuleFailure, RulePurpose};
use swarm_model::SandboxId;

/// Clones share their contents. The default value is for the host's own namespace.
#[derive(Clone, Default)]
pub(crate) struct RuleFailures {
    sandbox: Option<SandboxId>,
    reasons: Arc<Mutex<BTreeMap<RulePurpose, String>>>,
}

impl RuleFailures {
    pub(crate) fn of_sandbox(id: SandboxId) -> Self {
        Self { sandbox: Some(id), reasons: Arc::default() }
    }

    /// Records the result of an attempt. An error is logged unless the previous attempt had the same one. The caller must retry.
    pub(crate) fn record<T>(&self, purpose: RulePurpose, result: &Result<T, impl Display>) {
        let Err(error) = result else { return self.clear(purpose) };
        let reason = error.to_string();
        let previous = self.reasons.lock().insert(purpose, reason.clone());
        if previous.as_ref() != Some(&reason) {
            let place = self.sandbox.map(|id| format!(" in sandbox {}", id.short())).unwrap_or_default();
            tracing::warn!("cannot {purpose}{place}: {reason}");
        }
    }

    pub(crate) fn clear(&self, purpose: RulePurpose) {
        self.reasons.lock().remove(&purpose);
    }

    pub(crate) fn all(&self) -> Vec<RuleFailure> {
        let reasons = self.reasons.lock();
        reasons
            .iter()
            .map(|(purpose, reason)| RuleFailure { purpose: *purpose, reason: reason.clone() })
            .collect()
    }
}
