//! Decides from one reading of a sandbox what is wrong in it. Each file says when its check fires and when it clears.

mod interface;
mod listener;
mod packet;
mod port;
mod resolver;
mod rules;
mod schedule;

pub use interface::{ForeignAddress, GivenInterface};
pub use listener::Listener;
pub use packet::DamagedPackets;
pub use rules::{RuleFailure, RuleOwner, RulePurpose};
pub use schedule::SandboxChecks;

use crate::commands::Workload;
use crate::{Finding, Interface, NodeRef};
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;
use swarm_model::{HostPort, PublishedPort};

/// One reading of a sandbox.
#[derive(Debug, Clone)]
pub struct SandboxReading {
    /// Monotonic time.
    pub now_ms: u64,
    /// The time since the sandbox was created.
    pub age_ms: u64,
    pub name: String,
    /// A container of the Docker engine.
    pub is_container: bool,
    /// The DNS servers that its programs ask, in order. `None` if unknown.
    pub name_servers: Option<Vec<IpAddr>>,
    pub given: Vec<GivenInterface>,
    pub foreign: Vec<ForeignAddress>,
    /// All interfaces in its namespace.
    pub interfaces: Vec<Interface>,
    /// swarmd gives it external access. A container gets its own from the engine.
    pub needs_default_route: bool,
    pub ports: Vec<PublishedPort>,
    /// The addresses in the sandbox at which connections to published ports arrive.
    pub reached_at: Vec<IpAddr>,
    pub listeners: Vec<Listener>,
    /// Ports at `::` whose sockets take no IPv4. Published connections arrive by IPv4.
    pub ipv6_only: BTreeSet<HostPort>,
    pub damaged: DamagedPackets,
}

impl SandboxReading {
    fn workload(&self) -> Workload<'_> {
        if self.is_container { Workload::Container(&self.name) } else { Workload::Sandbox(&self.name) }
    }
}

/// Remembers what the next reading of a sandbox is compared with.
#[derive(Debug, Clone, Default)]
struct SandboxCheck {
    packets: packet::PacketCheck,
    ports: port::PortCheck,
}

impl SandboxCheck {
    fn findings(&mut self, node: &NodeRef, reading: &SandboxReading) -> Vec<Finding> {
        let mut found = interface::check(node, reading);
        found.extend(resolver::check(node, reading));
        found.extend(self.ports.check(node, reading));
        found.extend(self.packets.check(node, reading));
        found
    }
}

#[cfg(test)]
mod tests;
