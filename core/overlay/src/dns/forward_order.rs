//! Decides who resolves a container's names that are not the cluster's: its engine, or the host's resolvers.
//!
//! An engine keeps forwarding to the resolvers that the host had earlier. So where it would use outdated ones, it gets only the queries for
//! names that may be its own.

use super::{Directory, reverse_name};
use core::net::IpAddr;
use swarm_model::SandboxId;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ForwardOrder {
    Engine,
    /// The engine may know the name, and then responds at once. If it does not, the host's resolvers are asked.
    EngineThenHost,
    Host,
}

impl Directory {
    /// `name` is in lower case and without the last dot. `resolvers` are those that the host names.
    pub fn forward_order(&self, sandbox: SandboxId, name: &str, resolvers: &[IpAddr]) -> ForwardOrder {
        let host = self.host();
        let order = host.engine_order(sandbox);
        if resolvers.is_empty()
            || !self.bypasses_engine(sandbox, resolvers)
            || host.engine().knows(name, order)
        {
            return ForwardOrder::Engine;
        }
        // The engine knows a new container before this directory does, also while the daemon is stopped.
        let is_short = !name.is_empty() && !name.contains('.');
        let is_qualified = order.iter().any(|network| network.without_engine_domain(name).is_some());
        if is_short || is_qualified || reverse_name(name).is_some() {
            ForwardOrder::EngineThenHost
        } else {
            ForwardOrder::Host
        }
    }

    fn bypasses_engine(&self, sandbox: SandboxId, resolvers: &[IpAddr]) -> bool {
        let host = self.host();
        // Nothing shows which resolvers aardvark-dns has read. It asks them from the host's namespace, as we do.
        if let Some(podman) = host.podman_networks(sandbox) {
            return podman.uses_host_resolvers();
        }
        let has_egress = host.has_engine_egress(sandbox) || self.lead_outside(host.networks(sandbox));
        has_egress && host.copied_resolvers(sandbox).is_some_and(|copied| copied != resolvers)
    }
}

#[cfg(test)]
mod tests {
    use super::ForwardOrder::{Engine, EngineThenHost, Host};
    use super::*;
    use crate::dns::podman::PodmanNetwork;
    use crate::dns::{ContainerNetworks, DirectoryChange, HostChange, SearchChange, SearchedNetwork};
    use alloc::sync::Arc;
    use alloc::vec;
    use core::net::Ipv4Addr;

    const OLD: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));
    const NEW: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 2));

    fn sandbox() -> SandboxId {
        swarm_model::Id::from_random([1; 16])
    }

    fn directory(changes: impl IntoIterator<Item = SearchChange>) -> Directory {
        let mut directory = Directory::default();
        directory.apply(DirectoryChange::Host(HostChange::AddSandbox(sandbox())));
        for change in changes {
            directory.apply(DirectoryChange::Host(HostChange::Search(sandbox(), change)));
        }
        directory
    }

    fn copied(server: IpAddr) -> SearchChange {
        SearchChange::CopiedResolvers(vec![server])
    }

    #[test]
    fn host_is_asked_only_in_place_of_outdated_copies_of_its_resolvers() {
        let order = |directory: &Directory, host| directory.forward_order(sandbox(), "example.com", host);
        let egress = SearchChange::EngineEgress(true);
        let usual = directory([egress.clone(), copied(OLD), copied(NEW)]);
        assert_eq!(order(&usual, &[NEW]), Host);
        assert_eq!(order(&usual, &[OLD]), Engine, "the engine's copy is current");
        assert_eq!(order(&usual, &[]), Engine, "the host names no resolver");
        assert_eq!(order(&directory([egress]), &[NEW]), Engine, "a user has chosen the resolvers");
        assert_eq!(order(&directory([copied(OLD)]), &[NEW]), Engine, "all networks are internal");
    }

    #[test]
    fn engine_with_outdated_resolvers_keeps_its_own_names() {
        let shop =
            SearchedNetwork::OfEngine { id: "1".into(), name: "Shop".into(), links: vec!["cache".into()] };
        let mut directory =
            directory([SearchChange::EngineEgress(true), copied(OLD), SearchChange::EngineOrder(vec![shop])]);
        let names = [("1".into(), vec!["api".into(), "db.prod".into()])].into();
        let peer = ContainerNetworks { names, ..ContainerNetworks::default() };
        directory.apply(DirectoryChange::Host(HostChange::PutContainer("peer".into(), peer)));
        let order = |name| directory.forward_order(sandbox(), name, &[NEW]);
        assert_eq!(["api", "api.shop", "db.prod", "cache"].map(order), [Engine; 4]);
        assert_eq!(["new", "new.shop", "2.0.19.172.in-addr.arpa"].map(order), [EngineThenHost; 3]);
        assert_eq!(["api.example.com", ""].map(order), [Host; 2]);
    }

    #[test]
    fn podman_resolves_external_names_only_with_servers_that_a_user_has_chosen() {
        for (file, expected) in [
            ("10.89.0.1\nc1 10.89.0.2  app\nc2 10.89.0.3  db 192.0.2.54\n", Host),
            ("10.89.0.1\nc1 10.89.0.2  app 192.0.2.54\n", Engine),
            ("10.89.0.1 192.0.2.53\nc1 10.89.0.2  app\n", Engine),
        ] {
            let mut directory = directory([SearchChange::PodmanContainer("c1".into())]);
            let networks = vec![Arc::new(PodmanNetwork::parse("front", file).unwrap())];
            directory.apply(DirectoryChange::Host(HostChange::PodmanNetworks(networks)));
            assert_eq!(directory.forward_order(sandbox(), "example.com", &[NEW]), expected, "{file}");
        }
    }
}
