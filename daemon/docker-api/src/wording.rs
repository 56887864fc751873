//! Builds messages that clients match on, in Docker's words. The tests also pin such messages of other modules.

use crate::error::ApiError;
use std::cmp::Reverse;
use std::num::{IntErrorKind, ParseIntError};
use swarm_proto::v1 as pb;

const NO_SUITABLE_NODE: &str = "no suitable node";

/// Docker's explanation of a pending task, followed by the scheduler's own `message`, which names the nodes. `None` if the task waits
/// for a reason that Docker does not have.
pub fn no_suitable_node(nodes: &pb::UnsuitableNodes, message: &str) -> Option<String> {
    let on = |count: u32, reason: &str| (count, format!("{reason} on {}", count_nodes(count)));
    let mut reasons = vec![
        (nodes.unavailable, format!("{} not available for new tasks", count_nodes(nodes.unavailable))),
        on(nodes.resources, "insufficient resources"),
        on(nodes.constraints, "scheduling constraints not satisfied"),
        on(nodes.platform, "unsupported platform"),
        on(nodes.host_port, "host-mode port already in use"),
        (nodes.max_replicas, "max replicas per node limit exceed".to_owned()),
    ];
    reasons.retain(|(count, _)| *count > 0);
    reasons.sort_by_key(|(count, _)| Reverse(*count));
    let reasons: Vec<String> = reasons.into_iter().map(|(_, reason)| reason).collect();
    let details = message.trim_start_matches(NO_SUITABLE_NODE).trim_start();
    (!reasons.is_empty()).then(|| format!("{NO_SUITABLE_NODE} ({}) {details}", reasons.join("; ")))
}

fn count_nodes(count: u32) -> String {
    format!("{count} node{}", if count == 1 { "" } else { "s" })
}

/// The error for an update whose parameter `version` is missing or is not a number. `object` is a noun, such as `service`.
pub fn invalid_version(object: &str, given: &str, error: &ParseIntError) -> ApiError {
    if matches!(object, "secret" | "config") {
        return ApiError::bad_request(format!("invalid {object} version"));
    }
    let cause =
        if *error.kind() == IntErrorKind::PosOverflow { "value out of range" } else { "invalid syntax" };
    ApiError::bad_request(format!(
        "invalid {object} version '{given}': strconv.ParseUint: parsing {given:?}: {cause}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::filter::Query;
    use crate::node_role::require_manager;
    use tonic::Status;

    /// The expected texts are Docker's, including their grammar. Do not reword them.
    #[test]
    fn errors_that_clients_match_on_have_dockers_wording() {
        let version = |object: &str, query: &str| Query::parse(Some(query)).version(object).unwrap_err();
        let exists = "name conflicts with an existing object: service web already exists";
        let worker = pb::InfoResponse {
            state: pb::MembershipState::Active.into(),
            role: pb::Role::Worker.into(),
            ..Default::default()
        };
        for (error, status, dockers) in [
            (
                version("service", ""),
                400,
                r#"invalid service version '': strconv.ParseUint: parsing "": invalid syntax"#,
            ),
            (
                version("node", "version=x"),
                400,
                r#"invalid node version 'x': strconv.ParseUint: parsing "x": invalid syntax"#,
            ),
            (
                version("swarm", ""),
                400,
                r#"invalid swarm version '': strconv.ParseUint: parsing "": invalid syntax"#,
            ),
            (version("secret", ""), 400, "invalid secret version"),
            (version("config", ""), 400, "invalid config version"),
            (ApiError::out_of_sequence(), 500, "rpc error: code = Unknown desc = update out of sequence"),
            (ApiError::not_found("service", "web"), 404, "service web not found"),
            (
                ApiError::of_change(Status::already_exists(exists)),
                409,
                "rpc error: code = AlreadyExists desc = name conflicts with an existing object: service web already exists",
            ),
            (
                require_manager(&worker).unwrap_err(),
                503,
                "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please run this \
                 command on a manager node or promote the current node to a manager.",
            ),
        ] {
            assert_eq!((error.status.as_u16(), error.message.as_str()), (status, dockers));
        }
    }

    /// The expected texts are Docker's, including their grammar. Do not reword them.
    #[test]
    fn pending_tasks_are_explained_in_dockers_wording() {
        let none = pb::UnsuitableNodes::default;
        for (nodes, dockers) in [
            (pb::UnsuitableNodes { max_replicas: 2, ..none() }, "max replicas per node limit exceed"),
            (pb::UnsuitableNodes { unavailable: 1, ..none() }, "1 node not available for new tasks"),
            (pb::UnsuitableNodes { resources: 2, ..none() }, "insufficient resources on 2 nodes"),
            (pb::UnsuitableNodes { platform: 3, ..none() }, "unsupported platform on 3 nodes"),
            (pb::UnsuitableNodes { host_port: 1, ..none() }, "host-mode port already in use on 1 node"),
            (
                pb::UnsuitableNodes { unavailable: 2, constraints: 3, ..none() },
                "scheduling constraints not satisfied on 3 nodes; 2 nodes not available for new tasks",
            ),
        ] {
            let explained = no_suitable_node(&nodes, "no suitable node (details)");
            assert_eq!(explained, Some(format!("no suitable node ({dockers}) (details)")));
        }
        assert_eq!(no_suitable_node(&none(), "scheduling is paused"), None);
    }
}
