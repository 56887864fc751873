//! Describes a running container by the facts that both a list and an inspection show.
//!
//! One list costs far less than an inspection of each container. So regular checks inspect a container only if its outline in the list
//! differs from that of the last inspection.

use crate::api::{ContainerDetails, ContainerSummary, NetworkSettings};
use std::collections::BTreeSet;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContainerOutline {
    id: String,
    /// `running`, `paused` or `restarting`.
    state: String,
    /// Empty without a health check. A list shows the health only in the state `running`, so it is empty in other states, too.
    health: String,
    /// The engine's IDs of its endpoints.
    endpoints: BTreeSet<String>,
}

impl ContainerOutline {
    /// The outline of a container in a list of running containers.
    pub fn of_listed(listed: &ContainerSummary) -> Self {
        // The status is a text such as `Up 2 hours (healthy)` or `Up 3 seconds (health: starting)`.
        let note = listed.status.strip_suffix(')').and_then(|status| status.rsplit_once('('));
        let health = note.map_or("", |(_, note)| note.trim_start_matches("health: "));
        Self::new(&listed.id, &listed.state, health, &listed.network_settings)
    }

    /// `None` if a list of running containers would not show this one.
    pub fn of_inspected(found: &ContainerDetails) -> Option<Self> {
        let state = &found.state;
        state
            .running
            .then(|| Self::new(&found.id, &state.status, &state.health.status, &found.network_settings))
    }

    fn new(id: &str, state: &str, health: &str, settings: &NetworkSettings) -> Self {
        Self {
            id: id.to_owned(),
            state: state.to_owned(),
            health: if state == "running" { health.to_owned() } else { String::new() },
            endpoints: settings.networks.values().map(|endpoint| endpoint.endpoint_id.clone()).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, from_value, json};

    fn on(endpoint: &str) -> Value {
        json!({ "Networks": { "shop": { "EndpointID": endpoint } } })
    }

    fn listed(state: &str, status: &str, endpoint: &str) -> ContainerOutline {
        let listed = json!({ "Id": "c", "State": state, "Status": status, "NetworkSettings": on(endpoint) });
        ContainerOutline::of_listed(&from_value(listed).unwrap())
    }

    fn inspected(state: &str, health: Option<&str>) -> Option<ContainerOutline> {
        let health = health.map(|status| json!({ "Status": status }));
        let state = json!({ "Status": state, "Running": state != "exited", "Health": health });
        let found = json!({ "Id": "c", "State": state, "NetworkSettings": on("e") });
        ContainerOutline::of_inspected(&from_value(found).unwrap())
    }

    #[test]
    fn list_and_inspection_agree_only_on_the_same_state() {
        let states = [
            ("running", "Up 2 hours", None),
            ("running", "Up 3 seconds (health: starting)", Some("starting")),
            ("running", "Up 2 hours (healthy)", Some("healthy")),
            ("running", "Up 2 hours (unhealthy)", Some("unhealthy")),
            ("paused", "Up 2 hours (Paused)", Some("unhealthy")),
            ("restarting", "Restarting (1) 2 seconds ago", Some("unhealthy")),
        ];
        for (row, (state, status, _)) in states.iter().enumerate() {
            for (column, (other_state, _, health)) in states.iter().enumerate() {
                let agree = Some(listed(state, status, "e")) == inspected(other_state, *health);
                assert_eq!(agree, row == column, "{status} and {other_state}, {health:?}");
            }
        }
        assert_ne!(Some(listed("running", "Up 2 hours", "other")), inspected("running", None));
        assert_eq!(inspected("exited", None), None);
    }
}
