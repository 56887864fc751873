//! Answers the names on Podman's own networks from the configuration of its name server, aardvark-dns.
//!
//! aardvark-dns documents the format in its `config.md`. Each network has one file. The first line lists the server's addresses, and each
//! further line describes a container as `ID IPV4S IPV6S NAMES`. Spaces separate the columns, and commas separate the items of a column.
//! Any line may end with a further column of resolvers that a user has chosen.

use super::{Answer, Kind, reverse_name};
use crate::resolv_conf::without_domain;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::IpAddr;
use serde::{Deserialize, Serialize};
use swarm_model::SEARCH_DOMAIN;

/// The search domain of Podman's networks.
const PODMAN_DOMAIN: &str = "dns.podman";
/// Ends the file name of an internal network.
const INTERNAL_SUFFIX: &str = "%int";

/// A Podman network that has a name server.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PodmanNetwork {
    is_internal: bool,
    servers: Vec<IpAddr>,
    containers: Vec<PodmanContainer>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct PodmanContainer {
    id: String,
    ips: Vec<IpAddr>,
    /// In lower case.
    names: Vec<String>,
    /// Neither the container nor this network has resolvers of its own.
    #[serde(default)]
    uses_host_resolvers: bool,
}

impl PodmanNetwork {
    /// `None` if the file does not describe a network. The directory also holds the server's PID file.
    pub fn parse(file_name: &str, text: &str) -> Option<Self> {
        let mut lines = text.lines();
        let mut columns = lines.next()?.split(' ');
        let servers: Vec<IpAddr> = addresses(columns.next()?).collect();
        let has_resolvers = !columns.all(str::is_empty);
        let containers = lines.filter_map(|line| PodmanContainer::parse(line, has_resolvers)).collect();
        let is_internal = file_name.ends_with(INTERNAL_SUFFIX);
        (!servers.is_empty()).then_some(Self { is_internal, servers, containers })
    }
}

impl PodmanContainer {
    fn parse(line: &str, network_has_resolvers: bool) -> Option<Self> {
        let mut columns = line.split(' ');
        let (id, v4, v6, names) = (columns.next()?, columns.next()?, columns.next()?, columns.next()?);
        let names = names.split(',').filter(|name| !name.is_empty());
        Some(Self {
            id: id.into(),
            ips: addresses(v4).chain(addresses(v6)).collect(),
            names: names.map(str::to_ascii_lowercase).collect(),
            uses_host_resolvers: !network_has_resolvers && columns.all(str::is_empty),
        })
    }
}

fn addresses(column: &str) -> impl Iterator<Item = IpAddr> {
    column.split(',').filter_map(|ip| ip.parse().ok())
}

/// The Podman networks of one container.
#[derive(Debug)]
pub struct PodmanNetworks {
    networks: Vec<Arc<PodmanNetwork>>,
    uses_host_resolvers: bool,
}

