//! Warns about programs of this host that cannot be reached because their port is published.

use super::Balancer;
use crate::files::open_sockets::OpenSockets;
use crate::store::{Contents, Store};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use swarm_health::host::ShadowedPort;
use swarm_health::sandbox::Listener;
use swarm_model::{DnsName, HostPort, Protocol, Publication};
use swarm_overlay::mesh::shadows;
use tokio_util::sync::CancellationToken;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Updates the warnings until the worker stops.
pub(crate) async fn watch_shadowed(balancer: Arc<Balancer>, store: Arc<Store>, stop: CancellationToken) {
    let mut targets = balancer.target.subscribe();
    loop {
        let mesh = targets.borrow_and_update().mesh.clone();
        let on_every_node = mesh.services.iter().filter(|(_, service)| service.host.is_empty());
        let ports: BTreeSet<HostPort> = on_every_node.map(|(port, _)| *port).collect();
        let (of_host, task_balancer) = (store.read(ports_of_host), balancer.clone());
        let has_ports = !ports.is_empty() || !of_host.is_empty();
        let look =
            move || if has_ports { ports_in_use(&task_balancer, &ports, &of_host) } else { Vec::new() };
        let shadowed = tokio::task::spawn_blocking(look).await.unwrap_or_default();
        balancer.shadowed.send_if_modified(|before| {
            for port in shadowed.iter().filter(|port| !before.contains(port)) {
                tracing::warn!("{port}");
            }
            let changed = *before != shadowed;
            *before = shadowed;
            changed
        });
        tokio::select! {
            Ok(()) = targets.changed() => {}
            () = tokio::time::sleep(CHECK_INTERVAL), if has_ports => {}
            () = stop.cancelled() => return,
        }
    }
}

/// The ports that are published on this host alone, with their sandboxes. Those of container runtimes are left out, because a runtime
/// listens on them itself. So does this daemon for a moment, while it creates a sandbox.
fn ports_of_host(contents: &Contents) -> Vec<(Publication, DnsName)> {
    let sandboxes =
        contents.sandboxes.values().filter(|sandbox| sandbox.owner.is_empty() && sandbox.phase.is_settled());
    sandboxes.flat_map(|sandbox| sandbox.ports.iter().map(|port| (*port, sandbox.name.clone()))).collect()
}

/// Returns the published ports on which a program of this host listens. `ports` are published on every node.
fn ports_in_use(
    balancer: &Balancer,
    ports: &BTreeSet<HostPort>,
    of_host: &[(Publication, DnsName)],
) -> Vec<ShadowedPort> {
    // The ports on which the standby accepts IPv6 connections. Read before and after the sockets, because they
    // may change in the meantime.
    let before = balancer.ipv6_ports.borrow().clone();
    let OpenSockets { listeners: open, ipv6_only } = OpenSockets::read();
    let own: BTreeSet<u16> = before.union(&balancer.ipv6_ports.borrow()).copied().collect();
    let is_own = |listener: &Listener| {
        listener.protocol == Protocol::Tcp
            && listener.address.is_ipv6()
            && own.contains(&listener.address.port())
    };
    let others = open.iter().filter(|listener| !is_own(listener));
    let in_use: BTreeSet<HostPort> = others
        .map(|listener| HostPort { protocol: listener.protocol, port: listener.address.port() })
        .collect();
    let is_shadowed = |published: &Publication| {
        let takes_ipv4 = |listener: &&Listener| {
            listener.address.is_ipv4() || !ipv6_only.contains(&published.port.host_port())
        };
        open.iter().filter(takes_ipv4).any(|listener| shadows(published, listener.protocol, listener.address))
    };
    let mut all: BTreeSet<(HostPort, Option<DnsName>)> =
        in_use.intersection(ports).map(|port| (*port, None)).collect();
    for (published, sandbox) in of_host {
        if is_shadowed(published) {
            all.insert((published.port.host_port(), Some(sandbox.clone())));
        }
    }
    all.into_iter().map(|(port, sandbox)| ShadowedPort(port, sandbox)).collect()
}
