//! Reads one scope's state from the kernel into a [`Segment`].
//!
//! The desired segment tells which sandboxes to read, and which rules are expected. `swarm_overlay` finds the differences.

use super::observe_sandbox::ObservedSandbox;
use super::open::{NetlinkScope, OpenNamespace};
use super::ports::{exposed, macvlan, tap};
use super::{forwarding, old_programs};
use crate::netfilter::{admissions, filter};
use crate::netlink::messages;
use crate::netlink::port_links::other_end;
use crate::netlink::query::{addresses, links};
use crate::netlink::read::{self, Link};
use crate::netlink::socket::NetlinkSocket;
use crate::netlink::uapi::*;
use crate::netlink::wire::Messages;
use crate::{KernelError, sysctl};
use ipnet::{IpNet, Ipv4Net};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use swarm_model::MacAddr;
use swarm_overlay::rules::{self, SET_V4, SET_V6};
use swarm_overlay::{
    Allowed, Bridge, FdbEntry, Filter, FilterElements, GATEWAY_PORT_PREFIX, Inside, NetnsPath, Port,
    PortLink, PortName, Rules, Scope, Segment, TABLE, VXLAN, Vxlan,
};

impl NetlinkScope {
    /// Reads the scope's state from the kernel. `want` is the desired state.
    pub fn observe(&mut self, want: &Segment) -> Result<Segment, KernelError> {
        let scope = self.scope;
        if scope == Scope::Macvlan {
            return macvlan::observe(self, want);
        }
        let guard_loader = self.guard_loader.clone();
        let Some(here) = self.open()? else { return Ok(Segment::default()) };
        let links = links(&mut here.route)?;
        let (rules, allowed) = here.observe_rules(scope, want)?;
        let admitted = here.observe_admitted(want.rules.and_then(|rules| rules.filter))?;
        let mut segment = Segment { namespace: true, rules, admitted, ..Segment::default() };
        let bridge = links.iter().find(|l| l.name == scope.bridge() && l.bridge.is_some());
        here.bridge = bridge.map(|l| l.index);
        segment.bridge = bridge.map(|l| here.observe_bridge(scope, l)).transpose()?;
        match scope {
            Scope::Gateway => {
                segment.guard = guard_loader.observe(want.guard.as_ref())?;
                segment.forwarding =
                    forwarding::observe(&mut here.route, &links, want, &here.former_forwarding)?;
            }
            Scope::Overlay(_) | Scope::Macvlan => here.observe_overlay(&links, &mut segment)?,
        }
        let bridge = here.bridge;
        let host_ends: Vec<&Link> = links.iter().filter(|l| is_port(scope, l)).collect();
        let observed = self.observe_sandboxes(want);
        let has_exposed = want.ports.keys().any(PortName::is_exposed);
        let exposed = if has_exposed { exposed::host_ends(self)? } else { BTreeMap::new() };
        let context = PortContext { bridge, observed: &observed, exposed: &exposed, want };
        for host_end in host_ends {
            if let Some(name) = PortName::from_kernel(&host_end.name) {
                let port = self.observe_port(name, host_end, &context);
                segment.ports.insert(name, Arc::new(port));
            }
        }
        merge_allowed(&mut segment, allowed);
        if scope != Scope::Gateway {
            segment.has_old_programs = !old_programs::devices(&mut self.here()?.route)?.is_empty();
        }
        Ok(segment)
    }

