//! Chooses the record to remove when a table is full: the join token that ended first, the user whose certificate expired first, or
//! the node that left first.

use crate::State;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use swarm_model::{EVICTION_LEVEL, IssuedToken, Node, NodeId, NodeState, TokenFault, TokenId, User, UserId};

/// The token to remove. `None` if all of them are still valid.
pub fn token_to_evict(state: &State, now_ms: u64) -> Option<TokenId> {
    first_ended(state, &state.tables.tokens, |token| token_ended_ms(token, now_ms))
}

/// The user to remove. `None` if all certificates are still valid.
pub fn user_to_evict(state: &State, now_ms: u64) -> Option<UserId> {
    first_ended(state, &state.tables.users, |user| user_ended_ms(user, now_ms))
}

/// True if a new user can take this user's name.
pub fn can_be_replaced(state: &State, user: &User, now_ms: u64) -> bool {
    is_enabled(state) && user_ended_ms(user, now_ms).is_some()
}

fn user_ended_ms(user: &User, now_ms: u64) -> Option<u64> {
    let expired_ms = (user.expires_ms <= now_ms).then_some(user.expires_ms);
    user.outdated_ms.or(expired_ms)
}

/// The node to remove. `None` if no node has left.
pub fn node_to_evict(state: &State) -> Option<NodeId> {
    let has_left = |node: &Node| node.status.state == NodeState::Disconnected;
    first_ended(state, &state.tables.nodes, |node| has_left(node).then_some(node.status.since_ms))
}

fn first_ended<Id: Copy + Ord, Row>(
    state: &State,
    table: &BTreeMap<Id, Arc<Row>>,
    ended_ms: impl Fn(&Row) -> Option<u64>,
) -> Option<Id> {
    if !is_enabled(state) {
        return None;
    }
    let ended = table.iter().filter_map(|(id, row)| Some((ended_ms(row)?, *id)));
    ended.min().map(|(_, id)| id)
}

fn is_enabled(state: &State) -> bool {
    state.feature_level() >= EVICTION_LEVEL
}

/// When the token stopped admitting nodes. `None` if it is still valid.
pub fn token_ended_ms(token: &IssuedToken, now_ms: u64) -> Option<u64> {
    match token.fault(now_ms)? {
        TokenFault::Revoked => token.revoked_ms,
        TokenFault::Expired => token.expires_ms,
        TokenFault::UsedUp => token.used_by.last().map(|last| last.at_ms),
        TokenFault::OldRoot => token.outdated_ms,
    }
}
