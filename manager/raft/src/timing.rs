//! Derives Raft's timeouts from the configuration and from the round trip between the managers.

use std::ops::RangeInclusive;
use std::path::Path;
use std::time::Duration;

use crate::round_trip_file;

/// Shorter round trips fit into the configured timeouts.
const MIN_ROUND_TRIP: Duration = Duration::from_millis(10);
/// Longer ones would outlast the leader's lease, so longer timeouts would not help.
const MAX_ROUND_TRIP: Duration = Duration::from_secs(1);
/// The election timeout grows by this many round trips: enough for the pre-votes, the votes and a lost packet.
const TRIPS_PER_ELECTION: u32 = 4;
/// With 1 % loss, TCP moves about twelve packets in a round trip. This is half of that.
const MIN_BYTES_PER_TRIP: usize = 8 * 1024;
/// Ten thousand entries of the usual size, which is the most that follow a snapshot by default.
const CATCH_UP_BYTES: usize = 8 << 20;

/// Raft's timeouts, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    pub heartbeat_ms: u64,
    /// An election that finds no leader is repeated after a random time between this and `election_max_ms`.
    pub election_min_ms: u64,
    /// Also the time after which the leader counts a silent manager as unreachable.
    pub election_max_ms: u64,
    /// Limit for a proposal, a read index or a step of a membership change. After this time the outcome counts as
    /// unknown.
    pub request_ms: u64,
    /// The round trip that these timeouts allow for. 0 in a configuration.
    pub round_trip_ms: u64,
}

impl Timing {
    pub const DEFAULT: Self = Self {
        heartbeat_ms: 100,
        election_min_ms: 250,
        election_max_ms: 400,
        request_ms: 4_000,
        round_trip_ms: 0,
    };

    /// The election timeouts that an operator can choose. With a longer one, an election would outlast the requests of
    /// clients.
    pub const ELECTION_TIMEOUTS: RangeInclusive<Duration> =
        Duration::from_millis(250)..=Duration::from_secs(5);

    /// How long followers wait at least for a leader that is silent but does not refuse connections. It may only be stalled.
    pub const LEADER_SILENCE: Duration = Duration::from_secs(2);

    /// Lengthens the election timeouts so that the shortest is `timeout`, within [`Self::ELECTION_TIMEOUTS`].
    ///
    /// The heartbeat stays as it is, so that managers with different timeouts can work together.
    #[must_use]
    pub fn with_election_timeout(self, timeout: Duration) -> Self {
        let election_min_ms = self.election_min_ms.max(to_ms(timeout.min(*Self::ELECTION_TIMEOUTS.end())));
        // The range grows by the same factor as its lower end.
        let spread = self.election_max_ms.saturating_sub(self.election_min_ms);
        let stretched = spread.saturating_mul(election_min_ms) / self.election_min_ms.max(1);
        Self { election_min_ms, election_max_ms: election_min_ms + stretched, ..self }
    }

    /// Lengthens configured timeouts for managers that are this far apart.
    #[must_use]
    pub fn with_round_trip(self, round_trip: Duration) -> Self {
        if round_trip < MIN_ROUND_TRIP {
            return self;
        }
        let far = Self { round_trip_ms: to_ms(round_trip.min(MAX_ROUND_TRIP)), ..self };
        far.with_election_timeout(far.plus_round_trips(self.election_min(), TRIPS_PER_ELECTION))
    }

    /// The default timeouts, for the round trip that the Raft node in `dir` has last measured.
    pub fn remembered_in(dir: &Path) -> Self {
        Self::DEFAULT.with_round_trip(round_trip_file::read(dir).unwrap_or_default())
    }

    /// The deadline for an exchange between managers that takes `trips` round trips, and at most `local` without latency.
    pub fn plus_round_trips(&self, local: Duration, trips: u32) -> Duration {
        local + Duration::from_millis(self.round_trip_ms) * trips
    }

    /// How much later than with the default timeouts a lost leader may be replaced.
    pub fn election_delay(&self) -> Duration {
        self.election_max().saturating_sub(Self::DEFAULT.election_max()) * 2
    }

