//! Counts the traffic of networks whose endpoints come and go.
//!
//! The kernel counts per interface, and forgets the counters together with the interface. The sum over a network's interfaces
//! therefore falls when an endpoint ends. Prometheus takes a falling counter for a restart, and would count everything again. So
//! [`TrafficTotals`] adds up what has passed since the last reading.

use crate::VXLAN;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::AddAssign;
use swarm_model::NetworkId;

/// The traffic in one direction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Traffic {
    pub bytes: u64,
    pub packets: u64,
    /// Packets that were lost there: dropped, or damaged.
    pub dropped: u64,
}

impl Traffic {
    /// The traffic since an earlier reading. An interface whose counters have fallen is a new one.
    #[must_use]
    pub fn since(self, earlier: Self) -> Self {
        let difference = || {
            Some(Self {
                bytes: self.bytes.checked_sub(earlier.bytes)?,
                packets: self.packets.checked_sub(earlier.packets)?,
                dropped: self.dropped.checked_sub(earlier.dropped)?,
            })
        };
        difference().unwrap_or(self)
    }
}

impl AddAssign for Traffic {
    fn add_assign(&mut self, more: Self) {
        self.bytes = self.bytes.saturating_add(more.bytes);
        self.packets = self.packets.saturating_add(more.packets);
        self.dropped = self.dropped.saturating_add(more.dropped);
    }
}

/// The kernel's counters of one interface, as `ip -s link` shows them in its namespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InterfaceCounters {
    /// [`VXLAN`], or the text of a [`PortName`](crate::PortName).
    pub name: String,
    /// The traffic that came in through the interface: from the endpoint of a port, or from other hosts to
    /// the VXLAN device.
    pub received: Traffic,
    /// The traffic that left through the interface: to the endpoint of a port, or from the VXLAN device to
    /// other hosts.
    pub sent: Traffic,
}

/// The traffic of one network on this host.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct NetworkTraffic {
    /// How many endpoints are on this host.
    pub endpoints: usize,
    pub to_endpoints: Traffic,
    pub from_endpoints: Traffic,
    pub to_other_hosts: Traffic,
    pub from_other_hosts: Traffic,
}

/// The traffic of all networks on this host since the first reading. Traffic that an endpoint sends between
/// the last reading and its end is not counted.
#[derive(Debug, Default)]
pub struct TrafficTotals {
    /// False before the first reading. That reading counts as 0, because after a restart of the daemon the kernel's counters
    /// would otherwise be counted again.
    has_begun: bool,
    networks: BTreeMap<NetworkId, CountedNetwork>,
}

#[derive(Debug, Default)]
struct CountedNetwork {
    total: NetworkTraffic,
    /// The last reading.
    interfaces: BTreeMap<String, InterfaceCounters>,
}

impl TrafficTotals {
    /// Adds what has passed since the last reading, and returns the totals. `reading` has the interfaces of all networks on this
    /// host. A network that is missing there is forgotten.
    pub fn update(
        &mut self,
        reading: BTreeMap<NetworkId, Vec<InterfaceCounters>>,
    ) -> BTreeMap<NetworkId, NetworkTraffic> {
        let mut earlier = core::mem::take(&mut self.networks);
        for (id, interfaces) in reading {
            let before = earlier.remove(&id).unwrap_or_default();
            self.networks.insert(id, before.after_reading(interfaces, self.has_begun));
        }
        self.has_begun = true;
        self.networks.iter().map(|(id, network)| (*id, network.total)).collect()
    }
}

impl CountedNetwork {
    /// `counts_new`: count the traffic of interfaces that the last reading did not have.
    fn after_reading(self, interfaces: Vec<InterfaceCounters>, counts_new: bool) -> Self {
        let mut total = NetworkTraffic { endpoints: 0, ..self.total };
        for now in &interfaces {
            let (received, sent) = match self.interfaces.get(&now.name) {
                Some(before) => (now.received.since(before.received), now.sent.since(before.sent)),
                None if counts_new => (now.received, now.sent),
                None => Default::default(),
            };
            if now.name == VXLAN {
                total.from_other_hosts += received;
                total.to_other_hosts += sent;
            } else {
                total.endpoints += 1;
                total.from_endpoints += received;
                total.to_endpoints += sent;
            }
        }
        let interfaces = interfaces.into_iter().map(|counters| (counters.name.clone(), counters)).collect();
        Self { total, interfaces }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;
    use alloc::vec;
    use proptest::prelude::*;

    fn traffic(packets: u64) -> Traffic {
        Traffic { bytes: packets * 100, packets, dropped: packets / 10 }
    }

    fn interface(name: &str, received: u64, sent: u64) -> InterfaceCounters {
        InterfaceCounters { name: name.to_string(), received: traffic(received), sent: traffic(sent) }
    }

    fn network() -> NetworkId {
        NetworkId::from_random([1; 16])
    }

    fn update(totals: &mut TrafficTotals, interfaces: Vec<InterfaceCounters>) -> NetworkTraffic {
        totals.update([(network(), interfaces)].into())[&network()]
    }

    #[test]
    fn only_traffic_since_the_first_reading_is_counted() {
        let mut totals = TrafficTotals::default();
        let first = update(&mut totals, vec![interface("v1", 1000, 2000), interface(VXLAN, 500, 600)]);
        assert_eq!(first, NetworkTraffic { endpoints: 1, ..NetworkTraffic::default() });
        let second = update(
            &mut totals,
            vec![interface("v1", 1010, 2020), interface(VXLAN, 530, 640), interface("v2", 100, 200)],
        );
        assert_eq!(
            second,
            NetworkTraffic {
                endpoints: 2,
                from_endpoints: traffic(110),
                to_endpoints: traffic(220),
                from_other_hosts: traffic(30),
                to_other_hosts: traffic(40),
            }
        );
    }

    #[test]
    fn replaced_interface_is_counted_from_zero() {
        let mut totals = TrafficTotals::default();
        update(&mut totals, vec![interface(VXLAN, 500, 500)]);
        let replaced = update(&mut totals, vec![interface(VXLAN, 20, 520)]);
        assert_eq!((replaced.from_other_hosts, replaced.to_other_hosts), (traffic(20), traffic(20)));
    }

    #[test]
    fn network_that_left_and_returned_begins_at_zero() {
        let mut totals = TrafficTotals::default();
        update(&mut totals, vec![interface("v1", 0, 0)]);
        update(&mut totals, vec![interface("v1", 50, 0)]);
        assert!(totals.update(BTreeMap::new()).is_empty() && totals.networks.is_empty());
        assert_eq!(update(&mut totals, vec![interface("v2", 7, 0)]).from_endpoints, traffic(7));
    }

    proptest! {
        /// Each step sends packets through some ports, and ends or begins others.
        #[test]
        fn totals_never_fall_and_miss_nothing_that_was_read(
            steps in proptest::collection::vec(proptest::collection::btree_map(0u8..5, 0u64..1000, 0..5), 1..20),
        ) {
            let (mut totals, mut ports, mut expected) = (TrafficTotals::default(), BTreeMap::new(), 0);
            update(&mut totals, Vec::new());
            for step in steps {
                ports.retain(|port, _| step.contains_key(port));
                for (port, packets) in step {
                    *ports.entry(port).or_insert(0) += packets;
                    expected += packets;
                }
                let reading = ports.iter().map(|(port, sent)| interface(&port.to_string(), *sent, 0)).collect();
                prop_assert_eq!(update(&mut totals, reading).from_endpoints.packets, expected);
            }
        }
    }
}
