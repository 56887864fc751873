//! Derives the desired state of this host's kernel from an assignment and the local sandboxes.

mod filter_elements;
mod host_networks;

use crate::guard::{Guard, GuardElement};
use crate::host_facts::{HostFacts, can_send_to};
use crate::mtu::mtu_towards;
use crate::names::{OverlayNs, PortName};
use crate::port::{GatewayPort, ports_on_bridge};
use crate::sandbox::{Local, local_endpoints};
use crate::tunnels::source_addresses;
use crate::{
    Bridge, Filter, Forwarding, GatewaySettings, IndexedAssignment, LocalSandbox, PortMemo, Rules,
    SandboxKind, Scope, Segment, Vxlan, gateway, path_check,
};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{
    DnsName, Endpoint, EndpointId, LocalNetwork, Network, NetworkId, NodeAssignment, Peer, SandboxId, Vni,
};

/// The desired state of a host. Cheap to clone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Desired {
    pub segments: BTreeMap<Scope, Arc<Segment>>,
    /// Names of the networks, for messages to users.
    pub names: BTreeMap<OverlayNs, DnsName>,
    /// Every port, with its sandbox and scope.
    pub ports_of_sandboxes: Vec<(SandboxId, Scope, PortName)>,
}

impl Desired {
    /// The state of a host without any of our objects.
    pub fn nothing() -> Self {
        Self::default()
    }

    /// The desired state of a host without networks of its own. Reads all endpoints.
    pub fn derive(assigned: &NodeAssignment, sandboxes: &[Arc<LocalSandbox>], facts: &HostFacts) -> Self {
        let (networks, endpoints) = (BTreeMap::new(), BTreeMap::new());
        Self::derive_with_host_networks(
            &IndexedAssignment::new(facts.node, assigned.clone()),
            HostObjects { sandboxes, networks: &networks, endpoints: &endpoints },
            facts,
            &mut PortMemo::default(),
        )
    }

    /// Derives only the ports whose input differs from that in `memo`. Takes about the same time for many endpoints of other hosts
    /// as for few.
    pub fn derive_with_host_networks(
        assigned: &IndexedAssignment,
        here: HostObjects<'_>,
        facts: &HostFacts,
        memo: &mut PortMemo,
    ) -> Self {
        let sandboxes = here.sandboxes;
        let local = local_endpoints(&assigned.endpoints, sandboxes, facts.node);
        let mut desired = Self::default();
        for (id, locals) in &local {
            let Some(network) = assigned.networks.get(id) else { continue };
            // If the kernel lacks ESP or AES-GCM, nothing of an encrypted network is built, not even its namespace.
            if assigned.uses_esp(network) && facts.lacks_esp.is_some() {
                continue;
            }
            desired.add_overlay(network, locals, &Context { assigned, facts }, memo);
        }
        if let Some(segment) = path_check::segment(assigned, facts) {
            desired.segments.insert(Scope::Overlay(OverlayNs::PATH_CHECK), Arc::new(segment));
        }
        let guard = desired.guard(assigned, facts).map(Arc::new);
        let mut gateway_users = GatewayUsers::of(assigned, sandboxes, &local);
        desired.add_host_networks(here, facts, &mut gateway_users.outgoing, memo);
        if let Some(gateway_cidr) = facts.gateway_cidr {
            let data_path_port = assigned.settings.data_path_port;
            let gateway_settings =
                GatewaySettings { gateway_cidr, vtep: facts.data_path_addr, data_path_port };
            desired.add_gateway(gateway_settings, &gateway_users, facts, memo);
        }
        desired.put_guard(guard);
        memo.forget_unused();
        desired
    }

