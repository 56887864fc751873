//! Counts the open connections of a listener and closes those of a node or a user.

use super::limits::{ConnectionLimiter, Limits};
use super::pending::PendingConnections;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use swarm_model::{NodeId, UserId};
use tokio_util::sync::CancellationToken;

/// The open connections of one port. All clones share them.
#[derive(Clone)]
pub struct Connections {
    pub(super) handshakes: Arc<PendingConnections<IpAddr>>,
    pub(super) unauthenticated: Arc<ConnectionLimiter>,
    pub(super) members: Arc<ConnectionLimiter>,
    nodes: Arc<Mutex<HashMap<NodeId, NodeConnections>>>,
    users: Arc<Mutex<Vec<UserConnection>>>,
    /// The parent of every `cut` token, so canceling it closes all connections.
    cut_all: CancellationToken,
    max_per_node: usize,
    handshake_counters: Arc<HandshakeCounters>,
}

#[derive(Default)]
struct HandshakeCounters {
    accepted: AtomicU64,
    refused: AtomicU64,
}

struct NodeConnections {
    /// Canceled to close all connections of the node.
    cut: CancellationToken,
    open: usize,
}

struct UserConnection {
    user: UserId,
    /// Dangles once the connection has ended.
    cut: Weak<CancellationToken>,
    rejected_since: Option<Instant>,
}

/// Numbers of open connections, and of finished handshakes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenCounts {
    pub handshakes: usize,
    pub unauthenticated: usize,
    pub members: usize,
    /// Successful handshakes since the port was bound. `refused` counts the failed ones.
    pub accepted: u64,
    pub refused: u64,
}

impl Connections {
    pub(super) fn new(limits: &Limits) -> Self {
        Self {
            handshakes: PendingConnections::new(limits.handshakes),
            unauthenticated: ConnectionLimiter::new(limits.unauthenticated),
            members: ConnectionLimiter::new(limits.members),
            nodes: Arc::default(),
            users: Arc::default(),
            cut_all: CancellationToken::new(),
            max_per_node: limits.per_node,
            handshake_counters: Arc::default(),
        }
    }

    pub fn counts(&self) -> OpenCounts {
        OpenCounts {
            handshakes: self.handshakes.count(),
            unauthenticated: self.unauthenticated.count(),
            members: self.members.count(),
            accepted: self.handshake_counters.accepted.load(Ordering::Relaxed),
            refused: self.handshake_counters.refused.load(Ordering::Relaxed),
        }
    }

    pub(super) fn count_handshake(&self, accepted: bool) {
        let count =
            if accepted { &self.handshake_counters.accepted } else { &self.handshake_counters.refused };
        count.fetch_add(1, Ordering::Relaxed);
    }

    /// The nodes that have an open connection.
    pub fn nodes(&self) -> Vec<NodeId> {
        self.nodes.lock().keys().copied().collect()
    }

    /// Closes all connections of a node immediately. The node can connect again while its certificate is
    /// valid. The permission table decides what the node may do then.
    pub fn close_node(&self, node: NodeId) {
        // `RegisteredConnection::drop` takes a canceled token to mean that the entry is gone. So both must
        // happen under one lock.
        let mut nodes = self.nodes.lock();
        if let Some(entry) = nodes.remove(&node) {
            entry.cut.cancel();
        }
    }

    /// Closes each connection whose user the repeated calls of this function have found rejected for the time `notice`.
    pub fn close_rejected_users(&self, notice: Duration, is_rejected: impl Fn(UserId) -> bool) {
        let now = Instant::now();
        for connection in self.users.lock().iter_mut() {
            let Some(cut) = connection.cut.upgrade() else { continue };
            let since = connection.rejected_since.unwrap_or(now);
            connection.rejected_since = is_rejected(connection.user).then_some(since);
            if connection.rejected_since.is_some() && now.saturating_duration_since(since) >= notice {
                cut.cancel();
            }
        }
    }

    /// Closes all open connections and all that are accepted later.
    pub fn close_all(&self) {
        let mut nodes = self.nodes.lock();
        nodes.clear();
        self.cut_all.cancel();
    }

    /// `None` if the node has reached its limit.
    pub(super) fn register(
        &self,
        node: Option<NodeId>,
        user: Option<UserId>,
    ) -> Option<RegisteredConnection> {
        let Some(node) = node else {
            let cut = Arc::new(self.cut_all.child_token());
            if let Some(user) = user {
                let mut users = self.users.lock();
                users.retain(|connection| connection.cut.strong_count() > 0);
                users.push(UserConnection { user, cut: Arc::downgrade(&cut), rejected_since: None });
            }
            return Some(RegisteredConnection { connections: self.clone(), node: None, cut });
        };
        let mut nodes = self.nodes.lock();
        let entry =
            nodes.entry(node).or_insert_with(|| NodeConnections { cut: self.cut_all.child_token(), open: 0 });
        if entry.open >= self.max_per_node {
            return None;
        }
        entry.open += 1;
        Some(RegisteredConnection {
            connections: self.clone(),
            node: Some(node),
            cut: Arc::new(entry.cut.clone()),
        })
    }
}

/// One open connection. Dropping it removes it from the registry.
pub(super) struct RegisteredConnection {
    connections: Connections,
    node: Option<NodeId>,
    /// Canceled to close the connection.
    pub(super) cut: Arc<CancellationToken>,
}

impl Drop for RegisteredConnection {
    fn drop(&mut self) {
        let Some(node) = self.node else { return };
        let mut nodes = self.connections.nodes.lock();
        // `close_node` has already removed the entry of this connection. If there is an entry now, it belongs
        // to newer connections.
        if self.cut.is_cancelled() {
            return;
        }
        if let Some(entry) = nodes.get_mut(&node) {
            entry.open = entry.open.saturating_sub(1);
            if entry.open == 0 {
                nodes.remove(&node);
            }
        }
    }
}

#[cfg(test)]
#[test]
fn rejected_users_connection_is_closed_after_the_notice() {
    let connections = Connections::new(&Limits::default());
    let users = [1, 2].map(|number| UserId::from_random([number; 16]));
    let open = users.map(|user| connections.register(None, Some(user)).unwrap());
    for (notice, expected) in [(Duration::MAX, [false, false]), (Duration::ZERO, [true, false])] {
        connections.close_rejected_users(notice, |user| user == users[0]);
        assert_eq!(open.each_ref().map(|connection| connection.cut.is_cancelled()), expected);
    }
}
