//! Decides when a task that has failed and runs again no longer counts as failing.

use swarm_model::FailureReason;

/// A container must run at least this long.
const MIN_RUN_MS: u64 = 15_000;

/// The recent past of a task whose container is running.
#[derive(Debug, Clone, Copy)]
pub struct RestartedTask {
    pub last_failure: Option<FailureReason>,
    /// When its last two attempts failed, the latest last. `None` if the history has fewer.
    pub failed_ms: Option<[u64; 2]>,
    pub started_ms: u64,
}

impl RestartedTask {
    /// True if the cause of the failures is gone. A container that runs disproves a failed pull or start. After a crash, it must run twice
    /// as long as the last one did, so that a task that crashes every minute stays reported.
    pub fn has_recovered(&self, now_ms: u64) -> bool {
        if matches!(
            self.last_failure,
            Some(FailureReason::ImagePull | FailureReason::RegistryLogin | FailureReason::StartError)
        ) {
            return true;
        }
        let Some([earlier_ms, last_ms]) = self.failed_ms else { return false };
        // The time between two failures consists of a restart delay and a run. Delays double, so that one was at least half of the last.
        let delay_ms = self.started_ms.saturating_sub(last_ms);
        let last_run_ms = last_ms.saturating_sub(earlier_ms).saturating_sub(delay_ms / 2);
        // If a crash and the restart were reported together, the recorded start is that of the earlier container.
        now_ms.saturating_sub(self.started_ms.max(last_ms)) >= last_run_ms.saturating_mul(2).max(MIN_RUN_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn task_recovers_once_its_container_outlasts_the_failures() {
        for (failure, failed_ms, ran_ms, expected) in [
            (FailureReason::RegistryLogin, None, 0, true),
            (FailureReason::ExitCode, None, 200_000, false),
            (FailureReason::ExitCode, Some([89_000, 95_000]), 14_000, false),
            (FailureReason::ExitCode, Some([89_000, 95_000]), 15_000, true),
            (FailureReason::OutOfMemory, Some([30_000, 95_000]), 70_000, false),
            (FailureReason::OutOfMemory, Some([30_000, 95_000]), 125_000, true),
            // The last container ran for 30 s, between delays of 20 s and 40 s.
            (FailureReason::ExitCode, Some([10_000, 60_000]), 59_000, false),
            (FailureReason::ExitCode, Some([10_000, 60_000]), 60_000, true),
            // The start of the new container was not recorded.
            (FailureReason::ExitCode, Some([198_000, 200_000]), 110_000, false),
        ] {
            let task = RestartedTask { last_failure: Some(failure), failed_ms, started_ms: 100_000 };
            assert_eq!(task.has_recovered(100_000 + ran_ms), expected, "{task:?} after {ran_ms} ms");
        }
    }
}
