//! A host loses, gets and renames addresses. Its networks are /24 or /64, and a default route may leave from one address.

use super::super::HostAddress;
use super::super::follow::HostNetwork;
use super::super::tests::host;
use super::*;

struct Network {
    addresses: Vec<HostAddress>,
    /// Interfaces without an address.
    empty: Vec<&'static str>,
    default_from: Option<IpAddr>,
}

fn subnet(ip: IpAddr) -> Vec<u8> {
    match ip {
        IpAddr::V4(v4) => v4.octets()[..3].to_vec(),
        IpAddr::V6(v6) => v6.octets()[..8].to_vec(),
    }
}

impl HostNetwork for Network {
    fn addresses(&self) -> &[HostAddress] {
        &self.addresses
    }
    fn has_interface(&self, name: &str) -> bool {
        self.empty.contains(&name) || self.addresses.iter().any(|one| one.interface == name)
    }
    fn source_towards(&self, to: IpAddr) -> Option<IpAddr> {
        let direct = self.addresses.iter().map(|one| one.ip).find(|ip| subnet(*ip) == subnet(to));
        direct.or(self.default_from.filter(|from| from.is_ipv4() == to.is_ipv4()))
    }
}

/// A node on 10.1.0.0/24, whose manager is 10.1.0.9 unless it is the only manager.
struct TestNode {
    typed: TypedAddresses,
    now: ChosenAddresses,
    history: AddressHistory,
    managers: Vec<IpAddr>,
    proven: Option<IpAddr>,
}

impl TestNode {
    fn new(advertise: &str, data_path: &str) -> Self {
        let typed =
            TypedAddresses { advertise: advertise.into(), data_path: data_path.into(), ..Default::default() };
        let now = ChosenAddresses {
            advertise: "10.1.0.1:2377".parse().unwrap(),
            listen: "[::]:2377".parse().unwrap(),
            data_path: "10.1.0.1".parse().unwrap(),
            advertised_data_path: None,
        };
        let managers = vec!["10.1.0.9".parse().unwrap()];
        let mut node = Self { typed, now, history: Default::default(), managers, proven: None };
        node.sees(&[("eth0", "10.1.0.1")]);
        node
    }

    /// The host has these addresses now. Returns the advertised and the data-path address.
    fn sees(&mut self, addresses: &[(&str, &str)]) -> (String, String) {
        self.sees_network(&Network { addresses: host(addresses), empty: vec!["eth0"], default_from: None }).0
    }

    fn sees_network(&mut self, network: &Network) -> ((String, String), Option<IpAddr>) {
        let around = Surroundings { network, managers: &self.managers, proven: self.proven };
        let next = choose_again(&self.typed, &self.now, self.history.clone(), &around);
        (self.now, self.history) = (next.addresses, next.history);
        ((self.now.advertise.ip().to_string(), self.now.data_path.to_string()), next.candidate)
    }
}

fn both(ip: &str) -> (String, String) {
    (ip.into(), ip.into())
}

#[test]
fn lost_address_is_kept_until_it_returns() {
    for left in
        [vec![("eth0", "fd00::1")], vec![("virbr0", "192.168.122.1")], vec![("eth1", "10.7.0.1")], vec![]]
    {
        for typed in ["", "eth0"] {
            let mut node = TestNode::new(typed, "");
            assert_eq!(node.sees(&left), both("10.1.0.1"), "{left:?}");
            node.managers.clear();
            assert_eq!(node.sees(&left), both("10.1.0.1"), "{left:?}, as the only manager");
        }
    }
}

#[test]
fn new_lease_of_the_same_interface_is_followed() {
    for typed in ["", "eth0"] {
        let mut node = TestNode::new(typed, "");
        assert_eq!(node.sees(&[("eth1", "10.7.0.1"), ("eth0", "10.1.0.2")]), both("10.1.0.2"));
        // All hosts got addresses of another network, so no manager can be reached yet.
        assert_eq!(node.sees(&[("eth1", "10.7.0.1"), ("eth0", "10.2.0.2")]), both("10.2.0.2"));
        node.managers.clear();
        assert_eq!(node.sees(&[("eth1", "10.7.0.1"), ("eth0", "10.3.0.3")]), both("10.3.0.3"));
    }
}

