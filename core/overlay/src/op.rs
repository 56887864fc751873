//! The steps that change the kernel. Each is printed as an equivalent command.

use crate::esp::{GUARD_TABLE, Guard};
use crate::names::{GATEWAY_BRIDGE, ROUTE_METRIC, ROUTE_PROTOCOL, TABLE, VXLAN};
use crate::{
    Allowed, Bridge, FdbEntry, Filter, FilterElement, FilterElements, GatewaySettings, Inside, PortLink,
    PortName, Route, Scope, Vxlan,
};
use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::net::IpAddr;
use ipnet::IpNet;
use swarm_model::MacAddr;

/// A step, and the scope it applies to. Repeating a step does no harm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Op {
    pub scope: Scope,
    pub act: Act,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Act {
    AddNamespace,
    DeleteNamespace,
    AddBridge(Bridge),
    SetBridge(Bridge),
    DeleteBridge,
    AddVxlan(Vxlan),
    SetVxlan(Vxlan),
    DeleteVxlan,
    /// Replaces the scope's tables called [`TABLE`], including their elements.
    LoadRules {
        gateway_settings: Option<GatewaySettings>,
        filter: Option<Filter>,
        allowed: Vec<Allowed>,
        admitted: FilterElements,
    },
    DeleteRules,
    /// Makes the guard's table equal to this one.
    LoadGuard(Arc<Guard>),
    DeleteGuard,
    /// Forwards packets between the gateway bridge and the interfaces with these indices.
    Forward(Arc<BTreeSet<u32>>),
    StopForwarding,
    AddPort(PortName, PortLink),
    /// Changes the port to `want`. Inside the sandbox its interface is still named as in `have`.
    SetPort {
        port: PortName,
        want: PortLink,
        have: PortLink,
    },
    DeletePort(PortName),
    AddAddress(PortName, Inside, IpNet),
    DeleteAddress(PortName, Inside, IpNet),
    PutRoute(PortName, Inside, Route),
    DeleteRoute(PortName, Inside, Route),
    Allow(Allowed),
    Forbid(Allowed),
    /// Adds an element to the bridge's filter.
    Admit(FilterElement),
    Revoke(FilterElement),
    PutFdb(MacAddr, IpAddr),
    /// Removes a MAC from the tables it is in.
    DeleteFdb(MacAddr, FdbEntry),
    PutNeighbour(IpAddr, MacAddr),
    DeleteNeighbour(IpAddr),
    /// Tells the sandboxes on the bridge the new MAC of an address.
    Announce(IpAddr, MacAddr),
    /// Removes the BPF programs of an earlier release from the network's devices.
    DetachPrograms,
}

impl Act {
    /// True if the step removes something.
    pub fn is_removal(&self) -> bool {
        matches!(
            self,
            Self::DeleteNamespace
                | Self::DeleteBridge
                | Self::DeleteVxlan
                | Self::DeleteRules
                | Self::DeleteGuard
                | Self::StopForwarding
                | Self::DeletePort(_)
                | Self::DeleteAddress(..)
                | Self::DeleteRoute(..)
                | Self::Forbid(_)
                | Self::Revoke(_)
                | Self::DeleteFdb(..)
                | Self::DeleteNeighbour(_)
                | Self::DetachPrograms
        )
    }

    /// True if a failure of this step may leave a port without its policy.
    pub fn enforces_policy(&self) -> bool {
        matches!(
            self,
            Self::LoadRules { filter: Some(Filter::Policy), .. } | Self::Admit(FilterElement::Policy(_))
        )
    }

    /// The port that the step belongs to; `None` if it concerns the whole scope. If a step of one port fails, other
    /// ports are still set up.
    pub fn port(&self) -> Option<PortName> {
        match self {
            Self::AddPort(port, _)
            | Self::SetPort { port, .. }
            | Self::DeletePort(port)
            | Self::AddAddress(port, ..)
            | Self::DeleteAddress(port, ..)
            | Self::PutRoute(port, ..)
            | Self::DeleteRoute(port, ..) => Some(*port),
            Self::Allow(allowed) | Self::Forbid(allowed) => Some(allowed.port),
            Self::AddNamespace
            | Self::DeleteNamespace
            | Self::AddBridge(_)
            | Self::SetBridge(_)
            | Self::DeleteBridge
            | Self::AddVxlan(_)
            | Self::SetVxlan(_)
            | Self::DeleteVxlan
            | Self::LoadRules { .. }
            | Self::DeleteRules
            | Self::LoadGuard(_)
            | Self::DeleteGuard
            | Self::Forward(_)
            | Self::StopForwarding
            | Self::Admit(_)
            | Self::Revoke(_)
            | Self::PutFdb(..)
            | Self::DeleteFdb(..)
            | Self::PutNeighbour(..)
            | Self::DeleteNeighbour(_)
            | Self::Announce(..)
            | Self::DetachPrograms => None,
        }
    }
}

