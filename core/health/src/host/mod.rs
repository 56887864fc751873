//! Decides from one reading of a host what is wrong with it. Each file says when its check fires and when it clears.

mod address;
mod clock;
mod conntrack;
mod disk;
mod duplicate;
mod engine_disk;
mod kernel;
mod lost;
mod mounts;
mod obstacle;
mod resolver;
mod route;
mod translated;

pub use address::NodeAddresses;
pub use clock::Clock;
pub use conntrack::TrackedConnections;
pub use disk::{Disk, MANAGER_DISK_FULL};
pub(crate) use duplicate::DUPLICATE_ADDRESS;
pub use duplicate::{AddressProbe, ProbedNode};
pub use engine_disk::LowEngineDisk;
pub(crate) use kernel::NEEDS_MODULES;
pub use kernel::Repairs;
pub use lost::{IpVersions, LostInterface, ShadowedPort, UnusablePeer};
pub use mounts::Mounts;
pub use obstacle::Obstacle;
pub use resolver::Resolver;
pub(crate) use route::SUBNET_OVERLAP;
pub use route::UsedNetwork;
pub(crate) use translated::TRANSLATED;

use crate::{Finding, Interface, NodeRef, Severity};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;

/// One reading of a host.
#[derive(Debug, Clone)]
pub struct HostReading {
    /// Monotonic time.
    pub now_ms: u64,
    pub addresses: NodeAddresses,
    /// Where others see this node. Empty if an operator has configured its public data-path address.
    pub seen_at: Vec<IpAddr>,
    /// The interfaces of the host's own namespace. `None` if they could not be read.
    pub interfaces: Option<Vec<Interface>>,
    /// The answers to probes for this node's addresses. `None` if none was sent this time.
    pub probes: Option<Vec<AddressProbe>>,
    /// Networks of this host's sandboxes, without macvlan networks: these share the subnet of their parent interface.
    pub networks: Vec<UsedNetwork>,
    pub way_out: WayOut,
    pub connections: Option<TrackedConnections>,
    /// The resolvers that were asked; empty if none was.
    pub resolvers: Vec<Resolver>,
    pub clock: Option<Clock>,
    pub disk: Option<Disk>,
    /// `None` unless the engine has so little space that swarmd removes its unused images early.
    pub engine_disk: Option<LowEngineDisk>,
    /// `None` if the daemon is in the host's mount namespace.
    pub mounts: Option<Mounts>,
    pub kernel: KernelReading,
    pub lost: Vec<LostInterface>,
    pub shadowed: Vec<ShadowedPort>,
    pub unusable_peers: Vec<UnusablePeer>,
    /// Counts the data-path addresses of this node and its peers.
    pub versions: IpVersions,
}

/// How sandboxes reach external networks, and how published ports are reached.
#[derive(Debug, Clone, Default)]
pub struct WayOut {
    /// A sandbox of this host is on a network with external access, or publishes a port.
    pub is_needed: bool,
    /// The host forwards IPv4 packets.
    pub is_forwarding: bool,
    /// A subnet was free for `swarm_gwbridge`.
    pub has_subnet: bool,
    pub obstacles: Vec<Obstacle>,
}

#[derive(Debug, Clone, Default)]
pub struct KernelReading {
    /// The first difference that remains between the kernel and the desired state; empty if none.
    pub difference: String,
    pub repairs: Repairs,
    /// What the kernel lacks for encrypted networks; empty if nothing.
    pub lacks_encryption: String,
    /// This node is behind a NAT gateway, where encryption does not work.
    pub is_translated: bool,
    /// The encrypted networks that sandboxes of this host should be on.
    pub encrypted_networks: Vec<String>,
}

/// Remembers what the next reading is compared with.
#[derive(Debug, Clone, Default)]
pub struct HostCheck {
    address: address::AddressCheck,
    clock: clock::ClockCheck,
    conntrack: conntrack::ConntrackCheck,
    disk: disk::DiskCheck,
    duplicate: duplicate::DuplicateCheck,
    engine_disk: engine_disk::EngineDiskCheck,
    repairs: kernel::RepairCheck,
}

