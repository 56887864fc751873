//! Adapts Raft's timeouts to the round-trip times between managers.
//!
//! openraft fixes its timeouts when it starts, so new measurements take effect at the next start.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::config::Timing;

/// An election timeout lasts at least this many round trips: enough for a heartbeat, a few lost heartbeats, and the
/// votes.
const TRIPS_PER_ELECTION: u32 = 10;
/// A heartbeat interval lasts at least this many round trips. openraft abandons a heartbeat that takes longer than the
/// interval.
const TRIPS_PER_HEARTBEAT: u32 = 2;
/// Number of measurements kept for each voter: those of the last two minutes.
const MAX_SAMPLES: usize = 12;

/// Returns the given timeouts, lengthened if `round_trip` is too long for them.
pub fn adapt_timing(given: Timing, round_trip: Duration) -> Timing {
    let timing = given.with_election_timeout(round_trip.saturating_mul(TRIPS_PER_ELECTION));
    let suitable_ms =
        u64::try_from(round_trip.saturating_mul(TRIPS_PER_HEARTBEAT).as_millis()).unwrap_or(u64::MAX);
    // A follower must miss several heartbeats before it starts an election.
    let heartbeat_ms = suitable_ms.min(timing.election_min_ms / 4);
    Timing { heartbeat_ms: given.heartbeat_ms.max(heartbeat_ms), ..timing }
}

/// Whether the election timeouts differ by more than a quarter. Smaller differences are not worth a restart.
pub fn differs_much(current: &Timing, suitable: &Timing) -> bool {
    current.election_min_ms.abs_diff(suitable.election_min_ms) * 4 > current.election_min_ms
}

/// Round trips to the voters that this manager reaches. Only the shortest round trip to each voter counts: load or a
/// flood makes round trips longer, and nothing makes them shorter.
#[derive(Debug, Default)]
pub struct RoundTrips(BTreeMap<u64, VecDeque<Duration>>);

impl RoundTrips {
    pub fn record(&mut self, id: u64, trip: Duration) {
        let trips = self.0.entry(id).or_default();
        if trips.len() >= MAX_SAMPLES {
            trips.pop_front();
        }
        trips.push_back(trip);
    }

    /// Forgets all members that are no longer voters.
    pub fn retain(&mut self, is_voter: impl Fn(u64) -> bool) {
        self.0.retain(|id, _| is_voter(*id));
    }

    /// The round trip to the farthest voter.
    pub fn largest(&self) -> Option<Duration> {
        self.0.values().filter_map(|trips| trips.iter().min()).max().copied()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const GIVEN: Timing =
        Timing { heartbeat_ms: 60, election_min_ms: 250, election_max_ms: 450, request_ms: 5_000 };

    #[test]
    fn chosen_election_timeout_keeps_the_heartbeat_and_is_never_shortened() {
        let default = Timing::default();
        assert_eq!(default.with_election_timeout(*Timing::ELECTION_TIMEOUTS.start()), default);
        assert_eq!(default.election_delay(), Duration::ZERO);
        let long = default.with_election_timeout(Duration::from_secs(2));
        assert_eq!(long, Timing { election_min_ms: 2_000, election_max_ms: 3_200, ..default });
        assert_eq!(long.election_delay(), Duration::from_millis(5_600));
        assert_eq!(adapt_timing(long, Duration::from_millis(40)), long);
    }

    #[test]
    fn near_managers_keep_the_configured_timing() {
        for us in [0, 50, 900, 12_000, 25_000] {
            assert_eq!(adapt_timing(GIVEN, Duration::from_micros(us)), GIVEN);
        }
    }

    #[test]
    fn distant_managers_get_longer_timeouts_up_to_a_limit() {
        let far = adapt_timing(GIVEN, Duration::from_millis(100));
        assert_eq!((far.heartbeat_ms, far.election_min_ms, far.election_max_ms), (200, 1_000, 1_800));
        let farthest = adapt_timing(GIVEN, Duration::from_millis(2_600));
        assert_eq!(
            (farthest.heartbeat_ms, farthest.election_min_ms, farthest.election_max_ms),
            (1_250, 5_000, 9_000)
        );
        assert_eq!(adapt_timing(GIVEN, Duration::MAX), farthest);
    }

    #[test]
    fn small_differences_are_ignored() {
        assert!(!differs_much(&GIVEN, &adapt_timing(GIVEN, Duration::from_millis(30))));
        assert!(differs_much(&GIVEN, &adapt_timing(GIVEN, Duration::from_millis(40))));
        assert!(differs_much(&adapt_timing(GIVEN, Duration::from_millis(40)), &GIVEN));
    }

    #[test]
    fn largest_is_the_farthest_voters_shortest_round_trip() {
        let ms = Duration::from_millis;
        let mut round_trips = RoundTrips::default();
        assert_eq!(round_trips.largest(), None);
        round_trips.record(2, ms(4));
        round_trips.record(3, ms(40));
        // A flood that lasts for a minute.
        for _ in 0..6 {
            round_trips.record(2, ms(2_000));
            round_trips.record(3, ms(2_000));
        }
        assert_eq!(round_trips.largest(), Some(ms(40)));
        round_trips.retain(|id| id == 2);
        assert_eq!(round_trips.largest(), Some(ms(4)));
    }

    #[test]
    fn old_measurements_are_forgotten() {
        let mut round_trips = RoundTrips::default();
        round_trips.record(2, Duration::from_millis(4));
        (0..MAX_SAMPLES).for_each(|_| round_trips.record(2, Duration::from_millis(100)));
        assert_eq!(round_trips.largest(), Some(Duration::from_millis(100)));
    }

    proptest! {
        #[test]
        fn openraft_accepts_every_adapted_timing(us in 0u64..10_000_000) {
            let timing = adapt_timing(GIVEN, Duration::from_micros(us));
            prop_assert!(timing.heartbeat_ms * 2 < timing.election_min_ms);
            prop_assert!(timing.election_min_ms < timing.election_max_ms);
        }
    }
}
