//! Answers DNS queries about endpoints, from the networks that a sandbox is on.

mod copied_resolvers;
mod directory;
mod engine_names;
mod forward_order;
mod host_names;
mod ipv6_readings;
pub mod podman;
mod stacks;
mod zone_table;

pub use copied_resolvers::ResolverOrigin;
pub use directory::{Directory, DirectoryChange, Questioner};
pub use engine_names::{ContainerNetworks, EngineNames, SearchedNetwork};
pub use forward_order::ForwardOrder;
pub use host_names::{HostChange, HostNames, SearchChange};
pub use ipv6_readings::Ipv6Readings;
pub use stacks::{Caller, Callers};
pub use zone_table::{ZoneChange, ZoneTable};

use crate::mesh::{Rank, Standing, choose};
use crate::resolv_conf::{SearchFirst, without_domain};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use serde::{Deserialize, Serialize};
use stacks::StackServices;
use swarm_model::{
    AvoidedNodes, DnsName, Endpoint, EndpointId, NodeId, Readiness, SEARCH_DOMAIN, is_localhost,
};

/// Seconds for which an answer may be cached.
pub const TTL_S: u32 = 5;

/// Longest name in text form, without the last dot (RFC 1035 §2.3.4).
pub const MAX_NAME: usize = 253;

/// The names and addresses of one network. Names are in lower case.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Zone {
    network: String,
    is_encrypted: bool,
    endpoints: BTreeMap<EndpointId, EndpointNames>,
    names: BTreeMap<String, Vec<NamedAddress>>,
    /// Virtual IPs by alias, with one item for each endpoint that has the alias.
    virtuals: BTreeMap<String, Vec<NamedAddress>>,
    addresses: BTreeMap<IpAddr, Vec<EndpointId>>,
    stacks: StackServices,
}

/// The names and addresses of an endpoint, for removing them again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct EndpointNames {
    /// The name and the aliases. Reverse lookups return the first: the container's name for a task, as in Docker, else the endpoint's name.
    names: Vec<String>,
    /// For a task, the name of its service.
    first_alias: Option<String>,
    /// The addresses that its names resolve to.
    ips: Vec<IpAddr>,
    /// The endpoint's IPv6 address, if IPv6 is disabled on its interface.
    unused_ips: Vec<IpAddr>,
    readiness: Readiness,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct NamedAddress {
    ip: IpAddr,
    endpoint: EndpointId,
    node: NodeId,
}

type RankedAddress = (Rank, NamedAddress);

impl Zone {
    pub fn new(network: &DnsName) -> Self {
        Self {
            network: network.key(),
            is_encrypted: false,
            endpoints: BTreeMap::new(),
            names: BTreeMap::new(),
            virtuals: BTreeMap::new(),
            addresses: BTreeMap::new(),
            stacks: StackServices::default(),
        }
    }

    /// The network's name in lower case.
    pub fn network(&self) -> &str {
        &self.network
    }

    /// Adds an endpoint, or replaces it.
    pub fn put(&mut self, endpoint: &Endpoint) {
        self.drop_endpoint(endpoint.id);
        let mut names = Vec::with_capacity(1 + endpoint.aliases.len());
        for name in container_name(endpoint).into_iter().chain(endpoint.names()) {
            let key = name.key();
            if !names.contains(&key) {
                names.push(key);
            }
        }
        let (ips, unused_ips): (Vec<IpAddr>, Vec<IpAddr>) =
            endpoint.ips().partition(|ip| ip.is_ipv4() || !endpoint.is_ipv6_disabled);
        for ip in endpoint.ips() {
            insert_sorted(self.addresses.entry(ip).or_default(), endpoint.id);
        }
        for ip in &ips {
            for name in &names {
                let at = NamedAddress { ip: *ip, endpoint: endpoint.id, node: endpoint.node };
                insert_sorted(self.names.entry(name.clone()).or_default(), at);
            }
        }
        for virtual_ip in &endpoint.virtuals {
            let at = NamedAddress { ip: virtual_ip.ip.into(), endpoint: endpoint.id, node: endpoint.node };
            insert_sorted(self.virtuals.entry(virtual_ip.alias.key()).or_default(), at);
        }
        let first_alias = endpoint.aliases.first().map(DnsName::key);
        self.endpoints.insert(
            endpoint.id,
            EndpointNames { names, first_alias, ips, unused_ips, readiness: endpoint.readiness },
        );
    }

