//! Finds out whether this host's firewall lets a connection from outside reach a port.
//!
//! A connection to the host's own address cannot tell, because it arrives on the loopback interface, which firewalls trust. So a SYN is
//! made to arrive on the real interface. A raw socket sees it only if it has passed all rules. Its frame is a broadcast, which TCP
//! ignores and ICMP does not answer: the listener sees nothing, and only a rule that rejects with a TCP reset responds.

use super::lookup::{RouteTo, outgoing};
use crate::KernelError;
use crate::netlink::query::{addresses, link_of};
use crate::netlink::socket::NetlinkSocket;
use crate::packets::echo::checksum;
use crate::packets::tcp::{SYN, TCP, raw_socket, segment};
use ipnet::IpNet;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{AddressFamily, MsgFlags, SockProtocol, SockaddrStorage, bind, connect, recv};
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::time::{Duration, Instant};
use swarm_netns::let_frame_arrive;

const ATTEMPTS: usize = 2;
/// A frame usually arrives at once, but the kernel may pass it to another processor.
const ARRIVAL_WAIT: Duration = Duration::from_millis(150);
/// Some firewalls drop a SYN from a privileged port, or without a maximum segment size.
const SOURCE_PORT: u16 = 50_000;
const MSS_OPTION: [u8; 4] = [2, 4, 0x05, 0xb4];
const HOP_LIMIT: u8 = 64;

/// An address of this host, on the interface at which clients arrive.
#[derive(Debug, Clone, Copy)]
pub struct InboundProbe {
    interface: u32,
    pub address: IpNet,
}

impl InboundProbe {
    /// One for each address that `client` can connect to. None if no Ethernet interface leads to it.
    pub fn all_for(client: IpAddr) -> Result<Vec<Self>, KernelError> {
        let RouteTo::Leads(way) = outgoing(client)? else { return Ok(Vec::new()) };
        let mut route = NetlinkSocket::route()?;
        let link = link_of(&mut route, &way.interface)?.filter(|link| link.can_send() && link.mac.is_some());
        let Some(link) = link else { return Ok(Vec::new()) };
        let is_reachable = |address: &IpNet| match address.addr() {
            IpAddr::V4(ip) => client.is_ipv4() && !ip.is_link_local(),
            IpAddr::V6(ip) => client.is_ipv6() && !ip.is_unicast_link_local(),
        };
        let of_link = addresses(&mut route)?.remove(&link.index).unwrap_or_default();
        let reachable = of_link.into_iter().filter(is_reachable);
        Ok(reachable.map(|address| Self { interface: link.index, address }).collect())
    }

    /// Those of `ports` that none of the clients can reach. Blocks for a moment if there are any.
    pub fn blocked_ports(&self, clients: &[IpAddr], ports: &[u16]) -> Result<BTreeSet<u16>, KernelError> {
        self.probe(clients, ports).map_err(|e| KernelError::io("probe the host's firewall", e))
    }

    fn probe(&self, clients: &[IpAddr], ports: &[u16]) -> io::Result<BTreeSet<u16>> {
        let watch = |client: &IpAddr| Arrivals::watch(*client, self.address.addr());
        let watches: Vec<Arrivals> = clients.iter().map(watch).collect::<nix::Result<_>>()?;
        let mut blocked = BTreeSet::from_iter(ports.iter().copied());
        for _ in 0..ATTEMPTS {
            self.send(clients, &blocked)?;
            remove_arriving(&mut blocked, &watches)?;
        }
        Ok(blocked)
    }

    fn send(&self, clients: &[IpAddr], ports: &BTreeSet<u16>) -> io::Result<()> {
        for client in clients {
            for port in ports {
                let frame = syn_frame(*client, SocketAddr::new(self.address.addr(), *port));
                let_frame_arrive(self.interface, &frame.ok_or(io::ErrorKind::InvalidInput)?)?;
            }
        }
        Ok(())
    }
}

/// Receives the segments from one address to another that have passed the firewall.
struct Arrivals {
    fd: OwnedFd,
    is_ipv4: bool,
}

impl Arrivals {
    fn watch(from: IpAddr, to: IpAddr) -> nix::Result<Self> {
        let family = if to.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
        let fd = raw_socket(family, SockProtocol::Tcp)?;
        bind(fd.as_raw_fd(), &SockaddrStorage::from(SocketAddr::new(to, 0)))?;
        connect(fd.as_raw_fd(), &SockaddrStorage::from(SocketAddr::new(from, 0)))?;
        Ok(Self { fd, is_ipv4: to.is_ipv4() })
    }

    /// The destination port of the next segment that is waiting.
    fn next_port(&self) -> Option<u16> {
        let mut packet = [0; 64];
        recv(self.fd.as_raw_fd(), &mut packet, MsgFlags::empty()).ok()?;
        // Only IPv4 delivers its header, whose first byte has its length in words.
        let header_bytes = if self.is_ipv4 { usize::from(packet.first()? & 0xf) * 4 } else { 0 };
        Some(u16::from_be_bytes(*packet.get(header_bytes + 2..)?.first_chunk()?))
    }
}

