//! Probes the tasks on doubted nodes. Gossip also doubts a node whose daemon restarts, and connections to its tasks must survive that.

use super::router_namespace;
use crate::context::WorkerContext;
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;
use swarm_kernel::TargetProbe;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// A task is silent when this many probes in a row get no response.
const PROBES: u32 = 5;
const PROBE_INTERVAL: Duration = Duration::from_millis(400);
/// The pause between two checks. A host can fail long after its daemon has.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps `silent` up to date, until the sender of `doubted` is dropped.
pub(super) async fn probe_doubted(
    host: &WorkerContext,
    mut doubted: watch::Receiver<BTreeSet<SocketAddrV4>>,
    silent: watch::Sender<BTreeSet<Ipv4Addr>>,
) {
    while doubted.wait_for(|targets| !targets.is_empty()).await.is_ok() {
        let targets = doubted.borrow_and_update().clone();
        silent.send_replace(find_silent(host, targets).await);
        let _ = timeout(CHECK_INTERVAL, doubted.changed()).await;
        // The next doubt must not find this result.
        if doubted.borrow().is_empty() {
            silent.send_replace(BTreeSet::new());
        }
    }
}

/// A probe that cannot be opened or sent says nothing about its target.
async fn find_silent(host: &WorkerContext, targets: BTreeSet<SocketAddrV4>) -> BTreeSet<Ipv4Addr> {
    let Some(router) = router_namespace(host) else { return BTreeSet::new() };
    let open = move || targets.into_iter().filter_map(|to| TargetProbe::open(to).ok()).collect::<Vec<_>>();
    let mut probes = router.run_async(open).await.unwrap_or_default();
    for _ in 0..PROBES {
        probes.retain(TargetProbe::send);
        if probes.is_empty() {
            break;
        }
        sleep(PROBE_INTERVAL).await;
        probes.retain(TargetProbe::is_unanswered);
    }
    probes.iter().map(TargetProbe::target).collect()
}
