//! Reads this host's addresses and routes from the kernel.

pub mod address;

use address::{HostAddress, HostNetwork};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use swarm_model::HostRoutes;
use swarm_worker::{CachedReading, addresses_in_use};

/// The bridge through which sandboxes of this host reach external networks.
const GATEWAY_BRIDGE: &str = "swarm_gwbridge";

/// Prefixes of bridges that container engines, libvirt and swarmd create. Other hosts cannot reach their addresses.
const LOCAL_BRIDGE_PREFIXES: [&str; 5] = ["docker", "br-", GATEWAY_BRIDGE, "cni", "virbr"];

/// The addresses of this host that another host could reach. They belong to interfaces that are up, and are neither loopback nor
/// link-local addresses.
pub fn addresses() -> Vec<HostAddress> {
    underlay_addresses(addresses_in_use(reachable).unwrap_or_default())
}

fn underlay_addresses(all: Vec<(String, IpAddr)>) -> Vec<HostAddress> {
    let mut found: Vec<HostAddress> = Vec::new();
    for (interface, ip) in all {
        let address = HostAddress { interface, ip };
        let is_local_bridge =
            LOCAL_BRIDGE_PREFIXES.iter().any(|prefix| address.interface.starts_with(prefix));
        // An interface can have an address twice, with different prefixes.
        if !is_local_bridge && !found.contains(&address) {
            found.push(address);
        }
    }
    found
}

/// True if packets to this address stay on this host.
pub fn has(ip: IpAddr) -> bool {
    ip.is_unspecified() || ip.is_loopback() || addresses().iter().any(|address| address.ip == ip)
}

fn reachable(ip: IpAddr) -> bool {
    let link_local = match ip {
        IpAddr::V4(v4) => v4.is_link_local(),
        // IPv6's link-local addresses are fe80::/10.
        IpAddr::V6(v6) => v6.segments()[0] & 0xffc0 == 0xfe80,
    };
    !ip.is_loopback() && !link_local
}

/// The source address of packets to the first of `remotes` that this host has a route to. Sends nothing.
pub fn address_towards(remotes: &[SocketAddr]) -> Option<IpAddr> {
    remotes.iter().find_map(|remote| source_address_for(*remote))
}

/// This host's addresses, as read at one moment, and its present interfaces and routes.
pub struct CurrentNetwork(Vec<HostAddress>);

impl CurrentNetwork {
    pub fn read() -> Self {
        Self(addresses())
    }
}

/// Like [`CurrentNetwork::read`], for regular checks: it reads the addresses again only after a change.
#[derive(Default)]
pub struct NetworkReader(CachedReading<Vec<(String, IpAddr)>>);

impl NetworkReader {
    pub fn read(&mut self) -> CurrentNetwork {
        CurrentNetwork(underlay_addresses(self.0.get(|| addresses_in_use(reachable)).unwrap_or_default()))
    }
}

impl HostNetwork for CurrentNetwork {
    fn addresses(&self) -> &[HostAddress] {
        &self.0
    }

    fn has_interface(&self, name: &str) -> bool {
        nix::net::if_::if_nametoindex(name).is_ok()
    }

    fn source_towards(&self, to: IpAddr) -> Option<IpAddr> {
        source_address_for(SocketAddr::new(to, address::DEFAULT_PORT))
    }
}

fn source_address_for(remote: SocketAddr) -> Option<IpAddr> {
    let any: IpAddr = match remote {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(remote).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// This host's routes. New networks of the cluster avoid their destinations.
pub fn routes() -> HostRoutes {
    swarm_worker::host_routes().unwrap_or_else(|error| {
        tracing::warn!("cannot read this host's routes, so new networks may overlap them: {error}");
        HostRoutes::default()
    })
}
