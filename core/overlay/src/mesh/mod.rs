//! The routing mesh of one host: nftables tables that load-balance connections to published ports and virtual IPs
//! across endpoints.
//!
//! Two address translations do this, because many kernels lack IPVS. First, a table in the host's namespace gives a
//! connection its target. Endpoints of this host are reached directly, at their gateway interface, and see the
//! caller's address. All others are reached through the node's router: a sandbox without a command, on the network
//! `ingress`. The router exists only on edge nodes, and while a published port has endpoints behind it. Second, the
//! router's table passes the connection on to an endpoint. The same port number stands for the same service in both
//! tables, so the two need not be replaced at the same moment.
//!
//! Tables are replaced as a whole, in one transaction. Established connections stay, because connection tracking
//! remembers their targets, even while there is no table.

mod balancing;
mod client_addresses;
mod conflicting_clients;
mod eligible;
mod host;
mod http_routes;
mod lost_targets;
mod return_path;
mod router;
mod service;
mod source_ports;
mod stalled_targets;
mod timeouts;
mod virtual_addresses;

pub use crate::table::Table;
pub use crate::table::flow::{Destination, Flow, Redirect};
pub use client_addresses::ClientAddresses;
pub use conflicting_clients::ConflictingClients;
pub use eligible::{Eligible, Standing};
pub(crate) use eligible::{Rank, choose};
pub use host::shadows;
pub use http_routes::{CandidateArrivals, RouteCandidate, RouteChoice, route_candidates};
pub use lost_targets::{TARGET_PROBE_MARK, reset_rules};
pub use return_path::{
    EndpointPath, RETURN_TABLE, ReturnPath, Routing, RoutingRule, Selector, SourceRoute, TableRoute,
};
pub use service::{Hop, HostTarget, Mesh, Service};
pub use stalled_targets::{SET_CALLED, SET_RESPONDED, STALL_CHECK_MS, nodes_of_targets};
pub use timeouts::{TIMEOUTS_TABLE, timeouts};
pub use virtual_addresses::VirtualService;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::SocketAddrV4;
use swarm_model::{AvoidedNodes, HostPort, Protocol, SandboxId};

/// The name of the table in the host's namespace.
pub const HOST_TABLE: &str = "swarmd-ports";
/// The name of the table that chooses the source ports of masqueraded packets.
pub const SOURCE_PORTS_TABLE: &str = "swarmd-source-ports";
/// The name of the table inside a sandbox or the router.
pub const INSIDE_TABLE: &str = "swarmd-mesh";

/// The tables that must be loaded. In every other namespace, tables with these names must be removed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tables {
    pub host: Option<Table>,
    pub inside: BTreeMap<SandboxId, Arc<Table>>,
}

impl Mesh {
    /// Builds the tables. `returning`: the sandboxes whose [`ReturnPath`] is loaded.
    pub fn tables(&self, avoided: &AvoidedNodes, returning: &BTreeSet<SandboxId>) -> Tables {
        let eligible = self.eligible(avoided);
        let mut inside = virtual_addresses::tables(&self.balanced, avoided);
        if let Some((sandbox, _)) = self.router {
            inside.insert(sandbox, Arc::new(router::table(&eligible, self.clients.condition(returning))));
        }
        Tables { host: host::table(self, &eligible), inside }
    }

    /// TCP ports that every node publishes, and that this host does not publish for itself.
    pub fn ports_of_every_node(&self) -> impl Iterator<Item = u16> {
        let port_of_every_node = |(port, service): (&HostPort, &Service)| {
            let is_ingress_only = !service.ingress.is_empty() && service.host.is_empty();
            (port.protocol == Protocol::Tcp && is_ingress_only).then_some(port.port)
        };
        self.services.iter().filter_map(port_of_every_node)
    }

    /// The next hop towards each endpoint that gets new connections to a port that every node publishes. The
    /// caller needs them for connections that the tables do not see.
    pub fn next_hops(&self, port: u16, avoided: &AvoidedNodes) -> Vec<SocketAddrV4> {
        let port = HostPort { protocol: Protocol::Tcp, port };
        let hops = self.services.get(&port).map(|service| service.eligible(avoided).new);
        host::targets(self, port, &hops.unwrap_or_default())
    }
}
