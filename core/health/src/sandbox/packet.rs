//! Counts packets that arrive damaged in a sandbox.
//!
//! The check fires when ten or more have arrived since the last reading, and clears a minute after the last ten.
//! Single ones are not reported: any link damages a packet now and then.

use super::SandboxReading;
use crate::{Finding, NodeRef, Severity};
use alloc::format;

const MANY: u64 = 10;
const CLEARS_MS: u64 = 60_000;
/// Examinations may follow each other quickly. Readings within this time count as one.
const APART_MS: u64 = 8_000;

/// Packets that the kernel has dropped since the sandbox was created.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DamagedPackets {
    pub wrong_checksums: u64,
    pub malformed: u64,
}

impl DamagedPackets {
    /// Reads `/proc/net/snmp`, which has a line with names before each line with values, and `/proc/net/snmp6`, which
    /// has one name and value in each line.
    pub fn parse(snmp: &str, snmp6: &str) -> Self {
        let mut counted = Self::default();
        let mut lines = snmp.lines();
        while let (Some(names), Some(values)) = (lines.next(), lines.next()) {
            let is_ip = names.starts_with("Ip:");
            for (name, value) in names.split_whitespace().zip(values.split_whitespace()) {
                if name == "InCsumErrors" || (is_ip && name == "InHdrErrors") {
                    counted.add(name, value);
                }
            }
        }
        for (name, value) in snmp6.lines().filter_map(|line| line.split_once(char::is_whitespace)) {
            if name == "Ip6InHdrErrors" || name.ends_with("InCsumErrors") {
                counted.add(name, value.trim());
            }
        }
        counted
    }

    fn add(&mut self, name: &str, value: &str) {
        let counter =
            if name.ends_with("InHdrErrors") { &mut self.malformed } else { &mut self.wrong_checksums };
        *counter = counter.saturating_add(value.parse().unwrap_or(0));
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct PacketCheck {
    checksums: Counter,
    malformed: Counter,
}

impl PacketCheck {
    pub(super) fn check(&mut self, node: &NodeRef, reading: &SandboxReading) -> Option<Finding> {
        let has_wrong_checksums = self.checksums.update(reading.damaged.wrong_checksums, reading.now_ms);
        let has_malformed = self.malformed.update(reading.damaged.malformed, reading.now_ms);
        let (host, name) = (&node.hostname, &reading.name);
        let (code, how, fix) = if has_wrong_checksums {
            (
                "wrong-checksums",
                "with wrong checksums",
                "On the hosts that send them, turn off checksum offloading (tx-checksum-ip-generic) for the interface that carries VXLAN traffic.",
            )
        } else if has_malformed {
            (
                "malformed-packets",
                "with malformed headers",
                "Capture them with tcpdump in the sandbox to find the sender.",
            )
        } else {
            return None;
        };
        Some(Finding {
            object: name.clone(),
            what: format!("Packets {how} are arriving in \"{name}\" on {host}."),
            breaks: format!("The kernel drops them, so connections to \"{name}\" are slow or hang."),
            fix: fix.into(),
            ..Finding::on(node, code, Severity::Broken)
        })
    }
}

#[derive(Debug, Clone, Default)]
struct Counter {
    /// The reading that later ones are compared with.
    baseline: Option<Baseline>,
    /// When the count was last [`MANY`] above the baseline.
    risen_ms: Option<u64>,
}

#[derive(Debug, Clone, Copy)]
struct Baseline {
    count: u64,
    read_ms: u64,
}

impl Counter {
    /// Records a reading. Returns true if the count has risen by [`MANY`] within the last [`CLEARS_MS`].
    fn update(&mut self, count: u64, now_ms: u64) -> bool {
        let has_risen = self.baseline.is_some_and(|baseline| count >= baseline.count.saturating_add(MANY));
        let is_baseline_old =
            self.baseline.is_none_or(|baseline| now_ms.saturating_sub(baseline.read_ms) >= APART_MS);
        if has_risen {
            self.risen_ms = Some(now_ms);
        }
        if has_risen || is_baseline_old {
            self.baseline = Some(Baseline { count, read_ms: now_ms });
        }
        self.risen_ms.is_some_and(|risen_ms| now_ms.saturating_sub(risen_ms) < CLEARS_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sandbox::tests::healthy;
    use crate::tests::node;

    #[test]
    fn counters_of_both_ip_versions_are_added() {
        let snmp = "Ip: Forwarding InReceives InHdrErrors\nIp: 2 458995 3\n\
                    Tcp: MaxConn InErrs InCsumErrors\nTcp: -1 9 5\nUdp: InErrors InCsumErrors\nUdp: 8 6\n";
        let snmp6 = "Ip6InReceives \t2\nIp6InHdrErrors   \t4\nUdp6InCsumErrors \t7\n";
        assert_eq!(DamagedPackets::parse(snmp, snmp6), DamagedPackets { wrong_checksums: 18, malformed: 7 });
        assert_eq!(DamagedPackets::parse("Tcp: InCsumErrors", "InCsumErrors"), DamagedPackets::default());
    }

    #[test]
    fn damaged_packets_are_reported_while_they_arrive() {
        let mut check = PacketCheck::default();
        let mut code = |seconds: u64, wrong_checksums, malformed| {
            let damaged = DamagedPackets { wrong_checksums, malformed };
            let found =
                check.check(&node(), &SandboxReading { now_ms: seconds * 1000, damaged, ..healthy() });
            found.map(|found| found.code)
        };
        assert_eq!(code(0, 500, 0), None, "they arrived before the first reading");
        assert_eq!(code(10, 509, 0), None, "single packets");
        assert_eq!(code(20, 519, 0).as_deref(), Some("wrong-checksums"));
        assert_eq!(code(79, 519, 0).as_deref(), Some("wrong-checksums"));
        assert_eq!(code(80, 519, 0), None);
        assert_eq!(code(90, 519, 10).as_deref(), Some("malformed-packets"));
    }

    #[test]
    fn examinations_in_quick_succession_see_a_rise() {
        let mut counter = Counter::default();
        assert!(!counter.update(0, 0) && !counter.update(5, 1000) && counter.update(10, 2000));
    }
}
