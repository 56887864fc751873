//! Finds out what an address means to a sandbox: an endpoint on one of its networks, a virtual IP, or something
//! outside.

use super::step::{End, Step, StepName};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::IpAddr;
use swarm_model::{Endpoint, EndpointId, LocalNetwork, NetworkId, NetworkSpec, NodeAssignment, Subnet};

/// The networks and endpoints that a host knows.
#[derive(Clone, Copy)]
pub struct Known<'a> {
    pub assigned: &'a NodeAssignment,
    /// The networks of this host alone.
    pub networks: &'a BTreeMap<NetworkId, LocalNetwork>,
    pub endpoints: &'a BTreeMap<EndpointId, Endpoint>,
}

/// Two endpoints of one network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pair {
    pub network: NetworkId,
    pub network_name: String,
    pub own: Endpoint,
    pub other: Endpoint,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Destination {
    /// One of the sandbox's own addresses.
    Itself,
    Endpoint(Box<Pair>),
    /// The virtual IP of an alias or a retired address of its service, with the endpoints behind it.
    Virtual {
        alias: String,
        behind: Vec<Pair>,
    },
    /// The address belongs to this network of the sandbox, and no endpoint has it.
    Nobody {
        network: String,
    },
    Outside,
}

impl Known<'_> {
    /// Says what the address `to` means to the sandbox with these endpoints.
    pub fn destination(&self, own: &[EndpointId], to: IpAddr) -> Destination {
        for endpoint in own.iter().filter_map(|id| self.endpoint(*id)) {
            if endpoint.ips().any(|ip| ip == to) {
                return Destination::Itself;
            }
            let Some((spec, subnets)) = self.network(endpoint.network) else { continue };
            let pair = |other: &Endpoint| Pair {
                network: endpoint.network,
                network_name: spec.name.to_string(),
                own: endpoint.clone(),
                other: other.clone(),
            };
            let on_network = || self.all().filter(|other| other.network == endpoint.network);
            let alias_of = |other: &Endpoint| self.alias_at(to, other);
            if let Some(alias) = on_network().find_map(alias_of) {
                let behind = on_network().filter(|other| alias_of(other).is_some()).map(pair).collect();
                return Destination::Virtual { alias, behind };
            }
            if let Some(other) = on_network().find(|other| other.ips().any(|ip| ip == to)) {
                return Destination::Endpoint(Box::new(pair(other)));
            }
            // On a macvlan network, the address may belong to a machine that has nothing to do with swarmd.
            let is_macvlan =
                self.networks.get(&endpoint.network).is_some_and(|network| network.parent.is_some());
            if !is_macvlan && subnets.iter().any(|subnet| subnet.cidr.contains(&to)) {
                return Destination::Nobody { network: spec.name.to_string() };
            }
        }
        Destination::Outside
    }

    /// The alias of `endpoint` that has `to` as its virtual IP, or as a retired one.
    fn alias_at(&self, to: IpAddr, endpoint: &Endpoint) -> Option<String> {
        let former_alias = match to {
            IpAddr::V4(ip) => self.assigned.retired.get(&endpoint.network).and_then(|all| all.get(&ip)),
            IpAddr::V6(_) => None,
        };
        let found =
            endpoint.virtuals.iter().find(|address| to == address.ip || former_alias == Some(&address.alias));
        found.map(|address| address.alias.to_string())
    }

    fn all(&self) -> impl Iterator<Item = &Endpoint> {
        self.assigned.endpoints.values().chain(self.endpoints.values())
    }

    pub fn endpoint(&self, id: EndpointId) -> Option<&Endpoint> {
        self.assigned.endpoints.get(&id).or_else(|| self.endpoints.get(&id))
    }

    fn network(&self, id: NetworkId) -> Option<(&NetworkSpec, &[Subnet])> {
        if let Some(local) = self.networks.get(&id) {
            return Some((&local.spec, local.subnets.as_slice()));
        }
        let assigned = self.assigned.networks.get(&id)?;
        Some((&assigned.spec, assigned.subnets.as_slice()))
    }
}

/// Step `forwarding`, if no endpoint has the address.
pub fn nobody_has(to: IpAddr, network: &str) -> Step {
    Step::failed(
        StepName::Forwarding,
        format!("{to} is in network \"{network}\", but no endpoint has it"),
        "its sandbox has exited, or the address was never assigned".to_string(),
        format!("swarmctl network inspect --verbose {network} (lists the addresses)"),
    )
}

