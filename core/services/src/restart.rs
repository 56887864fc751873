//! Decides whether and when a task's container restarts after it exits.

use alloc::collections::VecDeque;
use core::time::Duration;
use swarm_model::{StoredSpec, Task, doubled};
use swarm_spec::{RestartCondition, RestartPolicy, TaskTemplate};

/// The maximum backoff before a container that keeps failing is restarted.
const LONGEST_PAUSE: Duration = Duration::from_secs(300);

/// The attempts to run a task's container.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Attempts {
    /// The number of container exits within the policy's window.
    pub ended: u64,
    /// Failures since the container was last stable.
    pub failures: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AfterExit {
    /// The task has completed.
    Complete,
    /// The task has failed, and the policy allows no further attempt.
    Failed,
    RestartAfter(Duration),
}

/// `is_success` means that the container was healthy and exited with code 0. `attempts` includes the one that just ended.
pub fn after_exit(policy: &RestartPolicy, is_job: bool, is_success: bool, attempts: Attempts) -> AfterExit {
    let restarts = match policy.condition {
        // A job that succeeded is never restarted.
        RestartCondition::Any => !(is_job && is_success),
        RestartCondition::OnFailure => !is_success,
        RestartCondition::None => false,
    };
    if restarts && !is_used_up(policy, attempts.ended) {
        AfterExit::RestartAfter(pause(policy, attempts.failures))
    } else if is_success {
        AfterExit::Complete
    } else {
        AfterExit::Failed
    }
}

/// True if the policy repeats a program like cron. The default delay does not count: it is for servers, which should not exit at all.
pub fn is_periodic(policy: &RestartPolicy, is_job: bool) -> bool {
    !is_job && policy.condition == RestartCondition::Any && policy.delay.is_some_and(|delay| delay > 0)
}

/// True if a task has to run again after an exit whose code is not known. A program that may have done its work must not.
pub fn restarts_after_unknown_exit(spec: &StoredSpec, task: &Task, has_engine_exited: bool) -> bool {
    let is_server = !spec.ports.is_empty() || !spec.routes.is_empty();
    match TaskTemplate::parse(&spec.template).unwrap_or_default().restart_policy.condition {
        _ if spec.mode.is_job() => false,
        RestartCondition::Any => has_engine_exited || !task.status.is_periodic(),
        RestartCondition::OnFailure => has_engine_exited || is_server,
        RestartCondition::None => false,
    }
}

/// True if the policy allows no further attempt after `ended` ones. `max_attempts` counts restarts, not the first run; 0 is no limit.
pub fn is_used_up(policy: &RestartPolicy, ended: u64) -> bool {
    match policy.condition {
        RestartCondition::None => ended > 0,
        RestartCondition::Any | RestartCondition::OnFailure => {
            policy.max_attempts > 0 && ended > policy.max_attempts
        }
    }
}

/// The finished attempts that count against the limit of a policy.
#[derive(Debug, Clone, Default)]
pub struct CountedAttempts {
    /// When they ended, and how many.
    ends: VecDeque<(Duration, u32)>,
}

impl CountedAttempts {
    /// Attempts from before this daemon knew the task. Their window begins now.
    pub fn inherited(count: u32, now: Duration) -> Self {
        Self { ends: (count > 0).then_some((now, count)).into_iter().collect() }
    }

    /// Does nothing if the policy has no limit.
    pub fn add(&mut self, policy: &RestartPolicy, now: Duration) {
        // Only a policy with a limit can ever be used up.
        let has_limit = is_used_up(policy, u64::MAX);
        if has_limit {
            self.ends.push_back((now, 1));
        }
    }

    /// Forgets the attempts that have left the policy's window. Returns when the next one will.
    pub fn expire(&mut self, policy: &RestartPolicy, now: Duration) -> Option<Duration> {
        if policy.window == 0 {
            return None;
        }
        let window = Duration::from_nanos(policy.window);
        self.ends.retain(|(end, _)| end.saturating_add(window) > now);
        self.ends.front().map(|(end, _)| end.saturating_add(window))
    }

    pub fn count(&self) -> u32 {
        self.ends.iter().fold(0, |sum, (_, count)| sum.saturating_add(*count))
    }
}

/// The policy's delay, doubled with each further failure.
pub fn pause(policy: &RestartPolicy, failures: u32) -> Duration {
    let delay = policy.delay();
    // A delay of 0 must not cause a busy loop.
    let first = if failures > 1 { delay.max(Duration::from_secs(1)) } else { delay };
    doubled(first, failures.saturating_sub(1), LONGEST_PAUSE.max(delay))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn policy(condition: RestartCondition, max_attempts: u64) -> RestartPolicy {
        RestartPolicy { condition, max_attempts, ..RestartPolicy::default() }
    }

    fn failures(failures: u32) -> Attempts {
        Attempts { ended: failures.into(), failures }
    }

    #[test]
    fn restart_condition_decides_whether_a_task_restarts() {
        use AfterExit::{Complete, Failed, RestartAfter};
        use RestartCondition::{Any, None, OnFailure};
        let first = RestartAfter(Duration::from_secs(5));
        for (condition, is_job, [after_success, after_failure]) in [
            (Any, false, [first, first]),
            (Any, true, [Complete, first]),
            (OnFailure, false, [Complete, first]),
            (None, false, [Complete, Failed]),
        ] {
            let after = |is_success| after_exit(&policy(condition, 0), is_job, is_success, failures(1));
            assert_eq!([after(true), after(false)], [after_success, after_failure], "{condition:?}");
        }
        // The first attempt is not a restart.
        let after = |ended| after_exit(&policy(Any, 2), false, false, failures(ended));
        assert_eq!((after(2), after(3)), (RestartAfter(Duration::from_secs(10)), Failed));
    }

    #[test]
    fn backoff_grows_up_to_five_minutes() {
        let pauses = [1, 2, 3, 7, 60].map(|n| pause(&RestartPolicy::default(), n).as_secs());
        assert_eq!(pauses, [5, 10, 20, 300, 300]);
        let at_once = RestartPolicy { delay: Some(0), ..RestartPolicy::default() };
        assert_eq!([1, 2, 3].map(|n| pause(&at_once, n).as_secs()), [0, 2, 4]);
    }
}