    /// The rules for the VXLAN packets of all networks that have a VXLAN device here.
    fn guard(&self, assigned: &IndexedAssignment, facts: &HostFacts) -> Option<Guard> {
        let has_device = |scope: Scope| self.segment(scope).is_some_and(|segment| segment.vxlan.is_some());
        let phase = assigned.settings.encryption.phase;
        let networks = assigned.networks.values();
        let mut elements = BTreeSet::new();
        for network in networks.filter(|network| has_device(Scope::Overlay(OverlayNs::of(network.id)))) {
            let vni = network.vni;
            let is_encrypted = network.spec.encrypted;
            elements.insert(if is_encrypted {
                GuardElement::Encrypted(vni)
            } else {
                GuardElement::Plain(vni)
            });
            let vteps = assigned
                .peers_on(&network.id)
                .flat_map(|peer| source_addresses(assigned, &peer.node).chain([peer.data_path_addr]));
            let reachable = vteps.filter(|to| can_send_to(facts.data_path_addr, *to));
            elements.extend(reachable.map(|to| GuardElement::Member(vni, to)));
        }
        if let Some(path_check) = self.segment(Scope::Overlay(OverlayNs::PATH_CHECK)) {
            elements.insert(GuardElement::Plain(Vni::PATH_CHECK));
            let vteps = path_check.fdb.values().filter_map(|entry| entry.vtep);
            let probing = assigned
                .members
                .keys()
                .take_while(|_| phase.has_tunnels())
                .flat_map(|node| source_addresses(assigned, node));
            let senders = vteps.chain(probing.filter(|from| can_send_to(facts.data_path_addr, *from)));
            elements.extend(senders.map(|from| GuardElement::Member(Vni::PATH_CHECK, from)));
        }
        let guard =
            Guard { vtep: facts.data_path_addr, port: assigned.settings.data_path_port, phase, elements };
        (phase.has_tunnels() || !guard.elements.is_empty()).then_some(guard)
    }

    /// Replaces the guard, which is part of the gateway's segment.
    pub fn put_guard(&mut self, guard: Option<Arc<Guard>>) {
        if self.segment(Scope::Gateway).and_then(|held| held.guard.as_ref()) != guard.as_ref() {
            let gateway = Arc::make_mut(self.segments.entry(Scope::Gateway).or_default());
            gateway.namespace = true;
            gateway.guard = guard;
        }
    }

    fn add_overlay(
        &mut self,
        network: &Network,
        locals: &[Local<'_>],
        context: &Context<'_>,
        memo: &mut PortMemo,
    ) {
        let ns = OverlayNs::of(network.id);
        let segment = overlay_segment(network, locals, context, memo);
        locals.iter().for_each(|local| self.record_port(Scope::Overlay(ns), local));
        self.names.insert(ns, network.name().clone());
        self.segments.insert(Scope::Overlay(ns), Arc::new(segment));
    }

    fn add_gateway(
        &mut self,
        gateway_settings: GatewaySettings,
        users: &GatewayUsers<'_>,
        facts: &HostFacts,
        memo: &mut PortMemo,
    ) {
        let gateway_cidr = gateway_settings.gateway_cidr;
        let mtu = facts.outside_mtu.clamp(576, 65_535);
        let addresses = gateway::assign(gateway_cidr, users.sandboxes.iter().map(|s| (s.id, s.gateway)));
        let mut ports = BTreeMap::new();
        // A container has no port here, because its engine provides egress.
        let has_port =
            |s: &&Arc<LocalSandbox>| users.outgoing.contains(&s.id) && s.kind != SandboxKind::Container;
        for sandbox in users.sandboxes.iter().filter(has_port) {
            if let Some(address) = addresses.get(&sandbox.id) {
                let name = PortName::of_gateway(sandbox.id);
                let netns = sandbox.netns.clone();
                let is_reachable = users.reachable_by_port.contains(&sandbox.id);
                let port = GatewayPort { netns, address: *address, gateway_cidr, mtu, is_reachable };
                ports.insert(name, memo.gateways.get(name, port, GatewayPort::derive));
                self.ports_of_sandboxes.push((sandbox.id, Scope::Gateway, name));
            }
        }
        let forwarding = Forwarding { interfaces: facts.interfaces.clone(), works: true };
        let segment = Segment {
            namespace: true,
            forwarding: (!ports.is_empty()).then_some(forwarding),
            bridge: Some(Bridge::of_gateway(mtu, gateway_cidr)),
            rules: Some(Rules::of(Scope::Gateway, Some(gateway_settings))),
            ports,
            ..Segment::default()
        };
        self.segments.insert(Scope::Gateway, Arc::new(segment));
    }

    pub fn segment(&self, scope: Scope) -> Option<&Arc<Segment>> {
        self.segments.get(&scope)
    }

    /// The name of a scope in messages to users.
    pub fn title(&self, scope: Scope) -> alloc::string::String {
        match scope {
            Scope::Gateway => alloc::format!("bridge {scope}"),
            Scope::Macvlan => "interfaces of macvlan networks".into(),
            Scope::Overlay(OverlayNs::PATH_CHECK) => "the data path check network".into(),
            Scope::Overlay(ns) => match self.names.get(&ns) {
                Some(name) => alloc::format!("network {name} ({scope})"),
                None => alloc::format!("network {scope}"),
            },
        }
    }
}

/// The input for building one network.
struct Context<'a> {
    assigned: &'a IndexedAssignment,
    facts: &'a HostFacts,
}

