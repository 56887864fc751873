//! Decides when failed requests to the engine appear in a task's status.

use alloc::format;
use alloc::string::String;
use swarm_model::TaskStatus;

/// The failed requests for one task since its last successful step.
#[derive(Debug, Clone, Default)]
pub struct EngineErrors {
    has_failed: bool,
    shown: Option<String>,
}

impl EngineErrors {
    /// A single quick failure is not shown, because the retry usually succeeds. A timeout has already delayed the task.
    pub fn note(&mut self, error: &str, is_timeout: bool) {
        if self.has_failed || is_timeout {
            self.shown = Some(format!("waiting for the Docker engine: {error}"));
        }
        self.has_failed = true;
    }

    pub fn are_shown(&self) -> bool {
        self.shown.is_some()
    }

    /// A final status keeps its message, which says why the task has ended.
    pub fn show_in(&self, status: TaskStatus) -> TaskStatus {
        match &self.shown {
            Some(message) if !status.state.is_final() => TaskStatus { message: message.clone(), ..status },
            _ => status,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::TaskState;

    #[test]
    fn repeated_error_or_timeout_is_shown_until_the_task_ends() {
        let message = |timeouts: &[bool], state| {
            let mut errors = EngineErrors::default();
            timeouts.iter().for_each(|is_timeout| errors.note("no space", *is_timeout));
            errors.show_in(TaskStatus { state, message: "own".into(), ..TaskStatus::default() }).message
        };
        let shown = "waiting for the Docker engine: no space";
        assert_eq!(message(&[false], TaskState::Starting), "own");
        assert_eq!(message(&[false, false], TaskState::Starting), shown);
        assert_eq!(message(&[true], TaskState::Running), shown);
        assert_eq!(message(&[true], TaskState::Failed), "own");
    }
}
