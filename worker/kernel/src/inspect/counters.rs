//! Reads the traffic counters of a network's interfaces.
//!
//! "Sent" and "received" are seen from the network's namespace: what a port sends, its sandbox receives.

use crate::KernelError;
use crate::netlink::messages::link_header;
use crate::netlink::read::link;
use crate::netlink::socket::NetlinkSocket;
use crate::netlink::uapi::{GET_LINK, IFLA_STATS64};
use crate::netlink::wire::{Messages, attr, u64_at};
use swarm_netns::NetNs;
use swarm_overlay::{InterfaceCounters, Traffic};

/// The size of `ifinfomsg`, which precedes the attributes of a link message.
const LINK_HEADER_BYTES: usize = 16;

/// The counters of a network's ports and its VXLAN device. `netns`: the network's namespace.
pub fn network_counters(netns: &NetNs) -> Result<Vec<InterfaceCounters>, KernelError> {
    netns.run(bridge_counters)?
}

/// The counters of all ports and VXLAN devices in the calling thread's namespace.
fn bridge_counters() -> Result<Vec<InterfaceCounters>, KernelError> {
    let request = |messages: &mut Messages| {
        messages.begin(GET_LINK, 0, &link_header(0, 0, 0));
    };
    let answers = NetlinkSocket::route()?.dump(request, "read the traffic counters")?;
    Ok(answers.iter().filter_map(|answer| read(&answer.body)).collect())
}

/// Reads the body of a link message. `None` if the interface is neither a port nor a VXLAN device.
///
/// A port that somebody has taken off its bridge is read too. Otherwise it would later look like a new port,
/// and its traffic would be counted again.
pub(crate) fn read(body: &[u8]) -> Option<InterfaceCounters> {
    let link = link(body).filter(|link| matches!(link.kind.as_str(), "veth" | "macvlan" | "vxlan"))?;
    let stats = attr(body, LINK_HEADER_BYTES, IFLA_STATS64)?;
    // The first fields of `rtnl_link_stats64`.
    let [rx_packets, tx_packets, rx_bytes, tx_bytes, rx_errors, tx_errors, rx_dropped, tx_dropped]: [_; 8] =
        std::array::from_fn(|field| u64_at(stats, field * size_of::<u64>()));
    Some(InterfaceCounters {
        name: link.name,
        received: Traffic {
            packets: rx_packets?,
            bytes: rx_bytes?,
            dropped: rx_errors?.saturating_add(rx_dropped?),
        },
        sent: Traffic {
            packets: tx_packets?,
            bytes: tx_bytes?,
            dropped: tx_errors?.saturating_add(tx_dropped?),
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;
    use std::time::{Duration, Instant};

    proptest::proptest! {
        #[test]
        fn any_bytes_are_read_without_panic(body: Vec<u8>) {
            drop(read(&body));
        }
    }

    #[test]
    fn frames_are_counted_at_both_ports_of_a_bridge() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("ns");
        let ns = swarm_netns::NetNs::create(&path).unwrap();
        // IPv6 would send frames of its own.
        let script = "sysctl -qw net.ipv6.conf.default.disable_ipv6=1; ip link add br0 up type bridge; \
                      for n in 1 2; do ip link add p$n master br0 up type veth peer name e$n; ip link set e$n up; done; \
                      ip addr add 192.0.2.1/24 dev e1; ip neigh add 192.0.2.2 lladdr 02:00:00:00:00:02 dev e1";
        let send = "for n in 1 2 3; do ping -n -c 1 -s 1000 -W 0.01 192.0.2.2 >/dev/null || true; done";
        let run = |script: &str| {
            assert!(Command::new("sh").args(["-ec", script]).status().unwrap().success());
        };
        let counted = ns.run(|| {
            run(script);
            let started = Instant::now();
            loop {
                // A new port forwards frames only once the kernel has noticed its carrier.
                let before = bridge_counters().unwrap();
                run(send);
                let after = bridge_counters().unwrap();
                let passed = |from: &[InterfaceCounters], name: &str| {
                    let port = from.iter().find(|port| port.name == name).unwrap();
                    (port.received, port.sent)
                };
                let ((_, sent_before), (_, sent_after)) = (passed(&before, "p2"), passed(&after, "p2"));
                let sent = sent_after.packets - sent_before.packets;
                if sent == 3 || started.elapsed() > Duration::from_secs(60) {
                    let ((received_before, _), (received_after, _)) =
                        (passed(&before, "p1"), passed(&after, "p1"));
                    return (received_before, received_after, sent, after.len());
                }
            }
        });
        swarm_netns::remove(&path).unwrap();
        let (before, after, sent, interfaces) = counted.unwrap();
        // Both ends of both pairs, also those that are on no bridge.
        assert_eq!((after.packets - before.packets, sent, interfaces), (3, 3, 4));
        // Ethernet, IPv4 and ICMP headers.
        assert_eq!(after.bytes - before.bytes, 3 * (1000 + 14 + 20 + 8));
        assert_eq!(after.dropped, 0);
    }
}
