//! Reads facts about this host (MTU, gateway subnet, IPsec support) and follows their changes.

use crate::KernelError;
use crate::netlink::query::{addresses, index_of, links};
use crate::netlink::read::{Link, NextHop, RouteWithHops};
use crate::netlink::routes::{destinations, read_all};
use crate::netlink::socket::NetlinkSocket;
use crate::netlink::xfrm::{self, EspContext};
use crate::notifications::receive::EventSocket;
use ipnet::{IpNet, Ipv4Net};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_model::{NodeId, TUNNEL_DEVICE, destinations_in_use};
use swarm_overlay::{GATEWAY_BRIDGE, HostFacts, gateway};
use tokio::io::unix::AsyncFd;
use tokio::sync::watch;
use tokio::time::sleep;

/// Often many changes come at once. So the host is read only once, after this pause.
const SETTLE: Duration = Duration::from_millis(100);
/// The maximum number of notifications that are skipped before the host is read again.
const MAX_DISCARDED: usize = 4096;
const READ_BYTES: usize = 16 * 1024;
/// How long a negative answer about IPsec is kept.
const RETEST_AFTER: Duration = Duration::from_secs(10);
/// How long `recheck_encryption` waits for the facts to show that the kernel can encrypt.
const SEEN_WITHIN: Duration = Duration::from_secs(2);
/// Used if the link is unknown.
const ETHERNET_MTU: u32 = 1500;

/// Follows the host's links, addresses and routes.
pub struct FactsWatch {
    pub facts: watch::Receiver<HostFacts>,
    pub data_path: watch::Sender<DataPathSource>,
    /// MTUs learned from other nodes, see [`HostFacts::smaller_mtus`].
    pub smaller_mtus: watch::Sender<Arc<BTreeMap<IpAddr, u32>>>,
    /// Subnets of this node's networks. The host has no route to them, but the gateway's subnet must not overlap them.
    pub networks: watch::Sender<Vec<IpNet>>,
}

/// Where VXLAN packets leave from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DataPathSource {
    pub addr: IpAddr,
    /// A NAT gateway translates the address.
    pub is_translated: bool,
}

/// Why a host behind a NAT gateway does not encrypt.
const TRANSLATED: &str =
    "a NAT gateway translates its data-path address, and IPsec keys are bound to addresses";

/// Inputs to the facts that do not come from the kernel.
struct FactInputs {
    node: NodeId,
    /// The gateway's current subnet.
    gateway: Option<Ipv4Net>,
    data_path: watch::Receiver<DataPathSource>,
    smaller_mtus: watch::Receiver<Arc<BTreeMap<IpAddr, u32>>>,
    networks: watch::Receiver<Vec<IpNet>>,
}

impl FactsWatch {
    /// Reads the facts and keeps them current until every receiver is dropped. Must be called within a tokio runtime whose threads are in
    /// the host's namespace. `gateway` is the gateway's last known subnet. The error is a message for the user.
    pub async fn start(
        node: NodeId,
        data_path: DataPathSource,
        gateway: Option<Ipv4Net>,
    ) -> Result<Self, String> {
        Self::begin(node, data_path, gateway).map_err(|e| e.to_string())
    }

    fn begin(node: NodeId, data_path: DataPathSource, gateway: Option<Ipv4Net>) -> Result<Self, KernelError> {
        // Subscribe before reading, so that no change is missed in between.
        let events = EventSocket::for_host()?.into_async()?;
        let mut encryption = EncryptionSupport::default();
        let (data_path, data_path_receiver) = watch::channel(data_path);
        let (smaller_mtus, mtus_receiver) = watch::channel(Arc::default());
        let (networks, networks_receiver) = watch::channel(Vec::new());
        let mut inputs = FactInputs {
            node,
            gateway,
            data_path: data_path_receiver,
            smaller_mtus: mtus_receiver,
            networks: networks_receiver,
        };
        let (sender, facts) = watch::channel(read_facts(&mut inputs, &mut encryption)?);
        tokio::spawn(async move {
            tokio::select! {
                () = sender.closed() => {}
                () = follow(&events, inputs, &sender, encryption) => tracing::warn!("can no longer watch the host's links"),
            }
        });
        Ok(Self { facts, data_path, smaller_mtus, networks })
    }

