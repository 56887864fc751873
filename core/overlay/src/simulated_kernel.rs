//! A simulated kernel for tests: it applies each step to the observed state, with the side effects that a real kernel
//! has. For example, a deleted device loses its entries.

use crate::{Act, Allowed, Desired, FdbEntry, Forwarding, Observed, Op, Port, Rules, Segment};
use alloc::collections::BTreeSet;
use alloc::sync::Arc;

impl Observed {
    /// The state of a kernel that holds exactly what is desired.
    pub fn matching(desired: &Desired) -> Self {
        let segments = desired.segments.iter().map(|(scope, segment)| (*scope, Segment::clone(segment)));
        Self { segments: segments.collect() }
    }

    /// Applies a step as the kernel does.
    pub fn apply(&mut self, op: &Op) {
        let segment = self.segments.entry(op.scope).or_default();
        // In the kernel the elements of the port check are one set, which does not depend on the ports that exist. So they
        // are collected first, and assigned to the ports again after the step.
        let mut elements: BTreeSet<Allowed> = segment.allowed().collect();
        segment.apply_to_rules(op, &mut elements);
        segment.apply_to_devices(&op.act);
        segment.apply_to_ports(&op.act);
        segment.apply_to_entries(&op.act);
        segment.distribute_elements(elements);
        if *segment == Segment::default() {
            self.segments.remove(&op.scope);
        }
    }
}

impl Segment {
    fn apply_to_rules(&mut self, op: &Op, elements: &mut BTreeSet<Allowed>) {
        match &op.act {
            Act::LoadRules { gateway_settings, filter, allowed, admitted } => {
                self.rules = Some(Rules::new(op.scope, *gateway_settings, *filter));
                self.admitted.clone_from(admitted);
                *elements = allowed.iter().copied().collect();
            }
            Act::DeleteRules | Act::DeleteNamespace => {
                self.rules = None;
                self.admitted = Default::default();
                elements.clear();
            }
            Act::Allow(allowed) => {
                elements.insert(*allowed);
            }
            Act::Forbid(allowed) => {
                elements.remove(allowed);
            }
            Act::Admit(admission) => {
                self.admitted.extend([*admission]);
            }
            Act::Revoke(admission) => {
                self.admitted.remove(admission);
            }
            _ => {}
        }
    }

    fn distribute_elements(&mut self, elements: BTreeSet<Allowed>) {
        self.strays.clear();
        self.ports_mut().for_each(|port| port.allowed.clear());
        for element in elements {
            match self.port_mut(&element.port) {
                Some(port) if port.link.mac == element.mac => port.allowed.extend([element.ip]),
                _ => self.strays.extend([element]),
            }
        }
    }

    fn apply_to_devices(&mut self, act: &Act) {
        match act {
            Act::AddNamespace => self.namespace = true,
            Act::DeleteNamespace => *self = Self::default(),
            Act::AddBridge(bridge) | Act::SetBridge(bridge) => {
                if self.bridge.as_ref().is_none_or(|held| !held.keeps_neighbours(Some(bridge))) {
                    self.neighbours.clear();
                }
                self.namespace = true;
                self.bridge = Some(bridge.clone());
            }
            Act::DeleteBridge => self.remove_bridge(),
            Act::LoadGuard(guard) => {
                self.namespace = true;
                self.guard = Some(guard.clone());
            }
            Act::DeleteGuard => self.guard = None,
            Act::Forward(interfaces) => {
                self.namespace = true;
                self.forwarding = Some(Forwarding { interfaces: interfaces.clone(), works: true });
            }
            Act::StopForwarding => self.forwarding = None,
            Act::AddVxlan(vxlan) | Act::SetVxlan(vxlan) => self.vxlan = Some(vxlan.clone()),
            Act::DeleteVxlan => {
                self.vxlan = None;
                self.fdb.clear();
            }
            Act::DetachPrograms => self.has_old_programs = false,
            _ => {}
        }
    }

    fn remove_bridge(&mut self) {
        self.bridge = None;
        self.neighbours.clear();
        let on_device = self.fdb.iter().filter(|(_, entry)| entry.vtep.is_some());
        self.fdb = on_device.map(|(mac, entry)| (*mac, FdbEntry { bridged: false, ..*entry })).collect();
        self.vxlan.iter_mut().for_each(|vxlan| vxlan.on_bridge = false);
        self.ports_mut().for_each(|port| port.link.plugged = false);
    }

    fn apply_to_ports(&mut self, act: &Act) {
        match act {
            Act::AddPort(name, link) => {
                let (addresses, routes, allowed) = Default::default();
                self.ports.insert(*name, Arc::new(Port { link: link.clone(), addresses, routes, allowed }));
            }
            Act::DeletePort(name) => {
                self.ports.remove(name);
            }
            Act::SetPort { port, want, .. } => self.change_port(port, |p| {
                p.link = want.clone();
                // Once the port is lent, the container engine sets the addresses and routes.
                if want.inside.is_lent() {
                    p.addresses.clear();
                    p.routes.clear();
                }
            }),
            Act::AddAddress(port, _, address) => self.change_port(port, |p| p.addresses.extend([*address])),
            // An interface that loses its last address of a family loses that family's routes too.
            Act::DeleteAddress(port, _, address) => self.change_port(port, |p| {
                p.addresses.remove(address);
                let is_v4 = address.addr().is_ipv4();
                if !p.addresses.iter().any(|a| a.addr().is_ipv4() == is_v4) {
                    p.routes.retain(|r| r.to.addr().is_ipv4() != is_v4);
                }
            }),
            Act::PutRoute(port, _, route) => self.change_port(port, |p| {
                p.routes.retain(|r| r.to != route.to);
                p.routes.insert(*route);
            }),
            Act::DeleteRoute(port, _, route) => self.change_port(port, |p| p.routes.retain(|r| r != route)),
            _ => {}
        }
    }

    fn change_port(&mut self, port: &crate::PortName, change: impl FnOnce(&mut Port)) {
        if let Some(port) = self.port_mut(port) {
            change(port);
        }
    }

    fn apply_to_entries(&mut self, act: &Act) {
        match act {
            Act::PutFdb(mac, vtep) => {
                self.fdb.extend([(*mac, FdbEntry { vtep: Some(*vtep), bridged: true })]);
            }
            Act::DeleteFdb(mac, gone) => {
                let Some(held) = self.fdb.get(mac).copied() else { return };
                // `gone` says which tables lose the MAC: that of the VXLAN device (`vtep`), that of the bridge, or both.
                let vtep = if gone.vtep.is_some() { None } else { held.vtep };
                let entry = FdbEntry { vtep, bridged: held.bridged && !gone.bridged };
                if entry.vtep.is_some() || entry.bridged {
                    self.fdb.insert(*mac, entry);
                } else {
                    self.fdb.remove(mac);
                }
            }
            Act::PutNeighbour(ip, mac) => self.neighbours.extend([(*ip, *mac)]),
            Act::DeleteNeighbour(ip) => self.neighbours.remove(ip),
            _ => {}
        }
    }
}