    /// The longest time that an election takes. It covers the wait for the lost leader and the voting.
    pub fn longest_election(&self) -> Duration {
        self.leader_patience() + self.election_max() * 2
    }

    /// The usual time from the loss of the leader's host to the next committed change: the wait, the first follower's turn,
    /// and one round trip each for pre-votes, votes and the entry.
    pub fn failover(&self) -> Duration {
        self.plus_round_trips(self.leader_patience() + self.turn(), 3)
    }

    /// How long a new member may take to receive a snapshot and the log after it.
    pub fn catch_up(&self) -> Duration {
        Duration::from_secs(60) + self.transfer_time(CATCH_UP_BYTES)
    }

    pub(crate) fn election_min(&self) -> Duration {
        Duration::from_millis(self.election_min_ms)
    }

    pub(crate) fn election_max(&self) -> Duration {
        Duration::from_millis(self.election_max_ms)
    }

    /// A follower probes its leader after this silence. The leader has one heartbeat in flight, so heartbeats come at most
    /// once in a round trip.
    pub(crate) fn heartbeat_overdue(&self) -> Duration {
        let extra = Duration::from_millis(self.round_trip_ms) * 3 / 2;
        (self.election_min() * 3 / 4).saturating_sub(extra)
    }

    /// How long followers wait for a silent leader.
    pub(crate) fn leader_patience(&self) -> Duration {
        Self::LEADER_SILENCE.max(self.election_max())
    }

    /// The time between the campaigns of two followers. It exceeds a round trip, so that they do not split the vote.
    pub(crate) fn turn(&self) -> Duration {
        self.election_min() / TRIPS_PER_ELECTION
    }

    /// Limit for a heartbeat or a vote, including a new connection.
    pub(crate) fn response_timeout(&self) -> Duration {
        self.plus_round_trips(Duration::from_secs(1), 4).max(self.election_max())
    }

    /// How much longer a message of this size may take on a distant, lossy link.
    pub fn transfer_time(&self, bytes: usize) -> Duration {
        self.plus_round_trips(Duration::ZERO, u32::try_from(bytes / MIN_BYTES_PER_TRIP).unwrap_or(u32::MAX))
    }
}

impl Default for Timing {
    fn default() -> Self {
        Self::DEFAULT
    }
}

fn to_ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn chosen_election_timeout_keeps_the_heartbeat_and_is_never_shortened() {
        let default = Timing::default();
        assert_eq!(default.with_election_timeout(*Timing::ELECTION_TIMEOUTS.start()), default);
        assert_eq!(default.election_delay(), Duration::ZERO);
        let long = default.with_election_timeout(Duration::from_secs(2));
        assert_eq!(long, Timing { election_min_ms: 2_000, election_max_ms: 3_200, ..default });
        assert_eq!(long.election_delay(), ms(5_600));
        assert_eq!(long.with_round_trip(ms(40)).election_min(), ms(2_160));
    }

    #[test]
    fn near_managers_keep_the_configured_timing() {
        assert_eq!(Timing::DEFAULT.with_round_trip(ms(9)), Timing::DEFAULT);
    }

    #[test]
    fn distant_managers_get_longer_timeouts_up_to_a_limit() {
        let at = |round_trip| Timing::DEFAULT.with_round_trip(ms(round_trip));
        assert_eq!([80, 250, 400, 3_000].map(|trip| at(trip).election_max_ms), [912, 2_000, 2_960, 6_800]);
        assert_eq!(
            [0, 80, 250, 400].map(|trip| at(trip).failover().as_millis()),
            [2_062, 2_382, 3_062, 4_622]
        );
        assert_eq!(at(400).transfer_time(1 << 20), ms(51_200));
    }

    proptest! {
        #[test]
        fn timeouts_outlast_the_round_trips_that_they_cover(round_trip in (0u64..1_000).prop_map(ms)) {
            let timing = Timing::DEFAULT.with_round_trip(round_trip);
            prop_assert!(timing.heartbeat_overdue() > round_trip.max(ms(timing.heartbeat_ms)));
            prop_assert!(timing.turn() > round_trip);
            prop_assert!(timing.election_min() > round_trip * 2);
            // A new connection takes three round trips.
            prop_assert!(timing.response_timeout() > round_trip * 4);
        }
    }
}