impl fmt::Display for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.act {
            Act::AddNamespace => write!(f, "ip netns add {}", self.scope),
            Act::DeleteNamespace => write!(f, "ip netns delete {}", self.scope),
            Act::AddBridge(_)
            | Act::SetBridge(_)
            | Act::DeleteBridge
            | Act::AddVxlan(_)
            | Act::SetVxlan(_)
            | Act::DeleteVxlan => self.write_device(f),
            Act::LoadRules { .. }
            | Act::DeleteRules
            | Act::Allow(_)
            | Act::Forbid(_)
            | Act::Admit(_)
            | Act::Revoke(_) => self.write_rules(f),
            Act::LoadGuard(guard) => write!(f, "nft -f - (the guard with {} elements)", guard.elements.len()),
            Act::DeleteGuard => write!(f, "nft delete table inet {GUARD_TABLE}"),
            Act::Forward(interfaces) => {
                let list = interfaces.iter().map(ToString::to_string).collect::<Vec<String>>().join(", ");
                write!(
                    f,
                    "sysctl net.ipv4.conf.{GATEWAY_BRIDGE}.forwarding=1 (and for sandboxes, on the interfaces {list})"
                )
            }
            Act::StopForwarding => write!(f, "sysctl net.ipv4.conf.{GATEWAY_BRIDGE}.forwarding=0"),
            Act::AddPort(_, link) | Act::SetPort { want: link, .. } => {
                self.write_port(f)?;
                link.tap.as_ref().map_or(Ok(()), |tap| write_tap(f, tap, &link.inside))
            }
            Act::DeletePort(_) => self.write_port(f),
            Act::AddAddress(_, inside, address) => {
                write!(f, "ip -n {} address add {address} dev {}", inside.sandbox, inside.ifname)
            }
            Act::DeleteAddress(_, inside, address) => {
                write!(f, "ip -n {} address delete {address} dev {}", inside.sandbox, inside.ifname)
            }
            Act::PutRoute(_, inside, route) => write_route(f, "replace", inside, route),
            Act::DeleteRoute(_, inside, route) => write_route(f, "delete", inside, route),
            Act::PutFdb(..) | Act::DeleteFdb(..) | Act::PutNeighbour(..) | Act::DeleteNeighbour(_) => {
                self.write_entry(f)
            }
            Act::Announce(ip, mac) => {
                write!(
                    f,
                    "ip neighbour change {ip} lladdr {mac} nud stale (in each sandbox on {})",
                    self.scope
                )
            }
            Act::DetachPrograms => {
                write!(
                    f,
                    "ip netns exec {} tc qdisc delete dev {VXLAN} ingress (and on each port)",
                    self.scope
                )
            }
        }
    }
}

impl Op {
    fn ip(&self) -> String {
        alloc::format!("ip{}", self.scope.option())
    }

    fn write_device(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (ip, bridge) = (self.ip(), self.scope.bridge());
        match &self.act {
            Act::AddBridge(b) => {
                write!(
                    f,
                    "{ip} link add {bridge} mtu {} up type bridge stp_state 0 forward_delay 0 mcast_snooping 0",
                    b.mtu
                )?;
                b.address.map_or(Ok(()), |a| write!(f, " && {ip} address add {a} dev {bridge}"))
            }
            Act::SetBridge(b) => {
                write!(
                    f,
                    "{ip} link set {bridge} mtu {} up type bridge stp_state 0 forward_delay 0 mcast_snooping 0",
                    b.mtu
                )?;
                b.address.map_or(Ok(()), |a| write!(f, " && {ip} address replace {a} dev {bridge}"))
            }
            Act::DeleteBridge => write!(f, "{ip} link delete {bridge}"),
            Act::AddVxlan(v) => write!(
                f,
                "ip link add {VXLAN} netns {} mtu {} type vxlan id {} dstport {} local {} nolearning && {}",
                self.scope,
                v.mtu,
                v.vni,
                v.port,
                v.local,
                self.attach_vxlan()
            ),
            Act::SetVxlan(v) => write!(f, "{ip} link set {VXLAN} mtu {} && {}", v.mtu, self.attach_vxlan()),
            Act::DeleteVxlan => write!(f, "{ip} link delete {VXLAN}"),
            _ => Ok(()),
        }
    }

    /// The command that puts the VXLAN device on the bridge.
    fn attach_vxlan(&self) -> String {
        alloc::format!(
            "{} link set {VXLAN} master {} up type bridge_slave learning off flood off mcast_flood off bcast_flood off neigh_suppress on",
            self.ip(),
            self.scope.bridge()
        )
    }