    /// Changes the readiness of an endpoint, if it is there.
    pub fn set_readiness(&mut self, endpoint: EndpointId, readiness: Readiness) {
        if let Some(held) = self.endpoints.get_mut(&endpoint) {
            held.readiness = readiness;
        }
    }

    /// Removes an endpoint, if it is there.
    pub fn drop_endpoint(&mut self, id: EndpointId) {
        let Some(entry) = self.endpoints.remove(&id) else { return };
        for name in &entry.names {
            remove_values(&mut self.names, name.as_str(), |named| named.endpoint == id);
            remove_values(&mut self.virtuals, name.as_str(), |named| named.endpoint == id);
        }
        for ip in entry.ips.iter().chain(&entry.unused_ips) {
            remove_values(&mut self.addresses, ip, |holder| *holder == id);
        }
    }

    pub fn len(&self) -> usize {
        self.endpoints.len()
    }

    pub fn is_empty(&self) -> bool {
        self.endpoints.is_empty()
    }

    /// Returns `web` for `web.lab1`, if this network is `lab1`.
    fn qualified<'n>(&self, name: &'n str) -> Option<&'n str> {
        let (own, network) = name.rsplit_once('.')?;
        (network == self.network).then_some(own)
    }

    /// The addresses of the endpoints that should answer to `name`, which is in lower case. `None` if the name is unknown here.
    fn lookup(&self, name: &str, avoided: &AvoidedNodes) -> Option<Vec<RankedAddress>> {
        self.lookup_among(name, &|_| true, avoided)
    }

    /// Like [`Self::lookup`], as if only the endpoints that `is_included` accepts had the name.
    fn lookup_among(
        &self,
        name: &str,
        is_included: &dyn Fn(&EndpointId) -> bool,
        avoided: &AvoidedNodes,
    ) -> Option<Vec<RankedAddress>> {
        let ranked = |at: &NamedAddress| (self.standing(at).rank(avoided), *at);
        // If the alias has a virtual IP, only that is returned. Connections to it are load-balanced across the endpoints.
        let virtual_ip =
            self.virtuals.get(name).and_then(|all| all.iter().find(|at| is_included(&at.endpoint)));
        if let Some(virtual_ip) = virtual_ip {
            return Some(Vec::from([ranked(virtual_ip)]));
        }
        let named = self.names.get(name)?.iter().filter(|at| is_included(&at.endpoint));
        let candidates: Vec<_> = named.map(|at| (self.standing(at), *at)).collect();
        (!candidates.is_empty()).then(|| choose(&candidates, avoided).listed.iter().map(ranked).collect())
    }

    /// Draining and being a fallback do not change which endpoints are listed, so zones do not track them.
    fn standing(&self, at: &NamedAddress) -> Standing {
        let readiness = self.endpoints.get(&at.endpoint).map(|one| one.readiness).unwrap_or_default();
        Standing {
            node: at.node,
            readiness,
            is_drained: false,
            is_absent: false,
            is_fallback: false,
            is_encrypted: self.is_encrypted,
        }
    }

    /// Appends the qualified names of an address: the alias of a virtual IP, or the first name of an endpoint.
    fn reverse(&self, ip: IpAddr, names: &mut Vec<String>) {
        let of_alias = |(_, named): &(&String, &Vec<NamedAddress>)| named.iter().any(|at| at.ip == ip);
        names.extend(
            self.virtuals.iter().filter(of_alias).map(|(alias, _)| format!("{alias}.{}", self.network)),
        );
        for id in self.addresses.get(&ip).into_iter().flatten() {
            let holder = self.endpoints.get(id).filter(|entry| entry.ips.contains(&ip));
            if let Some(first) = holder.and_then(|entry| entry.names.first()) {
                names.push(format!("{first}.{}", self.network));
            }
        }
    }
}

/// The alias `SERVICE.SLOT.TASK` of a task's endpoint.
fn container_name(endpoint: &Endpoint) -> Option<&DnsName> {
    let task = endpoint.sandbox.task();
    let ends_with_task =
        |alias: &&DnsName| alias.as_str().rsplit_once('.').is_some_and(|(_, id)| id == task.as_str());
    endpoint.aliases.iter().find(ends_with_task)
}

/// Keeps the list sorted, so that the order of answers does not depend on the order in which endpoints were added.
fn insert_sorted<T: Ord>(list: &mut Vec<T>, value: T) {
    list.insert(list.partition_point(|other| *other < value), value);
}

