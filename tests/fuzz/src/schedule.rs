//! Reads bytes as the cron expression of a job.

use swarm_model::JobSchedule;
use swarm_services::next_due_ms;

/// 2027-10-31T01:15:00Z, in the hour that Berlin repeats.
const NOW_MS: u64 = 1_824_945_300_000;

pub fn schedule(bytes: &[u8]) {
    let cron = Some(String::from_utf8_lossy(bytes).into_owned());
    let schedule = JobSchedule { cron, timezone: "Europe/Berlin".into(), timeout_ms: None, max_attempts: 1 };
    assert!(
        next_due_ms(&schedule, NOW_MS).is_none_or(|due_ms| due_ms > NOW_MS),
        "the job would run in a loop"
    );
}
