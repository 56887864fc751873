//! Periods, timeouts and factors of the gossip protocol. The defaults for probes, updates and suspicions are those of
//! HashiCorp's memberlist for a local network, because they have proved themselves in many clusters.

use crate::foca_codec::MAX_FOCA_PACKET;
use core::num::{NonZeroU8, NonZeroUsize};
use core::time::Duration;
use foca::PeriodicParams;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    /// Each member probes one other in each period.
    pub probe_period_ms: u64,
    /// How long a probe waits for a response before other members are asked to probe too.
    pub probe_timeout_ms: u64,
    pub indirect_probes: usize,
    /// Updates are sent once in this period, to `gossip_fanout` members.
    pub gossip_period_ms: u64,
    pub gossip_fanout: usize,
    /// Each update is sent this many times for each digit of the number of members.
    pub retransmit_factor: u32,
    /// A suspect is declared dead after at least this many probe periods times the decimal logarithm of the number of
    /// members.
    pub suspicion_factor: u64,
    /// The timeout of a suspect that nobody else accuses is this many times the shortest timeout.
    pub suspicion_max_factor: u64,
    /// How often some of the dead members are contacted, in case they are back.
    pub contact_dead_ms: u64,
    /// How often a member opens a stream to another to compare what they know. 0: never.
    pub exchange_period_ms: u64,
    /// The highest value of `awareness`, a member's measure of its own slowness. The higher it is, the longer the
    /// member waits for others before it accuses them. 0: plain SWIM, without any allowance for slowness.
    pub max_awareness: u32,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            probe_period_ms: 1000,
            probe_timeout_ms: 500,
            indirect_probes: 3,
            gossip_period_ms: 200,
            gossip_fanout: 3,
            retransmit_factor: 4,
            suspicion_factor: 4,
            suspicion_max_factor: 6,
            contact_dead_ms: 5000,
            exchange_period_ms: 60_000,
            max_awareness: 8,
        }
    }
}

/// The decimal logarithm, in thousandths.
fn log10_milli(number: u64) -> u64 {
    // The binary logarithm is `integer` plus `fraction`, which is in units of 2^-32.
    // `rest` is the number divided by 2^integer: between 1 and 2, in units of 2^-64. Squaring it doubles its logarithm,
    // so the next bit of `fraction` is 1 if the square reaches 2.
    let Some(integer) = number.checked_ilog2() else { return 0 };
    let mut rest = (u128::from(number) << 64) >> integer;
    let mut fraction = 0_u64;
    for bit in 1..=20 {
        rest = (rest >> 32) * (rest >> 32);
        if rest >> 64 >= 2 {
            rest >>= 1;
            fraction |= 1 << (32 - bit);
        }
    }
    let binary = (u64::from(integer) << 32) | fraction;
    // log10(2) = 0.30103
    ((u128::from(binary) * 30_103 / 100) >> 32) as u64
}

impl Settings {
    /// foca's configuration. The timeout of suspects is not part of it: this crate sets those timers itself.
    pub(crate) fn foca_config(&self, members: usize) -> foca::Config {
        let mut config = foca::Config::simple();
        config.probe_period = Duration::from_millis(self.probe_period_ms);
        config.probe_rtt = Duration::from_millis(self.probe_timeout_ms);
        config.num_indirect_probes = NonZeroUsize::new(self.indirect_probes).unwrap_or(NonZeroUsize::MIN);
        config.max_transmissions = NonZeroU8::new(self.transmissions(members)).unwrap_or(NonZeroU8::MIN);
        config.max_packet_size = NonZeroUsize::new(MAX_FOCA_PACKET).unwrap_or(NonZeroUsize::MIN);
        config.remove_down_after = None;
        config.notify_down_members = true;
        config.periodic_gossip = Some(PeriodicParams {
            frequency: Duration::from_millis(self.gossip_period_ms),
            num_members: NonZeroUsize::new(self.gossip_fanout).unwrap_or(NonZeroUsize::MIN),
        });
        config
    }

    pub(crate) fn is_plain_swim(&self) -> bool {
        self.max_awareness == 0
    }

    /// The number of further accusers that shorten a suspect's timeout to its minimum.
    pub(crate) fn confirmations(&self, members: usize) -> usize {
        let wanted = usize::try_from(self.suspicion_factor.saturating_sub(2)).unwrap_or(usize::MAX);
        if members < wanted.saturating_add(2) { 0 } else { wanted }
    }

    /// How often an update is sent: the factor times the number of digits of `members`.
    pub(crate) fn transmissions(&self, members: usize) -> u8 {
        let digits = members.checked_ilog10().unwrap_or(0) + 1;
        u8::try_from(digits.saturating_mul(self.retransmit_factor)).unwrap_or(u8::MAX).max(1)
    }

    /// The timeout of a suspect that `others` members accuse besides this one.
    pub(crate) fn suspect_timeout_ms(&self, members: usize, others: usize) -> u64 {
        let scale = log10_milli(members as u64).max(1000);
        let shortest_ms = self.suspicion_factor * self.probe_period_ms * scale / 1000;
        let wanted = self.confirmations(members);
        if self.is_plain_swim() || others >= wanted {
            return shortest_ms;
        }
        let longest_ms = shortest_ms * self.suspicion_max_factor;
        // The timeout falls from `longest_ms` to `shortest_ms` by log(others + 1) / log(wanted + 1). `part` is that, in thousandths.
        let part = log10_milli(others as u64 + 1) * 1000 / log10_milli(wanted as u64 + 1).max(1);
        (longest_ms - (longest_ms - shortest_ms) * part.min(1000) / 1000).max(shortest_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logarithm_is_exact_to_a_thousandth() {
        for (number, milli) in
            [(1, 0), (2, 301), (3, 477), (10, 1000), (1000, 3000), (10_000, 4000), (50_000, 4699)]
        {
            let found = log10_milli(number);
            assert!(found.abs_diff(milli) <= 1, "{number}: {found}");
        }
        assert_eq!(log10_milli(0), 0);
    }

    /// Values of memberlist's `suspicionTimeout` and `remainingSuspicionTime` with its LAN settings.
    #[test]
    fn more_accusers_shorten_the_timeout() {
        let settings = Settings::default();
        let times: [u64; 3] = core::array::from_fn(|others| settings.suspect_timeout_ms(1000, others));
        assert!(times[0].abs_diff(72_000) < 100 && times[1].abs_diff(34_140) < 200, "{times:?}");
        assert!(times[2].abs_diff(12_000) < 20, "{times:?}");
        assert_eq!(
            settings.suspect_timeout_ms(3, 0),
            4000,
            "a cluster of three is too small to wait for other accusers"
        );
    }
}
