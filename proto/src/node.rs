//! Conversions of nodes.

use crate::convert::{ConvertError, ID, IP, SOCKET, inner, parse};
use crate::enums::{enum_field, enum_field_or_none};
use crate::v1;
use swarm_model as model;

impl From<&model::Node> for v1::Node {
    fn from(node: &model::Node) -> Self {
        Self {
            id: node.id.to_string(),
            hostname: node.hostname.clone(),
            role: v1::Role::from(node.role).into(),
            availability: v1::Availability::from(node.availability).into(),
            labels: node.labels.clone(),
            addr: node.addr.to_string(),
            data_path_addr: node.data_path_addr.to_string(),
            version: node.version.clone(),
            status: Some((&node.status).into()),
            manager: node.manager.as_ref().map(Into::into),
            joined_ms: node.joined_ms,
            revision: node.revision,
            features: node.features,
            // These four fields are not part of the node's record.
            tls: 0,
            is_edge: None,
            liveness: None,
            findings: Vec::new(),
            engine: node.engine.as_ref().map(Into::into),
        }
    }
}

impl TryFrom<v1::Node> for model::Node {
    type Error = ConvertError;

    fn try_from(node: v1::Node) -> Result<Self, ConvertError> {
        Ok(Self {
            id: parse("id", &node.id, ID)?,
            hostname: node.hostname,
            role: enum_field("role", node.role)?,
            availability: enum_field("availability", node.availability)?,
            labels: node.labels,
            addr: parse("addr", &node.addr, IP)?,
            data_path_addr: parse("data_path_addr", &node.data_path_addr, IP)?,
            version: node.version,
            status: inner("status", node.status)?,
            manager: node
                .manager
                .map(|m| m.try_into().map_err(|e: ConvertError| e.within("manager")))
                .transpose()?,
            joined_ms: node.joined_ms,
            revision: node.revision,
            features: node.features,
            // The message contains none of these fields.
            incarnation: None,
            keeps_stuck_tasks: false,
            reboot_announced_ms: None,
            is_cut_off: false,
            tunnel: None,
            announced_stop: false,
            last_absence: None,
            engine: node.engine.map(Into::into),
        })
    }
}

impl From<&model::NodeStatus> for v1::NodeStatus {
    fn from(status: &model::NodeStatus) -> Self {
        Self {
            state: v1::NodeState::from(status.state).into(),
            message: status.message.clone(),
            since_ms: status.since_ms,
        }
    }
}

impl TryFrom<v1::NodeStatus> for model::NodeStatus {
    type Error = ConvertError;

    fn try_from(status: v1::NodeStatus) -> Result<Self, ConvertError> {
        Ok(Self {
            state: enum_field("state", status.state)?,
            message: status.message,
            since_ms: status.since_ms,
        })
    }
}

/// The control API sets `reachability` and `trouble` later.
impl From<&model::ManagerInfo> for v1::ManagerInfo {
    fn from(manager: &model::ManagerInfo) -> Self {
        Self {
            raft_id: manager.raft_id,
            addr: manager.addr.to_string(),
            member: v1::MemberState::from(manager.member).into(),
            reachability: v1::Reachability::Unspecified.into(),
            trouble: String::new(),
        }
    }
}

impl TryFrom<v1::ManagerInfo> for model::ManagerInfo {
    type Error = ConvertError;

    fn try_from(manager: v1::ManagerInfo) -> Result<Self, ConvertError> {
        Ok(Self {
            raft_id: manager.raft_id,
            addr: parse("addr", &manager.addr, SOCKET)?,
            member: enum_field("member", manager.member)?,
        })
    }
}

/// Takes the changes from a request.
impl TryFrom<&v1::UpdateNodeRequest> for model::NodeUpdate {
    type Error = ConvertError;

    fn try_from(request: &v1::UpdateNodeRequest) -> Result<Self, ConvertError> {
        Ok(Self {
            role: enum_field_or_none("role", request.role)?,
            availability: enum_field_or_none("availability", request.availability)?,
            keeps_stuck_tasks: request.keeps_stuck_tasks,
            prepares_reboot: request.prepares_reboot,
            labels_add: request.labels_add.clone(),
            labels_remove: request.labels_remove.clone(),
        })
    }
}
