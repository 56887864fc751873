//! Commands for join tokens and users. The rules are in `apply/access.rs`.

use crate::{AdmitNode, Command};
use alloc::string::String;
use alloc::sync::Arc;
use core::fmt;
use serde::{Deserialize, Serialize};
use swarm_model::{Grants, Labels, Revision, Role, TokenId, UserId, UserRole};

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateToken {
    pub token: TokenId,
    pub role: Role,
    /// SHA-256 of the secret. The secret itself is never in the log.
    pub digest: [u8; 32],
    pub labels: Labels,
    pub uses: Option<u32>,
    /// By the proposer's wall clock, as `Entry::now_ms`.
    pub expires_ms: Option<u64>,
}

// Leaves out the digest, which is of no use in a log.
impl fmt::Debug for CreateToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CreateToken")
            .field("token", &self.token)
            .field("role", &self.role)
            .finish_non_exhaustive()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdmitByToken {
    /// The token whose secret the node has shown. The CA has found out which one that is.
    pub token: TokenId,
    pub admit: AdmitNode,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateUser {
    pub user: UserId,
    pub name: String,
    pub role: UserRole,
    pub expires_ms: u64,
    /// Set exactly for deployers. Since `DEPLOYER_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grants: Option<Arc<Grants>>,
}

/// A deployer's command that the leader has checked. The allow-list is not part of `apply`, so that a release can tighten it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Confined {
    pub user: UserId,
    /// The revision of the state that the check has read.
    pub checked_at: Revision,
    pub command: Command,
}

/// The stack of both grants is ignored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateGrants {
    pub user: UserId,
    pub added: Grants,
    pub revoked: Grants,
}
