//! Derives the desired state of this host's own networks.
//!
//! A bridge network is an overlay's segment without a VXLAN device: the same kind of namespace and bridge, the same
//! check on each port, the same names, the same egress path. Docker puts such a bridge into the host's own
//! namespace and gives it the gateway's address. swarmd gives the host no address on the bridge. So the host cannot reach the
//! sandboxes there, and its firewall does not affect traffic between them.

use super::HostObjects;
use crate::mtu::local_mtu;
use crate::port::{EndpointPort, MacvlanPort, cidrs, ports_on_bridge};
use crate::sandbox::{Local, local_endpoints};
use crate::{Bridge, Desired, HostFacts, OverlayNs, PortMemo, Rules, Scope, Segment};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{LocalNetwork, SandboxId};

/// One of the host's own networks, with the endpoints on it.
type NetworkWithEndpoints<'a> = (&'a LocalNetwork, &'a Vec<Local<'a>>);

impl Desired {
    /// Adds the host's own networks. `with_default_route`: the sandboxes that reach the external network through the
    /// gateway bridge. This function adds those on a bridge network of this host, unless the network is internal.
    pub(crate) fn add_host_networks(
        &mut self,
        here: HostObjects<'_>,
        facts: &HostFacts,
        with_default_route: &mut BTreeSet<SandboxId>,
        memo: &mut PortMemo,
    ) {
        let own = local_endpoints(here.endpoints, here.sandboxes, facts.node);
        let networks = own.iter().filter_map(|(id, locals)| Some((here.networks.get(id)?, locals)));
        let (bridges, macvlans): (Vec<NetworkWithEndpoints<'_>>, Vec<NetworkWithEndpoints<'_>>) =
            networks.partition(|(network, _)| network.parent.is_none());
        for (network, locals) in bridges {
            let ns = OverlayNs::of(network.id);
            self.names.insert(ns, network.name().clone());
            self.segments.insert(Scope::Overlay(ns), Arc::new(bridge_segment(network, locals, facts, memo)));
            locals.iter().for_each(|local| self.record_port(Scope::Overlay(ns), local));
            if !network.spec.internal {
                with_default_route.extend(locals.iter().map(|local| local.sandbox.id));
            }
        }
        self.add_macvlans(&macvlans, facts, with_default_route.clone(), memo);
    }

    fn add_macvlans(
        &mut self,
        networks: &[NetworkWithEndpoints<'_>],
        facts: &HostFacts,
        mut with_default_route: BTreeSet<SandboxId>,
        memo: &mut PortMemo,
    ) {
        let mut ports = BTreeMap::new();
        for (network, locals) in networks {
            let (subnets, mtu) = (cidrs(&network.subnets), local_mtu(network, facts));
            for local in *locals {
                // A sandbox gets only one default route, because with two it would be unclear which one is used.
                let gets_default_route = with_default_route.insert(local.sandbox.id);
                let gateways = if gets_default_route {
                    network.subnets.iter().map(|subnet| subnet.gateway).collect()
                } else {
                    Vec::new()
                };
                let port = MacvlanPort {
                    endpoint: EndpointPort::of(local, &subnets, mtu),
                    parent: network.parent.clone(),
                    gateways,
                };
                ports.insert(
                    local.port_name(),
                    memo.macvlans.get(local.port_name(), port, MacvlanPort::derive),
                );
                self.record_port(Scope::Macvlan, local);
            }
        }
        if !ports.is_empty() {
            let segment = Segment { namespace: true, ports, ..Segment::default() };
            self.segments.insert(Scope::Macvlan, Arc::new(segment));
        }
    }

    pub(crate) fn record_port(&mut self, scope: Scope, local: &Local<'_>) {
        self.ports_of_sandboxes.push((local.sandbox.id, scope, local.port_name()));
    }
}

fn bridge_segment(
    network: &LocalNetwork,
    locals: &[Local<'_>],
    facts: &HostFacts,
    memo: &mut PortMemo,
) -> Segment {
    let mtu = local_mtu(network, facts);
    Segment {
        namespace: true,
        bridge: Some(Bridge::of_network(mtu)),
        rules: Some(Rules::of(Scope::Overlay(OverlayNs::of(network.id)), None)),
        ports: ports_on_bridge(locals, &network.subnets, mtu, false, memo),
        ..Segment::default()
    }
}