    /// Reads the facts again, because no event reports that the kernel has become able to encrypt. Returns true if the facts then say so.
    pub async fn recheck_encryption(&self) -> bool {
        // This changes nothing, but wakes `follow`, which then tests encryption again.
        self.data_path.send_modify(|_| {});
        let mut facts = self.facts.clone();
        let seen = facts.wait_for(|facts| facts.lacks_esp.is_none());
        matches!(tokio::time::timeout(SEEN_WITHIN, seen).await, Ok(Ok(_)))
    }
}

/// Remembers whether the kernel can encrypt, by address family.
///
/// The test creates a security association, for which the kernel may load modules. So the result is kept, and the test is not repeated
/// whenever a link changes.
#[derive(Default)]
struct EncryptionSupport {
    /// The address family for which the kernel can encrypt.
    supported_family: Option<IpFamily>,
    /// The last negative answer.
    lacks: Option<Missing>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum IpFamily {
    V4,
    V6,
}

/// What the kernel lacks for encryption, when it was asked, and for which address family.
struct Missing {
    family: IpFamily,
    tested_at: Instant,
    message: Arc<str>,
}

impl EncryptionSupport {
    /// Returns what the kernel lacks for encryption. `None` means that it lacks nothing; after that result
    /// the kernel is not asked again.
    fn lacks(
        &mut self,
        ipv4: bool,
        detect: impl FnOnce(bool) -> Result<EspContext, String>,
    ) -> Option<Arc<str>> {
        let family = if ipv4 { IpFamily::V4 } else { IpFamily::V6 };
        if self.supported_family == Some(family) {
            return None;
        }
        if let Some(last) = &self.lacks
            && last.family == family
            && last.tested_at.elapsed() < RETEST_AFTER
        {
            return Some(last.message.clone());
        }
        match detect(ipv4) {
            Ok(_) => {
                self.supported_family = Some(family);
                None
            }
            Err(message) => {
                let message: Arc<str> = Arc::from(message);
                self.lacks = Some(Missing { family, tested_at: Instant::now(), message: message.clone() });
                Some(message)
            }
        }
    }
}

async fn follow(
    events: &AsyncFd<EventSocket>,
    mut inputs: FactInputs,
    sender: &watch::Sender<HostFacts>,
    mut encryption: EncryptionSupport,
) {
    let mut buffer = vec![0; READ_BYTES];
    loop {
        let must_recheck_encryption = tokio::select! {
            changed = wait_for_foreign_change(events, &mut buffer) => match changed {
                Ok(()) => false,
                Err(_) => return,
            },
            Ok(()) = inputs.data_path.changed() => true,
            Ok(()) = inputs.smaller_mtus.changed() => false,
            Ok(()) = inputs.networks.changed() => false,
        };
        sleep(SETTLE).await;
        // The read that follows covers everything that has been reported until now. So these notifications are skipped.
        for _ in 0..MAX_DISCARDED {
            if events.get_ref().discard(&mut buffer).is_err() {
                break;
            }
        }
        inputs.gateway = sender.borrow().gateway_cidr;
        if must_recheck_encryption {
            encryption.lacks = None;
        }
        match read_facts(&mut inputs, &mut encryption) {
            Ok(facts) => {
                sender.send_if_modified(|published| {
                    let changed = *published != facts;
                    *published = facts;
                    changed
                });
            }
            Err(error) => tracing::warn!(%error, "cannot read the host's links"),
        }
    }
}

/// Waits until another program has changed a link, address or route. Fails if the socket does.
async fn wait_for_foreign_change(events: &AsyncFd<EventSocket>, buffer: &mut [u8]) -> std::io::Result<()> {
    loop {
        let mut ready = events.readable().await?;
        match ready.try_io(|socket| Ok(socket.get_ref().receive_foreign_change(buffer)?)) {
            Ok(Ok(true)) => return Ok(()),
            Ok(Ok(false)) => {}
            Ok(Err(error)) => return Err(error),
            Err(_would_block) => {}
        }
    }
}

fn read_facts(inputs: &mut FactInputs, encryption: &mut EncryptionSupport) -> Result<HostFacts, KernelError> {
    let DataPathSource { addr: data_path_addr, is_translated } = *inputs.data_path.borrow_and_update();
    let smaller_mtus = inputs.smaller_mtus.borrow_and_update().clone();
    let networks = inputs.networks.borrow_and_update().clone();
    let mut route = NetlinkSocket::route()?;
    let (links, addresses) = (links(&mut route)?, addresses(&mut route)?);
    let routes = read_all(&mut route)?;
    let outside = default_route_link(&links, &routes);
    let underlay = link_with_address(&links, &addresses, data_path_addr).or(outside);
    let mtu = |link: Option<&Link>| link.map_or(ETHERNET_MTU, |l| l.mtu);
    Ok(HostFacts {
        node: inputs.node,
        data_path_addr,
        underlay_mtu: mtu(underlay),
        smaller_mtus,
        outside_mtu: mtu(outside.or(underlay)),
        lacks_esp: if is_translated {
            Some(Arc::from(TRANSLATED))
        } else {
            encryption.lacks(data_path_addr.is_ipv4(), xfrm::detect)
        },
        gateway_cidr: gateway_subnet(&links, &addresses, &routes, inputs.gateway, &networks),
        interfaces: Arc::new(interfaces_with_ipv4(&links, &routes)),
    })
}

/// Returns an error if the parent interface of a macvlan network does not exist.
pub fn check_parent(ifname: &str) -> Result<(), KernelError> {
    match index_of(&mut NetlinkSocket::route()?, ifname)? {
        Some(_) => Ok(()),
        None => Err(KernelError::NoParent { ifname: ifname.to_owned() }),
    }
}

/// Reads the links of one namespace. A process without privileges can use its descriptor, but cannot change anything with it.
pub struct LinkReader(NetlinkSocket);

impl LinkReader {
    /// Opens a descriptor for the calling thread's namespace.
    pub fn open() -> std::io::Result<OwnedFd> {
        NetlinkSocket::route().map_err(std::io::Error::other)?.as_fd().try_clone_to_owned()
    }

