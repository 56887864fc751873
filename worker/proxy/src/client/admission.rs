//! Bounds the number of client connections.
//!
//! At the limit, a new connection evicts the oldest one that has no request. If all are busy, it evicts the newest one of the address
//! that has the most, so that a single client cannot lock the others out.

use crate::activity::{Activity, group_of};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use tokio::task::AbortHandle;

#[derive(Default)]
pub struct Admission(Mutex<Connections>);

#[derive(Default)]
struct Connections {
    next_number: u64,
    by_number: BTreeMap<u64, Connection>,
    groups: HashMap<IpAddr, Group>,
}

#[derive(Default)]
struct Group {
    connections: usize,
    requests: Arc<AtomicU32>,
}

struct Connection {
    group: IpAddr,
    activity: Arc<Activity>,
    future: Option<AbortHandle>,
}

/// A connection's place, which is freed on drop.
pub struct Slot {
    admission: Arc<Admission>,
    number: u64,
}

impl Admission {
    /// Closes the connection unless there is room. Otherwise calls `spawn`, whose future must keep the slot.
    pub fn admit(
        self: &Arc<Self>,
        address: IpAddr,
        limit: usize,
        spawn: impl FnOnce(Slot, Arc<Activity>) -> AbortHandle,
    ) {
        let group = group_of(address);
        let mut connections = self.0.lock();
        let mut evicted = None;
        if connections.by_number.len() >= limit {
            let Some(victim) = connections.victim_for(group) else { return };
            evicted = connections.remove(victim);
        }
        let (number, activity) = connections.insert(group);
        // Aborting and spawning can drop a slot, which takes the lock.
        drop(connections);
        if let Some(future) = evicted.and_then(|connection| connection.future) {
            future.abort();
        }
        let future = spawn(Slot { admission: self.clone(), number }, activity);
        if let Some(connection) = self.0.lock().by_number.get_mut(&number) {
            connection.future = Some(future);
        }
    }
}

impl Connections {
    fn victim_for(&self, newcomer: IpAddr) -> Option<u64> {
        let evictable = self.by_number.iter().filter(|(_, connection)| connection.future.is_some());
        let mut idle = evictable.clone().filter(|(_, connection)| connection.activity.is_idle());
        let quiet = idle.clone().find(|(_, connection)| connection.activity.is_quiet());
        if let Some((number, _)) = quiet.or_else(|| idle.next()) {
            return Some(*number);
        }
        let own_count = self.groups.get(&newcomer).map_or(0, |group| group.connections);
        let (largest, count) = self
            .groups
            .iter()
            .map(|(address, group)| (address, group.connections))
            .max_by_key(|(_, count)| *count)?;
        let (number, _) = evictable.rev().find(|(_, connection)| connection.group == *largest)?;
        (count > own_count + 1).then_some(*number)
    }

    fn insert(&mut self, group: IpAddr) -> (u64, Arc<Activity>) {
        self.next_number += 1;
        let counts = self.groups.entry(group).or_default();
        counts.connections += 1;
        let activity = Arc::new(Activity::in_group(counts.requests.clone()));
        self.by_number
            .insert(self.next_number, Connection { group, activity: activity.clone(), future: None });
        (self.next_number, activity)
    }

    fn remove(&mut self, number: u64) -> Option<Connection> {
        let connection = self.by_number.remove(&number)?;
        if let Some(group) = self.groups.remove(&connection.group).filter(|group| group.connections > 1) {
            self.groups.insert(connection.group, Group { connections: group.connections - 1, ..group });
        }
        Some(connection)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.admission.0.lock().remove(self.number);
    }
}
