//! Computes the steps from the observed state to the desired one, in an order that the kernel accepts.
//!
//! First everything superfluous is removed: entries and ports before the devices and namespaces that contain them.
//! Then everything missing is added, in the opposite order. Entries for other hosts are added before local ports, so
//! that a sandbox's first packet can be delivered. Announcements of changed addresses come after the entries and before
//! the ports, because a new sandbox need not hear about its own address.

use crate::announce::announcements;
use crate::differences::differences;
use crate::{Act, Allowed, Desired, Op, Port, PortName, Rules, Scope, Segment, SharedMap};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::IpAddr;
use ipnet::IpNet;

/// The state of the kernel, by scope. It has the same form as [`Desired`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Observed {
    pub segments: BTreeMap<Scope, Segment>,
}

/// Returns the steps that turn `observed` into `desired`. Empty exactly if nothing differs.
pub fn diff(observed: &Observed, desired: &Desired) -> Vec<Op> {
    let nothing = Segment::default();
    let scopes: BTreeSet<Scope> = observed.segments.keys().chain(desired.segments.keys()).copied().collect();
    let step = |scope: Scope| {
        let have = observed.segments.get(&scope).unwrap_or(&nothing);
        let want = desired.segments.get(&scope).map_or(&nothing, Arc::as_ref);
        diff_segment(scope, have, want)
    };
    scopes.into_iter().flat_map(step).collect()
}

/// Returns the steps that turn a host with the state `old` into one with the state `new`: the same steps as [`diff`],
/// but without reading the kernel. Segments shared by both cost nothing.
pub fn delta(old: &Desired, new: &Desired) -> Vec<Op> {
    let nothing = Arc::new(Segment::default());
    let scopes: BTreeSet<Scope> = old.segments.keys().chain(new.segments.keys()).copied().collect();
    let step = |scope: Scope| {
        let have = old.segments.get(&scope).unwrap_or(&nothing);
        let want = new.segments.get(&scope).unwrap_or(&nothing);
        if Arc::ptr_eq(have, want) { Vec::new() } else { diff_segment(scope, have, want) }
    };
    scopes.into_iter().flat_map(step).collect()
}

/// Returns the steps for one scope.
pub fn diff_segment(scope: Scope, have: &Segment, want: &Segment) -> Vec<Op> {
    let mut steps = Steps::default();
    if want.namespace {
        let changed_ports = differences(&have.ports, &want.ports);
        // The programs would keep forwarding by their outdated maps, so they go first.
        steps.removals.extend(have.has_old_programs.then_some(Act::DetachPrograms));
        steps.guard(have, want);
        steps.forwarding_entries(have, want);
        steps.neighbours(have, want);
        steps.ports(have, want, &changed_ports);
        steps.announcements(have, want, &changed_ports);
        steps.devices(have, want);
        steps.rules(have, want, &changed_ports);
        steps.forwarding(have, want);
    } else {
        steps.remove_all(scope, have);
    }
    steps.in_order().into_iter().map(|act| Op { scope, act }).collect()
}

/// False if there is no bridge yet, or if the kernel may drop its neighbor entries when its settings are corrected.
fn keeps_neighbours(have: &Segment, want: &Segment) -> bool {
    have.bridge.as_ref().is_some_and(|bridge| bridge.keeps_neighbours(want.bridge.as_ref()))
}

/// True if the VXLAN device exists and need not be created anew.
fn keeps_device(have: &Segment, want: &Segment) -> bool {
    have.vxlan.as_ref().zip(want.vxlan.as_ref()).is_some_and(|(have, want)| have.same_device(want))
}

/// True if the port can be changed without being created anew. An interface that is lent to a container engine, or comes
/// back from it, changes its namespace but stays the same interface.
fn keeps_interface(have: &Port, want: &Port) -> bool {
    have.link.same_device(&want.link) || have.link.inside.is_lent() || want.link.inside.is_lent()
}

/// The steps by kind. `in_order` puts them in sequence.
#[derive(Default)]
struct Steps {
    removals: Vec<Act>,
    device_removals: Vec<Act>,
    devices: Vec<Act>,
    entries: Vec<Act>,
    /// Addresses of other hosts' endpoints that were added, removed or got another MAC, on a bridge that stays.
    changed_neighbours: BTreeSet<IpAddr>,
    announcements: Vec<Act>,
    ports: Vec<Act>,
}

