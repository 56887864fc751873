//! Join tokens that operators create, and users with certificates of their own. This module has their records, and the rule for
//! when a token stops admitting nodes.
//!
//! `lib/identity/src/peer.rs` says why a user is a separate type from a node everywhere. Managers reject a user's certificate if the
//! user has no record, so no revocation lists are needed.

use crate::node::text_enum;
use crate::{Grants, Labels, NodeId, Role, TokenId, UnknownValue, UserId};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::ops::RangeInclusive;
use core::str::FromStr;
use serde::{Deserialize, Serialize};

/// A join token made by `join-token create`. Its secret was shown once and only the digest is stored, so a stolen copy of the
/// state does not let anybody join.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssuedToken {
    pub id: TokenId,
    pub role: Role,
    /// SHA-256 of the secret. The secret has 128 random bits, which cannot be guessed, so the digest needs no salt and no slow
    /// hash.
    pub digest: [u8; 32],
    /// Every node that joins with this token gets these labels.
    #[serde(default)]
    pub labels: Labels,
    /// How many nodes the token admits; `None` for any number.
    pub uses: Option<u32>,
    pub used: u32,
    pub created_ms: u64,
    pub expires_ms: Option<u64>,
    pub revoked_ms: Option<u64>,
    /// The latest uses, oldest first; at most [`IssuedToken::MAX_LISTED_USES`].
    #[serde(default)]
    pub used_by: Vec<TokenUse>,
    /// When the root CA named in the token was replaced.
    #[serde(default)]
    pub outdated_ms: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenUse {
    pub node: NodeId,
    /// The host name that the node reported when it joined.
    pub hostname: String,
    pub at_ms: u64,
}

/// Why a token no longer admits nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TokenFault {
    Revoked,
    Expired,
    UsedUp,
    /// The token names a root CA that was replaced.
    OldRoot,
}

impl IssuedToken {
    /// Allowed lifetimes. A token with a shorter lifetime would expire before anybody has typed it. A longer lifetime is effectively unlimited.
    pub const TTL_MS: RangeInclusive<u64> = 10_000..=10 * 366 * 24 * 3_600_000;
    /// How many uses are kept in `used_by`.
    pub const MAX_LISTED_USES: usize = 20;

    /// Why the token admits nobody at this time of the wall clock; `None` if it is valid.
    pub fn fault(&self, now_ms: u64) -> Option<TokenFault> {
        if self.revoked_ms.is_some() {
            Some(TokenFault::Revoked)
        } else if self.expires_ms.is_some_and(|end| end <= now_ms) {
            Some(TokenFault::Expired)
        } else if self.uses.is_some_and(|uses| uses <= self.used) {
            Some(TokenFault::UsedUp)
        } else if self.outdated_ms.is_some() {
            Some(TokenFault::OldRoot)
        } else {
            None
        }
    }

    pub fn record_use(&mut self, by: TokenUse) {
        self.used = self.used.saturating_add(1);
        if self.used_by.len() >= Self::MAX_LISTED_USES {
            self.used_by.remove(0);
        }
        self.used_by.push(by);
    }
}

// Leaves out the digest, which is of no use in a log.
impl fmt::Debug for IssuedToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IssuedToken")
            .field("id", &self.id)
            .field("role", &self.role)
            .field("uses", &self.uses)
            .field("used", &self.used)
            .finish_non_exhaustive()
    }
}

text_enum! {
    /// The role of a user. Up to `Admin`, each role includes the rights of those before it.
    UserRole {
        /// Read only.
        Viewer = "viewer",
        /// Also change networks, and availability and labels of nodes.
        Operator = "operator",
        /// Everything.
        Admin = "admin",
        /// Only one stack, within its [`Grants`].
        Deployer = "deployer",
    } expected "viewer, operator, admin or deployer"
}

/// A person or program with a client certificate. Managers reject the certificate if this record does not exist.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    pub id: UserId,
    pub name: String,
    pub role: UserRole,
    pub created_ms: u64,
    /// When the certificate expires.
    pub expires_ms: u64,
    /// When the root CA that issued the certificate was replaced.
    #[serde(default)]
    pub outdated_ms: Option<u64>,
    /// The number of the rotation of the root CA during which the new root issued the certificate. Cleared when that rotation
    /// ends.
    #[serde(default)]
    pub rotation: Option<u64>,
    /// Set exactly for deployers. Since `DEPLOYER_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grants: Option<Arc<Grants>>,
    /// The log index of the last change of `grants`. Since `USER_UPDATE_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grants_changed: Option<u64>,
}

impl User {
    /// Allowed lifetimes of a user's certificate. The minimum is lower than for nodes, so that access can be given for a few
    /// minutes.
    pub const EXPIRY_MS: RangeInclusive<u64> = 60_000..=10 * 366 * 24 * 3_600_000;
}

pub const MAX_USER_NAME_BYTES: usize = 63;

/// 1 to 63 letters, digits, `.`, `_`, `@` or `-`, beginning with a letter or digit.
pub fn is_user_name(text: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '@' | '-');
    text.len() <= MAX_USER_NAME_BYTES
        && text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(is_allowed)
}