#[test]
fn new_lease_is_found_beside_a_virtual_address() {
    for typed in ["", "eth0"] {
        let mut node = TestNode::new(typed, "");
        let both_there = [("eth0", "10.5.0.200"), ("eth0", "10.1.0.102")];
        assert_eq!(node.sees(&both_there), both("10.1.0.102"));
        let mut only_manager = TestNode::new(typed, "");
        only_manager.managers.clear();
        assert_eq!(only_manager.sees(&both_there), both("10.1.0.102"));
    }
}

#[test]
fn another_interface_is_used_only_while_a_manager_answers_there() {
    let other = Network {
        addresses: host(&[("eth1", "10.7.0.1")]),
        empty: vec!["eth0"],
        default_from: "10.7.0.1".parse().ok(),
    };
    let mut node = TestNode::new("", "");
    let candidate: Option<IpAddr> = "10.7.0.1".parse().ok();
    assert_eq!(node.sees_network(&other), (both("10.1.0.1"), candidate));
    node.proven = candidate;
    assert_eq!(node.sees_network(&other), (both("10.7.0.1"), None));
    node.proven = None;
    assert_eq!(node.sees_network(&other), (both("10.7.0.1"), None));
    assert_eq!(node.sees(&[("eth1", "10.7.0.1"), ("eth0", "10.1.0.1")]), both("10.1.0.1"));
    // An operator who names a card wants no other one.
    assert_eq!(TestNode::new("eth0", "").sees_network(&other), (both("10.1.0.1"), None));
}

#[test]
fn interface_with_another_name_is_followed() {
    for typed in ["", "eth0"] {
        let mut node = TestNode::new(typed, "");
        assert_eq!(node.sees(&[("ens3", "10.1.0.1")]), both("10.1.0.1"));
        let renamed = Network { addresses: host(&[("ens3", "10.1.0.2")]), empty: vec![], default_from: None };
        let mut node = TestNode::new(typed, "");
        node.history = AddressHistory::default();
        let candidate = "10.1.0.2".parse().ok();
        assert_eq!(node.sees_network(&renamed), (both("10.1.0.1"), candidate));
        node.proven = candidate;
        assert_eq!(node.sees_network(&renamed), (both("10.1.0.2"), None));
    }
}

#[test]
fn typed_ip_stays_and_data_path_has_its_own_interface() {
    let two = [("eth0", "10.1.0.2"), ("eth1", "10.4.0.4")];
    assert_eq!(TestNode::new("10.1.0.1", "").sees(&two), both("10.1.0.1"));
    assert_eq!(TestNode::new("", "10.1.0.1").sees(&two), ("10.1.0.2".into(), "10.1.0.1".into()));
    let mut node = TestNode::new("eth0:2377", "eth1");
    node.now.data_path = "10.4.0.3".parse().unwrap();
    assert_eq!(node.sees(&two), ("10.1.0.2".into(), "10.4.0.4".into()));
}

#[test]
fn data_path_of_a_host_behind_nat_follows_its_lease() {
    let mut node = TestNode::new("203.0.113.7", "");
    node.now.advertise = "203.0.113.7:2377".parse().unwrap();
    node.sees(&[("eth0", "10.1.0.1")]);
    assert_eq!(node.sees(&[("eth0", "fd00::1")]), ("203.0.113.7".into(), "10.1.0.1".into()));
    assert_eq!(node.sees(&[("eth0", "10.1.0.2")]), ("203.0.113.7".into(), "10.1.0.2".into()));
    // The outer data-path address is advertised too, unless another address was typed.
    node.typed.advertise.clear();
    node.now.advertised_data_path = "203.0.113.7".parse().ok();
    assert_eq!(node.sees(&[("eth0", "10.1.0.3")]), ("203.0.113.7".into(), "10.1.0.3".into()));
}

#[test]
fn listen_interface_also_sets_the_other_addresses() {
    let mut node = TestNode::new("", "");
    node.typed.listen = "eth0:3000".into();
    node.now.listen = "10.1.0.1:3000".parse().unwrap();
    assert_eq!(node.sees(&[("eth0", "10.1.0.2")]), both("10.1.0.2"));
    assert_eq!(node.now.listen.to_string(), "10.1.0.2:3000");
}

#[test]
fn only_the_last_addresses_are_remembered() {
    let mut node = TestNode::new("", "");
    for last in 2..=9 {
        node.sees(&[("eth0", &format!("10.1.0.{last}"))]);
    }
    assert_eq!(node.sees(&[("eth0", "10.1.0.9"), ("eth0", "10.1.0.1")]), both("10.1.0.9"));
    assert_eq!(node.sees(&[("eth0", "10.1.0.9"), ("eth0", "10.1.0.8")]), both("10.1.0.8"));
}
