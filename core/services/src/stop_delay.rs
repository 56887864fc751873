//! Decides how long a node holds back a task's stop signal. The leader normally ends the hand-over.

use core::time::Duration;
use swarm_model::{
    AssignedTask, CRASH_GRACE_LEVEL, HAND_OVER_LEVEL, HAND_OVER_WAIT, NodeAssignment, OPEN_REQUESTS_LEVEL,
    OPEN_REQUESTS_WAIT, Readiness, SHORT_HAND_OVER_WAIT, ServiceId,
};

/// The node's limit depends on what the leader waits for before it ends the hand-over.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum StopDelay {
    /// Below `HAND_OVER_LEVEL`, no leader ends a hand-over.
    #[default]
    Fixed,
    /// The leader waits for acknowledgments, for a limited time.
    Acknowledgments,
    /// The leader also waits for absent nodes, so the node has no limit.
    Callers,
    /// The same, and then for the requests of the task's routes.
    OpenRequests,
    /// A route's last task. Proxies hold its requests for a limited time, and each new leader would begin the wait again.
    HeldRequests,
}

impl StopDelay {
    pub fn of(assigned: &NodeAssignment, task: &AssignedTask) -> Self {
        if !task.hands_over {
            return Self::default();
        }
        let mut endpoints = task.endpoints.iter().filter_map(|id| assigned.endpoints.get(id));
        let is_routed = endpoints.any(|endpoint| endpoint.route_target.is_some());
        match assigned.settings.feature_level {
            OPEN_REQUESTS_LEVEL.. if is_routed && has_route_target(assigned, task.service) => {
                Self::OpenRequests
            }
            OPEN_REQUESTS_LEVEL.. if is_routed => Self::HeldRequests,
            CRASH_GRACE_LEVEL.. => Self::Callers,
            HAND_OVER_LEVEL.. => Self::Acknowledgments,
            _ => Self::Fixed,
        }
    }

    /// When the current part of the wait ends, if it has a limit, and the task's message until then. `None` once the signal is due.
    pub(crate) fn stage(self, waited: Duration) -> Option<(Option<Duration>, &'static str)> {
        let (limit, message) = match self {
            Self::Acknowledgments | Self::Callers => (HAND_OVER_WAIT, "stopping"),
            Self::OpenRequests | Self::HeldRequests if waited >= SHORT_HAND_OVER_WAIT => {
                (OPEN_REQUESTS_WAIT, "waiting for open requests to finish")
            }
            Self::OpenRequests | Self::HeldRequests | Self::Fixed => (SHORT_HAND_OVER_WAIT, "stopping"),
        };
        match self {
            _ if waited < limit => Some((Some(limit), message)),
            Self::Callers | Self::OpenRequests => {
                Some((None, "waiting for a node that may still send it connections"))
            }
            Self::Fixed | Self::Acknowledgments | Self::HeldRequests => None,
        }
    }
}

/// True if the service has a task for its routes that is not stopping.
fn has_route_target(assigned: &NodeAssignment, service: ServiceId) -> bool {
    let staying = assigned.endpoints.values().filter(|endpoint| endpoint.readiness != Readiness::Stopping);
    staying.filter_map(|endpoint| endpoint.route_target.as_ref()).any(|target| target.service == service)
}