/// Waits until a segment has arrived for each port, or [`ARRIVAL_WAIT`] is over.
fn remove_arriving(ports: &mut BTreeSet<u16>, watches: &[Arrivals]) -> nix::Result<()> {
    let deadline = Instant::now() + ARRIVAL_WAIT;
    let mut fds: Vec<PollFd<'_>> =
        watches.iter().map(|watch| PollFd::new(watch.fd.as_fd(), PollFlags::POLLIN)).collect();
    while !ports.is_empty()
        && let Some(left) = deadline.checked_duration_since(Instant::now())
    {
        if poll(&mut fds, PollTimeout::try_from(left).unwrap_or(PollTimeout::MAX))? == 0 {
            break;
        }
        for port in watches.iter().filter_map(Arrivals::next_port) {
            ports.remove(&port);
        }
    }
    Ok(())
}

/// `None` if the addresses are of different IP versions.
fn syn_frame(client: IpAddr, to: SocketAddr) -> Option<Vec<u8>> {
    const BROADCAST: [u8; 6] = [0xff; 6];
    const LOCAL_MAC: [u8; 6] = [2, 0, 0, 0, 0, 1];
    let syn = segment(SocketAddr::new(client, SOURCE_PORT), to, SYN, &MSS_OPTION);
    let length = u8::try_from(syn.len()).ok()?;
    let (ether_type, header) = match (client, to.ip()) {
        (IpAddr::V4(from), IpAddr::V4(to)) => {
            let start = [0x45, 0, 0, 20 + length, 0, 0, 0x40, 0, HOP_LIMIT, TCP];
            let header = |sum: u16| [&start[..], &sum.to_be_bytes(), &from.octets(), &to.octets()].concat();
            ([0x08, 0x00], header(checksum(&header(0))))
        }
        (IpAddr::V6(from), IpAddr::V6(to)) => {
            let start = [0x60, 0, 0, 0, 0, length, TCP, HOP_LIMIT];
            ([0x86, 0xdd], [&start[..], &from.octets(), &to.octets()].concat())
        }
        _ => return None,
    };
    Some([&BROADCAST[..], &LOCAL_MAC, &ether_type, &header, &syn].concat())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;
    use std::process::Command;
    use swarm_netns::NetNs;

    const UPLINK: &str = "ip link set lo up; ip link add a0 type veth peer name a1; ip link set a0 up; ip link set a1 up; \
        ip addr add 10.1.0.2/24 dev a0; ip addr add fd00::2/64 dev a0 nodad; sysctl -qw net.ipv4.conf.all.rp_filter=1";
    const DEFAULT_ROUTES: &str = "ip route add default via 10.1.0.1; ip route add default via fd00::1";
    const CLIENTS: [&str; 2] = ["192.0.2.9", "2001:db8::9"];

    fn sh(script: &str) -> String {
        let output = Command::new("sh").args(["-ec", script]).output().unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// The firewall trusts the loopback interface, and counts what the host sends to the clients.
    fn load_firewall(rules: &str) {
        sh(&format!(
            "nft 'flush ruleset; table inet filter {{ \
             chain input {{ type filter hook input priority filter; iif lo accept; ct state invalid drop; {rules} }}; \
             chain output {{ type filter hook output priority filter; ip daddr {} counter; ip6 daddr {} counter; }}; }}'",
            CLIENTS[0], CLIENTS[1]
        ));
    }

    fn blocked_ports(client: &str) -> Vec<u16> {
        let client = client.parse().unwrap();
        let [probe] = InboundProbe::all_for(client).unwrap()[..] else { panic!("not one address") };
        Vec::from_iter(probe.blocked_ports(&[client], &[80, 443]).unwrap())
    }

    fn probe_firewalls() {
        sh(UPLINK);
        assert!(InboundProbe::all_for(CLIENTS[0].parse().unwrap()).unwrap().is_empty());
        sh(DEFAULT_ROUTES);
        let _listener = TcpListener::bind("[::]:80").unwrap();
        for (rules, blocked) in [
            ("", &[][..]),
            ("drop;", &[80, 443]),
            ("iifname a0 ct state new tcp dport 80 accept; reject;", &[443]),
            ("ip saddr 10.1.0.0/24 accept; tcp dport 443 accept; drop;", &[80]),
        ] {
            load_firewall(rules);
            assert_eq!(CLIENTS.map(blocked_ports), [blocked; 2], "{rules}");
            let sent = sh("nft list chain inet filter output");
            assert_eq!(sent.matches("packets 0 ").count(), 2, "{sent}");
        }
    }

    #[test]
    fn probe_meets_the_rules_of_the_real_interface_and_gets_no_response() {
        NetNs::unnamed().unwrap().run(probe_firewalls).unwrap();
    }
}
