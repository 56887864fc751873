//! Keeps a new container in `Starting` until its routes respond to HTTP and it serves what its predecessors have served. Also decides when
//! it has failed.
//!
//! This is not a liveness check: a container passes once, unless a new version begins to fail in its first seconds. The clearer the
//! evidence of a mistake, the sooner it fails.

mod client_hello;
mod evidence;
mod probe;
mod recheck;
mod unchecked;
mod usual_ports;
mod web_ports;

pub use probe::{Probe, ProbeFailure, checks_regressions, is_gated};
pub use recheck::Rechecks;
pub use unchecked::Unchecked;
pub use web_ports::OpenPort;

use crate::start_wait::{START_LIMIT, StartWait};
use alloc::format;
use alloc::string::String;
use core::time::Duration;
use evidence::{CANNOT_PROBE_LIMIT, Evidence};
use probe::Subject;
use swarm_model::{AssignedTask, HttpsSite, Recheck, Serving, StartStatus, TaskState};

const MAX_DOUBLINGS: u32 = 8;
/// A rollout keeps the old tasks this long by default.
const TRIAL: Duration = Duration::from_secs(5);
/// The leader asks a task for rechecks at most this long after it has become ready, even with an election in between.
const JUST_READY: Duration = Duration::from_secs(30);

/// Times are from the clock of `TaskHistory`.
#[derive(Debug, Clone, Default)]
pub struct ProbeGate {
    /// The last container that has passed. If there is one, the task's version works, so later containers have no deadline.
    passed: Option<String>,
    waiting: Option<Waiting>,
    serves: Serving,
    has_health_check: bool,
    trial: Trial,
    /// When the managers' record last said that the task is not running.
    last_unready: Option<Duration>,
    /// Set while the task is rechecked.
    pub rechecks: Option<Rechecks>,
}

/// The time in which a server error closes the gate again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Trial {
    /// The task has not been running yet.
    #[default]
    Ahead,
    Until(Duration),
    /// The container has relapsed. It gets no second trial, so that occasional errors cannot hold up a rollout forever.
    Failed,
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