impl PodmanNetworks {
    /// `None` if the container with this ID is on none of the networks.
    pub fn of_container<'n>(id: &str, all: impl IntoIterator<Item = &'n Arc<PodmanNetwork>>) -> Option<Self> {
        let own = all.into_iter().filter(|network| network.containers.iter().any(|other| other.id == id));
        let own: Vec<_> = own.cloned().collect();
        let mut entries = own.iter().flat_map(|network| &network.containers).filter(|other| other.id == id);
        let uses_host_resolvers = entries.all(|entry| entry.uses_host_resolvers);
        (!own.is_empty()).then_some(Self { networks: own, uses_host_resolvers })
    }

    pub(super) fn uses_host_resolvers(&self) -> bool {
        self.uses_host_resolvers
    }

    /// The addresses of aardvark-dns, which Podman writes into the container's `resolv.conf`.
    pub fn servers(&self) -> Vec<IpAddr> {
        self.networks.iter().flat_map(|network| &network.servers).copied().collect()
    }

    /// The address at which aardvark-dns resolves external names for the container, with the servers of `--dns` if the user has set
    /// any. `None` if all networks are internal.
    pub fn forwarder(&self) -> Option<IpAddr> {
        let external = self.networks.iter().filter(|network| !network.is_internal);
        // IPv4 comes first, because a container may have disabled IPv6.
        external.flat_map(|network| &network.servers).copied().min_by_key(IpAddr::is_ipv6)
    }

    /// Looks up a name on Podman's networks, and then with `ask_cluster`. In its result and in this function's, the `bool` says
    /// whether an unknown name may be forwarded.
    ///
    /// Podman puts its search domain and ours in a random order, and adds none when it connects a running container. So both domains
    /// have the names of all networks. Otherwise a resolver could try the host's search domains first.
    pub fn answer(
        &self,
        name: &str,
        kind: Kind,
        ask_cluster: impl FnOnce(&str) -> (Answer, bool),
    ) -> (Answer, bool) {
        let short = without_domain(name, PODMAN_DOMAIN).or_else(|| without_domain(name, SEARCH_DOMAIN));
        let name = short.unwrap_or(name);
        let own = match reverse_name(name) {
            Some(ip) => self.names_of(ip, kind),
            None => self.addresses_of(name, kind),
        };
        if own != Answer::Unknown {
            return (own, false);
        }
        let (answer, leads_outside) = ask_cluster(name);
        (answer, short.is_none() && (leads_outside || self.forwarder().is_some()))
    }

    fn containers(&self) -> impl Iterator<Item = &PodmanContainer> {
        self.networks.iter().flat_map(|network| &network.containers)
    }

    fn addresses_of(&self, name: &str, kind: Kind) -> Answer {
        let named = self.containers().filter(|container| container.names.iter().any(|own| own == name));
        let mut ips: Vec<IpAddr> = named.flat_map(|container| &container.ips).copied().collect();
        if ips.is_empty() {
            return Answer::Unknown;
        }
        ips.retain(|ip| kind.includes(*ip));
        if ips.is_empty() { Answer::Empty } else { Answer::Addresses(ips) }
    }

    fn names_of(&self, ip: IpAddr, kind: Kind) -> Answer {
        match (self.containers().find(|container| container.ips.contains(&ip)), kind) {
            (None, _) => Answer::Unknown,
            (Some(container), Kind::Ptr | Kind::Any) => Answer::Names(container.names.clone()),
            (Some(_), Kind::A | Kind::Aaaa | Kind::Other) => Answer::Empty,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILES: [(&str, &str); 4] = [
        ("aardvark.pid", "4242"),
        ("back%int", "10.89.1.1\nc1 10.89.1.2  app\nc3 10.89.1.3  vault\n"),
        (
            "front",
            "fd89::1,10.89.0.1 192.0.2.53\nc1 10.89.0.2 fd89::2 app\nc2 10.89.0.3  DB,both 192.0.2.54\n",
        ),
        ("other", "10.89.2.1\nc4 10.89.2.2  hidden\n"),
    ];

    fn networks_of(id: &str) -> Option<PodmanNetworks> {
        let all = FILES.iter().filter_map(|(name, text)| PodmanNetwork::parse(name, text));
        PodmanNetworks::of_container(id, &all.map(Arc::new).collect::<Vec<_>>())
    }

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    fn at(text: &str) -> Answer {
        Answer::Addresses(Vec::from([ip(text)]))
    }

    /// Asks as a container that is also on an internal cluster network with the endpoints `web` and `both`.
    fn ask(id: &str, name: &str, kind: Kind) -> (Answer, bool) {
        networks_of(id).unwrap().answer(name, kind, |name| match name {
            "web" | "both" => (at("10.0.1.5"), false),
            _ => (Answer::Unknown, false),
        })
    }

    #[test]
    fn container_has_the_servers_of_its_own_networks() {
        let networks = networks_of("c1").unwrap();
        assert_eq!(networks.servers(), ["10.89.1.1", "fd89::1", "10.89.0.1"].map(ip));
        assert_eq!(networks.forwarder(), Some(ip("10.89.0.1")));
        assert!(networks_of("c").is_none());
    }

    #[test]
    fn names_of_podman_and_the_cluster_resolve_under_both_search_domains() {
        for domain in ["", ".dns.podman", ".swarmd.internal"] {
            let found = |name: &str| ask("c1", &[name, domain].concat(), Kind::A).0;
            assert_eq!(["db", "vault", "web"].map(found), ["10.89.0.3", "10.89.1.3", "10.0.1.5"].map(at));
            assert_eq!(found("both"), at("10.89.0.3"), "Podman's names come first");
            assert_eq!(found("hidden"), Answer::Unknown, "the container is not on that network");
        }
    }

    #[test]
    fn answers_have_only_records_of_the_requested_type() {
        assert_eq!(ask("c2", "app", Kind::Aaaa).0, at("fd89::2"));
        assert_eq!(ask("c2", "both", Kind::Aaaa).0, Answer::Empty);
        let names = Answer::Names(["db", "both"].map(String::from).into());
        assert_eq!(ask("c1", "3.0.89.10.in-addr.arpa", Kind::Ptr).0, names);
    }

    #[test]
    fn only_external_names_are_forwarded_and_only_from_networks_with_egress() {
        let may_forward = |id, name| ask(id, name, Kind::A).1;
        assert!(may_forward("c1", "example.com"));
        assert!(!may_forward("c1", "gone.dns.podman") && !may_forward("c1", "gone.swarmd.internal"));
        assert!(!may_forward("c3", "example.com"), "all its networks are internal");
        let through_cluster = |_: &str| (Answer::Unknown, true);
        assert!(networks_of("c3").unwrap().answer("example.com", Kind::A, through_cluster).1);
    }
}