impl HostCheck {
    pub fn findings(&mut self, node: &NodeRef, reading: &HostReading) -> Vec<Finding> {
        let mut found = Vec::new();
        if let Some(interfaces) = &reading.interfaces {
            found.extend(self.address.check(node, reading.addresses, interfaces));
            found.extend(self.address.check_replaced(
                node,
                reading.addresses,
                interfaces,
                &reading.unusable_peers,
            ));
            found.extend(translated::check(node, reading.addresses, interfaces, &reading.seen_at));
            found.extend(route::check(node, &reading.networks, interfaces));
        }
        found.extend(self.duplicate.check(node, reading.probes.as_deref()));
        found.extend(reading.way_out.findings(node));
        found.extend(self.conntrack.check(node, reading.connections));
        found.extend(resolver::check(node, &reading.resolvers));
        found.extend(self.clock.check(node, reading.clock.as_ref()));
        let mut own_disk = self.disk.check(node, reading.disk.as_ref());
        found.extend(self.engine_disk.check(node, reading.engine_disk.as_ref(), own_disk.as_mut()));
        found.extend(own_disk);
        found.extend(mounts::check(node, reading.mounts.as_ref()));
        let kernel = &reading.kernel;
        found.extend(kernel::check_difference(node, &kernel.difference));
        found.extend(self.repairs.check(node, &kernel.repairs, reading.now_ms));
        found.extend(kernel::check_encryption(node, kernel));
        found.extend(reading.lost.iter().map(|lost| lost.finding(node)));
        found.extend(reading.shadowed.iter().map(|port| port.finding(node)));
        found.extend(
            reading
                .unusable_peers
                .iter()
                .map(|peer| peer.finding(node, reading.addresses.data_path, reading.versions)),
        );
        found
    }
}

impl WayOut {
    /// The findings that block packets which leave through `interface`, or their replies. `interface` is `None` if
    /// the packets do not leave the host.
    pub fn on_path(mut self, node: &NodeRef, interface: Option<&str>) -> Vec<Finding> {
        self.obstacles.retain(|obstacle| match obstacle {
            Obstacle::NotForwarding { interface: name } => Some(name.as_str()) == interface,
            _ => true,
        });
        self.findings(node)
    }

    /// Nothing is reported while no sandbox needs egress. If the host does not forward at all, interfaces that do
    /// not forward are left out.
    fn findings(&self, node: &NodeRef) -> Vec<Finding> {
        let host = &node.hostname;
        if !self.is_needed {
            return Vec::new();
        }
        let breaks = || {
            format!(
                "Sandboxes on {host} cannot reach external networks, and ports published there are unreachable."
            )
        };
        let mut found = Vec::new();
        if !self.is_forwarding {
            found.push(Finding {
                what: format!("{host} does not forward IPv4 packets."),
                breaks: breaks(),
                fix: "Find what disables IP forwarding, such as a script or a read-only /proc/sys. swarmd re-enables it automatically.".into(),
                ..Finding::on(node, "forwarding-off", Severity::Broken)
            });
        }
        if !self.has_subnet {
            found.push(Finding {
                what: format!(
                    "No subnet from 172.18.0.0/16 to 172.31.0.0/16 is free for swarm_gwbridge on {host}."
                ),
                breaks: breaks(),
                fix: format!(
                    "Free one of these subnets on {host}: remove a route to it, or a Docker network that no running or stopped container needs."
                ),
                ..Finding::on(node, "no-gateway-subnet", Severity::Broken)
            });
        }
        for obstacle in &self.obstacles {
            let is_already_reported =
                !self.is_forwarding && matches!(obstacle, Obstacle::NotForwarding { .. });
            if !is_already_reported {
                found.push(obstacle.finding(node));
            }
        }
        found
    }
}

#[cfg(test)]
mod tests;
