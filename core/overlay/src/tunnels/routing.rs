//! The routing rules and routes that lead into the WireGuard device.
//!
//! The rules match only the ports of VXLAN and gossip, so ssh and the sessions with managers still work when a tunnel is broken.

use super::TunnelTarget;
use crate::guard::Mark;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::net::IpAddr;
use ipnet::IpNet;
use swarm_model::{GOSSIP_PORT, Protocol};

pub const TRAFFIC_TABLE: u32 = 0x7377_6701;
/// Leads probes into the device before the traffic follows.
pub const PROBE_TABLE: u32 = 0x7377_6702;
/// The rules for ports do not match a packet whose mark has this bit.
pub const BYPASS_BIT: u32 = Mark::CLEAR_PROBE.0 ^ Mark::TUNNEL_PROBE.0;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Routing {
    pub rules: BTreeSet<TunnelRule>,
    pub routes: BTreeSet<TunnelRoute>,
}

/// It applies only to the host's own packets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TunnelRule {
    pub is_ipv4: bool,
    pub matches: RuleMatch,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RuleMatch {
    ToPort(Protocol, u16),
    FromPort(Protocol, u16),
    Probe,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TunnelRoute {
    pub table: u32,
    pub to: IpNet,
    pub action: RouteAction,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RouteAction {
    Device {
        source: IpAddr,
    },
    /// Takes over when the kernel deletes the device's routes, even if the guard is gone too.
    Blackhole,
}

impl Routing {
    pub fn of(target: &TunnelTarget) -> Self {
        let phase = target.encryption.phase;
        let device = RouteAction::Device { source: target.addr };
        let everywhere = IpNet::new_assert(target.addr, 0).trunc();
        let for_probes = |action| TunnelRoute { table: PROBE_TABLE, to: everywhere, action };
        let for_traffic = |to: IpAddr, action| TunnelRoute { table: TRAFFIC_TABLE, to: to.into(), action };
        let mut routes = BTreeSet::from([device, RouteAction::Blackhole].map(for_probes));
        // The inner address of a translated peer has its route before the first forwarding entry names it, and after the last.
        let routed = target
            .peers
            .values()
            .filter(|peer| phase.uses_tunnels() || peer.identity.addr != peer.outer_addr);
        routes.extend(routed.map(|peer| for_traffic(peer.identity.addr, device)));
        if phase.is_on() {
            let all =
                target.peers.values().map(|peer| peer.identity.addr).chain(target.keyless.values().copied());
            routes.extend(all.map(|to| for_traffic(to, RouteAction::Blackhole)));
        }
        let mut matches =
            Vec::from([RuleMatch::Probe, RuleMatch::ToPort(Protocol::Udp, target.data_path_port)]);
        if phase.uses_tunnels() {
            matches.extend(
                [Protocol::Udp, Protocol::Tcp].map(|protocol| RuleMatch::ToPort(protocol, GOSSIP_PORT)),
            );
            matches.push(RuleMatch::FromPort(Protocol::Tcp, GOSSIP_PORT));
        }
        let is_ipv4 = target.addr.is_ipv4();
        Self { rules: matches.into_iter().map(|matches| TunnelRule { is_ipv4, matches }).collect(), routes }
    }
}
