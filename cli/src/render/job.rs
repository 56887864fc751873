//! The printed form of jobs, for `job ls`.

use super::time::{ago, span};
use super::words::{capital, short};
use super::{Row, View};
use serde::Serialize;
use swarm_model::rfc3339;
use swarm_proto::v1::{self, RunState};

/// Times are in RFC 3339, and empty if there is none.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct JobRow {
    #[serde(rename = "ID")]
    id: String,
    pub name: String,
    /// A cron expression or `manual`; empty if the job runs at deployment.
    schedule: String,
    timezone: String,
    running_since: String,
    /// succeeded, failed or stopped; empty if no run has ended.
    last_result: &'static str,
    last_due: String,
    last_started: String,
    last_ended: String,
    error: String,
    next_run: String,
    /// The state, the last run and the next run, as the table shows them.
    #[serde(skip)]
    relative: [String; 3],
}

impl JobRow {
    pub fn new(service: &v1::Service, now_ms: u64) -> Self {
        let is_open = |run: &&v1::JobRun| run.state() == RunState::Running;
        let open = service.runs().iter().find(is_open);
        let last = service.runs().iter().rfind(|run| !is_open(run)).cloned().unwrap_or_default();
        let last_result = match last.state() {
            RunState::Succeeded => "succeeded",
            RunState::Failed => "failed",
            RunState::Stopped => "stopped",
            RunState::Running | RunState::Unspecified => "",
        };
        let v1::JobSchedule { cron, timezone, next_ms } = service.schedule().cloned().unwrap_or_default();
        let age = |ms: u64| now_ms.saturating_sub(ms);
        let state = match open {
            Some(run) if service.running > 0 => format!("Running for {}", span(age(run.started_ms))),
            Some(run) => format!("Pending for {}", span(age(run.started_ms))),
            None => "Idle".to_owned(),
        };
        let last_run = match last_result {
            "" => String::new(),
            result => format!("{} {}", capital(result), ago(age(last.ended_ms))),
        };
        let next_run = match next_ms {
            0 => String::new(),
            _ if service.is_scheduling_paused => "scheduling is paused".to_owned(),
            _ if next_ms > now_ms => format!("in {}", span(next_ms - now_ms)),
            _ if open.is_some() => "after this run".to_owned(),
            _ => "now".to_owned(),
        };
        Self {
            id: service.id.clone(),
            name: service.name.clone(),
            schedule: if service.schedule().is_some() && cron.is_empty() {
                "manual".to_owned()
            } else {
                cron
            },
            timezone,
            running_since: rfc3339(open.map_or(0, |run| run.started_ms)),
            last_result,
            last_due: rfc3339(last.due_ms),
            last_started: rfc3339(last.started_ms),
            last_ended: rfc3339(last.ended_ms),
            error: last.error,
            next_run: rfc3339(next_ms),
            relative: [state, last_run, next_run],
        }
    }
}

impl View for JobRow {
    fn example() -> Self {
        Self::default()
    }
}

impl Row for JobRow {
    const HEADERS: &'static [&'static str] =
        &["NAME", "SCHEDULE", "TIME ZONE", "STATE", "LAST RUN", "NEXT RUN", "ERROR"];

    fn cells(&self, _: bool) -> Vec<String> {
        let first = [&self.name, &self.schedule, &self.timezone];
        first.into_iter().chain(&self.relative).chain([&self.error]).cloned().collect()
    }

    fn id(&self, full_ids: bool) -> &str {
        if full_ids { &self.id } else { short(&self.id) }
    }
}
