//! Rules for join tokens and users.
//!
//! Uses, expiry and revocation of a token are checked here. So if a token admits one more node and two nodes show it at the same
//! time, only one of them joins. The CA only finds out which token was shown. Expiry follows the proposer's wall clock, which
//! travels in the entry: the state's own clock does not advance while there are no entries.
//!
//! The two join tokens that every cluster has, one for each role, are stored in clear, because `join-token worker` must be able
//! to show them. For every other token only a digest is stored.

use super::{Step, eviction, name_owners, node};
use crate::entry::access::{AdmitByToken, CreateToken, CreateUser, UpdateGrants};
use crate::limits::{ENDED_TOKEN_MS, MAX_TOKENS, MAX_USERS};
use crate::size;
use crate::{NameChange, Refusal, Reply};
use alloc::string::ToString;
use alloc::sync::Arc;
use swarm_model::{
    IssuedToken, OUTDATED_LEVEL, TENANT_LEVEL, TokenFault, TokenId, TokenUse, User, UserId,
    check_label_limits, is_user_name,
};

pub fn create_token(step: &mut Step<'_>, create: &CreateToken) -> Result<Reply, Refusal> {
    check_label_limits(&create.labels).map_err(|e| Refusal::Invalid(e.to_string()))?;
    size::check_object("the join token", size::of_node("", &create.labels))?;
    if create.uses == Some(0) {
        return Err(Refusal::Invalid("a join token must admit at least one node".into()));
    }
    if step.state.tables.tokens.contains_key(&create.token) {
        return Err(Refusal::TokenExists(create.token));
    }
    let now_ms = step.wall_ms;
    let is_kept = |token: &IssuedToken| !is_long_over(token, now_ms);
    let is_full = step.state.tokens().filter(|token| is_kept(token)).count() >= MAX_TOKENS;
    let evicted = if is_full {
        let limit = || Refusal::Limit { what: "join tokens".into(), limit: MAX_TOKENS };
        Some(eviction::token_to_evict(step.state, now_ms).ok_or_else(limit)?)
    } else {
        None
    };
    let tokens = &mut step.state.tables.tokens;
    tokens.retain(|id, token| is_kept(token) && evicted != Some(*id));
    let token = Arc::new(IssuedToken {
        id: create.token,
        role: create.role,
        digest: create.digest,
        labels: create.labels.clone(),
        uses: create.uses,
        used: 0,
        created_ms: now_ms,
        expires_ms: create.expires_ms,
        revoked_ms: None,
        used_by: [].into(),
        outdated_ms: None,
    });
    tokens.insert(create.token, Arc::clone(&token));
    Ok(Reply::Token(token))
}

/// True if the token ended so long ago that nobody will still ask why.
fn is_long_over(token: &IssuedToken, now_ms: u64) -> bool {
    eviction::token_ended_ms(token, now_ms)
        .is_some_and(|ended| ended.saturating_add(ENDED_TOKEN_MS) <= now_ms)
}

pub fn revoke_token(step: &mut Step<'_>, id: TokenId) -> Result<Reply, Refusal> {
    let token =
        step.state.tables.tokens.get_mut(&id).ok_or_else(|| Refusal::TokenNotFound(id.to_string()))?;
    if token.revoked_ms.is_none() {
        Arc::make_mut(token).revoked_ms = Some(step.wall_ms);
    }
    Ok(Reply::Done)
}

pub fn admit_by_token(step: &mut Step<'_>, command: &AdmitByToken) -> Result<Reply, Refusal> {
    let id = command.token;
    let token = step.state.tables.tokens.get(&id).ok_or_else(|| Refusal::TokenNotFound(id.to_string()))?;
    check_token(token, step.wall_ms)?;
    let mut admit = command.admit.clone();
    admit.role = token.role;
    admit.labels.extend(token.labels.clone());
    node::check_admission(step, &admit)?;
    let token_use = TokenUse { node: admit.node, hostname: admit.hostname.clone(), at_ms: step.wall_ms };
    if let Some(token) = step.state.tables.tokens.get_mut(&id) {
        Arc::make_mut(token).record_use(token_use);
    }
    Ok(node::insert(step, &admit, None))
}

/// Call this when another rotation replaces the one with this number. Certificates issued by the new root of the replaced
/// rotation are no longer valid, so their users are marked as outdated.
pub fn abandon_rotation(step: &mut Step<'_>, rotation: u64) {
    let now_ms = Some(step.wall_ms);
    for user in step.state.tables.users.values_mut().filter(|user| user.rotation == Some(rotation)) {
        let user = Arc::make_mut(user);
        user.outdated_ms = now_ms;
        user.rotation = None;
    }
}

/// The old root CA is gone. Marks every token that names it and every user whose certificate it issued; users with a certificate
/// of the new root stay valid.
///
/// The marks are needed because the other fields of a token or user do not show which root CA it depends on.
pub fn mark_outdated(step: &mut Step<'_>, rotation: u64) {
    if step.state.feature_level() < OUTDATED_LEVEL {
        return;
    }
    let now_ms = Some(step.wall_ms);
    for token in step.state.tables.tokens.values_mut().filter(|token| token.outdated_ms.is_none()) {
        Arc::make_mut(token).outdated_ms = now_ms;
    }
    for user in step.state.tables.users.values_mut().filter(|user| user.outdated_ms.is_none()) {
        let user = Arc::make_mut(user);
        let is_of_new_root = user.rotation == Some(rotation);
        if !is_of_new_root {
            user.outdated_ms = now_ms;
        }
        user.rotation = None;
    }
}