    pub fn new(descriptor: OwnedFd) -> Self {
        Self(descriptor.into())
    }

    /// True if the namespace has interfaces that are up and were not made by us, not counting the loopback.
    pub fn has_foreign_links(&mut self) -> Result<bool, KernelError> {
        let foreign = |link: &Link| link.up && !link.loopback && !link.alias.starts_with("swarmd ");
        Ok(links(&mut self.0)?.iter().any(foreign))
    }
}

/// The interfaces by which forwarded packets may leave the host.
///
/// A bridge counts only if a route leads through it to a router. Behind other bridges there are only a container engine's containers.
pub fn outbound_interfaces() -> Result<BTreeSet<String>, KernelError> {
    let mut route = NetlinkSocket::route()?;
    let routes = read_all(&mut route)?;
    let leads_out_of_host = |link: &Link| {
        let mut hops = ipv4_hops(&routes).filter(|hop| hop.interface == link.index);
        if link.kind == "bridge" { hops.any(|hop| hop.via.is_some()) } else { hops.next().is_some() }
    };
    let out = |link: &Link| {
        link.up
            && !link.loopback
            && ![GATEWAY_BRIDGE, TUNNEL_DEVICE].contains(&link.name.as_str())
            && leads_out_of_host(link)
    };
    Ok(links(&mut route)?.into_iter().filter(out).map(|link| link.name).collect())
}

/// The next hops of all IPv4 routes. The gateway's packets are IPv4, and every link has IPv6 routes.
fn ipv4_hops(routes: &[RouteWithHops]) -> impl Iterator<Item = &NextHop> {
    routes.iter().filter(|route| route.to.addr().is_ipv4()).flat_map(|route| &route.hops)
}

/// The interfaces through which other hosts, or containers of other engines, exchange IPv4 packets with this host.
fn interfaces_with_ipv4(links: &[Link], routes: &[RouteWithHops]) -> BTreeSet<u32> {
    let routed: BTreeSet<u32> = ipv4_hops(routes).map(|hop| hop.interface).collect();
    let ours = |link: &Link| link.name == GATEWAY_BRIDGE || link.alias.starts_with("swarmd ");
    let others = links.iter().filter(|link| !link.loopback && !ours(link));
    others.map(|link| link.index).filter(|index| routed.contains(index)).collect()
}

/// The link that has this address.
fn link_with_address<'a>(
    links: &'a [Link],
    addresses: &BTreeMap<u32, BTreeSet<IpNet>>,
    addr: IpAddr,
) -> Option<&'a Link> {
    let holds = |l: &&Link| addresses.get(&l.index).is_some_and(|all| all.iter().any(|a| a.addr() == addr));
    links.iter().filter(|l| l.can_send()).find(holds)
}

