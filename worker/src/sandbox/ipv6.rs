//! Finds the endpoints whose sandbox has disabled IPv6 on their interface, so that their names get no AAAA records.
//!
//! The sysctl is read from the kernel, because a spec does not show what the engine or the container does with it. Nothing is stored:
//! after a restart of the daemon, the managers' records stay as they are until the interfaces have been read again.

use crate::context::WorkerContext;
use crate::store::Stage;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{EndpointId, SandboxId};
use swarm_overlay::dns::Ipv6Readings;
use tokio::time::{Instant, sleep, sleep_until};

/// The pause after each round, so that a burst of changes causes only a few rounds.
const PAUSE: Duration = Duration::from_millis(50);

/// The interface of an endpoint that has an IPv6 address.
struct DualStackInterface {
    sandbox: SandboxId,
    endpoint: EndpointId,
    name: String,
}

struct WatchedInterface {
    readings: Ipv6Readings,
    due: Instant,
}

type WatchedInterfaces = BTreeMap<EndpointId, WatchedInterface>;

/// Runs until the worker stops.
pub(crate) async fn watch_ipv6(host: Arc<WorkerContext>) {
    let (mut sandboxes, mut revisions) = (host.sandboxes.store.watch(), host.cluster.assignments.watch());
    let work = async {
        let mut watched = WatchedInterfaces::new();
        loop {
            sandboxes.mark_unchanged();
            revisions.mark_unchanged();
            watched = read_due(&host, watched).await;
            host.readiness.set_ipv6_disabled(confirmed(&watched));
            let next = watched.values().map(|interface| interface.due).min();
            sleep(PAUSE).await;
            tokio::select! {
                Ok(()) = sandboxes.changed() => {}
                Ok(()) = revisions.changed() => {}
                () = sleep_until(next.unwrap_or_else(Instant::now)), if next.is_some() => {}
                else => return,
            }
        }
    };
    host.tasks.stop.run_until_cancelled(work).await;
}

fn confirmed(watched: &WatchedInterfaces) -> Vec<(EndpointId, bool)> {
    watched.iter().filter_map(|(id, interface)| Some((*id, interface.readings.is_disabled()?))).collect()
}

/// Reads the interfaces that are new or due. The result lacks those that are gone, so a restarted container counts as new.
async fn read_due(host: &WorkerContext, mut before: WatchedInterfaces) -> WatchedInterfaces {
    let mut watched = WatchedInterfaces::new();
    for interface in dual_stack_interfaces(host) {
        let now = Instant::now();
        let new = WatchedInterface { readings: Ipv6Readings::default(), due: now };
        let mut entry = before.remove(&interface.endpoint).unwrap_or(new);
        if entry.due <= now {
            let is_disabled = is_ipv6_disabled(host, &interface).await;
            entry.due = Instant::now() + entry.readings.record(is_disabled);
        }
        watched.insert(interface.endpoint, entry);
    }
    watched
}

fn has_ipv6_network(host: &WorkerContext) -> bool {
    host.cluster.assignments.read(|assigned| {
        let mut subnets = assigned.networks.values().flat_map(|network| &network.subnets);
        subnets.any(|subnet| subnet.cidr.addr().is_ipv6())
    })
}

fn dual_stack_interfaces(host: &WorkerContext) -> Vec<DualStackInterface> {
    // This runs after each change of the assignment, and most nodes can skip the scan of their sandboxes.
    if !has_ipv6_network(host) {
        return Vec::new();
    }
    let mut found: Vec<DualStackInterface> = Vec::new();
    host.sandboxes.store.read(|contents| {
        for sandbox in contents.sandboxes.values().filter(|sandbox| sandbox.has_programs_inside()) {
            let held = sandbox.links.iter().filter(|link| link.stage() == Stage::Held);
            found.extend(held.map(|link| DualStackInterface {
                sandbox: sandbox.id,
                endpoint: link.endpoint,
                name: link.ifname.clone(),
            }));
        }
    });
    host.cluster.assignments.read(|assigned| {
        found.retain(|interface| {
            let endpoint = assigned.endpoints.get(&interface.endpoint);
            endpoint.is_some_and(|endpoint| endpoint.ips().any(|ip| ip.is_ipv6()))
        });
    });
    found
}

/// `None` if the interface cannot be read, or is down: the engine is still configuring it then.
async fn is_ipv6_disabled(host: &WorkerContext, interface: &DualStackInterface) -> Option<bool> {
    let live = host.sandboxes.live.get(interface.sandbox)?;
    let all = live.netns.run_async(swarm_kernel::interfaces).await.ok()?.ok()?;
    let state = all.into_iter().find(|state| state.name == interface.name)?;
    state.is_up.then_some(state.is_ipv6_disabled)
}
