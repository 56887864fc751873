//! Measures the round trips to the other members, and keeps the timeouts fit for the longest.

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};

use super::role_changes::RoleChanges;
use crate::api::RoundTrip;
use crate::apply::Raft;
use crate::round_trip_file;
use crate::timing::Timing;
use crate::wire::{ConnectionPurpose, PeerConnection, PeerConnections, measure_round_trip};

const MEASURE_INTERVAL: Duration = Duration::from_secs(2);
/// Five minutes.
const HISTORY_LENGTH: usize = 150;
/// A busy CPU causes smaller changes.
const MIN_CHANGE_MS: u64 = 30;

/// Clones share the measurements.
#[derive(Clone)]
pub struct RoundTrips {
    configured: Timing,
    /// The longest round trip of the previous run. It stands in for members that have not responded yet.
    remembered: Duration,
    timing: watch::Sender<Timing>,
    /// Has an entry for each other member. `None` until that member has responded.
    members: Arc<Mutex<BTreeMap<u64, Option<RoundTrip>>>>,
}

impl RoundTrips {
    pub fn new(configured: Timing, remembered: Duration) -> Self {
        let timing = watch::Sender::new(configured.with_round_trip(remembered));
        Self { configured, remembered, timing, members: Arc::default() }
    }

    pub fn timing(&self) -> Timing {
        *self.timing.borrow()
    }

    pub fn watch_timing(&self) -> watch::Receiver<Timing> {
        self.timing.subscribe()
    }

    pub fn measured(&self) -> BTreeMap<u64, RoundTrip> {
        self.members.lock().iter().filter_map(|(id, trip)| Some((*id, (*trip)?))).collect()
    }

    /// Measures until Raft stops. Each member has its own task, so that a silent one delays no other.
    pub async fn measure(self, raft: Raft, mut roles: RoleChanges, connections: PeerConnections) {
        let mut tasks = JoinSet::new();
        let mut running: BTreeMap<u64, AbortHandle> = BTreeMap::new();
        loop {
            let membership = raft.metrics().borrow_watched().membership_config.clone();
            for (id, task) in &running {
                if membership.get_node(id).is_none() {
                    task.abort();
                    self.forget(*id);
                }
            }
            running.retain(|id, _| membership.get_node(id).is_some());
            for (id, member) in membership.nodes() {
                if id != raft.node_id() && !running.contains_key(id) {
                    self.members.lock().insert(*id, None);
                    let connection = connections.connection(*id, member, ConnectionPurpose::Control);
                    running.insert(*id, tasks.spawn(self.clone().measure_member(*id, connection)));
                }
            }
            while tasks.try_join_next().is_some() {}
            if roles.changed().await.is_err() {
                return;
            }
        }
    }

    async fn measure_member(self, id: u64, connection: Arc<PeerConnection>) {
        let mut history = History::default();
        loop {
            let known = history.0.back().copied().unwrap_or_default();
            if let Some(trip) = history.update(measure_round_trip(&connection, known).await) {
                self.record(id, trip);
            }
            tokio::time::sleep(MEASURE_INTERVAL).await;
        }
    }

    fn record(&self, id: u64, trip: RoundTrip) {
        let mut members = self.members.lock();
        members.entry(id).and_modify(|known| *known = Some(trip));
        self.adapt(&members);
    }

    fn forget(&self, id: u64) {
        let mut members = self.members.lock();
        members.remove(&id);
        self.adapt(&members);
    }

    fn adapt(&self, members: &BTreeMap<u64, Option<RoundTrip>>) {
        let longest = members
            .values()
            .map(|trip| trip.map_or(self.remembered, |trip| trip.time))
            .max()
            .unwrap_or_default();
        self.timing.send_replace(self.configured.with_round_trip(longest));
    }
}

/// The latest measurements of one member, oldest first.
#[derive(Default)]
struct History(VecDeque<Duration>);

impl History {
    /// A silent member still counts, because it may return at any time. It counts with its shortest round trip: a host is often
    /// overloaded before it fails.
    fn update(&mut self, measured: Option<Duration>) -> Option<RoundTrip> {
        self.0.extend(measured);
        if self.0.len() > HISTORY_LENGTH {
            self.0.pop_front();
        }
        let time = measured.or(self.0.iter().min().copied())?;
        Some(RoundTrip { time, is_current: measured.is_some() })
    }
}

/// Saves the round trip for the next start whenever it has changed by a quarter, until the node is dropped.
pub async fn remember(mut timing: watch::Receiver<Timing>, dir: PathBuf) {
    let mut saved_ms = timing.borrow().round_trip_ms;
    while timing.changed().await.is_ok() {
        let current_ms = timing.borrow_and_update().round_trip_ms;
        if current_ms.abs_diff(saved_ms) <= saved_ms / 4 + MIN_CHANGE_MS {
            continue;
        }
        saved_ms = current_ms;
        tracing::info!(round_trip_ms = current_ms, "adapted Raft's timeouts to the farthest manager");
        let dir = dir.clone();
        let write = move || round_trip_file::write(&dir, Duration::from_millis(current_ms));
        if let Ok(Err(error)) = tokio::task::spawn_blocking(write).await {
            tracing::warn!(%error, "could not save the round trip between managers for the next start");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_follow_the_farthest_member_until_it_leaves() {
        let round_trips = RoundTrips::new(Timing::DEFAULT, Duration::from_millis(90));
        round_trips.members.lock().extend([(2, None), (3, None)]);
        let record = |id, ms| {
            round_trips.record(id, RoundTrip { time: Duration::from_millis(ms), is_current: true });
            round_trips.timing().round_trip_ms
        };
        assert_eq!([record(2, 20), record(3, 250), record(3, 80)], [90, 250, 80]);
        round_trips.forget(3);
        assert_eq!(record(3, 400), 20, "a measurement that ends after the removal counts");
    }

    #[test]
    fn member_that_was_overloaded_before_it_failed_counts_as_near() {
        let mut history = History::default();
        let seen = [None, Some(1), Some(2_500), None].map(|ms| history.update(ms.map(Duration::from_millis)));
        let seen = seen.map(|trip| trip.map(|trip| (trip.time.as_millis(), trip.is_current)));
        assert_eq!(seen, [None, Some((1, true)), Some((2_500, true)), Some((1, false))]);
    }
}