/// The sandboxes of this host, and those that need an interface on the gateway bridge.
struct GatewayUsers<'a> {
    sandboxes: &'a [Arc<LocalSandbox>],
    /// Sandboxes that can reach the external network.
    outgoing: BTreeSet<SandboxId>,
    /// Sandboxes that other sandboxes of this host can reach through a published port.
    reachable_by_port: BTreeSet<SandboxId>,
}

impl<'a> GatewayUsers<'a> {
    /// A sandbox can reach the external network if it has an endpoint on a network that is not internal. `ingress`
    /// counts only if the sandbox is on no internal network, because a published port must not give an internal sandbox
    /// external access.
    fn of(
        assigned: &NodeAssignment,
        sandboxes: &'a [Arc<LocalSandbox>],
        local: &BTreeMap<NetworkId, Vec<Local<'_>>>,
    ) -> Self {
        let (mut outgoing, mut internal, mut on_ingress) =
            (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for (id, locals) in local {
            let set = match assigned.networks.get(id) {
                // The only predefined network of the cluster is `ingress`.
                Some(network) if network.predefined => &mut on_ingress,
                Some(network) if !network.spec.internal => &mut outgoing,
                Some(_) | None => &mut internal,
            };
            // A virtual machine has no second interface that could be on the gateway bridge.
            set.extend(locals.iter().filter(|local| !local.is_machine()).map(|local| local.sandbox.id));
        }
        let with_ports = sandboxes.iter().filter(|s| !s.ports.is_empty()).map(|s| s.id);
        let reachable_by_port = on_ingress.iter().copied().chain(with_ports).collect();
        outgoing.extend(on_ingress.difference(&internal).copied());
        Self { sandboxes, outgoing, reachable_by_port }
    }
}

fn overlay_segment(
    network: &Network,
    locals: &[Local<'_>],
    context: &Context<'_>,
    memo: &mut PortMemo,
) -> Segment {
    let (facts, settings) = (context.facts, &context.assigned.settings);
    let others = context.assigned.peers_on(&network.id).map(|peer| peer.data_path_addr);
    let mtu = mtu_towards(others, network, context.assigned, facts);
    let vxlan = Vxlan {
        vni: network.vni,
        port: settings.data_path_port,
        local: facts.data_path_addr,
        nolearning: true,
        mtu,
        up: true,
        on_bridge: true,
    };
    let remote = context.assigned.remote_entries(&network.id, facts.data_path_addr);
    let is_ingress = network.predefined;
    let (filter, admitted) = if is_ingress {
        let routers = context.assigned.remote_routers(&network.id).map(|router| router.mac);
        (Some(Filter::Ingress), filter_elements::of_ingress(locals, routers))
    } else {
        let elements = filter_elements::of_policies(locals, context.assigned);
        ((!elements.is_empty()).then_some(Filter::Policy), elements)
    };
    Segment {
        namespace: true,
        bridge: Some(Bridge::of_network(mtu)),
        vxlan: Some(vxlan),
        fdb: remote.fdb,
        neighbours: remote.neighbours,
        rules: Some(Rules::new(Scope::Overlay(OverlayNs::of(network.id)), None, filter)),
        admitted,
        ports: ports_on_bridge(locals, &network.subnets, mtu, is_ingress, memo),
        ..Segment::default()
    }
}

/// Nodes that have endpoints but cannot be reached from this host.
pub fn out_of_reach<'a>(assigned: &'a IndexedAssignment, facts: &HostFacts) -> Vec<&'a Peer> {
    let others = assigned.peers.values().filter(|peer| peer.node != facts.node);
    let out_of_reach = others.filter(|peer| !can_send_to(facts.data_path_addr, peer.data_path_addr));
    out_of_reach.filter(|peer| assigned.has_endpoints(&peer.node)).collect()
}

/// The sandboxes of this host, and everything about its own networks.
#[derive(Debug, Clone, Copy)]
pub struct HostObjects<'a> {
    pub sandboxes: &'a [Arc<LocalSandbox>],
    /// The host's own networks, and the endpoints on them.
    pub networks: &'a BTreeMap<NetworkId, LocalNetwork>,
    pub endpoints: &'a BTreeMap<EndpointId, Endpoint>,
}