impl ProbeGate {
    /// Call this on each step of a task that has probes, before `TaskHistory::next`. `running` is the ID of its running container.
    pub fn observe(&mut self, task: &AssignedTask, running: Option<&str>, check: GateCheck, now: Duration) {
        // The managers' record outlives the daemon, and also covers containers that an older release has started.
        let recorded = &task.status;
        if recorded.state != TaskState::Running {
            self.last_unready = Some(now);
        } else if self.trial == Trial::Ahead {
            self.trial = Trial::Until(if self.passed.is_some() { now + TRIAL } else { now });
        }
        if recorded.state == TaskState::Running
            && self.trial != Trial::Failed
            && (self.passed.is_none() || running == Some(recorded.container.as_str()))
        {
            self.passed = Some(recorded.container.clone());
        }
        if self.serves.is_empty() {
            self.serves.clone_from(&recorded.start.serves);
        }
        self.has_health_check = running.map_or(recorded.start.has_health_check, |_| check.has_command);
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

    pub fn is_on_trial(&self, now: Duration) -> bool {
        match self.trial {
            Trial::Ahead => true,
            Trial::Until(end) => now < end,
            Trial::Failed => false,
        }
    }

    /// Call this when a repeated probe fails. Returns true if the container has to pass again.
    pub fn note_relapse(&mut self, failure: ProbeFailure, now: Duration) -> bool {
        let has_relapsed = matches!(failure, ProbeFailure::ServerError(_)) && self.is_on_trial(now);
        if has_relapsed {
            self.passed = None;
            self.trial = Trial::Failed;
        }
        has_relapsed
    }

    /// `recorded` is the managers' record, which outlasts a restart of the daemon. A page with which the task has only just become ready
    /// counts as working, because its backend may change before the first recheck.
    pub fn begin_rechecks(&mut self, probes: &[Probe], recorded: Option<&Recheck>, now: Duration) {
        let is_just_ready = self.last_unready.is_some_and(|last| now < last + JUST_READY);
        self.rechecks =
            Some(Rechecks::new(probes, recorded, |probe| is_just_ready && self.has_served(probe)));
    }

    /// The gate's part of the task's status.
    pub(crate) fn findings(&self) -> StartStatus {
        StartStatus {
            serves: self.serves.clone(),
            has_health_check: self.has_health_check,
            recheck: self.rechecks.as_ref().and_then(Rechecks::report),
            ..StartStatus::default()
        }
    }

    pub fn has_room_for_site(&self) -> bool {
        self.serves.https_sites.len() < Serving::MAX_ITEMS
    }

    /// True if a container of the task has passed this probe in full.
    pub fn has_served(&self, probe: &Probe) -> bool {
        match &probe.subject {
            Subject::Route { name, .. } => self.serves.routes.contains(name),
            Subject::Port(port) => self.serves.has_port(port),
            Subject::AnyPort => self.serves.listens,
            Subject::Http { published: Some(port) } => self.serves.http_ports.contains(port),
            Subject::Http { published: None } => self.serves.http_targets.contains(&probe.address.port()),
            Subject::Https { .. } => self.serves.https_sites.contains(&https_site(probe)),
        }
    }

    /// True if the program may yet open a port for HTTP. `all` are the task's probes.
    pub fn may_open_port(&self, all: &[Probe]) -> bool {
        all.iter().any(|probe| match probe.subject {
            Subject::Port(_) => !self.has_served(probe),
            // A port for metrics may open long before the main one.
            Subject::AnyPort => self.serves.http_targets.is_empty(),
            Subject::Route { .. } | Subject::Http { .. } | Subject::Https { .. } => false,
        })
    }

    pub fn note_served(&mut self, probe: &Probe) {
        match &probe.subject {
            Subject::Route { name, .. } => self.serves.routes.extend([name.clone()]),
            Subject::Port(port) => self.serves.ports.extend([*port]),
            Subject::AnyPort => self.serves.listens = true,
            Subject::Http { published: Some(port) } => self.serves.http_ports.extend([*port]),
            Subject::Http { published: None } => self.serves.http_targets.extend([probe.address.port()]),
            Subject::Https { .. } if !self.has_room_for_site() => {}
            Subject::Https { .. } => self.serves.https_sites.extend([https_site(probe)]),
        }
    }

    /// True if a container may pass despite this failure.
    pub fn tolerates(&self, probe: &Probe, failure: ProbeFailure) -> bool {
        match (&probe.subject, failure) {
            (Subject::Port(_) | Subject::AnyPort, _) => !probe.is_strict,
            // The version has worked, so a later container is not to blame.
            (Subject::Http { .. } | Subject::Https { .. }, _)
            | (Subject::Route { .. }, ProbeFailure::ServerError(_)) => {
                !probe.is_strict || self.passed.is_some()
            }
            (Subject::Route { .. }, _) => false,
        }
    }

    /// True if the last container waits only because it does less than its predecessors. Its other pages and ports may work.
    pub fn has_regressed(&self) -> bool {
        self.waiting
            .as_ref()
            .and_then(|waiting| waiting.evidence.as_ref())
            .is_some_and(Evidence::is_regression)
    }

    /// Returns true if the result differs from the last one.
    pub fn note_failure(
        &mut self,
        container: &str,
        probe: &Probe,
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

    /// `None` once the container has passed. Each of the task's `failures` doubles the limits, so that a program that is only slow starts
    /// eventually.
    pub(crate) fn wait(&self, failures: u32) -> Option<StartWait> {
        let waiting = self.waiting.as_ref()?;
        let start_period = waiting.check.start_period;
        let Some(evidence) = &waiting.evidence else {
            return Some(StartWait::without_limit("waiting for an HTTP response".into()));
        };
        let factor = 2_u32.pow(failures.min(MAX_DOUBLINGS));
        let deadline =
            (waiting.since + START_LIMIT * factor).min(evidence.since + evidence.failure.limit() * factor);
        let (message, error) = evidence.messages();
        Some(StartWait {
            message,
            since: waiting.since,
            start_period,
            deadline: self.passed.is_none().then_some(deadline),
            error: format!("{error}; {}", evidence.fix()),
        })
    }
}

fn https_site(probe: &Probe) -> HttpsSite {
    HttpsSite { host: probe.tls_host().cloned(), port: probe.address.port() }
}

#[cfg(test)]
mod tests;