    fn write_rules(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let enter = match self.scope {
            Scope::Gateway | Scope::Macvlan => String::new(),
            Scope::Overlay(ns) => alloc::format!("ip netns exec {ns} "),
        };
        let element = |verb: &str, a: &Allowed, f: &mut fmt::Formatter<'_>| {
            let set = if a.ip.is_ipv4() { "v4" } else { "v6" };
            write!(
                f,
                "{enter}nft {verb} element bridge {TABLE} {set} {{ {} . {} . {} }}",
                a.port, a.mac, a.ip
            )
        };
        match &self.act {
            Act::LoadRules { allowed, .. } => {
                write!(f, "{enter}nft -f - (our tables, {} elements)", allowed.len())
            }
            Act::Allow(a) => element("add", a, f),
            Act::Forbid(a) => element("delete", a, f),
            Act::Admit(a) => write!(f, "{enter}nft add element bridge {TABLE} {} {{ {a} }}", a.set()),
            Act::Revoke(a) => write!(f, "{enter}nft delete element bridge {TABLE} {} {{ {a} }}", a.set()),
            Act::DeleteRules => write!(f, "{enter}nft delete table bridge {TABLE}"),
            _ => Ok(()),
        }
    }

    fn write_port(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (ip, bridge) = (self.ip(), self.scope.bridge());
        let flags = |link: &PortLink| match (link.isolated, link.hairpin) {
            (true, _) => " isolated on",
            (false, true) => " hairpin on",
            (false, false) => "",
        };
        match &self.act {
            Act::AddPort(_, l @ PortLink { parent: Some(parent), .. }) => write!(
                f,
                "ip link add {} link {} netns {} address {} mtu {} type macvlan mode {}",
                l.inside.ifname, parent.ifname, l.inside.sandbox, l.mac, l.mtu, parent.mode
            ),
            Act::AddPort(name, l) if name.is_exposed() => write!(
                f,
                "ip link add {name} mtu {host_mtu} up type veth peer name {ifname} netns {sandbox} address {mac} mtu {mtu} && \
                 ip link add link {name} name {name} netns {scope} mtu {host_mtu} type macvlan mode passthru && \
                 {ip} link set {name} master {bridge} up{port_flags}",
                host_mtu = l.host_mtu,
                ifname = l.inside.ifname,
                sandbox = l.inside.sandbox,
                mac = l.mac,
                mtu = l.mtu,
                scope = self.scope,
                port_flags = flags(l)
            ),
            Act::AddPort(name, l) => write!(
                f,
                "{ip} link add {name} mtu {} master {bridge} up{} type veth peer name {} netns {} address {} mtu {}",
                l.host_mtu,
                flags(l),
                l.inside.ifname,
                l.inside.sandbox,
                l.mac,
                l.mtu
            ),
            Act::SetPort { port, want, have } => write!(
                f,
                "{ip} link set {port} mtu {} master {bridge} up{} && ip -n {} link set {} name {} address {} mtu {} up",
                want.host_mtu,
                flags(want),
                want.inside.sandbox,
                have.inside.ifname,
                want.inside.ifname,
                want.mac,
                want.mtu
            ),
            Act::DeletePort(name) if name.is_exposed() => write!(f, "ip link delete {name}"),
            Act::DeletePort(name) => write!(f, "{ip} link delete {name}"),
            _ => Ok(()),
        }
    }

    fn write_entry(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (option, bridge) = (self.scope.option(), self.scope.bridge());
        match &self.act {
            Act::PutFdb(mac, vtep) => {
                write!(f, "bridge{option} fdb replace {mac} dev {VXLAN} self master static dst {vtep}")
            }
            Act::DeleteFdb(mac, entry) => {
                let own = if entry.vtep.is_some() { " self" } else { "" };
                let master = if entry.bridged { " master" } else { "" };
                write!(f, "bridge{option} fdb delete {mac} dev {VXLAN}{own}{master}")
            }
            Act::PutNeighbour(ip, mac) => {
                write!(f, "ip{option} neighbour replace {ip} lladdr {mac} dev {bridge} nud permanent")
            }
            Act::DeleteNeighbour(ip) => write!(f, "ip{option} neighbour delete {ip} dev {bridge}"),
            _ => Ok(()),
        }
    }
}

fn write_tap(f: &mut fmt::Formatter<'_>, tap: &str, inside: &Inside) -> fmt::Result {
    write!(f, " && ip tuntap add mode tap name {tap} && ip link set {tap} up")?;
    let filter = "ingress u32 match u32 0 0 action mirred egress";
    let inner = &inside.ifname;
    write!(
        f,
        " && tc qdisc add dev {tap} ingress && tc filter add dev {tap} {filter} mirror dev {inner} drop"
    )?;
    write!(f, " && tc qdisc add dev {inner} ingress && tc filter add dev {inner} {filter} redirect dev {tap}")
}

fn write_route(f: &mut fmt::Formatter<'_>, verb: &str, inside: &Inside, route: &Route) -> fmt::Result {
    write!(f, "ip -n {} route {verb} {}", inside.sandbox, route.to)?;
    if let Some(via) = route.via {
        write!(f, " via {via}")?;
    }
    write!(f, " dev {} proto {ROUTE_PROTOCOL} metric {ROUTE_METRIC}", inside.ifname)
}

/// The kernel accepts interface names of up to 15 bytes.
const _: () = assert!(GATEWAY_BRIDGE.len() <= 15);
