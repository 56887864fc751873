//! The printed form of the releases in a stack's history.

use super::time::ago;
use super::{Row, View};
use serde::Serialize;
use swarm_model::rfc3339;
use swarm_proto::v1::{self, ReleaseState};

/// The table cuts a release's first change to this many characters.
const MAX_SUMMARY_CHARS: usize = 60;

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ReleaseRow {
    number: u32,
    started_at: String,
    pub user: String,
    pub result: &'static str,
    error: String,
    /// Why it has failed, waits or was superseded. This field and the next three may be empty.
    reason: String,
    cause: String,
    wait: &'static str,
    culprit: String,
    /// `None` unless it is a rollback.
    rollback_to: Option<u32>,
    changes: Vec<String>,
    message: String,
    #[serde(skip)]
    id: String,
    #[serde(skip)]
    age_ms: u64,
    #[serde(skip)]
    verb: &'static str,
}

impl ReleaseRow {
    pub fn new(release: v1::Release, now_ms: u64) -> Self {
        Self {
            number: release.number,
            started_at: rfc3339(release.started_ms),
            result: result(release.state()),
            verb: release.verb(),
            reason: release.reason().unwrap_or_default(),
            cause: release.cause().code(),
            wait: release.awaited().code(),
            culprit: release.culprit,
            user: release.user,
            error: release.error,
            rollback_to: (release.restores != 0).then_some(release.restores),
            changes: release.changes,
            message: release.message,
            id: release.number.to_string(),
            age_ms: now_ms.saturating_sub(release.started_ms),
        }
    }

    /// The line below the table. A reason is too long for a cell.
    pub fn note(&self) -> Option<String> {
        let Self { number, verb, reason, .. } = self;
        (!reason.is_empty()).then(|| format!("release {number} {verb}: {reason}"))
    }

    fn summary(&self, no_trunc: bool) -> String {
        if let Some(number) = self.rollback_to {
            return format!("rollback to {number}");
        }
        let Some((first, others)) = self.changes.split_first() else { return "no changes".into() };
        if no_trunc {
            return self.changes.join("; ");
        }
        let mut summary: String = first.chars().take(MAX_SUMMARY_CHARS).collect();
        if summary.len() < first.len() {
            summary.push('…');
        }
        if others.is_empty() { summary } else { format!("{summary} (and {} more)", others.len()) }
    }
}

fn result(state: ReleaseState) -> &'static str {
    match state {
        ReleaseState::Unspecified => "unknown",
        ReleaseState::Deploying => "deploying",
        ReleaseState::AwaitingPromotion => "awaiting promotion",
        ReleaseState::Succeeded => "succeeded",
        ReleaseState::Failed => "failed",
        ReleaseState::Superseded => "superseded",
    }
}

impl View for ReleaseRow {
    fn example() -> Self {
        Self { rollback_to: Some(1), ..Self::default() }
    }
}

impl Row for ReleaseRow {
    const HEADERS: &'static [&'static str] = &["RELEASE", "STARTED", "USER", "RESULT", "CHANGES", "MESSAGE"];

    fn cells(&self, no_trunc: bool) -> Vec<String> {
        vec![
            self.id.clone(),
            ago(self.age_ms),
            self.user.clone(),
            self.result.into(),
            self.summary(no_trunc),
            self.message.clone(),
        ]
    }

    fn id(&self, _: bool) -> &str {
        &self.id
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(state: ReleaseState, release: v1::Release) -> ReleaseRow {
        ReleaseRow::new(v1::Release { number: 3, state: state.into(), ..release }, 0)
    }

    #[test]
    fn failed_release_has_a_typed_cause_and_a_note() {
        let cause = v1::FailureCause::HookFailed.into();
        let failed =
            row(ReleaseState::Failed, v1::Release { cause, error: "exit 1".into(), ..Default::default() });
        assert_eq!(serde_json::to_value(&failed).unwrap()["Cause"], "hook-failed");
        assert_eq!(failed.note().unwrap(), "release 3 failed: exit 1");
    }

    #[test]
    fn superseded_release_has_a_note_only_if_no_release_replaced_it() {
        assert_eq!(row(ReleaseState::Superseded, v1::Release::default()).note(), None);
        let overtaken = v1::Release { culprit: "shop_web".into(), ..Default::default() };
        assert!(row(ReleaseState::Superseded, overtaken).note().unwrap().ends_with("service shop_web"));
    }

    #[test]
    fn release_of_an_older_client_has_a_typed_wait() {
        assert_eq!(row(ReleaseState::AwaitingPromotion, v1::Release::default()).wait, "promotion");
    }
}