/// The link of the default route. If it has several next hops, the one with the smallest MTU.
fn default_route_link<'a>(links: &'a [Link], routes: &[RouteWithHops]) -> Option<&'a Link> {
    let leads_out = |route: &&RouteWithHops| route.to.prefix_len() == 0 && !route.is_local;
    let link_of_hop =
        |hop: &NextHop| links.iter().find(|link| link.index == hop.interface && link.can_send());
    let defaults = routes.iter().filter(leads_out);
    defaults.filter_map(|route| route.hops.iter().filter_map(link_of_hop).min_by_key(|link| link.mtu)).next()
}

fn gateway_subnet(
    links: &[Link],
    addresses: &BTreeMap<u32, BTreeSet<IpNet>>,
    routes: &[RouteWithHops],
    last: Option<Ipv4Net>,
    networks: &[IpNet],
) -> Option<Ipv4Net> {
    let ours = links.iter().find(|l| l.name == GATEWAY_BRIDGE).map(|l| l.index);
    let bridge_addresses = ours.and_then(|index| addresses.get(&index));
    let current = bridge_addresses.into_iter().flatten().find_map(|address| match address {
        IpNet::V4(v4) => Some(*v4),
        IpNet::V6(_) => None,
    });
    let foreign = destinations(routes).filter(|(index, _)| Some(*index) != ours);
    let taken = [destinations_in_use(foreign), networks.to_vec()].concat();
    gateway::choose_subnet(last.or(current), &taken)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_about_ipsec_support_are_cached() {
        let (ipv4, ipv6) = (true, false);
        let (able, unable) = (true, false);
        let mut asked = 0;
        let mut encryption = EncryptionSupport::default();
        // Returns whether the kernel counts as unable, and how often it has been asked so far.
        let mut ask = |encryption: &mut EncryptionSupport, ipv4, can: bool| {
            let lacks = encryption.lacks(ipv4, |_| {
                asked += 1;
                if can { Ok(EspContext { port: 0, extended: true }) } else { Err("no ESP".to_owned()) }
            });
            (lacks.is_some(), asked)
        };
        assert_eq!(ask(&mut encryption, ipv4, unable), (true, 1));
        assert_eq!(ask(&mut encryption, ipv4, able), (true, 1), "a negative answer is kept for a while");
        assert_eq!(ask(&mut encryption, ipv6, unable), (true, 2), "each address family is tested");
        encryption.lacks = None;
        assert_eq!(ask(&mut encryption, ipv4, able), (false, 3), "after a reset the kernel is asked again");
        assert_eq!(ask(&mut encryption, ipv4, unable), (false, 3), "a positive answer is kept");
    }
}
