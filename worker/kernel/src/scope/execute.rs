//! Executes operations on one scope: turns each into netlink messages or nftables rules.
//!
//! This module knows which errors mean that an operation is already done. It does not know why an operation is needed.

use super::open::NetlinkScope;
use super::{announce, entries, forwarding, old_programs, ports};
use crate::netfilter::translation::load_with_fallback;
use crate::netfilter::{conntrack, nft};
use crate::netlink::messages;
use crate::netlink::query::{addresses, index_of, link_of};
use crate::netlink::socket::{Failure, NetlinkSocket};
use crate::netlink::uapi::*;
use crate::netlink::wire::Messages;
use crate::{KernelError, sysctl};
use nix::errno::Errno;
use std::os::fd::AsRawFd;
use swarm_overlay::{Act, Bridge, Op, Rules, Scope, VXLAN, Vxlan, rules};

/// An operation that failed.
#[derive(Debug)]
pub struct FailedOp {
    pub op: Op,
    pub error: KernelError,
}

impl NetlinkScope {
    /// Executes the operations in order, and continues after a failure. Consecutive operations of one `OpGroup` are sent to the kernel
    /// together.
    pub fn execute(&mut self, ops: &[Op]) -> Vec<FailedOp> {
        let mut failed: Vec<FailedOp> = Vec::new();
        for group in ops.chunk_by(|a, b| OpGroup::of(&a.act).is_batched_with(OpGroup::of(&b.act))) {
            let Some(first) = group.first() else { continue };
            let failures = match OpGroup::of(&first.act) {
                OpGroup::Entry => entries::change_entries(self, group),
                OpGroup::Element => entries::change_elements(self, group),
                OpGroup::Inside(_) => super::ports::inside::change_inside(self, group),
                OpGroup::DeletePort => ports::delete(self, group),
                OpGroup::Announcement => {
                    announce::announce(self, group);
                    Vec::new()
                }
                OpGroup::Alone
                    if matches!(first.act, Act::AddPort(..) | Act::SetPort { .. })
                        && failed.iter().any(|failure| failure.op.act.enforces_policy()) =>
                {
                    vec![(0, KernelError::PolicyNotLoaded)]
                }
                OpGroup::Alone => match self.execute_one(&first.act) {
                    Ok(()) => Vec::new(),
                    Err(error) => vec![(0, error)],
                },
            };
            for (index, error) in failures {
                failed.extend(group.get(index).map(|op| FailedOp { op: op.clone(), error }));
            }
        }
        failed
    }

    fn execute_one(&mut self, act: &Act) -> Result<(), KernelError> {
        match act {
            Act::AddNamespace => self.create(),
            Act::DeleteNamespace => self.delete(),
            Act::AddBridge(bridge) => self.add_bridge(bridge).map_err(|e| e.naming_module("bridge")),
            Act::SetBridge(bridge) => self.set_bridge(bridge),
            Act::DeleteBridge => self.delete_bridge(),
            Act::AddVxlan(vxlan) => self.add_vxlan(vxlan).map_err(|e| e.naming_module("vxlan")),
            Act::SetVxlan(vxlan) => self.set_vxlan(vxlan),
            Act::DeleteVxlan => self.delete_vxlan(),
            Act::LoadRules { gateway_settings, filter, allowed, admitted } => {
                let (scope, rules) = (self.scope, Rules::new(self.scope, *gateway_settings, *filter));
                let creation = |form| rules::creation(scope, rules, allowed, admitted, form);
                self.load_rules(|removal| load_with_fallback(|form| nft::replace(removal, &creation(form))))?;
                if let Some(gateway_settings) = gateway_settings {
                    conntrack::delete_untranslated_flows(gateway_settings.gateway_cidr);
                }
                Ok(())
            }
            Act::DeleteRules => self.load_rules(nft::load),
            // This always loads the newest guard: another scope may have loaded that one, or a newer one,
            // since this operation was planned.
            Act::LoadGuard(_) | Act::DeleteGuard => self.guard_loader.load_newest(),
            Act::Forward(interfaces) => forwarding::change(self, Some(interfaces)),
            Act::StopForwarding => forwarding::change(self, None),
            Act::DetachPrograms => old_programs::detach(&mut self.here()?.route),
            Act::AddPort(name, link) => ports::add(self, *name, link),
            Act::SetPort { port, want, have } => ports::set(self, *port, want, have.mac),
            // `execute` handles these in groups.
            Act::AddAddress(..)
            | Act::DeleteAddress(..)
            | Act::PutRoute(..)
            | Act::DeleteRoute(..)
            | Act::Allow(_)
            | Act::Forbid(_)
            | Act::Admit(_)
            | Act::Revoke(_)
            | Act::PutFdb(..)
            | Act::DeleteFdb(..)
            | Act::PutNeighbour(..)
            | Act::DeleteNeighbour(_)
            | Act::Announce(..)
            | Act::DeletePort(_) => Ok(()),
        }
    }