impl Steps {
    fn in_order(self) -> Vec<Act> {
        [self.removals, self.device_removals, self.devices, self.entries, self.announcements, self.ports]
            .concat()
    }

    fn remove_all(&mut self, scope: Scope, have: &Segment) {
        self.removals.extend(have.ports.keys().copied().map(Act::DeletePort));
        if have.forwarding.is_some() {
            self.removals.push(Act::StopForwarding);
        }
        if have.vxlan.is_some() {
            self.device_removals.push(Act::DeleteVxlan);
        }
        match scope {
            Scope::Gateway => {
                if have.bridge.is_some() {
                    self.device_removals.push(Act::DeleteBridge);
                }
                // A table without rules is not observed. So if there is a bridge, the table is deleted too, in case
                // it exists.
                if have.rules.is_some() || have.bridge.is_some() {
                    self.device_removals.push(Act::DeleteRules);
                }
                if have.guard.is_some() {
                    self.device_removals.push(Act::DeleteGuard);
                }
            }
            Scope::Overlay(_) if have.namespace => self.device_removals.push(Act::DeleteNamespace),
            Scope::Overlay(_) | Scope::Macvlan => {}
        }
    }

    fn guard(&mut self, have: &Segment, want: &Segment) {
        match (&have.guard, &want.guard) {
            (have, Some(want)) if have.as_ref() == Some(want) => {}
            (_, Some(want)) => self.devices.push(Act::LoadGuard(want.clone())),
            (Some(_), None) => self.device_removals.push(Act::DeleteGuard),
            (None, None) => {}
        }
    }

    /// Call this after the steps for the bridge and its rules, which check what sandboxes send.
    fn forwarding(&mut self, have: &Segment, want: &Segment) {
        match (&have.forwarding, &want.forwarding) {
            (have, want) if have == want => {}
            (_, Some(want)) => self.devices.push(Act::Forward(want.interfaces.clone())),
            (_, None) => self.removals.push(Act::StopForwarding),
        }
    }

    fn devices(&mut self, have: &Segment, want: &Segment) {
        if !have.namespace {
            self.devices.push(Act::AddNamespace);
        }
        match (&have.bridge, &want.bridge) {
            (Some(have), Some(want)) if have == want => {}
            (Some(_), Some(want)) => self.devices.push(Act::SetBridge(want.clone())),
            (None, Some(want)) => self.devices.push(Act::AddBridge(want.clone())),
            (Some(_), None) => self.device_removals.push(Act::DeleteBridge),
            (None, None) => {}
        }
        match (&have.vxlan, &want.vxlan) {
            (Some(have), Some(want)) if have == want => {}
            (Some(have), Some(want)) if have.same_device(want) => {
                self.devices.push(Act::SetVxlan(want.clone()))
            }
            (have, want) => {
                if have.is_some() {
                    self.device_removals.push(Act::DeleteVxlan);
                }
                self.devices.extend(want.clone().map(Act::AddVxlan));
            }
        }
    }

    /// A new table is loaded together with its elements, so the elements of an outdated table need no steps.
    fn rules(&mut self, have: &Segment, want: &Segment, changed_ports: &BTreeSet<&PortName>) {
        if have.rules == want.rules {
            self.admissions(have, want);
            self.port_check_elements(have, want, changed_ports);
            return;
        }
        match want.rules {
            Some(Rules { gateway_settings, filter, .. }) => {
                let (allowed, admitted) = (want.allowed().collect(), want.admitted.clone());
                self.devices.push(Act::LoadRules { gateway_settings, filter, allowed, admitted });
            }
            None => self.device_removals.push(Act::DeleteRules),
        }
    }

    /// A router is admitted before its forwarding entry exists, and a target before its port, so that no first packet is lost. Likewise, a
    /// port exists only while it is protected.
    fn admissions(&mut self, have: &Segment, want: &Segment) {
        self.removals.extend(have.admitted.difference(&want.admitted).into_iter().map(Act::Revoke));
        self.devices.extend(want.admitted.difference(&have.admitted).into_iter().map(Act::Admit));
    }

