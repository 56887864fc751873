//! The printed form of the releases in a stack's history.

use super::{Row, View};
use serde::Serialize;
use swarm_model::{duration, rfc3339};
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
    /// `None` unless it is a rollback.
    rollback_to: Option<u32>,
    changes: Vec<String>,
    message: String,
    #[serde(skip)]
    id: String,
    #[serde(skip)]
    age_ms: u64,
}

impl ReleaseRow {
    pub fn new(release: v1::Release, now_ms: u64) -> Self {
        Self {
            number: release.number,
            started_at: rfc3339(release.started_ms),
            result: result(release.state()),
            user: release.user,
            error: release.error,
            rollback_to: (release.restores != 0).then_some(release.restores),
            changes: release.changes,
            message: release.message,
            id: release.number.to_string(),
            age_ms: now_ms.saturating_sub(release.started_ms),
        }
    }

    fn summary(&self) -> String {
        if let Some(number) = self.rollback_to {
            return format!("rollback to {number}");
        }
        let Some((first, others)) = self.changes.split_first() else { return "-".into() };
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
    const HEADERS: &'static [&'static str] = &["RELEASE", "AGE", "USER", "RESULT", "CHANGES", "MESSAGE"];

    fn cells(&self, _: bool) -> Vec<String> {
        let age = duration::age_ms(self.age_ms);
        vec![
            self.id.clone(),
            age,
            self.user.clone(),
            self.result.into(),
            self.summary(),
            self.message.clone(),
        ]
    }

    fn id(&self, _: bool) -> &str {
        &self.id
    }
}
