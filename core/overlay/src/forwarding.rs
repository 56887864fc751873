//! Decides which interfaces of the host forward IPv4 packets, so that sandboxes have external access and the host does not
//! become a router.
//!
//! `net.ipv4.ip_forward` would make the host forward packets between all its networks. So that setting is left to the
//! administrator and to other programs. While it is off, forwarding is turned on for single interfaces, and a table
//! drops what they would forward to anything but sandboxes.
//!
//! Such an interface gets the value [`FOR_SANDBOXES`], which means the same to the kernel as 1. It shows for which
//! interfaces forwarding was turned on here, also after a restart of the daemon and after another program has flushed
//! all rules. If an administrator or another program turns forwarding on or off later, that replaces the value, and the
//! table no longer applies to the interface.

use crate::GATEWAY_BRIDGE;
use crate::table::Table;
use crate::table::{Hook, Stage};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;

/// The name of the table that drops what the host would not forward without sandboxes.
pub const FORWARDING_TABLE: &str = "swarmd-forwarding";
/// The value of the setting `forwarding` of an interface that forwards only to sandboxes.
pub const FOR_SANDBOXES: u32 = 2;

const OFF: u32 = 0;
const ON: u32 = 1;

/// The chain runs before those of other programs, which have priority 0 or higher.
const HOOK: Hook = Hook::filter(Stage::Forward, -10);

/// Whether packets are forwarded between the gateway bridge and the host's other interfaces.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Forwarding {
    /// The indices of the interfaces that lead to other hosts.
    pub interfaces: Arc<BTreeSet<u32>>,
    /// The settings and the table are as they should be. Always true in the desired state.
    pub works: bool,
}

/// The settings `forwarding` of a host (`net.ipv4.conf.IFACE.forwarding`).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ForwardingSettings {
    /// `net.ipv4.ip_forward` is on, so others decide what the host forwards.
    pub is_router: bool,
    /// The gateway bridge's index; `None` if there is no such bridge.
    pub gateway: Option<u32>,
    /// All interfaces, by index.
    pub interfaces: BTreeMap<u32, InterfaceSetting>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InterfaceSetting {
    pub value: u32,
    pub is_bridge: bool,
}

/// The last values that were seen or set, by interface. They show what others have changed since.
pub type FormerValues = BTreeMap<u32, u32>;

impl ForwardingSettings {
    /// Returns the new value of each interface that must change, so that packets are forwarded between the gateway
    /// bridge and the interfaces `wanted`. `None`: no sandbox needs that.
    pub fn changes(&self, wanted: Option<&BTreeSet<u32>>, former: &FormerValues) -> BTreeMap<u32, u32> {
        // If the gateway bridge does not forward either, the whole host was switched off, or this is the first time.
        let is_reset = self.gateway.and_then(|index| self.value(index)).is_none_or(|value| value == OFF);
        let mut changes = BTreeMap::new();
        for (index, setting) in &self.interfaces {
            let value = if Some(*index) == self.gateway {
                self.gateway_value(setting.value, wanted.is_some())
            } else {
                // After a reset, the former values say nothing about what an administrator wants.
                let before = if is_reset { None } else { former.get(index).copied() };
                let is_wanted = wanted.is_some_and(|wanted| wanted.contains(index));
                self.interface_value(setting.value, before, is_wanted)
            };
            if value != setting.value {
                changes.insert(*index, value);
            }
        }
        changes
    }

    /// The gateway bridge forwards while sandboxes need it. Otherwise it is turned off, unless the host is a router.
    fn gateway_value(&self, current: u32, is_needed: bool) -> u32 {
        if is_needed {
            if current == OFF { ON } else { current }
        } else if self.is_router {
            // The bridge stays on or off as others have set it, but is not restricted to sandboxes.
            if current == OFF { OFF } else { ON }
        } else {
            OFF
        }
    }

    /// The value for any other interface. `before`: its last known value.
    fn interface_value(&self, current: u32, before: Option<u32>, is_wanted: bool) -> u32 {
        // On a router, or on an interface that is not needed, only our own value is reverted.
        if self.is_router {
            return if current == FOR_SANDBOXES { ON } else { current };
        }
        if !is_wanted {
            return if current == FOR_SANDBOXES { OFF } else { current };
        }
        match (current, before) {
            (OFF, None) => FOR_SANDBOXES,
            // An administrator had turned this interface off. swarmd reports that, and suggests a command that sets
            // it to 1. So here 1 does not mean that the host should become a router.
            (ON, Some(OFF)) => FOR_SANDBOXES,
            // The interface forwards already, or an administrator has turned it off.
            _ => current,
        }
    }

    /// The settings after these changes.
    pub fn with(mut self, changes: &BTreeMap<u32, u32>) -> Self {
        for (index, value) in changes {
            self.interfaces.entry(*index).and_modify(|setting| setting.value = *value);
        }
        self
    }

    pub fn values_of(&self, interfaces: &BTreeSet<u32>) -> FormerValues {
        interfaces.iter().filter_map(|index| Some((*index, self.value(*index)?))).collect()
    }

    fn value(&self, index: u32) -> Option<u32> {
        self.interfaces.get(&index).map(|setting| setting.value)
    }

    /// The table for interfaces that forward only to sandboxes; `None` if there are none. `all`: the interfaces that lead
    /// to other hosts or containers.
    ///
    /// The table passes nothing between interfaces that exist now, not even answers. Another program may make
    /// the host a router while no daemon runs that could remove the table. So the table lets two kinds of
    /// packets through to interfaces that are created later: replies, and packets that were redirected there,
    /// for example by a published port of Docker.
    pub fn table(&self, all: &BTreeSet<u32>) -> Option<Table> {
        let restricted: BTreeMap<u32, InterfaceSetting> = self
            .interfaces
            .iter()
            .filter(|(_, setting)| setting.value == FOR_SANDBOXES)
            .map(|(i, setting)| (*i, *setting))
            .collect();
        if restricted.is_empty() {
            return None;
        }
        let list = |indices: &mut dyn Iterator<Item = &u32>| {
            indices.map(ToString::to_string).collect::<Vec<String>>().join(", ")
        };
        let (from, to) = (list(&mut restricted.keys()), list(&mut all.iter()));
        // If br_netfilter is loaded, frames that a bridge passes between its own ports come here too.
        let bridges = restricted.iter().filter(|(_, setting)| setting.is_bridge);
        let mut rules: Vec<String> =
            bridges.map(|(index, _)| format!("iif {index} oif {index} accept")).collect();
        rules.extend([
            format!("iif {{ {from} }} oif {{ {to} }} drop"),
            "ct state { established, related } accept".into(),
            "ct status dnat accept".into(),
            format!("iif {{ {from} }} oifname != \"{GATEWAY_BRIDGE}\" drop"),
        ]);
        Some(Table::new(FORWARDING_TABLE).hooked("forward", HOOK, rules))
    }
}
