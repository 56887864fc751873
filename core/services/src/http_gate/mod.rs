//! Keeps a new container of a routed service in `Starting` until its target ports respond to HTTP, and decides when it has failed.
//!
//! This is not a liveness check: a container passes once. The clearer the evidence of a mistake, the sooner it fails.

mod probe;

pub use probe::{HttpProbe, ProbeFailure, probed_address};

use alloc::format;
use alloc::string::String;
use core::time::Duration;
use swarm_model::{AssignedTask, BackendProtocol, Readiness, TaskState};

/// Less than the ten minutes after which a rollout fails without knowing why.
const START_LIMIT: Duration = Duration::from_secs(9 * 60);
const MAX_DOUBLINGS: u32 = 8;
/// A container that its node cannot probe for this long is left to its health check, and fails without one.
const CANNOT_PROBE_LIMIT: Duration = Duration::from_secs(30);

/// The readiness of a probed task's endpoints. `has_passed` is `None` until a restarted daemon has inspected the container.
pub fn gated_readiness(of_container: Readiness, task: &AssignedTask, has_passed: Option<bool>) -> Readiness {
    let has_passed = has_passed.unwrap_or(task.status.state == TaskState::Running);
    // An unhealthy endpoint gets requests if no other is ready.
    let may_get_requests = matches!(of_container, Readiness::Ready | Readiness::Unhealthy);
    if may_get_requests && !has_passed { Readiness::Starting } else { of_container }
}

/// Times are from the clock of `TaskHistory`.
#[derive(Debug, Clone, Default)]
pub struct HttpGate {
    /// The last container that has passed. If there is one, the task's version works, so later containers have no deadline.
    passed: Option<String>,
    waiting: Option<Waiting>,
}

/// The parts of a container's health check that matter to its gate.
#[derive(Debug, Clone, Copy, Default)]
pub struct GateCheck {
    pub has_command: bool,
    pub start_period: Duration,
}

#[derive(Debug, Clone)]
struct Waiting {
    container: String,
    since: Duration,
    check: GateCheck,
    evidence: Option<Evidence>,
}

#[derive(Debug, Clone)]
struct Evidence {
    probe: HttpProbe,
    failure: ProbeFailure,
    since: Duration,
}

pub(crate) enum GateStatus {
    Open,
    Waiting { message: String, wake_at: Option<Duration> },
    Failed(String),
}

impl HttpGate {
    /// Call this on each step of a task that has probes, before `TaskHistory::next`. `running` is the ID of its running container.
    pub fn observe(&mut self, task: &AssignedTask, running: Option<&str>, check: GateCheck, now: Duration) {
        // The managers' record outlives the daemon, and also covers containers that an older release has started.
        let recorded = &task.status;
        if recorded.state == TaskState::Running
            && (self.passed.is_none() || running == Some(recorded.container.as_str()))
        {
            self.passed = Some(recorded.container.clone());
        }
        let Some(container) = running else { return };
        if self.has_passed(container) {
            self.waiting = None;
        } else if self.waiting_for(container).is_none() {
            self.waiting = Some(Waiting { container: container.into(), since: now, check, evidence: None });
        }
    }

    pub fn has_passed(&self, container: &str) -> bool {
        self.passed.as_deref() == Some(container)
    }

    pub fn note_pass(&mut self, container: &str) {
        self.passed = Some(container.into());
        self.waiting = None;
    }

    /// Returns true if the result differs from the last one.
    pub fn note_failure(
        &mut self,
        container: &str,
        probe: &HttpProbe,
        failure: ProbeFailure,
        now: Duration,
    ) -> bool {
        let Some(waiting) = self.waiting_for(container) else { return false };
        let Some(same) =
            waiting.evidence.as_ref().filter(|last| last.probe == *probe && last.failure == failure)
        else {
            waiting.evidence = Some(Evidence { probe: probe.clone(), failure, since: now });
            return true;
        };
        // A probe that the node cannot send says nothing about the container.
        let gives_up = waiting.check.has_command
            && failure == ProbeFailure::CannotProbe
            && now >= same.since + CANNOT_PROBE_LIMIT;
        if gives_up {
            self.note_pass(container);
        }
        gives_up
    }

