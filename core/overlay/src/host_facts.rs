//! Facts about this host that the desired state depends on.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use core::net::IpAddr;
use ipnet::Ipv4Net;
use swarm_model::NodeId;

/// Facts about the host, read again whenever its links or routes change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostFacts {
    pub node: NodeId,
    /// The outer source address of all VXLAN packets from this host (its VTEP).
    pub data_path_addr: IpAddr,
    /// The largest packet, in bytes, that can leave from `data_path_addr`.
    pub underlay_mtu: u32,
    /// The largest packet that each other node accepts, by outer address. Only nodes that accept less than
    /// `underlay_mtu` are listed.
    pub smaller_mtus: Arc<BTreeMap<IpAddr, u32>>,
    /// MTU of the link that the default route uses.
    pub outside_mtu: u32,
    /// A message that says what the kernel lacks for encrypted networks. `None` if it lacks nothing.
    ///
    /// To find out, the worker creates a security association, for which the kernel may load modules. So the result
    /// is kept. If something is missing, the worker checks again before it refuses a user's request.
    pub lacks_esp: Option<Arc<str>>,
    /// The gateway bridge's address and subnet. `None` if no subnet is free; then no sandbox can reach the external
    /// network.
    pub gateway_cidr: Option<Ipv4Net>,
    /// The indices of the interfaces with IPv4 that swarmd has not made.
    pub interfaces: Arc<BTreeSet<u32>>,
}

/// True if VXLAN packets from `local` can be sent to the address `to`.
pub(crate) fn can_send_to(local: IpAddr, to: IpAddr) -> bool {
    is_host(&to) && local.is_ipv4() == to.is_ipv4()
}

/// True if this can be the address of a single host.
pub(crate) fn is_host(addr: &IpAddr) -> bool {
    let is_broadcast = matches!(addr, IpAddr::V4(v4) if v4.is_broadcast());
    !addr.is_unspecified() && !addr.is_multicast() && !is_broadcast
}
