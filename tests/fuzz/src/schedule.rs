//! Reads bytes as the cron expression of a job, and as the policy of a backup.

use swarm_model::JobSchedule;
use swarm_services::{next_due_ms, read_backup_policy};

/// 2027-10-31T01:15:00Z, in the hour that Berlin repeats.
const NOW_MS: u64 = 1_824_945_300_000;

pub fn schedule(bytes: &[u8]) {
    if let Ok(policy) = read_backup_policy(&String::from_utf8_lossy(bytes)) {
        assert!(policy.max_pause_ms > 0, "no backup could succeed");
    }
    let cron = Some(String::from_utf8_lossy(bytes).into_owned());
    let schedule = JobSchedule { cron, timezone: "Europe/Berlin".into(), timeout_ms: None, max_attempts: 1 };
    assert!(
        next_due_ms(&schedule, NOW_MS).is_none_or(|due_ms| due_ms > NOW_MS),
        "the job would run in a loop"
    );
}