/// Step `virtual address`. `behind`: how many endpoints share the address. `chosen`: the one that got the connection,
/// if any did.
pub fn balanced(
    from: &End,
    to: IpAddr,
    (alias, behind): (&str, usize),
    chosen: Option<(&str, IpAddr)>,
) -> Step {
    let description = format!("{to} is the virtual IP of {alias}");
    match chosen {
        Some((name, ip)) => {
            let result =
                format!("{description} (endpoints: {behind}); this connection goes to {name} ({ip})");
            Step::passed(StepName::VirtualAddress, result)
        }
        None => Step::failed(
            StepName::VirtualAddress,
            format!("{description} (endpoints: {behind}), but the packets go to none of them"),
            format!("the rules inside {} that translate the address are missing", from.name),
            from.on_host("swarmctl info (the last error shows why they are not restored)"),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{cause, end, fix};
    use super::*;
    use core::net::Ipv4Addr;
    use swarm_model::{Driver, Id, MacAddr, Network, VirtualAddress, Vni};

    fn endpoint(number: u8, network: NetworkId) -> Endpoint {
        Endpoint {
            id: Id::from_random([number; 16]),
            network,
            node: Id::from_random([90; 16]),
            sandbox: Id::from_random([91; 16]),
            name: alloc::format!("e{number}").parse().unwrap(),
            aliases: Vec::new(),
            addresses: [alloc::format!("10.0.1.{number}/24").parse().unwrap()].into(),
            mac: MacAddr([2, 0, 0, 0, 0, number]),
            created_ms: 0,
            ports: Vec::new(),
            virtuals: Vec::new(),
            readiness: Default::default(),
            labels: None,
            is_ipv6_disabled: false,
            route_target: None,
            is_fallback: false,
        }
    }

    #[test]
    fn address_means_an_endpoint_a_virtual_address_or_the_outside() {
        let id = Id::from_random([80; 16]);
        let gateway = IpAddr::from([10, 0, 1, 1]);
        let subnet = Subnet {
            cidr: "10.0.1.0/24".parse().unwrap(),
            gateway,
            ip_range: None,
            aux_addresses: BTreeMap::new(),
        };
        let network = Network {
            id,
            spec: NetworkSpec::new("my_net".parse().unwrap(), Driver::Overlay),
            vni: Vni::new(4096).unwrap(),
            subnets: [subnet].into(),
            predefined: false,
            stack: None,
            created_ms: 0,
        };
        let mut assigned = NodeAssignment { networks: [(id, network)].into(), ..NodeAssignment::default() };
        let virtuals = [VirtualAddress { alias: "db".parse().unwrap(), ip: Ipv4Addr::new(10, 0, 1, 9) }];
        let behind = Endpoint { virtuals: virtuals.into(), ..endpoint(4, id) };
        for one in [endpoint(2, id), endpoint(3, id), behind] {
            assigned.endpoints.insert(one.id, one);
        }
        assigned.retired.insert(id, [(Ipv4Addr::new(10, 0, 1, 5), "db".parse().unwrap())].into());
        let known = Known { assigned: &assigned, networks: &BTreeMap::new(), endpoints: &BTreeMap::new() };
        let own = [endpoint(2, id).id];
        let to = |number| known.destination(&own, IpAddr::from([10, 0, 1, number]));
        assert!(matches!(to(2), Destination::Itself));
        assert!(matches!(to(3), Destination::Endpoint(pair) if pair.other.name.as_str() == "e3"));
        assert!(
            matches!(to(9), Destination::Virtual { alias, behind } if alias == "db" && behind.len() == 1)
        );
        assert_eq!(to(5), to(9), "it is retired");
        assert_eq!(to(77), Destination::Nobody { network: "my_net".into() });
        assert_eq!(known.destination(&own, IpAddr::from([192, 0, 2, 1])), Destination::Outside);
        assert_eq!(
            known.destination(&[], IpAddr::from([10, 0, 1, 3])),
            Destination::Outside,
            "not on that network"
        );
    }

    #[test]
    fn address_without_an_endpoint_fails_at_once() {
        let step = nobody_has(IpAddr::from([10, 0, 1, 77]), "my_net");
        assert!(cause(&step).contains("has exited") && fix(&step).contains("my_net"), "{step:?}");
    }

    #[test]
    fn virtual_address_names_the_endpoint_that_was_chosen() {
        let (from, to) = (end("a", "h1"), IpAddr::from([10, 0, 1, 9]));
        let step = balanced(&from, to, ("db", 2), Some(("db1", IpAddr::from([10, 0, 1, 4]))));
        assert!(step.failure.is_none() && step.result.contains("db1 (10.0.1.4)"), "{step:?}");
        assert!(cause(&balanced(&from, to, ("db", 2), None)).contains("inside a"));
    }
}
