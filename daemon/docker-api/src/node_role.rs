//! Decides which requests this host may serve, and rejects the others with Docker's error messages.

use crate::body::set;
use crate::error::ApiError;
use hyper::StatusCode;
use serde_json::{Value, json};
use swarm_proto::v1::{self as pb, MembershipState};

const NO_SWARM: &str = "This node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\" to connect \
                        this node to swarm and try again.";
const WORKER: &str = "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. \
                      Please run this command on a manager node or promote the current node to a manager.";
const LOCKED: &str = "Swarm is encrypted and needs to be unlocked before it can be used. Please use \"docker swarm \
                      unlock\" to unlock it.";
const ALREADY_MEMBER: &str = "This node is already part of a swarm. Use \"docker swarm leave\" to leave this swarm and join \
                      another one.";
const MANAGER_NEEDS_FORCE: &str = "You are attempting to leave the swarm on a node that is participating as a manager. Removing \
                          the last manager erases all current state of the swarm. Use `--force` to ignore this message. ";

pub fn is_manager(info: &pb::InfoResponse) -> bool {
    info.state() == MembershipState::Active && info.role() == pb::Role::Manager
}

/// Checks that this host can serve cluster requests.
pub fn require_manager(info: &pb::InfoResponse) -> Result<(), ApiError> {
    match info.state() {
        MembershipState::Active if is_manager(info) => Ok(()),
        MembershipState::Active => Err(ApiError::unavailable(WORKER)),
        MembershipState::Locked => Err(ApiError::unavailable(LOCKED)),
        MembershipState::Inactive | MembershipState::Pending | MembershipState::Error => {
            Err(ApiError::unavailable(NO_SWARM))
        }
    }
}

/// Like `require_manager`, but with status 500, which Docker uses only when it refuses to create an overlay network.
pub fn require_manager_for_network(info: &pb::InfoResponse) -> Result<(), ApiError> {
    require_manager(info).map_err(|e| ApiError { status: StatusCode::INTERNAL_SERVER_ERROR, ..e })
}

pub fn require_non_member(info: &pb::InfoResponse) -> Result<(), ApiError> {
    match info.state() {
        MembershipState::Inactive | MembershipState::Error => Ok(()),
        MembershipState::Locked => Err(ApiError::unavailable(LOCKED)),
        MembershipState::Active | MembershipState::Pending => Err(ApiError::unavailable(ALREADY_MEMBER)),
    }
}

pub fn may_leave(info: &pb::InfoResponse, force: bool) -> Result<(), ApiError> {
    let is_manager = info.role() == pb::Role::Manager;
    match info.state() {
        MembershipState::Inactive | MembershipState::Error => {
            Err(ApiError::unavailable("This node is not part of a swarm"))
        }
        MembershipState::Active if is_manager && !force => Err(ApiError::unavailable(MANAGER_NEEDS_FORCE)),
        MembershipState::Locked if !force => Err(ApiError::unavailable(LOCKED)),
        MembershipState::Active | MembershipState::Locked | MembershipState::Pending => Ok(()),
    }
}

fn state_name(info: &pb::InfoResponse) -> &'static str {
    match info.state() {
        MembershipState::Inactive => "inactive",
        MembershipState::Pending => "pending",
        MembershipState::Active => "active",
        MembershipState::Error => "error",
        MembershipState::Locked => "locked",
    }
}

/// The header `Swarm` of `/_ping`. Newer clients hide the swarm's commands from their help if it says `inactive`.
pub fn swarm_header(info: &pb::InfoResponse) -> &'static str {
    match (state_name(info), is_manager(info)) {
        ("active", true) => "active/manager",
        ("active", false) => "active/worker",
        (word, _) => word,
    }
}

/// The part of `/info` that only managers show.
pub struct ClusterDetails {
    pub swarm: Value,
    pub nodes: usize,
    pub managers: usize,
}

/// The field `Swarm` of `/info`.
pub fn info_object(info: &pb::InfoResponse, cluster: Option<ClusterDetails>) -> Value {
    let managers: Vec<Value> =
        info.managers.iter().map(|peer| json!({ "NodeID": peer.node, "Addr": peer.addr })).collect();
    let managers = if managers.is_empty() { Value::Null } else { managers.into() };
    let mut object = json!({
        "NodeID": info.node,
        "NodeAddr": info.node_addr,
        "LocalNodeState": state_name(info),
        "ControlAvailable": is_manager(info),
        "Error": info.join_error,
        "RemoteManagers": managers,
    });
    if let Some(cluster) = cluster {
        set(&mut object, "Nodes", cluster.nodes);
        set(&mut object, "Managers", cluster.managers);
        set(&mut object, "Cluster", cluster.swarm);
    }
    object
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(state: MembershipState, role: pb::Role) -> pb::InfoResponse {
        pb::InfoResponse { state: state.into(), role: role.into(), ..Default::default() }
    }

    #[test]
    fn only_managers_serve_cluster_requests() {
        let said =
            |state, role| require_manager(&host(state, role)).map_err(|e| (e.status.as_u16(), e.message));
        assert_eq!(said(MembershipState::Active, pb::Role::Manager), Ok(()));
        for (state, words) in [
            (MembershipState::Active, "Worker nodes can't be used"),
            (MembershipState::Inactive, "Use \"docker swarm init\""),
            (MembershipState::Locked, "needs to be unlocked"),
        ] {
            let (status, message) = said(state, pb::Role::Worker).unwrap_err();
            assert!(status == 503 && message.contains(words), "{message}");
        }
        let refused = require_manager_for_network(&host(MembershipState::Inactive, pb::Role::Unspecified));
        assert_eq!(refused.unwrap_err().status, 500);
    }

    #[test]
    fn managers_leave_by_force_only() {
        let manager = host(MembershipState::Active, pb::Role::Manager);
        assert!(may_leave(&manager, false).unwrap_err().message.contains("`--force`"));
        assert_eq!(may_leave(&manager, true), Ok(()));
        assert_eq!(may_leave(&host(MembershipState::Active, pb::Role::Worker), false), Ok(()));
        let outside = host(MembershipState::Inactive, pb::Role::Unspecified);
        assert_eq!(may_leave(&outside, true).unwrap_err().message, "This node is not part of a swarm");
        assert_eq!(require_non_member(&outside), Ok(()));
        assert!(require_non_member(&manager).is_err());
    }

    #[test]
    fn info_and_ping_show_the_state() {
        let outside = host(MembershipState::Inactive, pb::Role::Unspecified);
        assert_eq!(swarm_header(&outside), "inactive");
        assert_eq!(swarm_header(&host(MembershipState::Active, pb::Role::Worker)), "active/worker");
        let shown = info_object(&outside, None);
        assert_eq!((&shown["LocalNodeState"], &shown["NodeID"]), (&json!("inactive"), &json!("")));
        assert!(shown.get("Cluster").is_none() && shown["RemoteManagers"].is_null());
    }
}