    fn port_check_elements(&mut self, have: &Segment, want: &Segment, changed_ports: &BTreeSet<&PortName>) {
        let elements_of = |segment: &Segment| -> Vec<Allowed> {
            let ports = changed_ports.iter().flat_map(|name| segment.allowed_of(name));
            ports.chain(segment.strays.iter().copied()).collect()
        };
        self.removals
            .extend(elements_of(have).into_iter().filter(|element| !want.allows(element)).map(Act::Forbid));
        self.ports
            .extend(elements_of(want).into_iter().filter(|element| !have.allows(element)).map(Act::Allow));
    }

    fn forwarding_entries(&mut self, have: &Segment, want: &Segment) {
        // The entries disappear with their device.
        let none = SharedMap::default();
        let fdb = if keeps_device(have, want) { &have.fdb } else { &none };
        let (gone, missing) = fdb.difference(&want.fdb);
        self.removals.extend(gone.into_iter().map(|(mac, entry)| Act::DeleteFdb(*mac, *entry)));
        for (mac, entry) in missing {
            self.entries.extend(entry.vtep.map(|vtep| Act::PutFdb(*mac, vtep)));
        }
    }

    fn neighbours(&mut self, have: &Segment, want: &Segment) {
        let none = SharedMap::default();
        let keeps_neighbours = keeps_neighbours(have, want);
        let neighbours = if keeps_neighbours { &have.neighbours } else { &none };
        let (gone, missing) = neighbours.difference(&want.neighbours);
        if keeps_neighbours {
            self.changed_neighbours.extend(gone.iter().chain(&missing).map(|(ip, _)| **ip));
        }
        self.removals.extend(gone.into_iter().map(|(ip, _)| Act::DeleteNeighbour(*ip)));
        self.entries.extend(missing.into_iter().map(|(ip, mac)| Act::PutNeighbour(*ip, *mac)));
    }

    /// Nothing is announced on a new bridge, because no sandbox there remembers any address.
    fn announcements(&mut self, have: &Segment, want: &Segment, changed_ports: &BTreeSet<&PortName>) {
        if keeps_neighbours(have, want) && want.bridge.is_some() {
            let all = announcements(have, want, changed_ports, &self.changed_neighbours);
            self.announcements.extend(all.into_iter().map(|(ip, mac)| Act::Announce(ip, mac)));
        }
    }

    fn ports(&mut self, have: &Segment, want: &Segment, changed_ports: &BTreeSet<&PortName>) {
        for name in changed_ports {
            let Some(want) = want.ports.get(name) else {
                self.removals.push(Act::DeletePort(**name));
                continue;
            };
            match have.ports.get(name) {
                Some(have) if keeps_interface(have, want) => self.update_port(**name, have, want),
                Some(_) => {
                    self.removals.push(Act::DeletePort(**name));
                    self.new_port(**name, want);
                }
                None => self.new_port(**name, want),
            }
        }
    }

    fn new_port(&mut self, name: PortName, want: &Port) {
        let inside = &want.link.inside;
        self.ports.push(Act::AddPort(name, want.link.clone()));
        self.ports.extend(want.addresses.iter().map(|a| Act::AddAddress(name, inside.clone(), *a)));
        self.ports.extend(want.routes.iter().map(|r| Act::PutRoute(name, inside.clone(), *r)));
    }

    fn update_port(&mut self, name: PortName, have: &Port, want: &Port) {
        let inside = &want.link.inside;
        if have.link != want.link {
            let (want, have) = (want.link.clone(), have.link.clone());
            self.ports.push(Act::SetPort { port: name, want, have });
        }
        // The container engine sets the addresses and routes of a lent interface.
        if inside.is_lent() {
            return;
        }
        let gone_routes = have.routes.difference(&want.routes);
        self.ports.extend(gone_routes.map(|r| Act::DeleteRoute(name, inside.clone(), *r)));
        let gone_addresses: BTreeSet<&IpNet> = have.addresses.difference(&want.addresses).collect();
        self.ports.extend(gone_addresses.iter().map(|a| Act::DeleteAddress(name, inside.clone(), **a)));
        // Together with an address the kernel may remove others of its subnet, and routes. So all of them are set
        // again.
        let set_again = !gone_addresses.is_empty();
        let addresses = want.addresses.iter().filter(|a| set_again || !have.addresses.contains(*a));
        self.ports.extend(addresses.map(|a| Act::AddAddress(name, inside.clone(), *a)));
        let routes = want.routes.iter().filter(|r| set_again || !have.routes.contains(*r));
        self.ports.extend(routes.map(|r| Act::PutRoute(name, inside.clone(), *r)));
    }
}
