//! Adds the next step to a rejected rollback. `apply` cannot, because its texts are replicated.

use super::records::Records;
use swarm_model::Service;
use swarm_proto::stack_rollback_help;
use tonic::{Code, Status};

/// Names the stack's history if the service has no version to return to.
pub fn with_rollback_help(records: &impl Records, service: &Service, status: Status) -> Status {
    let has_history = |stack: &&str| records.read(|state| state.history(stack).is_some());
    match service.stack.as_deref().filter(has_history) {
        Some(stack) if status.code() == Code::InvalidArgument && service.rollback_target().is_none() => {
            Status::invalid_argument(format!("{}; {}", status.message(), stack_rollback_help(stack)))
        }
        _ => status,
    }
}