    fn observe_port(&mut self, name: PortName, host_end: &Link, context: &PortContext<'_>) -> Port {
        let (isolated, hairpin) = host_end.port.map_or((false, false), |p| (p.isolated, p.hairpin));
        let is_ours = host_end.alias == name.ifalias();
        let on_bridge =
            host_end.up && is_ours && context.bridge.is_some() && host_end.master == context.bridge;
        // For an exposed port, `host_end` is the macvlan interface on the bridge, and the veth pair ends in the host's namespace.
        let exposed_end = context.exposed.get(&name);
        let plugged = if name.is_exposed() {
            on_bridge && exposed_end.is_some_and(|end| exposed::is_right(name, end, host_end))
        } else {
            on_bridge
        };
        // The port as its host end shows it. The fields about the inner end stay empty unless that end is found below.
        let host_end_only = PortLink {
            inside: Inside { sandbox: Arc::from(""), ifname: Arc::from("") },
            mac: MacAddr([0; 6]),
            mtu: 0,
            host_mtu: host_end.mtu,
            plugged,
            up: false,
            isolated,
            hairpin,
            tap: None,
            parent: None,
        };
        if let Some(lent) = context.want.ports.get(&name).filter(|port| port.link.inside.is_lent()) {
            // A container engine has the other end, which may be in any namespace. So that end is not checked and counts as correct.
            return port_without_addresses(PortLink {
                host_mtu: host_end.mtu,
                plugged,
                isolated,
                ..lent.link.clone()
            });
        }
        let Some((path, observed, link)) = context.inner_end(name, exposed_end.unwrap_or(host_end)) else {
            return port_without_addresses(host_end_only);
        };
        self.inner.insert(name, (path.clone(), link.index));
        let (addresses, routes) = observed.addresses_and_routes(link, context.want.ports.get(&name));
        let tap = if name.tap().is_some()
            && let Ok(sandbox) = self.sandbox(path)
        {
            tap::observe(&mut sandbox.route, name, &observed.links, link)
        } else {
            None
        };
        let link = PortLink {
            tap,
            inside: Inside { sandbox: path.clone(), ifname: Arc::from(link.name.as_str()) },
            mac: link.mac.unwrap_or(host_end_only.mac),
            mtu: link.mtu,
            up: link.up && observed.loopback_up,
            ..host_end_only
        };
        Port { addresses, routes, ..port_without_addresses(link) }
    }
}

pub(super) fn port_without_addresses(link: PortLink) -> Port {
    Port { link, addresses: Default::default(), routes: Default::default(), allowed: Default::default() }
}

/// The inputs that [`NetlinkScope::observe_port`] shares between ports.
struct PortContext<'a> {
    bridge: Option<u32>,
    observed: &'a BTreeMap<NetnsPath, ObservedSandbox>,
    /// The ends of exposed ports in the host's namespace.
    exposed: &'a BTreeMap<PortName, Link>,
    want: &'a Segment,
}

impl<'a> PortContext<'a> {
    /// The inner end of a port, if it is in the desired sandbox.
    fn inner_end(
        &self,
        name: PortName,
        host_end: &Link,
    ) -> Option<(&'a NetnsPath, &'a ObservedSandbox, &'a Link)> {
        let path = &self.want.ports.get(&name)?.link.inside.sandbox;
        let observed = self.observed.get(path)?;
        Some((path, observed, other_end(&observed.links, name, host_end)?))
    }
}

impl OpenNamespace {
    fn observe_rules(
        &mut self,
        scope: Scope,
        want: &Segment,
    ) -> Result<(Option<Rules>, BTreeSet<Allowed>), KernelError> {
        let gateway_settings = want.rules.and_then(|rules| rules.gateway_settings);
        let expected = rules::expected(scope, gateway_settings, want.rules.and_then(|rules| rules.filter));
        let families: &[u8] = if scope == Scope::Gateway {
            &[NFT_FAMILY_BRIDGE, NFT_FAMILY_INET]
        } else {
            &[NFT_FAMILY_BRIDGE]
        };
        let mut answers = Vec::new();
        for family in families {
            answers.extend(
                self.filter
                    .dump_or_nothing(|m| filter::get_rules(m, *family, TABLE), "read nftables rules")?,
            );
        }
        let mut allowed = BTreeSet::new();
        for set in [SET_V4, SET_V6] {
            let request = |m: &mut Messages| filter::get_elements(m, NFT_FAMILY_BRIDGE, TABLE, set);
            let elements = self.filter.dump_or_nothing(request, "read an nftables set")?;
            allowed.extend(filter::read_elements(&elements));
        }
        Ok((filter::read_rules(&answers, want.rules, expected), allowed))
    }

    fn observe_admitted(&mut self, wanted: Option<Filter>) -> Result<FilterElements, KernelError> {
        let mut admitted = FilterElements::default();
        for (set, _) in wanted.into_iter().flat_map(Filter::sets) {
            let request = |m: &mut Messages| filter::get_elements(m, NFT_FAMILY_BRIDGE, TABLE, set);
            let answers = self.filter.dump_or_nothing(request, "read an nftables set")?;
            admitted.extend(answers.iter().flat_map(|answer| admissions::read(&answer.body)));
        }
        Ok(admitted)
    }

