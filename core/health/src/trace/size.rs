//! Step `size`: the largest packet that gets an answer, and whether packets of every size are lost now and then.
//!
//! A few full-sized pings are enough if all are answered. Otherwise small ones are sent, because a path that also loses
//! these says nothing about sizes. If none of them is lost, several sizes are tried at once, in rounds, so that the limit
//! is found without long waits. Each size is sent several times, so one lost packet changes nothing.

use super::path::{Underlay, dropped_inside};
use super::step::{End, Failure, Rule, Step, StepName};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::iter::repeat_n;
use core::time::Duration;

/// Full-sized packets that are sent first to another endpoint.
const FULL_SIZE_PACKETS: usize = 10;
/// Rounds of smaller packets if some of the first were lost, and the packets in each.
const SMALL_ROUNDS: usize = 2;
const SMALL_PACKETS: usize = 20;
/// Sizes tried in one round, and how often each is sent.
const SIZES_PER_ROUND: u32 = 7;
const REPEATS: usize = 3;
const ROUNDS: usize = 4;
/// Every host must accept packets of this size (RFC 791, RFC 8200).
const MIN_MTU_IPV4: u32 = 576;
const MIN_MTU_IPV6: u32 = 1280;
/// A path may lose one packet in this many, because busy networks do.
const PACKETS_PER_TOLERATED_LOSS: usize = 10;

/// The path on which packets of several sizes were sent.
#[derive(Debug, Clone, Copy)]
pub struct SizedPath<'a> {
    pub from: &'a End,
    /// The sandbox that answers; `None` if the address is outside.
    pub to: Option<&'a End>,
    /// The MTU of that sandbox's interface; `None` if it is not known.
    pub accepted: Option<u32>,
    /// If the packets go to another host: the way there, and the bytes that are added to each packet.
    pub underlay: Option<(&'a Underlay, u32)>,
}

/// Looks for the largest packet that passes. All sizes are in bytes, with the IP header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SizeSearch {
    /// The size that should pass.
    mtu: u32,
    largest_passing: u32,
    stage: Stage,
    /// Packets of sizes that pass, and how many of them got no answer.
    sent: usize,
    lost: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Full-sized packets.
    Full {
        packets: usize,
    },
    /// Packets of a size that passes, to measure the loss.
    Small {
        rounds_left: usize,
    },
    /// Several sizes, to find the limit. `smallest_failing`: the smallest size that did not pass.
    Sizes {
        smallest_failing: u32,
        rounds_left: usize,
    },
    Over,
}

impl SizeSearch {
    /// `mtu`: the MTU of the interface. A small packet has passed already. `is_outside`: the destination is not
    /// an endpoint, so it may answer only a few pings at a time.
    pub fn new(mtu: u32, ipv4: bool, is_outside: bool) -> Self {
        let least = if ipv4 { MIN_MTU_IPV4 } else { MIN_MTU_IPV6 };
        let stage = Stage::Full { packets: if is_outside { 1 } else { FULL_SIZE_PACKETS } };
        Self { mtu, largest_passing: least.min(mtu), stage, sent: 0, lost: 0 }
    }

    /// The sizes of the packets to send next. Empty when the search is over.
    pub fn next(&self) -> Vec<u32> {
        match self.stage {
            Stage::Full { packets } => repeat_n(self.mtu, packets).collect(),
            Stage::Small { .. } => repeat_n(self.largest_passing, SMALL_PACKETS).collect(),
            Stage::Sizes { smallest_failing, .. } => {
                // The sizes are spread evenly between the largest one that passes and the smallest one that fails.
                let between = smallest_failing.saturating_sub(self.largest_passing + 1);
                let count = between.min(SIZES_PER_ROUND);
                let size = |number| self.largest_passing + (between + 1) * number / (count + 1);
                (1..=count).flat_map(|number| repeat_n(size(number), REPEATS)).collect()
            }
            Stage::Over => Vec::new(),
        }
    }