/// Removes values from one list of a table, and the list itself if it becomes empty.
fn remove_values<K, Q, V>(table: &mut BTreeMap<K, Vec<V>>, key: &Q, gone: impl Fn(&V) -> bool)
where
    K: core::borrow::Borrow<Q> + Ord,
    Q: Ord + ?Sized,
{
    let Some(list) = table.get_mut(key) else { return };
    list.retain(|value| !gone(value));
    if list.is_empty() {
        table.remove(key);
    }
}

/// The type of record asked for. Known names have no records of type `Other`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Kind {
    A,
    Aaaa,
    Ptr,
    /// Any type. An answer may contain only some of the records (RFC 8482).
    Any,
    Other,
}

impl Kind {
    fn includes(self, ip: IpAddr) -> bool {
        match self {
            Self::A => ip.is_ipv4(),
            Self::Aaaa => ip.is_ipv6(),
            Self::Any => true,
            Self::Ptr | Self::Other => false,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    Addresses(Vec<IpAddr>),
    /// Names without the last dot.
    Names(Vec<String>),
    /// The name is known and has no records of this type: NOERROR without records.
    Empty,
    /// The name is unknown here. Other servers may be asked if the sandbox can reach the external network.
    Unknown,
}

/// The order of several addresses in an answer.
#[derive(Clone, Copy)]
pub struct Order<'o> {
    /// Returns how often this name and type were asked for before, so that the addresses take turns at being the first.
    /// A single counter for several names or types would not work: clients ask for A and AAAA in turn, and then each
    /// type would always get the same half of the addresses first.
    pub turn: &'o dyn Fn() -> u64,
    /// The addresses on these nodes come after equally ready ones, if they are listed.
    pub avoided: &'o AvoidedNodes,
}

/// Answers a query from the networks of one sandbox. The first network that knows the name answers alone, so that another
/// network cannot add endpoints to a name of the first. The names of the caller's stack come before all others.
/// `name` is in lower case and without the last dot.
pub fn answer<'a>(
    zones: impl IntoIterator<Item = &'a Zone, IntoIter: Clone>,
    caller: Option<&Caller>,
    name: &str,
    kind: Kind,
    order: Order<'_>,
) -> Answer {
    if let Some(ip) = reverse_name(name) {
        return answer_reverse(zones, ip, kind);
    }
    if is_localhost(name) {
        return answer_localhost(kind);
    }
    let zones = zones.into_iter();
    let qualified = zones.clone().filter_map(|zone| Some((zone, zone.qualified(name)?)));
    // `NAME.NETWORK` is tried first, so that an alias with dots cannot hide the qualified name of another endpoint.
    let found = find(qualified, caller, order.avoided)
        .or_else(|| find(zones.map(|zone| (zone, name)), caller, order.avoided));
    let Some(mut found) = found else {
        return Answer::Unknown;
    };
    found.retain(|(_, at)| kind.includes(at.ip));
    if found.is_empty() {
        return Answer::Empty;
    }
    if found.len() > 1 {
        let first = first_in_turn((order.turn)(), found.len() as u64);
        found.rotate_left(first as usize);
        // The sort is stable, so it keeps the rotation among endpoints of one rank.
        found.sort_by_key(|(rank, _)| *rank);
    }
    Answer::Addresses(found.into_iter().map(|(_, at)| at.ip).collect())
}

/// Looks up a name in each zone until one has addresses for it. Empty if the name is one of the caller's stack that has no endpoint now.
fn find<'a, 'n>(
    mut names: impl Iterator<Item = (&'a Zone, &'n str)> + Clone,
    caller: Option<&Caller>,
    avoided: &AvoidedNodes,
) -> Option<Vec<RankedAddress>> {
    let mut is_name_of_stack = false;
    if let Some(caller) = caller {
        for (zone, name) in names.clone() {
            match zone.lookup_in_stack(caller, name, avoided) {
                Some(found) if found.is_empty() => is_name_of_stack = true,
                Some(found) => return Some(found),
                None => {}
            }
        }
    }
    if is_name_of_stack {
        return Some(Vec::new());
    }
    // An unknown name would be forwarded to the container engine, which knows the private aliases of its own containers.
    let found = names.clone().find_map(|(zone, name)| zone.lookup(name, avoided));
    found.or_else(|| names.any(|(zone, name)| zone.has_private_alias(name)).then(Vec::new))
}

