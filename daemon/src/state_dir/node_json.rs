//! The content of `node.json`: this host's membership in a cluster.

use crate::host::CurrentNetwork;
use crate::host::address::{
    self, AddressHistory, ChosenAddresses, NextAddresses, Surroundings, TypedAddresses,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use swarm_model::{ClusterId, NodeId, Role};
use swarm_worker::{NodeAddresses, OuterDataPath};

/// This host's membership in a cluster. Its keys and certificate are in `certificates/`, its Raft data in `raft/`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    pub node: NodeId,
    pub cluster: ClusterId,
    pub role: Role,
    pub advertise: SocketAddr,
    pub listen: SocketAddr,
    pub data_path: IpAddr,
    /// Where other nodes send VXLAN packets, if a NAT gateway translates `data_path`.
    #[serde(default)]
    pub advertised_data_path: Option<IpAddr>,
    /// Addresses at which managers are looked for until an assignment lists them; see `known_managers`.
    pub managers: Vec<SocketAddr>,
    /// When a manager last listed each address, in milliseconds since the epoch.
    #[serde(default)]
    pub listed_ms: BTreeMap<SocketAddr, u64>,
    /// The managers in the last list. `managers` keeps addresses of former managers for a while. When this manager checks at its
    /// start whether its files are a copy, it ignores responses from nodes that are not listed here. Empty: not known.
    #[serde(default)]
    pub listed: BTreeSet<NodeId>,
    /// Managers' DNS names (`HOST:PORT`) as an operator gave them. They are kept without a time limit, because a name can get a
    /// new address.
    #[serde(default)]
    pub names: Vec<String>,
    /// The address flags from which `advertise`, `listen` and `data_path` were chosen. `None` in a file of an older release: then the
    /// addresses are not updated when the host's addresses change.
    #[serde(default, rename = "wishes")]
    pub typed_addresses: Option<TypedAddresses>,
    /// The addresses used so far. Empty for a flag that was given as a fixed IP address.
    #[serde(default)]
    pub history: AddressHistory,
    /// How often `advertise` has changed. If different addresses are reported, others use the one with the highest count.
    #[serde(default)]
    pub moves: u64,
    /// The other managers' addresses at the time when this one continued without them (`--force-new-cluster`).
    #[serde(default)]
    pub former: Vec<SocketAddr>,
}

/// The maximum number of names in `names`. Those that an operator gave last are kept.
const MAX_NAMES: usize = 16;

impl Membership {
    pub fn addresses(&self) -> ChosenAddresses {
        ChosenAddresses {
            advertise: self.advertise,
            listen: self.listen,
            data_path: self.data_path,
            advertised_data_path: self.advertised_data_path,
        }
    }

    /// The addresses that the worker uses and reports.
    pub fn node_addresses(&self) -> NodeAddresses {
        let (addr, data_path_addr) = (self.advertise.ip(), self.data_path);
        NodeAddresses { addr, data_path_addr, outer_data_path: self.outer_data_path() }
    }

    fn outer_data_path(&self) -> OuterDataPath {
        let is_typed = |typed: &TypedAddresses| !typed.advertised_data_path.is_empty();
        match self.advertised_data_path {
            Some(ip) => OuterDataPath::Translated(ip),
            // `--data-path-advertise-addr` was given, but names an address of this host.
            None if self.typed_addresses.as_ref().is_some_and(is_typed) => OuterDataPath::Same,
            None => OuterDataPath::Unknown,
        }
    }

    /// Addresses at which managers may be found (`HOST:PORT`). Those given by an operator come first.
    pub fn seeds(&self) -> Vec<String> {
        let addresses = self.managers.iter().map(SocketAddr::to_string);
        self.names.iter().cloned().chain(addresses).collect()
    }

    /// Adds managers that an operator named, in front of the others.
    pub fn with_named_managers(mut self, remotes: &[String]) -> Self {
        for remote in remotes.iter().rev() {
            match remote.parse::<SocketAddr>() {
                Ok(addr) => {
                    self.managers.retain(|known| *known != addr);
                    self.managers.insert(0, addr);
                }
                Err(_) => {
                    self.names.retain(|known| known != remote);
                    self.names.insert(0, remote.clone());
                }
            }
        }
        self.names.truncate(MAX_NAMES);
        self
    }

