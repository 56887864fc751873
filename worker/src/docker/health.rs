//! Decides which containers should get new connections: those that are running, healthy, and were not told to stop.
//!
//! The engine reports changes as events. An event overrides the result of an inspection that was requested before it, because that result
//! may arrive later than the event.

use super::api::ContainerDetails;
use crate::context::WorkerContext;
use crate::service_tasks::container_health;
use nix::sys::signal::Signal;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{Readiness, SandboxId};
use swarm_services::Health;

/// A container that still runs this long after it was told to stop gets connections again: its program has probably ignored the signal.
pub(super) const LONGEST_STOP: Duration = Duration::from_secs(600);

/// The health of the engine's running containers, by their ids.
pub(super) struct ContainerHealth {
    host: Arc<WorkerContext>,
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    /// A logical clock that counts events and requests.
    time: u64,
    containers: HashMap<String, Container>,
    /// The last signal to each container that was not inspected yet.
    early_signals: HashMap<String, i32>,
}

#[derive(Debug, Clone, PartialEq)]
struct Container {
    sandbox: SandboxId,
    /// The logical time of the event or request that reported this state.
    since: u64,
    health: Readiness,
    is_paused: bool,
    /// Since a pause the engine shows the container as unhealthy, so it sends no event if the container becomes unhealthy.
    lacks_events: bool,
    /// The logical time at which the container was told to stop.
    stopping: Option<u64>,
    stop_signal: Option<i32>,
}

/// The part of an event that concerns a container's health.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum HealthEvent {
    Health(Readiness),
    Paused(bool),
    Signal(i32),
}

impl ContainerHealth {
    pub(super) fn new(host: &Arc<WorkerContext>) -> Arc<Self> {
        Arc::new(Self { host: host.clone(), known: Mutex::default() })
    }

    /// Call this before a container is inspected, and pass the number on to [`Self::inspected`].
    pub(super) fn begin_request(&self) -> u64 {
        self.known.lock().next_time()
    }

    pub(super) fn inspected(self: &Arc<Self>, sandbox: SandboxId, requested: u64, found: &ContainerDetails) {
        let mut known = self.known.lock();
        let early_signal = known.early_signals.remove(&found.id);
        let previous = known.containers.get(&found.id).filter(|previous| previous.sandbox == sandbox);
        let has_newer_state = previous.is_some_and(|previous| previous.since > requested);
        if has_newer_state {
            return;
        }
        let mut container = Container {
            stopping: previous.and_then(|previous| previous.stopping),
            is_paused: found.state.paused && !self.host.task_board.own_pauses.includes(&found.id),
            ..container(sandbox, requested, found)
        };
        if let Some(signal) = early_signal {
            container.update(requested, HealthEvent::Signal(signal));
        }
        self.host.readiness.set(sandbox, container.readiness());
        let has_just_begun_to_stop = container.stopping == Some(requested);
        if has_just_begun_to_stop {
            self.forget_stop_later(found.id.clone(), requested);
        }
        known.containers.insert(found.id.clone(), container);
    }

    /// Handles an event of the engine about a container.
    pub(super) fn handle(self: &Arc<Self>, id: &str, action: &str, attributes: &HashMap<String, String>) {
        let mut known = self.known.lock();
        if action == "start" {
            known.early_signals.remove(id);
        }
        let Some(event) = parse_event(action, attributes) else { return };
        let now = known.next_time();
        let Some(container) = known.containers.get_mut(id) else {
            if let HealthEvent::Signal(signal) = event {
                known.early_signals.insert(id.to_owned(), signal);
            }
            return;
        };
        container.update(now, event);
        container.is_paused &= !self.host.task_board.own_pauses.includes(id);
        self.host.readiness.set(container.sandbox, container.readiness());
        let has_just_begun_to_stop = container.stopping == Some(now);
        if has_just_begun_to_stop {
            self.forget_stop_later(id.to_owned(), now);
        }
    }

    /// True if only an inspection shows that this container has become unhealthy.
    pub(super) fn lacks_events(&self, id: &str) -> bool {
        self.known.lock().containers.get(id).is_some_and(|container| container.lacks_events)
    }

    /// Forgets containers that are gone.
    pub(super) fn keep(&self, is_running: impl Fn(&str) -> bool) {
        let mut known = self.known.lock();
        known.containers.retain(|id, _| is_running(id));
        known.early_signals.retain(|id, _| is_running(id));
    }

    fn forget_stop_later(self: &Arc<Self>, id: String, stopping: u64) {
        let health = self.clone();
        self.host.tasks.spawn(async move {
            tokio::select! {
                () = tokio::time::sleep(LONGEST_STOP) => {}
                () = health.host.tasks.stop.cancelled() => return,
            }
            let mut known = health.known.lock();
            let container =
                known.containers.get_mut(&id).filter(|container| container.stopping == Some(stopping));
            if let Some(container) = container {
                container.stopping = None;
                health.host.readiness.set(container.sandbox, container.readiness());
            }
        });
    }
}

impl Known {
    fn next_time(&mut self) -> u64 {
        self.time += 1;
        self.time
    }
}

impl Container {
    fn readiness(&self) -> Readiness {
        if self.stopping.is_some() {
            Readiness::Stopping
        } else if self.is_paused {
            Readiness::Paused
        } else {
            self.health
        }
    }

    fn update(&mut self, now: u64, event: HealthEvent) {
        self.since = now;
        match event {
            HealthEvent::Health(health) => (self.health, self.lacks_events) = (health, false),
            HealthEvent::Paused(is_paused) => (self.is_paused, self.lacks_events) = (is_paused, true),
            HealthEvent::Signal(signal)
                if signal == Signal::SIGKILL as i32 || Some(signal) == self.stop_signal =>
            {
                self.stopping = Some(now);
            }
            // Other signals have other purposes, such as to read the configuration again.
            HealthEvent::Signal(_) => {}
        }
    }
}