    /// Notes which of the packets from [`SizeSearch::next`] were answered, by their sizes.
    pub fn note(&mut self, tried: &[u32], answered: &[u32]) {
        let largest_answered = answered.iter().copied().max();
        let missing = tried.len().saturating_sub(answered.len());
        self.stage = match self.stage {
            Stage::Full { .. } => {
                // If no packet was answered, the size may be the cause, so these do not count as random loss.
                if largest_answered.is_some() {
                    self.largest_passing = self.mtu;
                    self.count(tried.len(), missing);
                }
                if missing == 0 { Stage::Over } else { Stage::Small { rounds_left: SMALL_ROUNDS } }
            }
            Stage::Small { rounds_left } => {
                self.count(tried.len(), missing);
                if rounds_left > 1 {
                    Stage::Small { rounds_left: rounds_left - 1 }
                } else if self.is_lossy() || self.largest_passing >= self.mtu {
                    Stage::Over
                } else {
                    Stage::Sizes { smallest_failing: self.mtu, rounds_left: ROUNDS }
                }
            }
            Stage::Sizes { smallest_failing, rounds_left } => {
                self.largest_passing = self.largest_passing.max(largest_answered.unwrap_or_default());
                let failing = tried.iter().copied().filter(|size| *size > self.largest_passing);
                let smallest_failing = failing.fold(smallest_failing, u32::min);
                let is_found = smallest_failing <= self.largest_passing + 1;
                if is_found || rounds_left <= 1 {
                    Stage::Over
                } else {
                    Stage::Sizes { smallest_failing, rounds_left: rounds_left - 1 }
                }
            }
            Stage::Over => Stage::Over,
        };
    }

    fn count(&mut self, sent: usize, lost: usize) {
        self.sent += sent;
        self.lost += lost;
    }

    /// True if packets of every size are lost so often that connections suffer.
    pub fn is_lossy(&self) -> bool {
        self.lost * PACKETS_PER_TOLERATED_LOSS > self.sent
    }

    /// The result. `dropped_by`: the rule that drops some of the packets, and the end on whose host it is.
    pub fn step(&self, path: &SizedPath<'_>, dropped_by: Option<(&End, &Rule)>) -> Step {
        let (mtu, largest_passing) = (self.mtu, self.largest_passing);
        if self.is_lossy() {
            return self.lossy(path, dropped_by);
        }
        if largest_passing >= mtu {
            let lost = match self.lost {
                0 => String::new(),
                lost => format!("; {lost} of {} lost", self.sent),
            };
            return Step::passed(
                StepName::Size,
                format!("packets of {mtu} bytes pass (the interface's MTU){lost}"),
            );
        }
        let result =
            format!("packets over {largest_passing} bytes are lost, but the interface's MTU is {mtu}");
        let from = path.from;
        let (cause, fix): (String, String) = match (path.to, path.accepted, path.underlay) {
            (Some(to), Some(accepted), _) if accepted < mtu => (
                format!(
                    "the interface of {} accepts {accepted} bytes, and {} has not applied this MTU yet",
                    to.name, from.host
                ),
                format!(
                    "trace again after 15 seconds; if nothing has changed, {}",
                    from.on_host("swarmctl doctor")
                ),
            ),
            (Some(to), _, Some((underlay, overhead))) => {
                let (interface, fits) = (&underlay.interface, largest_passing + overhead);
                (
                    format!(
                        "something between {} and {} silently drops packets over {fits} bytes",
                        from.host, to.host
                    ),
                    from.on_host(&format!(
                        "ip link set dev {interface} mtu {fits} (cluster networks adjust within seconds)"
                    )),
                )
            }
            (Some(to), _, None) => (
                format!("{} drops larger packets between {} and {}", from.host, from.name, to.name),
                from.on_host("swarmctl doctor"),
            ),
            (None, ..) => (
                format!("a router on the path silently drops packets over {largest_passing} bytes"),
                format!(
                    "configure it to send ICMP `fragmentation needed`, or set the MTU of the sandbox's interface to {largest_passing}"
                ),
            ),
        };
        Step::failed(StepName::Size, result, cause, fix)
    }