/// Answers a name to which a resolver may have appended a search domain, so that endpoints come before other
/// machines of the same short name. `ask` looks up one name. In its result and in this function's, the `bool`
/// says whether an unknown name may be forwarded.
pub fn answer_searched(
    name: &str,
    search: &SearchFirst,
    ask: impl Fn(&str) -> (Answer, bool),
) -> (Answer, bool) {
    if let Some(short) = without_domain(name, SEARCH_DOMAIN) {
        // The name is in swarmd's own domain, which no other server knows.
        let (answer, _) = ask(short);
        return (answer, false);
    }
    let (exact, may_forward) = ask(name);
    if exact != Answer::Unknown {
        return (exact, may_forward);
    }
    for short in search.short_names(name) {
        let (answer, _) = ask(short);
        if answer != Answer::Unknown {
            return (answer, may_forward);
        }
    }
    (Answer::Unknown, may_forward)
}

/// The index of the address that comes first. In each round of `address_count` answers, every address is the first once.
///
/// Each round begins at another address. Otherwise a program that looks up a name twice for each connection would use only half of an even
/// number of addresses.
fn first_in_turn(turn: u64, address_count: u64) -> u64 {
    // Multiples of the golden ratio spread evenly, whatever the distance between the rounds that a program uses.
    const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;
    let (round, position) = (turn / address_count, turn % address_count);
    let begin = round.wrapping_mul(GOLDEN_RATIO) >> 32;
    (begin % address_count + position) % address_count
}

/// `localhost` always means the local host, even if an endpoint from an earlier release has this name.
fn answer_localhost(kind: Kind) -> Answer {
    let (v4, v6) = (IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST));
    match kind {
        Kind::A => Answer::Addresses(Vec::from([v4])),
        Kind::Aaaa => Answer::Addresses(Vec::from([v6])),
        Kind::Any => Answer::Addresses(Vec::from([v4, v6])),
        Kind::Ptr | Kind::Other => Answer::Empty,
    }
}

fn answer_reverse<'a>(zones: impl IntoIterator<Item = &'a Zone>, ip: IpAddr, kind: Kind) -> Answer {
    let mut names = Vec::new();
    let mut is_reserved = false;
    for zone in zones {
        zone.reverse(ip, &mut names);
        is_reserved |= zone.addresses.contains_key(&ip);
    }
    match kind {
        // An unknown address would be forwarded to the container engine, which may still have a name for it.
        _ if names.is_empty() && is_reserved => Answer::Empty,
        _ if names.is_empty() => Answer::Unknown,
        Kind::Ptr | Kind::Any => Answer::Names(names),
        Kind::A | Kind::Aaaa | Kind::Other => Answer::Empty,
    }
}

/// Reads a reverse name in lower case: `5.1.0.10.in-addr.arpa` (RFC 1035 §3.5), or 32 nibbles under `ip6.arpa` (RFC
/// 3596 §2.5).
pub fn reverse_name(name: &str) -> Option<IpAddr> {
    if let Some(octets) = name.strip_suffix(".in-addr.arpa") {
        let mut bytes = [0u8; 4];
        let mut parts = octets.split('.');
        for byte in bytes.iter_mut().rev() {
            let part = parts.next()?;
            // `parse` would also accept leading zeros and a plus sign.
            let has_leading_zero = part != "0" && part.starts_with('0');
            if has_leading_zero || part.starts_with('+') {
                return None;
            }
            *byte = part.parse().ok()?;
        }
        return parts.next().is_none().then(|| Ipv4Addr::from(bytes).into());
    }
    let nibbles = name.strip_suffix(".ip6.arpa")?;
    let nibbles: Vec<&str> = nibbles.split('.').collect();
    if nibbles.len() != 32 {
        return None;
    }
    let mut value = 0u128;
    for nibble in nibbles.iter().rev() {
        let &[digit] = nibble.as_bytes() else { return None };
        value = (value << 4) | u128::from(char::from(digit).to_digit(16)?);
    }
    Some(Ipv6Addr::from(value).into())
}

/// The reverse name of an address.
pub fn name_of_address(ip: IpAddr) -> String {
    match ip {
        IpAddr::V4(v4) => {
            let [a, b, c, d] = v4.octets();
            format!("{d}.{c}.{b}.{a}.in-addr.arpa")
        }
        IpAddr::V6(v6) => {
            let bits = u128::from(v6);
            let nibbles = (0..32).map(|i| format!("{:x}.", (bits >> (4 * i)) & 0xf));
            nibbles.collect::<String>() + "ip6.arpa"
        }
    }
}