    fn add_bridge(&mut self, bridge: &Bridge) -> Result<(), KernelError> {
        let (scope, name) = (self.scope, self.scope.bridge());
        let here = self.here()?;
        let mut batch = Messages::default();
        messages::add_bridge(&mut batch, name, bridge);
        // The batch has an IPv6 setting, which fails on a host without IPv6.
        here.route.run_ignoring(batch, &[Errno::EAFNOSUPPORT], &format!("create the bridge {name}"))?;
        // The new bridge has another index than the cached one.
        here.bridge = None;
        here.bridge_index(scope)?;
        self.set_gateway_address(bridge)
    }

    fn set_bridge(&mut self, bridge: &Bridge) -> Result<(), KernelError> {
        let (scope, name) = (self.scope, self.scope.bridge());
        let mut batch = Messages::default();
        let here = self.here()?;
        if matches!(scope, Scope::Overlay(_)) {
            here.ns.run(sysctl::disable_bridge_netfilter)?;
        }
        let current = link_of(&mut here.route, name)?.and_then(|link| link.mac);
        let new_mac = (current != Some(bridge.mac)).then_some(bridge.mac);
        messages::set_bridge(&mut batch, name, bridge.mtu, new_mac);
        here.route.run_all(batch, &format!("configure the bridge {name}"))?;
        self.set_gateway_address(bridge)
    }

    /// Sets the gateway's address and removes all others from the bridge.
    fn set_gateway_address(&mut self, bridge: &Bridge) -> Result<(), KernelError> {
        let Some(address) = bridge.address else { return Ok(()) };
        let scope = self.scope;
        let here = self.here()?;
        let index = here.bridge_index(scope)?;
        let current = addresses(&mut here.route)?.remove(&index).unwrap_or_default();
        let mut batch = Messages::default();
        for other in current.into_iter().filter(|held| *held != address.into()) {
            messages::gateway_address(&mut batch, DEL_ADDR, index, other);
        }
        messages::gateway_address(&mut batch, NEW_ADDR, index, address.into());
        here.route.run_all(batch, &format!("set address {address} on {}", scope.bridge()))
    }

    fn delete_bridge(&mut self) -> Result<(), KernelError> {
        let name = self.scope.bridge();
        let mut batch = Messages::default();
        messages::delete_link(&mut batch, name);
        let here = self.here()?;
        here.bridge = None;
        here.route.run_ignoring(batch, &[Errno::ENODEV], &format!("delete the bridge {name}"))
    }

    fn add_vxlan(&mut self, vxlan: &Vxlan) -> Result<(), KernelError> {
        sysctl::raise_neighbour_limits();
        let here = self.here()?;
        if index_of(&mut here.route, VXLAN)?.is_some() {
            // The existing device differs from the desired one, or this operation would not have been planned. It is in our namespace and
            // has our name, so it may be deleted.
            let mut batch = Messages::default();
            messages::delete_link(&mut batch, VXLAN);
            here.route.run_ignoring(batch, &[Errno::ENODEV], "delete a conflicting device")?;
        }
        let mut batch = Messages::default();
        messages::add_vxlan(&mut batch, VXLAN, vxlan, here.ns.as_raw_fd());
        // This thread is in the host's namespace, where the device's UDP socket must be.
        let failures = NetlinkSocket::route()?.run(batch)?;
        if let Some(failure) = failures.into_iter().next() {
            // Another program has a device with this VNI and port. The guard must not drop its packets.
            if failure.errno == Errno::EEXIST {
                self.guard_loader.exempt_foreign(vxlan.vni)?;
            }
            return Err(vxlan_refused(failure, vxlan));
        }
        here.vxlan = None;
        self.set_vxlan(vxlan)
    }