    fn waiting_for(&mut self, container: &str) -> Option<&mut Waiting> {
        self.waiting.as_mut().filter(|waiting| waiting.container == container)
    }

    /// True if the last container has not passed, whether or not it still runs.
    pub(crate) fn is_closed(&self) -> bool {
        self.waiting.is_some()
    }

    /// Each of the task's `failures` doubles the limits, so that a program that is only slow starts eventually.
    pub(crate) fn status(&self, failures: u32, now: Duration) -> GateStatus {
        let Some(waiting) = &self.waiting else { return GateStatus::Open };
        let Some(evidence) = &waiting.evidence else {
            return GateStatus::Waiting { message: "waiting for an HTTP response".into(), wake_at: None };
        };
        let route = &evidence.probe.route;
        let problem = evidence.describe();
        let message = format!("waiting for an HTTP response for {route}: {problem}");
        let waited = now.saturating_sub(waiting.since);
        if waited < waiting.check.start_period {
            // A new message counts as progress, so a rollout outlasts a long start period.
            let minute = waited.as_secs() / 60 + 1;
            let wake_at =
                Some(waiting.since + waiting.check.start_period.min(Duration::from_secs(minute * 60)));
            return GateStatus::Waiting {
                message: format!("{message} (minute {minute} of the start period)"),
                wake_at,
            };
        }
        let factor = 2_u32.pow(failures.min(MAX_DOUBLINGS));
        let deadline = (waiting.since + START_LIMIT * factor).min(evidence.since + evidence.limit() * factor);
        match self.passed {
            Some(_) => GateStatus::Waiting { message, wake_at: None },
            None if now < deadline => GateStatus::Waiting { message, wake_at: Some(deadline) },
            None => {
                GateStatus::Failed(format!("no HTTP response for {route}: {problem}; {}", evidence.fix()))
            }
        }
    }
}

impl Evidence {
    /// How long it must last until the container has failed.
    fn limit(&self) -> Duration {
        match self.failure {
            ProbeFailure::OtherProtocol => Duration::from_secs(15),
            ProbeFailure::CannotProbe => CANNOT_PROBE_LIMIT * 2,
            // An entrypoint may run a temporary server on localhost.
            ProbeFailure::OtherAddress(_) | ProbeFailure::Closed => Duration::from_secs(60),
            // A metrics port may open long before the main one.
            ProbeFailure::OtherPort(_) => Duration::from_secs(150),
            ProbeFailure::NotListening | ProbeFailure::TimedOut => START_LIMIT,
        }
    }

    fn describe(&self) -> String {
        let port = self.probe.address.port();
        match self.failure {
            ProbeFailure::NotListening => format!("nothing listens on port {port}"),
            ProbeFailure::OtherPort(other) => format!("the container listens on port {other}, not on {port}"),
            ProbeFailure::OtherAddress(ip) => format!("port {port} is open only on {ip}"),
            ProbeFailure::TimedOut => format!("requests to port {port} time out"),
            ProbeFailure::Closed => format!("port {port} closes connections without a response"),
            ProbeFailure::OtherProtocol => format!("port {port} responds with another protocol"),
            ProbeFailure::CannotProbe => format!("the node cannot reach port {port}"),
        }
    }

    fn fix(&self) -> &'static str {
        match self.failure {
            ProbeFailure::OtherAddress(_) => "listen on 0.0.0.0",
            ProbeFailure::CannotProbe => "add a health check, which then replaces the probe",
            ProbeFailure::Closed | ProbeFailure::OtherProtocol => match self.probe.protocol {
                BackendProtocol::Http1 => "serve HTTP without TLS there, or set `backend: h2c` for gRPC",
                BackendProtocol::H2c => "serve HTTP/2 without TLS there, or remove `backend: h2c`",
            },
            ProbeFailure::TimedOut => {
                "check why the program does not respond, or set healthcheck.start_period for a slow start"
            }
            ProbeFailure::NotListening | ProbeFailure::OtherPort(_) => {
                "correct the route's port, or set healthcheck.start_period for a slow start"
            }
        }
    }
}

#[cfg(test)]
mod tests;
