//! Measures the round trips to the other voters and stores them for the next start.

use std::path::PathBuf;
use std::time::Duration;

use futures::future::join_all;
use openraft::RaftMetrics;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;

use crate::api::Member;
use crate::apply::Raft;
use crate::config::Timing;
use crate::round_trip_file;
use crate::timing::{RoundTrips, adapt_timing, differs_much};
use crate::types::Types;
use crate::wire::{ConnectionPurpose, PeerConnections, measure_round_trip};

const MEASURE_INTERVAL: Duration = Duration::from_secs(10);

/// The configured timeouts, and the directory that holds the measured round trip.
#[derive(Clone)]
pub struct TimingSource {
    pub configured: Timing,
    pub dir: PathBuf,
}

impl TimingSource {
    /// The timeouts that Raft starts with.
    pub fn at_start(&self) -> Timing {
        let known = round_trip_file::read(&self.dir);
        known.map_or(self.configured, |round_trip| adapt_timing(self.configured, round_trip))
    }
}

/// Measures until Raft stops. The receiver holds the timeouts that fit the measurements.
pub fn measure(
    raft: &Raft,
    connections: PeerConnections,
    timing_source: TimingSource,
) -> watch::Receiver<Timing> {
    let (sender, receiver) = watch::channel(timing_source.at_start());
    let metrics = raft.metrics();
    // Used only to notice that Raft has stopped. These metrics do not change with every entry.
    let mut server_metrics = raft.server_metrics();
    tokio::spawn(async move {
        let mut round_trips = RoundTrips::default();
        loop {
            let voters = voters(&metrics.borrow_watched());
            round_trips.retain(|id| voters.iter().any(|(voter, _)| *voter == id));
            let trips = voters.iter().map(|(id, member)| {
                let connection = connections.connection(*id, member, ConnectionPurpose::Control);
                async move { (*id, measure_round_trip(&connection).await) }
            });
            for (id, trip) in join_all(trips).await {
                if let Some(trip) = trip {
                    round_trips.record(id, trip);
                }
            }
            if let Some(largest) = round_trips.largest() {
                update_suitable_timing(&sender, &timing_source, largest).await;
            }
            let pause = tokio::time::sleep(MEASURE_INTERVAL);
            tokio::pin!(pause);
            loop {
                tokio::select! {
                    () = &mut pause => break,
                    changed = server_metrics.changed() => if changed.is_err() { return },
                }
            }
        }
    });
    receiver
}

async fn update_suitable_timing(
    sender: &watch::Sender<Timing>,
    timing_source: &TimingSource,
    largest: Duration,
) {
    let suitable = adapt_timing(timing_source.configured, largest);
    if !differs_much(&sender.borrow(), &suitable) {
        return;
    }
    let dir = timing_source.dir.clone();
    let written = tokio::task::spawn_blocking(move || round_trip_file::write(&dir, largest)).await;
    if let Ok(Err(error)) = written {
        tracing::warn!(%error, "could not save the round-trip time between managers for the next start");
        return;
    }
    tracing::info!(round_trip = ?largest, election_ms = suitable.election_min_ms,
        "the round-trip time between managers has changed; Raft's timeouts will be adjusted at the next start");
    sender.send_replace(suitable);
}

fn voters(metrics: &RaftMetrics<Types>) -> Vec<(u64, Member)> {
    let membership = &metrics.membership_config;
    let voters = membership.voter_ids().filter(|id| *id != metrics.id);
    voters.filter_map(|id| Some((id, membership.get_node(&id)?.clone()))).collect()
}
