//! Separates a failure from its details, which only callers that may read logs get.
//!
//! Details are a container's output, and the error of a container that could not start: an engine quotes the command or the options of a
//! mount in it, and older releases quoted secrets.

use crate::{
    AttemptEnd, FailureReason, RolloutCause, RunFailure, ServiceUpdate, Task, TaskState, TaskStatus,
};
use alloc::format;
use alloc::string::String;

const CANNOT_START: &str = "the container could not be started";

impl AttemptEnd {
    fn has_details(&self) -> bool {
        self.failure == Some(FailureReason::StartError)
    }

    fn remove_details(&mut self) {
        if self.has_details() {
            self.message = CANNOT_START.into();
        }
    }
}

impl TaskStatus {
    /// Why the last attempt ended.
    pub fn failure_message(&self) -> &str {
        self.last_attempt.as_ref().map_or(&self.message, |attempt| &attempt.message)
    }

    /// The texts that [`Self::without_details`] removes. May be empty.
    pub fn details(&self) -> String {
        let message = self.failure_message();
        match self.output.as_str() {
            output if message == self.without_details().failure_message() => output.into(),
            "" => message.into(),
            output => format!("{message}: {output}"),
        }
    }

    pub fn without_details(&self) -> Self {
        let mut status = Self { output: String::new(), ..self.clone() };
        let has_failed = self.failures > 0 || self.state == TaskState::Failed;
        if let Some(attempt) = &mut status.last_attempt {
            if attempt.has_details() && self.message.contains(&attempt.message) {
                status.message = CANNOT_START.into();
            }
            attempt.remove_details();
        } else if has_failed && !self.message.is_empty() {
            // Older releases do not say what kind of failure a message is about.
            status.message = self.exit_code.map_or(CANNOT_START.into(), |code| format!("exit code {code}"));
        }
        status
    }
}

impl Task {
    pub fn without_details(&self) -> Self {
        let mut task = Self { status: self.status.without_details(), ..self.clone() };
        task.failed_attempts.iter_mut().for_each(|attempt| attempt.end.remove_details());
        task
    }
}

impl RunFailure {
    pub fn new(hostname: String, status: &TaskStatus) -> Self {
        let message = status.without_details().describe_failure().trim_start_matches("task: ").into();
        Self { hostname, message, details: status.details() }
    }
}

impl ServiceUpdate {
    /// A rollback that completes puts this before its message.
    pub const ROLLED_BACK: &str = "rollback completed: ";

    /// The message without details, and the details. In all releases, what a task has reported follows a colon.
    pub fn split_details(&self) -> (&str, &str) {
        self.split(&self.message)
    }

    /// As [`Self::split_details`], for the message with which a completed rollback began.
    pub fn split_cause(&self) -> (&str, &str) {
        self.split(self.message.strip_prefix(Self::ROLLED_BACK).unwrap_or(&self.message))
    }

    fn split<'m>(&self, message: &'m str) -> (&'m str, &'m str) {
        match self.cause {
            Some(RolloutCause::Requested | RolloutCause::NoSuitableNode | RolloutCause::HookFailed) => {
                (message, "")
            }
            Some(RolloutCause::TaskFailed | RolloutCause::NoProgress) | None => {
                message.split_once(": ").unwrap_or((message, ""))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::UpdatePhase;

    fn failed(failure: Option<FailureReason>, message: &str) -> TaskStatus {
        let attempt = |failure| AttemptEnd {
            number: 1,
            failure: Some(failure),
            message: message.into(),
            container: String::new(),
            is_periodic: false,
        };
        let (message, last_attempt) = (message.into(), failure.map(attempt));
        TaskStatus { message, output: "s3cret".into(), failures: 1, last_attempt, ..TaskStatus::default() }
    }

    #[test]
    fn output_and_start_errors_are_details_and_exit_codes_are_not() {
        for (status, expected) in [
            (failed(Some(FailureReason::ExitCode), "non-zero exit (3)"), "non-zero exit (3)"),
            (failed(Some(FailureReason::StartError), "exec: \"mysql -ps3cret\": not found"), CANNOT_START),
            (failed(None, "a template of the task cannot be used: s3cret"), CANNOT_START),
            (TaskStatus { exit_code: Some(3), ..failed(None, "s3cret") }, "exit code 3"),
        ] {
            let shown = status.without_details();
            assert_eq!((shown.message.as_str(), shown.failure_message()), (expected, expected));
            assert!(!format!("{shown:?}").contains("s3cret"), "{shown:?}");
        }
    }

    #[test]
    fn what_a_task_has_reported_is_a_detail_of_its_rollout() {
        let message = String::from("update paused due to a task: exit (3); its output: s3cret");
        let paused = ServiceUpdate {
            phase: UpdatePhase::Paused,
            message,
            started_ms: 0,
            ended_ms: None,
            cause: None,
            started: None,
            completed_after: None,
            restore_rules: None,
        };
        assert_eq!(paused.split_details(), ("update paused due to a task", "exit (3); its output: s3cret"));
        let unplaced = ServiceUpdate { cause: Some(RolloutCause::NoSuitableNode), ..paused };
        assert_eq!(unplaced.split_details(), (unplaced.message.as_str(), ""));
    }
}