    /// First loads a guard that covers the network, because the device receives packets as soon as it is up.
    fn set_vxlan(&mut self, vxlan: &Vxlan) -> Result<(), KernelError> {
        self.guard_loader.ensure_covers(vxlan.vni)?;
        let scope = self.scope;
        let here = self.here()?;
        let bridge = here.bridge_index(scope)?;
        let mut batch = Messages::default();
        messages::set_vxlan(&mut batch, VXLAN, vxlan.mtu, bridge);
        // The device binds its UDP port when it goes up, not when it is created.
        match here.route.run(batch)?.into_iter().find(|f| f.errno != Errno::EAFNOSUPPORT) {
            Some(failure) if failure.errno == Errno::EADDRINUSE => {
                Err(KernelError::PortInUse { port: vxlan.port })
            }
            Some(failure) => Err(failure.into_error("set up the vxlan device")),
            None => Ok(()),
        }
    }

    fn delete_vxlan(&mut self) -> Result<(), KernelError> {
        let mut batch = Messages::default();
        messages::delete_link(&mut batch, VXLAN);
        let here = self.here()?;
        here.vxlan = None;
        here.route.run_ignoring(batch, &[Errno::ENODEV], "delete the vxlan device")
    }

    /// Passes the text that removes the scope's rules to `load`, in the scope's namespace.
    fn load_rules(
        &mut self,
        load: impl FnOnce(&str) -> Result<(), KernelError> + Send,
    ) -> Result<(), KernelError> {
        let removal = rules::removal(self.scope);
        match self.scope {
            Scope::Gateway | Scope::Macvlan => load(&removal),
            Scope::Overlay(_) => self.here()?.ns.run(move || load(&removal))?,
        }
    }
}

fn vxlan_refused(failure: Failure, vxlan: &Vxlan) -> KernelError {
    match failure.errno {
        Errno::EEXIST => KernelError::ForeignVxlan { vni: vxlan.vni, port: vxlan.port },
        Errno::EADDRINUSE => KernelError::PortInUse { port: vxlan.port },
        _ => failure.into_error(format!("create the vxlan device with VNI {}", vxlan.vni)),
    }
}

/// Says which operations can go to the kernel in one batch.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OpGroup {
    Entry,
    Element,
    Inside(swarm_overlay::PortName),
    DeletePort,
    Announcement,
    /// Never in a batch with others.
    Alone,
}

impl OpGroup {
    fn of(act: &Act) -> Self {
        match act {
            Act::PutFdb(..) | Act::DeleteFdb(..) | Act::PutNeighbour(..) | Act::DeleteNeighbour(_) => {
                Self::Entry
            }
            Act::Announce(..) => Self::Announcement,
            Act::DeletePort(_) => Self::DeletePort,
            Act::Allow(_) | Act::Admit(_) | Act::Forbid(_) | Act::Revoke(_) => Self::Element,
            Act::AddAddress(port, ..)
            | Act::DeleteAddress(port, ..)
            | Act::PutRoute(port, ..)
            | Act::DeleteRoute(port, ..) => Self::Inside(*port),
            Act::AddNamespace
            | Act::DeleteNamespace
            | Act::AddBridge(_)
            | Act::SetBridge(_)
            | Act::DeleteBridge
            | Act::AddVxlan(_)
            | Act::SetVxlan(_)
            | Act::DeleteVxlan
            | Act::LoadRules { .. }
            | Act::DeleteRules
            | Act::LoadGuard(_)
            | Act::DeleteGuard
            | Act::Forward(_)
            | Act::StopForwarding
            | Act::DetachPrograms
            | Act::AddPort(..)
            | Act::SetPort { .. } => Self::Alone,
        }
    }

    fn is_batched_with(self, next: Self) -> bool {
        self != Self::Alone && self == next
    }
}