    /// Packets of every size are lost now and then.
    fn lossy(&self, path: &SizedPath<'_>, dropped_by: Option<(&End, &Rule)>) -> Step {
        let (from, lost, sent) = (path.from, self.lost, self.sent);
        let failed = |between: &str, cause: String, fix: String| {
            let result = format!("{lost} of {sent} packets were lost {between}, regardless of size");
            Step::failed(StepName::Size, result, cause, fix)
        };
        let Some(to) = path.to else {
            return failed(
                "on the way to the destination and back",
                "the network path is overloaded or faulty, or the destination replies to only some pings"
                    .into(),
                from.on_host(
                    "ip -s link (counts errors and dropped packets); if there are none, trace a port instead",
                ),
            );
        };
        let between = match path.underlay {
            Some(_) => format!("between {} and {}", from.host, to.host),
            None => format!("between {} and {}", from.name, to.name),
        };
        match (dropped_by, path.underlay) {
            (Some((end, rule)), _) if rule.is_inside => {
                let dropped = dropped_inside(StepName::Size, String::new(), end, Some(rule));
                let Failure { cause, fix } = dropped.failure.unwrap_or_default();
                failed(&between, cause, fix)
            }
            (Some((end, rule)), Some((underlay, _))) => failed(
                &between,
                format!("on {}, {}", end.host, rule.describe()),
                end.on_host(&rule.accept(&underlay.nft_match())),
            ),
            (_, Some((underlay, _))) => failed(
                &between,
                format!(
                    "something between the hosts drops some of the packets ({}), or is overloaded",
                    underlay.packets()
                ),
                format!(
                    "on {} and {}: ip -s link (counts errors and dropped packets); if there are none, check the switches and firewalls between \
                     them",
                    from.host, to.host
                ),
            ),
            (_, None) => failed(
                &between,
                format!(
                    "{} is overloaded, or a rule inside {} or {} drops some of them",
                    from.host, from.name, to.name
                ),
                from.on_host("swarmctl doctor"),
            ),
        }
    }
}

/// Step `round trip`.
pub fn round_trip(time: Duration) -> Step {
    let micros = time.as_micros();
    Step::passed(StepName::RoundTrip, format!("{}.{:03} ms", micros / 1000, micros % 1000))
}

#[cfg(test)]
mod tests {
    use super::super::tests::{cause, end, fix};
    use super::*;

    /// Searches on a path that carries packets of up to `limit` bytes, and loses some of these. Returns the search and the
    /// number of packets sent.
    fn search(mtu: u32, limit: u32, mut is_lost: impl FnMut() -> bool) -> (SizeSearch, usize) {
        let (mut search, mut packets) = (SizeSearch::new(mtu, true, false), 0);
        loop {
            let tried = search.next();
            if tried.is_empty() {
                return (search, packets);
            }
            packets += tried.len();
            let answered: Vec<u32> =
                tried.iter().copied().filter(|size| *size <= limit && !is_lost()).collect();
            search.note(&tried, &answered);
        }
    }

    /// Loses this share of the packets, by chance.
    fn losing(percent: u64, mut seed: u64) -> impl FnMut() -> bool {
        move || {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (seed >> 33) % 100 < percent
        }
    }

    fn underlay() -> Underlay {
        let [from, to] = [1, 2].map(|number| [10, 88, 0, number].into());
        Underlay { from, to, port: 4789, interface: "ens3".into(), encrypted: None, wireguard_port: None }
    }

    #[test]
    fn one_round_is_enough_if_the_full_size_passes() {
        let (found, packets) = search(1450, 9000, || false);
        let way = SizedPath { from: &end("a", "h1"), to: None, accepted: None, underlay: None };
        assert_eq!((packets, found.step(&way, None).failure), (FULL_SIZE_PACKETS, None));
        assert_eq!(SizeSearch::new(1450, true, true).next(), [1450], "others may limit pings");
    }

    #[test]
    fn limit_is_found_within_few_rounds() {
        for (mtu, limit) in [(1450, 1350), (1450, 576), (1450, 1449), (8950, 1450), (8950, 8949), (600, 590)]
        {
            let (found, packets) = search(mtu, limit, || false);
            assert!(packets <= 150, "{packets} packets for {limit} of {mtu}");
            let missing = limit - found.largest_passing;
            assert!(missing <= mtu / 200, "{mtu}, {limit}: found {}", found.largest_passing);
        }
    }

