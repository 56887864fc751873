//! Chooses the addresses at which new nodes reach each other, and judges the probes between them.
//!
//! Prefix lengths say little, because some providers assign /32 addresses and others give unconnected hosts one subnet. So the plan lists
//! the plausible networks, and probes decide.

use crate::cluster::{CONTROL_PORT, Cluster, Ports};
use crate::facts::Address;
use crate::host::Host;
use crate::outline::{Obstacle, listed};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::net::{IpAddr, SocketAddr};
use core::str::FromStr;
use swarm_model::{AddressScope, GOSSIP_PORT, Protocol, is_public};

/// Bridges whose addresses mean nothing to other hosts.
const LOCAL_INTERFACES: [&str; 9] =
    ["lo", "docker", "br-", "swarm", "virbr", "cni", "podman", "lxcbr", "lxdbr"];

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Network {
    /// The address of each new host, by its position. Members keep theirs.
    pub addresses: BTreeMap<usize, IpAddr>,
}

impl Host {
    /// For DNS records: at most one of each family.
    pub fn public_addresses(&self) -> Vec<IpAddr> {
        let first =
            |wanted| usable(self, None).map(|address| address.ip).find(|ip| AddressScope::of(*ip) == wanted);
        [AddressScope::Public, AddressScope::PublicV6].into_iter().filter_map(first).collect()
    }
}

fn usable<'a>(host: &'a Host, interface: Option<&'a str>) -> impl Iterator<Item = &'a Address> {
    let is_local = |name: &str| LOCAL_INTERFACES.iter().any(|prefix| name.starts_with(prefix));
    let is_usable = move |name: &str| interface.map_or(!is_local(name), |chosen| name == chosen);
    host.facts.addresses.iter().filter(move |address| is_usable(&address.interface))
}

/// The networks to try, best first. `staying` has no records that the new hosts replace.
pub(crate) fn candidates(
    new: &[(usize, &Host)],
    staying: &Cluster,
    interface: Option<&str>,
) -> Result<Vec<Network>, Obstacle> {
    let Some((_, first)) = new.first() else { return Ok(Vec::from([Network::default()])) };
    let anchors = match staying.managers().next() {
        Some(manager) => Vec::from([manager.address]),
        None => anchors(first, interface),
    };
    let mut networks = Vec::new();
    for anchor in anchors {
        let choose = |(position, host): &(usize, &Host)| Some((*position, closest(host, anchor, interface)?));
        let network = new.iter().map(choose).collect::<Option<_>>().map(|addresses| Network { addresses });
        networks.extend(network.filter(|network| !networks.contains(network)));
    }
    let duplicate = networks.iter().find_map(|network| network.duplicate(staying));
    networks.retain(|network| network.duplicate(staying).is_none());
    if networks.is_empty() { Err(no_network(new, duplicate, interface)) } else { Ok(networks) }
}

/// A private address beside the public one is often the anchor of a floating address, so those on other interfaces come first.
fn anchors(host: &Host, interface: Option<&str>) -> Vec<IpAddr> {
    let uplink = host
        .facts
        .addresses
        .first()
        .filter(|address| is_public(address.ip))
        .map(|address| &address.interface);
    let mut addresses: Vec<&Address> = usable(host, interface).collect();
    addresses.sort_by_key(|address| (AddressScope::of(address.ip), Some(&address.interface) == uplink));
    addresses.iter().map(|address| address.ip).collect()
}

/// Prefers a host's first public address, because the others may be floating addresses.
pub(crate) fn closest(host: &Host, anchor: IpAddr, interface: Option<&str>) -> Option<IpAddr> {
    let fits = |ip: &IpAddr| {
        AddressScope::of(*ip) == AddressScope::of(anchor)
            || (interface.is_some() && ip.is_ipv4() == anchor.is_ipv4())
    };
    let distance = |ip: &IpAddr| if is_public(*ip) { 0 } else { bits(*ip) ^ bits(anchor) };
    let fitting = usable(host, interface).map(|address| address.ip).filter(fits);
    fitting.min_by_key(|ip| (AddressScope::of(*ip) != AddressScope::of(anchor), distance(ip)))
}

