//! The findings about networks and address pools that are full or nearly full.

use crate::commands::{add_address_pool, add_subnet};
use crate::{Finding, Severity};
use alloc::format;
use alloc::string::String;

const NEARLY_FULL_PERCENT: u64 = 90;
/// The longest prefix of a suggested subnet.
const MAX_PREFIX: u32 = 24;

/// A network that cannot grow by itself, or the default address pools.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddressShortage {
    /// `None` for the pools.
    network: Option<String>,
    used: u64,
    capacity: u64,
}

impl AddressShortage {
    /// `None` if enough addresses are free.
    pub fn find(network: Option<&str>, used: u64, capacity: u64) -> Option<Self> {
        let is_short = capacity > 0 && used * 100 >= capacity * NEARLY_FULL_PERCENT;
        is_short.then(|| Self { network: network.map(String::from), used, capacity })
    }

    pub(super) fn is_of(&self, network: &str) -> bool {
        self.network.as_deref() == Some(network)
    }

    pub(super) fn finding(&self) -> Finding {
        let Self { used, capacity, .. } = self;
        match &self.network {
            Some(name) => Finding {
                object: name.clone(),
                what: format!("Network \"{name}\" uses {used} of its {capacity} addresses."),
                breaks: "When it is full, no container can attach to it, and start-first updates stall."
                    .into(),
                fix: format!("Add a subnet: `{}`", add_subnet(name, prefix_for(*capacity))),
                ..Finding::new("network-nearly-full", Severity::Risk)
            },
            None => Finding {
                what: format!("Networks use {} % of the default address pools.", used * 100 / capacity),
                breaks: "When the pools are used up, no network can grow, and new networks need a subnet of your choice."
                    .into(),
                fix: format!("Remove unused networks, or add a pool: `{}`", add_address_pool()),
                ..Finding::new("pools-nearly-full", Severity::Risk)
            },
        }
    }
}

/// The prefix length of a subnet that adds at least a quarter to this many addresses.
fn prefix_for(capacity: u64) -> u32 {
    32u32.saturating_sub((capacity / 4).next_power_of_two().ilog2()).min(MAX_PREFIX)
}

pub(super) fn full_network((name, subnets): &(String, String)) -> Finding {
    Finding {
        object: name.clone(),
        what: format!("Network \"{name}\" has no free address in {subnets}."),
        breaks: "No more containers can attach to it.".into(),
        fix: format!(
            "Remove unused containers from the network, or add a subnet: `{}`",
            add_subnet(name, MAX_PREFIX)
        ),
        ..Finding::new("network-full", Severity::Risk)
    }
}
