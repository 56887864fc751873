//! Takes the place of Podman's name server, aardvark-dns, in containers that are also on one of Podman's own networks.
//!
//! Podman writes the name servers of a container's networks into `resolv.conf` in a random order, and musl asks all of them at once. So
//! every server must know every name. A plugin cannot change the addresses of another network, and aardvark-dns sends the cluster's names
//! to external servers. So rules in the container redirect its queries to our server. They last as long as the daemon or the
//! standby runs.

use crate::context::WorkerContext;
use crate::dns::SandboxNames;
use crate::dns::podman::AardvarkClient;
use crate::live::Live;
use crate::served::SandboxRole;
use crate::store::Sandbox;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;
use swarm_health::sandbox::RulePurpose;
use swarm_kernel::OwnedRedirects;
use swarm_model::{NETAVARK_OWNER, SandboxId};
use swarm_overlay::dns::SearchChange;
use swarm_overlay::dns::podman::PodmanNetworks;
use swarm_overlay::engine_dns::OWN_QUERY_MARK;

/// The server for redirected queries uses the first free port of these.
const PORTS: RangeInclusive<u16> = 61_061..=61_068;
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// Follows the Podman networks of a sandbox until it ends. Does nothing unless netavark has attached the sandbox.
pub(super) fn serve_podman_names(host: &Arc<WorkerContext>, id: SandboxId) {
    let container = host.sandboxes.store.get(id).as_ref().and_then(container_id);
    let (Some(container), Some(live)) = (container, host.sandboxes.live.get(id)) else { return };
    live.names.change(SearchChange::PodmanContainer(container));
    host.tasks.spawn(follow(host.clone(), id, live));
}

fn container_id(sandbox: &Sandbox) -> Option<String> {
    let (interface, id) = sandbox.owner.split_once(' ')?;
    (interface == NETAVARK_OWNER).then(|| id.to_owned())
}

/// The addresses of aardvark-dns in one container.
#[derive(Clone, Default, PartialEq, Eq)]
struct Servers {
    all: Vec<IpAddr>,
    forwarder: Option<IpAddr>,
}

async fn follow(host: Arc<WorkerContext>, id: SandboxId, live: Arc<Live>) {
    let mut config = host.aardvark.subscribe(&host.tasks);
    let mut redirected = None;
    loop {
        let networks = host.served.directory.read().host().podman_networks(id);
        let servers = networks.as_ref().map(Servers::of).unwrap_or_default();
        if redirected.as_ref() != Some(&servers) {
            let result = take_over(&live, servers.clone()).await;
            live.failures.record(RulePurpose::PodmanDns, &result);
            redirected = result.is_ok().then_some(servers);
        }
        tokio::select! {
            Ok(()) = config.changed() => {}
            () = tokio::time::sleep(RETRY_PAUSE), if redirected.is_none() => {}
            () = live.stop.cancelled() => return,
        }
    }
}

async fn take_over(live: &Live, servers: Servers) -> io::Result<()> {
    let names = live.names.clone();
    live.netns.run_async(move || servers.redirect(&names)).await.map_err(io::Error::other)?
}

impl Servers {
    fn of(networks: &PodmanNetworks) -> Self {
        Self { all: networks.servers(), forwarder: networks.forwarder() }
    }

    /// Must run inside the namespace.
    fn redirect(&self, names: &SandboxNames) -> io::Result<()> {
        // Without servers the container gets no rules, because NAT makes the kernel track all its connections.
        if self.all.is_empty() {
            names.close(SandboxRole::PodmanRedirects);
            return Ok(());
        }
        let connected = self.forwarder.map_or(Ok(()), |ip| connect(names, ip));
        // The previous table exists until the standby has closed its socket, so each has a name of its own.
        let table = format!("swarmd_podman_{:08x}", u32::from_ne_bytes(swarm_identity::random::bytes()));
        let mut rules = OwnedRedirects::open(table, OWN_QUERY_MARK).map_err(io::Error::other)?;
        rules.set(&self.listen(names)?).map_err(io::Error::other)?;
        names.put(SandboxRole::PodmanRedirects, [rules.as_fd().try_clone_to_owned()?]);
        connected
    }

    /// Opens one name server for each address family, and pairs each address of aardvark-dns with its replacement.
    fn listen(&self, names: &SandboxNames) -> io::Result<Vec<(SocketAddr, SocketAddr)>> {
        let mut redirects = Vec::new();
        for server in &self.all {
            let ip =
                if server.is_ipv4() { IpAddr::V4(Ipv4Addr::LOCALHOST) } else { Ipv6Addr::LOCALHOST.into() };
            match names.listen(ip, PORTS) {
                Ok(port) => redirects
                    .push((SocketAddr::new(*server, AardvarkClient::PORT), SocketAddr::new(ip, port))),
                // A container that has disabled IPv6 lacks `::1`, and cannot reach this server either.
                Err(e) if server.is_ipv6() && e.kind() == io::ErrorKind::AddrNotAvailable => {}
                Err(e) => return Err(e),
            }
        }
        Ok(redirects)
    }
}

fn connect(names: &SandboxNames, server: IpAddr) -> io::Result<()> {
    names.put(SandboxRole::AardvarkClient(server), AardvarkClient::open(server)?);
    Ok(())
}
