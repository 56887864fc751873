//! Converts join tokens and users to wire messages. Only grants are converted back, because requests for
//! changes have their own messages.

use crate::convert::{ConvertError, parse_all};
use crate::routes::HOST;
use crate::v1;
use swarm_model as model;

impl v1::IssuedToken {
    /// The token with its state at `now_ms`, the answering manager's time.
    pub fn at(token: &model::IssuedToken, now_ms: u64) -> Self {
        Self {
            id: token.id.to_string(),
            role: v1::Role::from(token.role).into(),
            labels: token.labels.clone(),
            uses: token.uses.unwrap_or(0),
            used: token.used,
            created_ms: token.created_ms,
            expires_ms: token.expires_ms.unwrap_or(0),
            revoked_ms: token.revoked_ms.unwrap_or(0),
            used_by: token.used_by.iter().map(Into::into).collect(),
            state: state(token.fault(now_ms)).into(),
        }
    }
}

fn state(fault: Option<model::TokenFault>) -> v1::TokenState {
    match fault {
        None => v1::TokenState::Valid,
        Some(model::TokenFault::Revoked) => v1::TokenState::Revoked,
        Some(model::TokenFault::Expired) => v1::TokenState::Expired,
        Some(model::TokenFault::UsedUp) => v1::TokenState::UsedUp,
        Some(model::TokenFault::OldRoot) => v1::TokenState::OldRoot,
    }
}

impl From<&model::TokenUse> for v1::TokenUse {
    fn from(token_use: &model::TokenUse) -> Self {
        Self {
            node: token_use.node.to_string(),
            hostname: token_use.hostname.clone(),
            at_ms: token_use.at_ms,
        }
    }
}

impl v1::User {
    /// The user with its state at `now_ms`, the answering manager's time.
    pub fn at(user: &model::User, now_ms: u64) -> Self {
        let state = match user {
            user if user.expires_ms <= now_ms => v1::TokenState::Expired,
            user if user.outdated_ms.is_some() => v1::TokenState::OldRoot,
            _ => v1::TokenState::Valid,
        };
        Self {
            state: state.into(),
            id: user.id.to_string(),
            name: user.name.clone(),
            role: v1::UserRole::from(user.role).into(),
            created_ms: user.created_ms,
            expires_ms: user.expires_ms,
            grants: user.grants.as_deref().map(Into::into),
        }
    }
}

impl From<&model::Grants> for v1::Grants {
    fn from(grants: &model::Grants) -> Self {
        Self {
            stack: grants.stack.clone(),
            exec: grants.exec,
            networks: grants.networks.iter().map(ToString::to_string).collect(),
            ports: grants.ports.iter().map(ToString::to_string).collect(),
            volumes: grants.volumes.iter().cloned().collect(),
            hosts: grants.hosts.iter().map(ToString::to_string).collect(),
        }
    }
}

impl TryFrom<v1::Grants> for model::Grants {
    type Error = ConvertError;

    fn try_from(grants: v1::Grants) -> Result<Self, ConvertError> {
        Ok(Self {
            stack: grants.stack,
            exec: grants.exec,
            networks: parse_all("networks", &grants.networks, "a network name")?.into_iter().collect(),
            ports: parse_all("ports", &grants.ports, "PORT or FIRST-LAST")?.into_iter().collect(),
            volumes: grants.volumes.into_iter().collect(),
            hosts: parse_all("hosts", &grants.hosts, HOST)?.into_iter().collect(),
        })
    }
}