fn check_token(token: &IssuedToken, now_ms: u64) -> Result<(), Refusal> {
    match token.fault(now_ms) {
        None => Ok(()),
        Some(TokenFault::Revoked) => Err(Refusal::TokenRevoked),
        Some(TokenFault::Expired) => {
            let since_ms = now_ms.saturating_sub(token.expires_ms.unwrap_or(now_ms));
            Err(Refusal::TokenExpired { since_ms })
        }
        Some(TokenFault::UsedUp) => Err(Refusal::TokenUsedUp { uses: token.used }),
        Some(TokenFault::OldRoot) => Err(Refusal::TokenOfOldRoot),
    }
}

pub fn create_user(step: &mut Step<'_>, create: &CreateUser) -> Result<Reply, Refusal> {
    if !is_user_name(&create.name) {
        let expected = "1 to 63 letters, digits, '.', '_', '@' or '-', beginning with a letter or digit";
        return Err(Refusal::Invalid(alloc::format!("a user's name must be {expected}")));
    }
    if step.state.tables.users.contains_key(&create.user) {
        return Err(Refusal::UserExists(create.user));
    }
    let now_ms = step.wall_ms;
    let evicted = match step.state.users().find(|user| user.name == create.name) {
        Some(user) if eviction::can_be_replaced(step.state, user, now_ms) => Some(user.id),
        Some(_) => return Err(Refusal::UserNameTaken(create.name.clone())),
        None if step.state.tables.users.len() < MAX_USERS => None,
        None => {
            let limit = || Refusal::Limit { what: "users".into(), limit: MAX_USERS };
            Some(eviction::user_to_evict(step.state, now_ms).ok_or_else(limit)?)
        }
    };
    if let Some(grants) = &create.grants {
        name_owners::check(step, NameChange::Deployer(&grants.stack))?;
    }
    // During a rotation, the new root issues the user's certificate. `mark_outdated` needs to know that.
    let cluster = step.state.cluster().filter(|cluster| cluster.feature_level >= OUTDATED_LEVEL);
    let rotation = cluster.and_then(|cluster| cluster.rotation.as_ref()).map(|rotation| rotation.number);
    if let Some(evicted) = evicted {
        remove_user(step, evicted)?;
    }
    let user = Arc::new(User {
        id: create.user,
        name: create.name.clone(),
        role: create.role,
        created_ms: now_ms,
        expires_ms: create.expires_ms,
        outdated_ms: None,
        rotation,
        grants: create.grants.clone(),
        grants_changed: None,
    });
    step.state.tables.users.insert(create.user, Arc::clone(&user));
    if user.grants.is_some() {
        name_owners::settle(step);
    }
    Ok(Reply::User(user))
}

/// A record cannot tell its certificates apart, so all of them must come from one root CA.
pub fn renew_user(step: &mut Step<'_>, id: UserId, expires_ms: u64) -> Result<Reply, Refusal> {
    let is_rotating = step.state.cluster().is_some_and(|cluster| cluster.rotation.is_some());
    let user = step.state.tables.users.get_mut(&id).ok_or_else(|| Refusal::UserNotFound(id.to_string()))?;
    if is_rotating || user.outdated_ms.is_some() {
        return Err(Refusal::Invalid(alloc::format!(
            "user \"{}\" cannot be renewed across a rotation of the root CA; create a new user with `swarmctl user create`",
            user.name
        )));
    }
    Arc::make_mut(user).expires_ms = expires_ms.max(user.expires_ms);
    Ok(Reply::User(Arc::clone(user)))
}

pub fn update_grants(step: &mut Step<'_>, update: &UpdateGrants) -> Result<Reply, Refusal> {
    let id = update.user;
    let user = step.state.tables.users.get_mut(&id).ok_or_else(|| Refusal::UserNotFound(id.to_string()))?;
    let Some(grants) = &user.grants else {
        return Err(Refusal::Invalid(alloc::format!(
            "user \"{}\" is no deployer, and has no grants",
            user.name
        )));
    };
    let grants = grants.changed(&update.added, &update.revoked).map_err(Refusal::Invalid)?;
    let changed = Arc::make_mut(user);
    changed.grants = Some(Arc::new(grants));
    changed.grants_changed = Some(step.index);
    Ok(Reply::User(Arc::clone(user)))
}

pub fn remove_user(step: &mut Step<'_>, id: UserId) -> Result<Reply, Refusal> {
    let user = step.state.tables.users.remove(&id).ok_or_else(|| Refusal::UserNotFound(id.to_string()))?;
    if let Some(grants) = &user.grants
        && step.state.feature_level() >= TENANT_LEVEL
    {
        for service in step.state.tables.services.values_mut().filter(|service| grants.owns(&service.stack)) {
            Arc::make_mut(service).had_deployer = true;
        }
    }
    Ok(Reply::Done)
}
