//! Reads the interfaces, addresses and routes of the sandboxes that have ports in a scope.

use super::open::NetlinkScope;
use crate::KernelError;
use crate::netlink::query::{addresses, dump_routes, links};
use crate::netlink::read;
use crate::netlink::read::Link;
use crate::netlink::socket::NetlinkSocket;
use ipnet::IpNet;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use swarm_overlay::{NetnsPath, Port, Route, Segment};

/// The interfaces, addresses and routes of one sandbox.
pub struct ObservedSandbox {
    pub links: Vec<Link>,
    pub loopback_up: bool,
    addresses: BTreeMap<u32, BTreeSet<IpNet>>,
    routes: BTreeMap<u32, BTreeSet<Route>>,
}

impl ObservedSandbox {
    fn read(route: &mut NetlinkSocket) -> Result<Self, KernelError> {
        let links = links(route)?;
        let loopback_up = links.iter().any(|l| l.loopback && l.up);
        Ok(Self { links, loopback_up, addresses: addresses(route)?, routes: own_routes(route)? })
    }

    /// The addresses and routes of the inner end of a port.
    ///
    /// A sandbox may disable IPv6 on its interface. The wanted IPv6 addresses and routes then count as present, so that the port
    /// matches. They are added by the first audit after IPv6 is enabled again.
    pub fn addresses_and_routes(
        &self,
        link: &Link,
        wanted: Option<&Arc<Port>>,
    ) -> (BTreeSet<IpNet>, BTreeSet<Route>) {
        let mut addresses = self.addresses.get(&link.index).cloned().unwrap_or_default();
        let mut routes = self.routes.get(&link.index).cloned().unwrap_or_default();
        if link.is_ipv6_disabled
            && let Some(wanted) = wanted
        {
            addresses.extend(wanted.addresses.iter().copied().filter(|address| address.addr().is_ipv6()));
            routes.extend(wanted.routes.iter().copied().filter(|route| route.to.addr().is_ipv6()));
        }
        (addresses, routes)
    }
}

impl NetlinkScope {
    /// Reads each sandbox that should have a port in this scope. A sandbox that cannot be read is left out.
    pub fn observe_sandboxes(&mut self, want: &Segment) -> BTreeMap<NetnsPath, ObservedSandbox> {
        let inner_ends = want.ports.values().map(|p| &p.link.inside).filter(|inside| !inside.is_lent());
        let paths: BTreeSet<NetnsPath> = inner_ends.map(|inside| inside.sandbox.clone()).collect();
        self.close_unneeded(want);
        self.inner.clear();
        let mut found = BTreeMap::new();
        for path in paths {
            match self.refresh_sandbox(&path).and_then(|sandbox| ObservedSandbox::read(&mut sandbox.route)) {
                Ok(observed) => drop(found.insert(path, observed)),
                Err(error) => tracing::debug!(%path, %error, "cannot inspect a sandbox"),
            }
        }
        found
    }
}

/// The routes that we made, by interface.
fn own_routes(route: &mut NetlinkSocket) -> Result<BTreeMap<u32, BTreeSet<Route>>, KernelError> {
    let mut found: BTreeMap<u32, BTreeSet<Route>> = BTreeMap::new();
    for (index, own_route) in dump_routes(route)?.iter().filter_map(|a| read::route(&a.body)) {
        found.entry(index).or_default().insert(own_route);
    }
    Ok(found)
}