fn bits(ip: IpAddr) -> u128 {
    match ip {
        IpAddr::V4(ip) => ip.to_bits().into(),
        IpAddr::V6(ip) => ip.to_bits(),
    }
}

fn no_network(new: &[(usize, &Host)], duplicate: Option<IpAddr>, interface: Option<&str>) -> Obstacle {
    let describe = |host: &Host| {
        listed(usable(host, None).map(|address| format!("{} on {}", address.ip, address.interface)))
    };
    let subject = listed(new.iter().map(|(_, host)| format!("{} ({})", host.destination, describe(host))));
    let cause = match (duplicate, interface) {
        (Some(ip), _) => format!("two nodes would have the address {ip}"),
        (None, Some(name)) => format!("not every host has a usable address on \"{name}\""),
        (None, None) => "there is no network that all nodes share".into(),
    };
    Obstacle::new(
        subject,
        cause,
        "connect the hosts to one network, or choose their interface with `--interface NAME`",
    )
}

impl Network {
    fn duplicate(&self, cluster: &Cluster) -> Option<IpAddr> {
        let mut taken = cluster.addresses();
        self.addresses.values().copied().find(|ip| !taken.insert(*ip))
    }

    /// Those of the members and of the new hosts.
    pub fn all_addresses(&self, cluster: &Cluster) -> BTreeSet<IpAddr> {
        self.addresses.values().copied().chain(cluster.addresses()).collect()
    }

    fn has_public_address(&self) -> bool {
        self.addresses.values().any(|ip| is_public(*ip))
    }

    pub fn is_encrypted(&self, cluster: &Cluster) -> bool {
        cluster.is_encrypted.unwrap_or_else(|| self.has_public_address())
    }

    pub fn clear_text_warning(&self, cluster: &Cluster) -> Option<String> {
        const WARNING: &str = "the nodes use public addresses, and traffic between their containers is not encrypted; to encrypt it, run \
                               `swarmctl update --encryption on`";
        let is_exposed = self.has_public_address() && self.all_addresses(cluster).len() > 1;
        (is_exposed && !self.is_encrypted(cluster)).then(|| WARNING.into())
    }

    /// True if wireguard-go must be installed on the host at this position.
    pub fn needs_wireguard(&self, position: usize, host: &Host, cluster: &Cluster) -> bool {
        self.addresses.contains_key(&position)
            && host.facts.system.lacks_wireguard
            && self.is_encrypted(cluster)
    }

    /// The ports at which the host at this position must respond. Empty for a member.
    pub fn listeners(&self, position: usize, cluster: &Cluster) -> Vec<Probe> {
        let Some(ip) = self.addresses.get(&position) else { return Vec::new() };
        let tunneled = [(Protocol::Tcp, CONTROL_PORT), (Protocol::Udp, cluster.ports.encryption)];
        let ports: &[_] = if self.is_encrypted(cluster) { &tunneled } else { &node_ports(cluster.ports) };
        ports
            .iter()
            .map(|&(protocol, port)| Probe { protocol, address: SocketAddr::new(*ip, port) })
            .collect()
    }

    /// The ports that this host must reach. A member's daemon holds its UDP ports, and lets no process send to the VXLAN port,
    /// so those paths are checked after the join.
    pub fn probes(&self, position: usize, cluster: &Cluster) -> Vec<Probe> {
        let others = self.addresses.keys().filter(|other| **other != position);
        let mut probes: Vec<Probe> = others.flat_map(|other| self.listeners(*other, cluster)).collect();
        if self.addresses.contains_key(&position) {
            for member in cluster.members.iter().filter(|member| member.is_ready()) {
                let control = member.voter.map(|voter| voter.address);
                let gossip =
                    (!self.is_encrypted(cluster)).then_some(SocketAddr::new(member.address, GOSSIP_PORT));
                let addresses = control.into_iter().chain(gossip);
                probes.extend(addresses.map(|address| Probe { protocol: Protocol::Tcp, address }));
            }
        } else {
            probes.retain(|probe| {
                (probe.protocol, probe.address.port()) != (Protocol::Udp, cluster.ports.data_path)
            });
        }
        probes
    }
}