    /// Regression: the size of the largest packet that had passed by chance was taken for the path's MTU.
    #[test]
    fn path_that_loses_half_of_all_packets_has_no_limit() {
        let (from, to, underlay) = (end("a", "h1"), end("b", "h3"), underlay());
        let way =
            SizedPath { from: &from, to: Some(&to), accepted: Some(1450), underlay: Some((&underlay, 50)) };
        for seed in 0..100 {
            let (found, _) = search(1450, 9000, losing(50, seed));
            let step = found.step(&way, None);
            assert!(
                step.result.contains("packets were lost between h1 and h3, regardless"),
                "{seed}: {step:?}"
            );
            assert!(fix(&step).starts_with("on h1 and h3: ip -s link "), "{step:?}");
        }
        let (found, _) = search(1450, 9000, losing(50, 1));
        let mut rule = Rule {
            table: "inet own".into(),
            chain: "drops".into(),
            text: "numgen random mod 2 0 drop".into(),
            is_inside: false,
        };
        let step = found.step(&way, Some((&to, &rule)));
        assert!(cause(&step).starts_with("on h3, the rule `numgen random mod 2 0 drop`"), "{step:?}");
        assert_eq!(
            fix(&step),
            format!("on h3: nft insert rule inet own drops {} accept", underlay.nft_match())
        );
        rule.is_inside = true;
        let step = found.step(&way, Some((&to, &rule)));
        assert!(cause(&step).starts_with("inside b, the rule"), "{step:?}");
    }

    #[test]
    fn few_lost_packets_change_no_result() {
        let (from, to, underlay) = (end("a", "h1"), end("b", "h3"), underlay());
        let way =
            SizedPath { from: &from, to: Some(&to), accepted: Some(1450), underlay: Some((&underlay, 50)) };
        for seed in 0..1000 {
            let (found, _) = search(1450, 9000, losing(1, seed));
            assert_eq!(found.step(&way, None).failure, None, "{seed}");
            let (found, _) = search(1450, 1350, losing(1, seed));
            assert!((1343..=1350).contains(&found.largest_passing), "{seed}: {found:?}");
        }
    }

    #[test]
    fn small_limit_names_the_interface_and_the_mtu_that_fits() {
        let (found, _) = search(1450, 1350, || false);
        let (from, to, underlay) = (end("a", "h1"), end("b", "h2"), underlay());
        let way =
            SizedPath { from: &from, to: Some(&to), accepted: Some(1450), underlay: Some((&underlay, 50)) };
        let step = found.step(&way, None);
        assert!(
            cause(&step).contains("between h1 and h2 silently drops packets over 1400 bytes"),
            "{step:?}"
        );
        assert!(fix(&step).starts_with("on h1: ip link set dev ens3 mtu 1400 "), "{step:?}");
        let step = found.step(&SizedPath { underlay: None, ..way }, None);
        assert!(cause(&step).starts_with("h1 drops larger packets"), "there is no other host: {step:?}");
        let step = found.step(&SizedPath { to: None, accepted: None, underlay: None, ..way }, None);
        assert!(cause(&step).contains("a router"), "{step:?}");
    }

    /// Regression: while a change of the MTU spread, the path between the hosts was blamed.
    #[test]
    fn smaller_mtu_of_the_other_end_is_not_taken_for_a_lossy_path() {
        // A bridge accepts four bytes more than the MTU of its port.
        let (found, _) = search(1450, 1374, || false);
        let (from, to, underlay) = (end("a", "h1"), end("b", "h2"), underlay());
        let way =
            SizedPath { from: &from, to: Some(&to), accepted: Some(1370), underlay: Some((&underlay, 50)) };
        let step = found.step(&way, None);
        assert!(cause(&step).contains("b accepts 1370 bytes") && !fix(&step).contains("ip link"), "{step:?}");
    }
}
