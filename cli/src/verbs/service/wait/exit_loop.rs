//! Recognizes a service whose containers keep exiting with 0, such as a tool for `docker compose run`.
//!
//! Such an exit is no failure, so outside a rollout nothing else would end the wait.

use crate::verbs::service::spec_of;
use std::time::Duration;
use swarm_proto::v1::{self, FailureReason, TaskState};
use swarm_release::MAX_FAILURES;

/// A program may exit a few times until the services that it needs are up.
const PATIENCE: Duration = Duration::from_secs(40);

/// True if the service has never been stable, and each of its placed tasks has exited with 0 several times.
pub fn keeps_exiting(service: &v1::Service, tasks: &[v1::Task], waited: Duration) -> bool {
    if waited < PATIENCE || service.is_good || service.update.is_some() {
        return false;
    }
    // A task that uses up its attempts completes, and so does the wait.
    let max_attempts = spec_of(service).map_or(0, |spec| spec.task.restart_policy.max_attempts);
    let fewest = placed(service, tasks).map(unexpected_exits).min().unwrap_or_default();
    let is_down = placed(service, tasks).any(|status| status.state() != TaskState::Running);
    is_down && fewest >= MAX_FAILURES && u64::from(fewest) > max_attempts
}

/// True if a task of the current version restarts after an exit with 0, although it is not periodic.
pub fn has_exited_early(service: &v1::Service, tasks: &[v1::Task]) -> bool {
    !service.is_good && placed(service, tasks).any(|status| unexpected_exits(status) > 0)
}

fn placed<'t>(service: &v1::Service, tasks: &'t [v1::Task]) -> impl Iterator<Item = &'t v1::TaskStatus> {
    let current = tasks.iter().filter(|task| task.wanted && task.version == service.version);
    let statuses = current.filter(|task| !task.node.is_empty()).filter_map(|task| task.status.as_ref());
    statuses.filter(|status| !matches!(status.state(), TaskState::Complete | TaskState::Failed))
}

/// Returns 0 unless the last attempt has ended with such an exit.
fn unexpected_exits(status: &v1::TaskStatus) -> u32 {
    let last = status.last_attempt.as_ref();
    let unexpected = last.filter(|end| end.failure() == FailureReason::None && !end.is_periodic);
    unexpected.map_or(0, |end| end.number.saturating_sub(status.failures))
}