    /// Chooses this host's addresses again. `proven` is an address from which a manager was reached just now. Returns `None`
    /// if the address flags were not stored (see `typed_addresses`).
    pub fn next_addresses(&self, network: &CurrentNetwork, proven: Option<IpAddr>) -> Option<NextAddresses> {
        let managers: Vec<IpAddr> = self.other_managers().map(|manager| manager.ip()).collect();
        let surroundings = Surroundings { network, managers: &managers, proven };
        let typed_addresses = self.typed_addresses.as_ref()?;
        Some(address::choose_again(typed_addresses, &self.addresses(), self.history.clone(), &surroundings))
    }

    /// The addresses of managers on other hosts.
    pub fn other_managers(&self) -> impl Iterator<Item = SocketAddr> {
        self.managers.iter().copied().filter(|manager| manager.ip() != self.advertise.ip())
    }

    /// The membership with the result of [`Self::next_addresses`]; `None` if that changes nothing.
    pub fn with_next_addresses(&self, network: &CurrentNetwork, proven: Option<IpAddr>) -> Option<Self> {
        let next = self.next_addresses(network, proven)?;
        let typed_addresses = self.typed_addresses.clone()?;
        let is_new = next.addresses != self.addresses() || next.history != self.history;
        if !is_new {
            return None;
        }
        // `with_addresses` forgets the history, which must continue here.
        Some(Self { history: next.history, ..self.with_addresses(next.addresses, typed_addresses) })
    }

    /// The same membership with other addresses. Earlier ones are forgotten.
    pub fn with_addresses(&self, chosen: ChosenAddresses, typed_addresses: TypedAddresses) -> Self {
        let moves = self.moves.saturating_add(u64::from(chosen.advertise != self.advertise));
        let ChosenAddresses { advertise, listen, data_path, advertised_data_path } = chosen;
        let (typed_addresses, history) = (Some(typed_addresses), AddressHistory::default());
        Self {
            advertise,
            listen,
            data_path,
            advertised_data_path,
            moves,
            typed_addresses,
            history,
            ..self.clone()
        }
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;

    pub fn member() -> Membership {
        Membership {
            node: NodeId::from_random([1; 16]),
            cluster: ClusterId::from_random([2; 16]),
            role: Role::Manager,
            advertise: "10.0.0.1:2377".parse().unwrap(),
            listen: "[::]:2377".parse().unwrap(),
            data_path: "10.0.0.1".parse().unwrap(),
            advertised_data_path: None,
            managers: vec![],
            listed_ms: BTreeMap::new(),
            listed: BTreeSet::new(),
            names: vec![],
            typed_addresses: Some(TypedAddresses::default()),
            history: AddressHistory::default(),
            moves: 3,
            former: vec![],
        }
    }

    #[test]
    fn managers_named_last_come_first() {
        let words = |words: &[&str]| words.iter().map(|w| (*w).to_owned()).collect::<Vec<_>>();
        let member = member().with_named_managers(&words(&["one.example:2377", "10.0.0.2:2377"]));
        let member =
            member.with_named_managers(&words(&["10.0.0.3:2377", "two.example:2377", "one.example:2377"]));
        assert_eq!(
            member.seeds(),
            ["two.example:2377", "one.example:2377", "10.0.0.3:2377", "10.0.0.2:2377"]
        );
        let many: Vec<String> = (0..50).map(|n| format!("m{n}.example:2377")).collect();
        assert_eq!(member.with_named_managers(&many).names.len(), MAX_NAMES);
    }

    #[test]
    fn file_of_an_older_release_is_read() {
        let mut old = serde_json::to_value(member()).unwrap();
        let fields = old.as_object_mut().unwrap();
        for field in
            ["advertised_data_path", "listed_ms", "listed", "names", "wishes", "history", "moves", "former"]
        {
            fields.remove(field).unwrap();
        }
        let read: Membership = serde_json::from_value(old).unwrap();
        assert_eq!(read, Membership { typed_addresses: None, moves: 0, ..member() });
    }
}
