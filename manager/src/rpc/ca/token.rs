//! Finds out which of the cluster's join tokens was presented, if any. `apply` decides whether a created token
//! still admits anybody.

use swarm_identity::{CaDigest, JoinToken, digests_equal, secret_digest, secrets_equal};
use swarm_model::{IssuedToken, JoinSecrets, Role, TokenId};

/// A token of this cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MatchedToken {
    /// The token for new workers or the one for new managers. Each lasts until it is rotated.
    Permanent(Role),
    /// Created by `join-token create`.
    Issued(TokenId, Role),
}

impl MatchedToken {
    pub fn role(self) -> Role {
        match self {
            Self::Permanent(role) | Self::Issued(_, role) => role,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error(
        "the join token belongs to another cluster or predates a root CA rotation; get the current token with `swarmctl join-token` on a manager"
    )]
    OtherCluster,
    #[error(
        "the join token is not valid (it was rotated, expired long ago or never belonged to this cluster); get the current \
         token with `swarmctl join-token` on a manager"
    )]
    NotValid,
}

/// Always compares all secrets, so that the time taken reveals nothing.
pub fn match_token<'a>(
    token: &JoinToken,
    digest: &CaDigest,
    secrets: &JoinSecrets,
    issued: impl Iterator<Item = &'a IssuedToken>,
) -> Result<MatchedToken, TokenError> {
    if token.digest() != *digest {
        return Err(TokenError::OtherCluster);
    }
    let worker = secrets_equal(token.secret(), &secrets.worker);
    let manager = secrets_equal(token.secret(), &secrets.manager);
    let presented = secret_digest(token.secret());
    let mut issued_match = None;
    for candidate in issued {
        if digests_equal(&presented, &candidate.digest) {
            issued_match = Some(MatchedToken::Issued(candidate.id, candidate.role));
        }
    }
    match (worker, manager) {
        (_, true) => Ok(MatchedToken::Permanent(Role::Manager)),
        (true, false) => Ok(MatchedToken::Permanent(Role::Worker)),
        (false, false) => issued_match.ok_or(TokenError::NotValid),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WORKER: &str = "0000000000000000000000000";
    const MANAGER: &str = "1111111111111111111111111";

    const MADE: &str = "2222222222222222222222222";

    fn made() -> IssuedToken {
        IssuedToken {
            id: TokenId::from_random([9; 16]),
            role: Role::Manager,
            digest: secret_digest(MADE),
            labels: Default::default(),
            uses: Some(1),
            // Used up; `match_token` does not check that.
            used: 1,
            created_ms: 0,
            expires_ms: None,
            revoked_ms: None,
            used_by: Vec::new(),
            outdated_ms: None,
        }
    }

    fn verdict(digest: u8, secret: &str) -> Result<MatchedToken, TokenError> {
        let secrets = JoinSecrets { worker: WORKER.to_owned(), manager: MANAGER.to_owned() };
        let token = JoinToken::new(CaDigest::from_bytes([digest; 32]), secret).unwrap();
        match_token(&token, &CaDigest::from_bytes([7; 32]), &secrets, [made()].iter())
    }

    #[test]
    fn secret_selects_the_role_and_digest_selects_the_cluster() {
        assert_eq!(verdict(7, WORKER), Ok(MatchedToken::Permanent(Role::Worker)));
        assert_eq!(verdict(7, MANAGER), Ok(MatchedToken::Permanent(Role::Manager)));
        assert_eq!(verdict(7, MADE), Ok(MatchedToken::Issued(made().id, Role::Manager)));
        assert_eq!(verdict(7, "1111111111111111111111112"), Err(TokenError::NotValid));
        assert_eq!(verdict(8, WORKER), Err(TokenError::OtherCluster));
    }
}
