//! Limits the number of connections that wait for their client: to finish the handshake, or to send a request.
//!
//! If no slot is free, a new connection evicts an old one. Connections are counted in groups, for example by
//! address. If the client's group is at its limit, the oldest connection of that group is evicted. If all slots are in use,
//! the oldest connection of the largest group is. Honest clients proceed quickly, so this mostly evicts idle connections.
//!
//! A connection is spared while it waits for this host instead of its client, or if its client is known. A spared
//! connection is evicted only if no other can be, newest first. Otherwise, when thousands of nodes connect at once,
//! none would ever be served.

use super::limits::Cap;
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio_util::sync::CancellationToken;

/// The connections that wait for their clients. `G` identifies a group of clients whose connections are
/// counted together.
pub struct PendingConnections<G: Group> {
    cap: Cap,
    slots: Mutex<Slots<G>>,
}

pub trait Group: Copy + Ord + Hash {}
impl<G: Copy + Ord + Hash> Group for G {}

struct Slots<G> {
    next_number: u64,
    total: usize,
    /// The connections of each group, by number. Each new one gets a higher number, so the first is the oldest.
    by_group: HashMap<G, BTreeMap<u64, Connection>>,
}

#[derive(Clone, Default)]
struct Connection {
    ended: CancellationToken,
    is_spared: Arc<AtomicBool>,
}

/// Which connections may be evicted for a new one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Evictable {
    Any,
    OnlyIdle,
}

/// When a slot is needed, the connection with the greatest rank is evicted. Every `Idle` is greater than every `Spared`. Both hold the
/// connection's number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// The newest connection is the greatest.
    Spared(u64),
    /// The connection waits for its client. The oldest is the greatest.
    Idle(Reverse<u64>),
}

/// A connection that may be evicted. The greatest one is chosen, so `rank` is the first field.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Victim<G> {
    rank: Rank,
    group: G,
    number: u64,
}

impl Connection {
    fn rank(&self, number: u64) -> Rank {
        if self.is_spared.load(Ordering::Relaxed) {
            Rank::Spared(number)
        } else {
            Rank::Idle(Reverse(number))
        }
    }
}

/// The slot of one connection. Dropping it frees the slot.
pub struct PendingConnection<G: Group> {
    owner: Arc<PendingConnections<G>>,
    group: G,
    number: u64,
    /// Canceled when a newer connection takes the slot.
    pub ended: CancellationToken,
    /// Set this while the connection waits for this host, or once its client is known. It is then evicted last.
    pub is_spared: Arc<AtomicBool>,
}

impl<G: Group> PendingConnections<G> {
    /// `cap.per_address` is the limit of one group.
    pub fn new(cap: Cap) -> Arc<Self> {
        Arc::new(Self {
            cap,
            slots: Mutex::new(Slots { next_number: 0, total: 0, by_group: HashMap::new() }),
        })
    }

    /// Takes a slot, from another connection if none is free.
    pub fn enter(self: &Arc<Self>, group: G) -> PendingConnection<G> {
        let mut slots = self.slots.lock();
        slots.make_room(group, self.cap, Evictable::Any);
        self.occupy(&mut slots, group)
    }

    /// Like [`Self::enter`], but never evicts a spared connection. Returns `None` if there is no other way to get a slot.
    pub fn try_enter(self: &Arc<Self>, group: G) -> Option<PendingConnection<G>> {
        let mut slots = self.slots.lock();
        if !slots.make_room(group, self.cap, Evictable::OnlyIdle) {
            return None;
        }
        Some(self.occupy(&mut slots, group))
    }

    fn occupy(self: &Arc<Self>, slots: &mut Slots<G>, group: G) -> PendingConnection<G> {
        let connection = Connection::default();
        let number = slots.next_number;
        slots.next_number += 1;
        slots.total += 1;
        slots.by_group.entry(group).or_default().insert(number, connection.clone());
        let Connection { ended, is_spared } = connection;
        PendingConnection { owner: self.clone(), group, number, ended, is_spared }
    }

    pub fn count(&self) -> usize {
        self.slots.lock().total
    }
}

impl<G: Group> Slots<G> {
    /// Evicts a connection if there is no slot for a new one of this group. Returns whether there is a slot now.
    fn make_room(&mut self, group: G, cap: Cap, evictable: Evictable) -> bool {
        let victim = if self.by_group.get(&group).map_or(0, BTreeMap::len) >= cap.per_address {
            self.victim_in(group, evictable)
        } else if self.total >= cap.total {
            self.victim_in_largest_group(evictable)
        } else {
            return true;
        };
        let Some(victim) = victim else { return false };
        if let Some(ended) = self.remove(victim.group, victim.number) {
            ended.cancel();
        }
        true
    }

    fn victim_in(&self, group: G, evictable: Evictable) -> Option<Victim<G>> {
        let connections = self.by_group.get(&group)?.iter();
        let victim = connections
            .map(|(number, connection)| Victim { rank: connection.rank(*number), group, number: *number })
            .max()?;
        let is_idle = matches!(victim.rank, Rank::Idle(_));
        (is_idle || evictable == Evictable::Any).then_some(victim)
    }

    /// Chooses the connection to evict from the group with the most connections. If several groups are that
    /// large, it chooses their connection with the greatest rank.
    fn victim_in_largest_group(&self, evictable: Evictable) -> Option<Victim<G>> {
        let victims = self
            .by_group
            .iter()
            .filter_map(|(group, connections)| Some((connections.len(), self.victim_in(*group, evictable)?)));
        victims.max().map(|(_, victim)| victim)
    }

    fn remove(&mut self, group: G, number: u64) -> Option<CancellationToken> {
        let connections = self.by_group.get_mut(&group)?;
        let Connection { ended, .. } = connections.remove(&number)?;
        // Groups without connections use no memory.
        if connections.is_empty() {
            self.by_group.remove(&group);
        }
        self.total = self.total.saturating_sub(1);
        Some(ended)
    }
}

impl<G: Group> PendingConnection<G> {
    /// Sets whether the connection is spared.
    pub fn spare(&self, is_spared: bool) {
        self.is_spared.store(is_spared, Ordering::Relaxed);
    }
}

impl<G: Group> Drop for PendingConnection<G> {
    fn drop(&mut self) {
        self.owner.slots.lock().remove(self.group, self.number);
    }
}

#[cfg(test)]
#[path = "pending_tests.rs"]
mod tests;
