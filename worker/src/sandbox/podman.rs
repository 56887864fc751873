//! Takes the place of Podman's name server, aardvark-dns, in containers that are also on one of Podman's own networks.
//!
//! Podman writes the name servers of a container's networks into `resolv.conf` in a random order, and musl asks all of them at once. So
//! every server must know every name. A plugin cannot change the addresses of another network, and aardvark-dns sends the cluster's names
//! to external servers. So rules in the container redirect its queries to our server. They end with the daemon, and then the container
//! asks aardvark-dns again.

use crate::context::WorkerContext;
use crate::dns::ForwardTo;
use crate::dns::podman::{AardvarkClient, serve_loopback};
use crate::live::Live;
use crate::store::Sandbox;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use swarm_health::sandbox::RulePurpose;
use swarm_kernel::OwnedRedirects;
use swarm_model::{NETAVARK_OWNER, SandboxId};
use swarm_overlay::dns::podman::PodmanNetworks;
use swarm_overlay::engine_dns::OWN_QUERY_MARK;

const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// Follows the Podman networks of a sandbox until it ends. Does nothing unless netavark has attached the sandbox.
pub(super) fn serve_podman_names(host: &Arc<WorkerContext>, id: SandboxId) {
    let container = host.sandboxes.store.get(id).as_ref().and_then(container_id);
    let (Some(container), Some(live)) = (container, host.sandboxes.live.get(id)) else { return };
    let takeover = Takeover { host: host.clone(), id, live, listeners: Vec::new(), loaded: None };
    host.tasks.spawn(takeover.follow(container));
}

fn container_id(sandbox: &Sandbox) -> Option<String> {
    let (interface, id) = sandbox.owner.split_once(' ')?;
    (interface == NETAVARK_OWNER).then(|| id.to_owned())
}

struct Takeover {
    host: Arc<WorkerContext>,
    id: SandboxId,
    live: Arc<Live>,
    /// Our servers for redirected queries, at most one for each address family.
    listeners: Vec<SocketAddr>,
    /// The addresses of aardvark-dns that are redirected, and the rules for them.
    loaded: Option<(Vec<IpAddr>, OwnedRedirects)>,
}

impl Takeover {
    async fn follow(mut self, container: String) {
        let live = self.live.clone();
        let client = Arc::new(AardvarkClient::new(live.netns.clone()));
        let mut config = self.host.names.aardvark.subscribe(&self.host.tasks);
        loop {
            let networks = PodmanNetworks::of_container(&container, config.borrow_and_update().values());
            let servers = networks.as_ref().map(PodmanNetworks::servers).unwrap_or_default();
            live.dns_networks.podman.set(networks, &client);
            let redirected = self.redirect(servers).await;
            live.failures.record(RulePurpose::PodmanDns, &redirected);
            tokio::select! {
                Ok(()) = config.changed() => {}
                () = tokio::time::sleep(RETRY_PAUSE), if redirected.is_err() => {}
                () = live.stop.cancelled() => break,
            }
        }
        self.unload().await;
    }

    /// Without servers the container gets no rules, because NAT makes the kernel track all its connections.
    async fn redirect(&mut self, servers: Vec<IpAddr>) -> io::Result<()> {
        if servers.is_empty() {
            self.unload().await;
            return Ok(());
        }
        if self.loaded.as_ref().is_some_and(|(loaded, _)| *loaded == servers) {
            return Ok(());
        }
        let mut redirects = Vec::new();
        for server in &servers {
            match self.listener_for(*server).await {
                Ok(listener) => redirects.push((SocketAddr::new(*server, AardvarkClient::PORT), listener)),
                // A container that has disabled IPv6 lacks `::1`, and cannot reach this server either.
                Err(e) if server.is_ipv6() && e.kind() == io::ErrorKind::AddrNotAvailable => {}
                Err(e) => return Err(e),
            }
        }
        // `podman network reload` attaches the namespace again at once, so the table of the previous sandbox may still exist.
        let table = format!("swarmd_podman_{}", self.id.short());
        let rules = self.loaded.take().map(|(_, rules)| rules);
        let load = move || {
            let mut rules = rules.map_or_else(|| OwnedRedirects::open(table, OWN_QUERY_MARK), Ok)?;
            rules.set(&redirects).map(|()| rules)
        };
        let rules = self.live.netns.run_async(load).await.map_err(io::Error::other)?;
        self.loaded = Some((servers, rules.map_err(io::Error::other)?));
        Ok(())
    }

    async fn listener_for(&mut self, server: IpAddr) -> io::Result<SocketAddr> {
        let ip = if server.is_ipv4() { IpAddr::V4(Ipv4Addr::LOCALHOST) } else { Ipv6Addr::LOCALHOST.into() };
        if let Some(listener) = self.listeners.iter().find(|listener| listener.ip() == ip) {
            return Ok(*listener);
        }
        let (live, host) = (&self.live, &self.host);
        let context = live.dns_context(&host.names, ForwardTo::Host);
        let listener = serve_loopback((&live.netns, ip), context, live.stop.clone(), &host.tasks).await?;
        self.listeners.push(listener);
        Ok(listener)
    }

    async fn unload(&mut self) {
        if let Some(loaded) = self.loaded.take() {
            // The task fails only if the runtime is shutting down, and the rules are dropped then too.
            let _ = tokio::task::spawn_blocking(move || drop(loaded)).await;
        }
    }
}