pub(crate) fn node_ports(ports: Ports) -> [(Protocol, u16); 4] {
    [
        (Protocol::Tcp, CONTROL_PORT),
        (Protocol::Tcp, GOSSIP_PORT),
        (Protocol::Udp, GOSSIP_PORT),
        (Protocol::Udp, ports.data_path),
    ]
}

/// `10.0.0.1:7946/udp`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Probe {
    pub protocol: Protocol,
    pub address: SocketAddr,
}

impl fmt::Display for Probe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address, self.protocol)
    }
}

impl FromStr for Probe {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.split_once('/').map(|(address, protocol)| (address.parse(), protocol)) {
            Some((Ok(address), "tcp")) => Ok(Self { protocol: Protocol::Tcp, address }),
            Some((Ok(address), "udp")) => Ok(Self { protocol: Protocol::Udp, address }),
            _ => Err("expected IP:PORT/tcp or IP:PORT/udp"),
        }
    }
}

#[derive(Debug, Clone)]
pub struct ProbeResult {
    /// The sender's name.
    pub from: String,
    pub probe: Probe,
    pub has_passed: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProbeVerdict {
    Connected,
    /// Some hosts reach each other at no port, so the next network is tried.
    Apart(Vec<Obstacle>),
    /// A firewall blocks some ports. That is no reason to move to a worse network.
    Blocked(Vec<Obstacle>),
}

impl ProbeVerdict {
    pub fn of(results: &[ProbeResult], hosts: &[Host]) -> Self {
        let failed = results.iter().filter(|result| !result.has_passed);
        let targets: BTreeSet<IpAddr> = failed.clone().map(|result| result.probe.address.ip()).collect();
        let obstacles: Vec<Obstacle> =
            targets.into_iter().flat_map(|ip| unreachable(ip, failed.clone(), hosts)).collect();
        let is_same_pair = |a: &ProbeResult, b: &ProbeResult| {
            a.from == b.from && a.probe.address.ip() == b.probe.address.ip()
        };
        let has_open_port =
            |failure| results.iter().any(|other| other.has_passed && is_same_pair(failure, other));
        match failed.clone().all(has_open_port) {
            _ if obstacles.is_empty() => Self::Connected,
            true => Self::Blocked(obstacles),
            false => Self::Apart(obstacles),
        }
    }
}

/// One obstacle for all senders that miss the same ports.
fn unreachable<'a>(
    ip: IpAddr,
    failed: impl Iterator<Item = &'a ProbeResult>,
    hosts: &[Host],
) -> Vec<Obstacle> {
    let mut ports_by_sender = BTreeMap::<&str, Vec<String>>::new();
    for ProbeResult { from, probe, .. } in failed.filter(|result| result.probe.address.ip() == ip) {
        ports_by_sender.entry(from).or_default().push(format!("{}/{}", probe.address.port(), probe.protocol));
    }
    let mut senders_by_ports = BTreeMap::<String, Vec<&str>>::new();
    for (sender, ports) in ports_by_sender {
        senders_by_ports.entry(listed(ports)).or_default().push(sender);
    }
    let name = hosts.iter().find(|host| host.has_address(ip)).map_or("the node", Host::name);
    let help = "allow that between the nodes, in your provider's firewall and in any rules of your own";
    let describe = |(ports, senders)| {
        Obstacle::new(listed(senders), format!("cannot reach {name} at {ip}, port {ports}"), help)
    };
    senders_by_ports.into_iter().map(describe).collect()
}
