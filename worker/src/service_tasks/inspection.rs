//! Translates the engine's description of a container.

use std::collections::BTreeSet;
use std::time::Duration;
use swarm_engine::api::ContainerDetails;
use swarm_engine::failure::start_failure_cause;
use swarm_model::PublishedPort;
use swarm_services::{
    CheckCommand, ContainerState, ExitCause, GateCheck, Health, HealthFacts, is_manual_start_error,
};

/// An engine may list each port twice, for IPv4 and IPv6.
pub(super) fn ports(found: &ContainerDetails) -> Vec<PublishedPort> {
    let ports = found.network_settings.ports.iter().flat_map(|(inside, bindings)| {
        let (target, protocol) = inside.split_once('/').unwrap_or((inside, "tcp"));
        bindings.iter().flatten().filter_map(move |binding| {
            Some(PublishedPort {
                protocol: protocol.parse().ok()?,
                published: binding.host_port.parse().ok()?,
                target: target.parse().ok()?,
            })
        })
    });
    ports.collect::<BTreeSet<_>>().into_iter().collect()
}

pub(super) fn state(found: &ContainerDetails) -> ContainerState {
    let state = &found.state;
    match state.status.as_str() {
        // A start that fails removes its container. So this start was interrupted, and its error says nothing about the task.
        "created" => ContainerState::Created,
        "running" | "paused" | "restarting" => ContainerState::Running(container_health(found)),
        _ => {
            let error = if is_manual_start_error(&state.error) { "" } else { state.error.as_str() };
            let cause = match error {
                "" if state.oom_killed => ExitCause::OutOfMemory,
                "" => ExitCause::Process,
                error => ExitCause::Error(start_failure_cause(error).to_owned()),
            };
            ContainerState::Ended { exit_code: state.exit_code, cause }
        }
    }
}

/// As the engine sees it.
pub(crate) fn container_health(found: &ContainerDetails) -> Health {
    health_facts(found).health()
}

pub(super) fn health_facts(found: &ContainerDetails) -> HealthFacts<'_> {
    let (state, config) = (&found.state.health, &found.config.healthcheck);
    HealthFacts {
        status: &state.status,
        is_paused: found.state.paused,
        failing_streak: state.failing_streak,
        has_passed: state.log.iter().any(|check| check.exit_code == 0),
        retries: u32::try_from(config.retries).unwrap_or_default(),
        start_period: start_period(found),
    }
}

pub(super) fn check_command(found: &ContainerDetails) -> CheckCommand {
    let config = &found.config.healthcheck;
    CheckCommand {
        command: CheckCommand::command_of(&config.test, &found.config.shell),
        interval: from_nanos(config.interval),
        start_interval: from_nanos(config.start_interval),
        timeout: from_nanos(config.timeout),
    }
}

pub(super) fn gate_check(found: &ContainerDetails) -> GateCheck {
    let has_command = !matches!(found.state.health.status.as_str(), "" | "none");
    GateCheck { has_command, start_period: start_period(found) }
}

pub(super) fn start_period(found: &ContainerDetails) -> Duration {
    from_nanos(found.config.healthcheck.start_period)
}

fn from_nanos(nanos: i64) -> Duration {
    Duration::from_nanos(u64::try_from(nanos).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};
    use swarm_services::manual_start_error;

    fn state_of(status: &str, error: &str) -> ContainerState {
        state(&from_value(json!({ "State": { "Status": status, "ExitCode": 128, "Error": error } })).unwrap())
    }

    /// Regression: the plugin refuses a start that no runner waits for, and that refusal paused healthy updates.
    #[test]
    fn interrupted_start_is_no_failure() {
        assert_eq!(state_of("created", "not attachable"), ContainerState::Created);
        assert_eq!(
            state_of("exited", "not attachable"),
            ContainerState::Ended { exit_code: 128, cause: ExitCause::Error("not attachable".into()) }
        );
    }

    #[test]
    fn rejected_manual_start_does_not_hide_the_exit() {
        let error = format!("remote: {}", manual_start_error([10, 0, 1, 2].into(), "web"));
        assert_eq!(
            state_of("exited", &error),
            ContainerState::Ended { exit_code: 128, cause: ExitCause::Process }
        );
    }
}
