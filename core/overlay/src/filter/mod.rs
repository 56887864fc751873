//! The filter of the frames that a network's bridge forwards. Its rules are fixed, and the elements of its nftables sets change.

mod elements;

pub use elements::FilterElements;

use crate::policy::{self, PolicyElement};
use crate::{Admission, PortName, ingress};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;
use swarm_model::MacAddr;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Filter {
    /// See [`ingress`].
    Ingress,
    /// See [`policy`]. A network has it on the hosts of its endpoints that have a policy.
    Policy,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FilterElement {
    Ingress(Admission),
    /// This host's router. It forwards packets from and to any address.
    OwnRouter(PortName, MacAddr),
    Policy(PolicyElement),
}

impl Filter {
    /// The name and the type of each set or map that has [`FilterElement`]s.
    pub fn sets(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Ingress => &ingress::SETS,
            Self::Policy => &policy::table::SETS,
        }
    }

    /// The name and the rules of each chain. The first chain is at the bridge's forward hook.
    pub(crate) fn chains(self) -> Vec<(&'static str, Vec<String>)> {
        match self {
            Self::Ingress => Vec::from([("mesh", ingress::rules())]),
            Self::Policy => policy::table::chains(),
        }
    }

    /// The text that declares all sets inside a table.
    pub(crate) fn declarations(self, elements: &FilterElements) -> String {
        let declare = |(name, key): &(&str, &str)| {
            let own = elements.iter().filter(|element| element.set() == *name);
            let own = own.map(|element| element.to_string()).collect::<Vec<_>>().join(", ");
            let list = if own.is_empty() { own } else { format!("    elements = {{ {own} }}\n") };
            let kind = if key.contains(':') { "map" } else { "set" };
            format!("  {kind} {name} {{\n    type {key}\n{list}  }}\n")
        };
        let mut text: String = self.sets().iter().map(declare).collect();
        if self == Self::Policy {
            text.push_str(&policy::table::dynamic_sets());
        }
        text
    }
}

impl FilterElement {
    /// The name of its set or map.
    pub fn set(&self) -> &'static str {
        match self {
            Self::Ingress(admission) => admission.set(),
            Self::OwnRouter(..) => ingress::SET_OWN_ROUTER,
            Self::Policy(element) => element.set(),
        }
    }
}

/// As `nft` writes the element.
impl fmt::Display for FilterElement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ingress(admission) => admission.fmt(f),
            Self::OwnRouter(port, mac) => write!(f, "\"{port}\" . {mac}"),
            Self::Policy(element) => element.fmt(f),
        }
    }
}