fn container(sandbox: SandboxId, since: u64, found: &ContainerDetails) -> Container {
    let readiness = match container_health(found) {
        Health::Healthy => Readiness::Ready,
        Health::Starting | Health::Interrupted { .. } => Readiness::Starting,
        Health::Unhealthy => Readiness::Unhealthy,
    };
    Container {
        sandbox,
        since,
        health: readiness,
        is_paused: found.state.paused,
        lacks_events: readiness != health(&found.state.health.status),
        stopping: None,
        stop_signal: signal_number(&found.config.stop_signal),
    }
}

/// The readiness for a status that a health check has caused. Containers without a health check have no status, or `none`.
fn health(status: &str) -> Readiness {
    match status {
        "starting" => Readiness::Starting,
        "unhealthy" => Readiness::Unhealthy,
        _ => Readiness::Ready,
    }
}

fn parse_event(action: &str, attributes: &HashMap<String, String>) -> Option<HealthEvent> {
    match action.split_once(':') {
        Some(("health_status", status)) => Some(HealthEvent::Health(health(status.trim()))),
        Some(_) => None,
        None => match action {
            "pause" | "unpause" => Some(HealthEvent::Paused(action == "pause")),
            "kill" => signal_number(attributes.get("signal")?).map(HealthEvent::Signal),
            _ => None,
        },
    }
}

/// The number of a signal as users write it: `SIGTERM`, `TERM`, `15` or `SIGRTMIN+3`. Docker stops containers with SIGTERM if they name no
/// signal.
fn signal_number(text: &str) -> Option<i32> {
    /// The first real-time signal that programs can use: glibc keeps two for itself.
    const FIRST_REAL_TIME: i32 = 34;
    let name = text.strip_prefix("SIG").unwrap_or(text);
    if name.is_empty() {
        return Some(Signal::SIGTERM as i32);
    }
    match name.strip_prefix("RTMIN") {
        Some("") => Some(FIRST_REAL_TIME),
        Some(offset) => Some(FIRST_REAL_TIME + offset.strip_prefix('+')?.parse::<i32>().ok()?),
        None => {
            let named = || format!("SIG{name}").parse::<Signal>().ok().map(|signal| signal as i32);
            name.parse().ok().or_else(named)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::Id;

    fn inspected(text: &str) -> Container {
        container(Id::from_random([1; 16]), 1, &serde_json::from_str(text).unwrap())
    }

    fn after(container: &Container, action: &str, signal: &str) -> Readiness {
        let attributes = HashMap::from([("signal".to_owned(), signal.to_owned())]);
        let mut container = container.clone();
        if let Some(event) = parse_event(action, &attributes) {
            container.update(2, event);
        }
        container.readiness()
    }

    #[test]
    fn health_check_decides_whether_a_container_is_ready() {
        let plain = inspected(r#"{ "Id": "c", "State": { "Health": null } }"#);
        assert_eq!(plain.readiness(), Readiness::Ready);
        assert_eq!(after(&plain, "exec_die", ""), Readiness::Ready);
        let new = inspected(r#"{ "Id": "c", "State": { "Health": { "Status": "starting" } } }"#);
        assert_eq!(new.readiness(), Readiness::Starting);
        assert_eq!(after(&new, "health_status: healthy", ""), Readiness::Ready);
        assert_eq!(after(&new, "health_status: unhealthy", ""), Readiness::Unhealthy);
        assert_eq!(after(&new, "pause", ""), Readiness::Paused);
    }

    #[test]
    fn paused_container_is_ready_again_before_its_next_check() {
        let shown = |is_paused: bool, failing_streak: u32| {
            let health = serde_json::json!({
                "Status": "unhealthy", "FailingStreak": failing_streak, "Log": [{ "ExitCode": 0 }]
            });
            let found = serde_json::json!({
                "State": { "Paused": is_paused, "Health": health }, "Config": { "Healthcheck": { "Retries": 2 } }
            });
            inspected(&found.to_string())
        };
        let paused = shown(true, 0);
        assert_eq!(
            (paused.readiness(), after(&paused, "unpause", "")),
            (Readiness::Paused, Readiness::Ready)
        );
        let unpaused =
            [1, 2].map(|streak| shown(false, streak)).map(|found| (found.readiness(), found.lacks_events));
        assert_eq!(unpaused, [(Readiness::Ready, true), (Readiness::Unhealthy, false)]);
    }

    #[test]
    fn only_its_stop_signal_stops_a_container() {
        for (stop_signal, stops, others) in [
            ("", ["15", "9"], ["1", "3"]),
            ("SIGQUIT", ["3", "9"], ["1", "15"]),
            ("SIGRTMIN+3", ["37", "9"], ["34", "15"]),
            ("10", ["10", "9"], ["15", "12"]),
        ] {
            let running = inspected(&format!(r#"{{ "Config": {{ "StopSignal": "{stop_signal}" }} }}"#));
            for signal in stops {
                assert_eq!(after(&running, "kill", signal), Readiness::Stopping, "{stop_signal}: {signal}");
            }
            for signal in others {
                assert_eq!(after(&running, "kill", signal), Readiness::Ready, "{stop_signal}: {signal}");
            }
        }
    }

    #[test]
    fn stopping_container_stays_so_when_its_health_changes() {
        let mut running = inspected("{}");
        running.update(2, HealthEvent::Signal(15));
        assert_eq!(after(&running, "health_status: healthy", ""), Readiness::Stopping);
    }
}