    fn observe_bridge(&mut self, scope: Scope, link: &Link) -> Result<Bridge, KernelError> {
        let has_our_options =
            link.bridge.is_some_and(|b| !b.stp && b.forward_delay == 0 && !b.snooping && !b.nf_call);
        let address = if scope == Scope::Gateway { self.only_ipv4_address(link.index)? } else { None };
        let bypasses_ip_firewall = match scope {
            Scope::Gateway | Scope::Macvlan => true,
            // br_netfilter may have been loaded after the namespace was created.
            Scope::Overlay(_) => !self.ns.run(sysctl::has_bridge_netfilter)?,
        };
        let mac = link.mac.unwrap_or(MacAddr([0; 6]));
        Ok(Bridge {
            mtu: link.mtu,
            up: link.up,
            address,
            mac,
            tuned: has_our_options && bypasses_ip_firewall,
        })
    }

    /// `None` unless the interface has exactly one address, and that is IPv4. For the gateway bridge `None` differs from the
    /// desired state, so its address is set again.
    fn only_ipv4_address(&mut self, index: u32) -> Result<Option<Ipv4Net>, KernelError> {
        let all = addresses(&mut self.route)?.remove(&index).unwrap_or_default();
        match all.first() {
            Some(IpNet::V4(address)) if all.len() == 1 => Ok(Some(*address)),
            _ => Ok(None),
        }
    }

    fn observe_overlay(&mut self, links: &[Link], segment: &mut Segment) -> Result<(), KernelError> {
        let vxlan = links.iter().find(|l| l.name == VXLAN);
        self.vxlan = vxlan.map(|l| l.index);
        segment.vxlan = vxlan.and_then(|link| {
            let info = link.vxlan?;
            let has_port_settings = link.port.is_some_and(|p| !p.open && p.neigh_suppress);
            Some(Vxlan {
                vni: info.vni,
                port: info.port,
                local: info.local,
                nolearning: !info.learning,
                mtu: link.mtu,
                up: link.up,
                on_bridge: has_port_settings && self.bridge.is_some() && link.master == self.bridge,
            })
        });
        if let Some(index) = self.vxlan {
            self.observe_fdb(index, segment)?;
        }
        if let Some(index) = self.bridge {
            self.observe_neighbours(index, segment)?;
        }
        Ok(())
    }

    fn observe_fdb(&mut self, index: u32, segment: &mut Segment) -> Result<(), KernelError> {
        let request = |m: &mut Messages| messages::dump_fdb(m, index);
        for entry in neighbours(&mut self.route, request, "read the forwarding table")? {
            if entry.index != index {
                continue;
            }
            let Some(mac) = entry.mac else { continue };
            // A MAC has up to two entries, which are merged: one in the device's own table, and one in the bridge's.
            let held = segment.fdb.get(&mac).copied().unwrap_or(FdbEntry { vtep: None, bridged: false });
            if !entry.in_bridge {
                segment.fdb.insert(mac, FdbEntry { vtep: entry.to, ..held });
            } else if entry.is_static() {
                segment.fdb.insert(mac, FdbEntry { bridged: true, ..held });
            }
        }
        Ok(())
    }

    fn observe_neighbours(&mut self, index: u32, segment: &mut Segment) -> Result<(), KernelError> {
        for family in [AF_INET, AF_INET6] {
            let request = |m: &mut Messages| messages::dump_neighbours(m, family, index);
            for entry in neighbours(&mut self.route, request, "read the neighbor table")? {
                if entry.index == index && entry.state & NUD_PERMANENT != 0 {
                    segment.neighbours.extend(entry.to.zip(entry.mac));
                }
            }
        }
        Ok(())
    }
}

/// In an overlay's namespace every veth is a port, and so are the macvlan interfaces of exposed ports. In the daemon's namespace only veths
/// with our name and alias are ports.
fn is_port(scope: Scope, link: &Link) -> bool {
    match scope {
        Scope::Overlay(_) | Scope::Macvlan => matches!(link.kind.as_str(), "veth" | "macvlan"),
        Scope::Gateway => {
            link.kind == "veth"
                && link.name.starts_with(GATEWAY_PORT_PREFIX)
                && link.alias.starts_with("swarmd ")
        }
    }
}

/// Assigns the elements of the port check to their ports. Elements without a port are kept as strays, so that they are removed.
fn merge_allowed(segment: &mut Segment, allowed: BTreeSet<Allowed>) {
    for element in allowed {
        match segment.port_mut(&element.port) {
            Some(port) if port.link.mac == element.mac => {
                port.allowed.insert(element.ip);
            }
            _ => {
                segment.strays.insert(element);
            }
        }
    }
}

fn neighbours(
    route: &mut NetlinkSocket,
    request: impl Fn(&mut Messages),
    act: &str,
) -> Result<Vec<read::Neighbour>, KernelError> {
    Ok(route.dump(request, act)?.iter().filter_map(|a| read::neighbour(&a.body)).collect())
}
