//! Limits the number of connections that wait for their client: to finish the handshake, or to send a request.
//!
//! A new connection always gets a slot, by evicting an old one if necessary. Connections are counted in groups, for example by
//! address. If the client's group is at its limit, the oldest connection of that group is evicted. If all slots are in use,
//! the oldest connection of the largest group is. Honest clients proceed quickly, so this mostly evicts idle connections.
//!
//! A connection is spared while it waits for this host instead of its client, or if its client is known. A spared
//! connection is evicted only if no other can be, newest first. Otherwise, when thousands of nodes connect at once,
//! none would ever be served.

use super::limits::Cap;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio_util::sync::CancellationToken;

/// The connections that wait for their callers. `G` identifies a group of callers whose connections are
/// counted together.
pub struct PendingConnections<G: Group> {
    cap: Cap,
    slots: Mutex<Slots<G>>,
}

pub trait Group: Copy + Ord + Hash {}
impl<G: Copy + Ord + Hash> Group for G {}

struct Slots<G> {
    next: u64,
    total: usize,
    /// The connections of each group, by number. Each new one gets a higher number, so the first is the oldest.
    by_group: HashMap<G, BTreeMap<u64, Connection>>,
}

#[derive(Clone, Default)]
struct Connection {
    ended: CancellationToken,
    is_spared: Arc<AtomicBool>,
}

/// Whether spared connections may be ended for a new one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Spared {
    MayEnd,
    Stay,
}

/// When a slot is needed, the connection with the greatest rank is evicted. The fields are compared in order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// False for a spared connection, so those rank lowest.
    waits_for_caller: bool,
    /// Greatest for the newest of the spared connections, and for the oldest of the others.
    order: u64,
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
            Rank { waits_for_caller: false, order: number }
        } else {
            Rank { waits_for_caller: true, order: u64::MAX - number }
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
    /// Set this while the connection is to be spared.
    pub is_spared: Arc<AtomicBool>,
}

impl<G: Group> PendingConnections<G> {
    /// `cap.per_address` is the limit of one group.
    pub fn new(cap: Cap) -> Arc<Self> {
        Arc::new(Self { cap, slots: Mutex::new(Slots { next: 0, total: 0, by_group: HashMap::new() }) })
    }

    /// Takes a slot, from another connection if none is free.
    pub fn enter(self: &Arc<Self>, group: G) -> PendingConnection<G> {
        let mut slots = self.slots.lock();
        slots.make_room(group, self.cap, Spared::MayEnd);
        self.occupy(&mut slots, group)
    }

    /// Like [`Self::enter`], but returns `None` if a spared connection would have to be ended.
    pub fn enter_unless_spared(self: &Arc<Self>, group: G) -> Option<PendingConnection<G>> {
        let mut slots = self.slots.lock();
        if !slots.make_room(group, self.cap, Spared::Stay) {
            return None;
        }
        Some(self.occupy(&mut slots, group))
    }

    fn occupy(self: &Arc<Self>, slots: &mut Slots<G>, group: G) -> PendingConnection<G> {
        let connection = Connection::default();
        let number = slots.next;
        slots.next += 1;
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
    /// Ends a connection if there is no slot for a new one of this group. Returns false if none may be ended.
    fn make_room(&mut self, group: G, cap: Cap, spared: Spared) -> bool {
        let victim = if self.by_group.get(&group).map_or(0, BTreeMap::len) >= cap.per_address {
            self.victim_in(group, spared)
        } else if self.total >= cap.total {
            self.victim_in_largest_group(spared)
        } else {
            return true;
        };
        let Some(victim) = victim else { return false };
        if let Some(ended) = self.remove(victim.group, victim.number) {
            ended.cancel();
        }
        true
    }

    fn victim_in(&self, group: G, spared: Spared) -> Option<Victim<G>> {
        let connections = self.by_group.get(&group)?.iter();
        let victim = connections
            .map(|(number, connection)| Victim { rank: connection.rank(*number), group, number: *number })
            .max()?;
        (victim.rank.waits_for_caller || spared == Spared::MayEnd).then_some(victim)
    }

    /// Chooses the connection to end from the group with the most connections. If several groups are that
    /// large, it chooses their connection with the greatest rank.
    fn victim_in_largest_group(&self, spared: Spared) -> Option<Victim<G>> {
        let victims = self
            .by_group
            .iter()
            .filter_map(|(group, connections)| Some((connections.len(), self.victim_in(*group, spared)?)));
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
