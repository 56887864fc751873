//! Probes the targets of connections on avoided nodes, and resets the connections to those that do not answer.
//!
//! `core/overlay/src/mesh/lost_targets.rs` says why.

use super::Balancer;
use crate::cluster::gossip::Liveness;
use crate::live::LiveSandboxes;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use swarm_kernel::{KernelError, TargetProbe, connections_to, reset_connections};
use swarm_model::SandboxId;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// A target is lost when this many probes in a row are unanswered. Connections survive a shorter outage.
const PROBES: u32 = 10;
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// The pause between two checks. A host can fail long after its daemon has.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

type Targets = BTreeSet<Ipv4Addr>;

/// Runs until the worker stops.
pub(crate) async fn reset_lost_connections(
    balancer: Arc<Balancer>,
    liveness: Arc<Liveness>,
    live: Arc<LiveSandboxes>,
    stop: CancellationToken,
) {
    let checker = TargetChecker { balancer, liveness, live };
    tokio::select! {
        () = checker.run() => {}
        () = stop.cancelled() => {}
    }
}

struct TargetChecker {
    balancer: Arc<Balancer>,
    liveness: Arc<Liveness>,
    live: Arc<LiveSandboxes>,
}

impl TargetChecker {
    async fn run(&self) {
        let mut doubts = self.liveness.watch_doubts();
        let mut with_rules: BTreeSet<SandboxId> = BTreeSet::new();
        loop {
            doubts.mark_unchanged();
            let lost = self.lost_targets().await;
            for sandbox in with_rules.into_iter().filter(|sandbox| !lost.contains_key(sandbox)) {
                self.in_sandbox(sandbox, || reset_connections(&[])).await;
            }
            with_rules = lost.keys().copied().collect();
            for (sandbox, targets) in lost {
                tracing::info!(%sandbox, ?targets, "resetting connections to endpoints on a lost host");
                self.in_sandbox(sandbox, move || reset_connections(&connections_to(&targets)?)).await;
            }
            let _ = timeout(CHECK_INTERVAL, doubts.changed()).await;
        }
    }

    fn avoided_targets(&self) -> BTreeMap<SandboxId, Targets> {
        let avoided = self.liveness.avoided();
        if avoided.is_empty() {
            return BTreeMap::new();
        }
        let mesh = self.balancer.target.borrow().mesh.clone();
        mesh.avoided_targets(&avoided)
    }

    /// The avoided targets that have connections and answer no probe.
    async fn lost_targets(&self) -> BTreeMap<SandboxId, Targets> {
        let mut probes: Vec<(SandboxId, TargetProbe)> = Vec::new();
        for (sandbox, targets) in self.avoided_targets() {
            let opened = self.in_sandbox(sandbox, move || open_probes(&targets)).await;
            probes.extend(opened.into_iter().flatten().map(|probe| (sandbox, probe)));
        }
        for _ in 0..PROBES {
            // A probe that cannot be sent says nothing about its target.
            probes.retain(|(_, probe)| probe.send());
            if probes.is_empty() {
                break;
            }
            sleep(PROBE_INTERVAL).await;
            probes.retain(|(_, probe)| probe.is_unanswered());
        }
        let mut lost: BTreeMap<SandboxId, Targets> = BTreeMap::new();
        for (sandbox, probe) in probes {
            lost.entry(sandbox).or_default().insert(probe.target());
        }
        lost
    }

    /// `None` if the sandbox has ended, or `work` has failed. The next check tries again.
    async fn in_sandbox<T: Send + 'static>(
        &self,
        sandbox: SandboxId,
        work: impl FnOnce() -> Result<T, KernelError> + Send + 'static,
    ) -> Option<T> {
        let netns = self.live.get(sandbox)?.netns.clone();
        let error = match netns.run_async(work).await {
            Ok(Ok(result)) => return Some(result),
            Ok(Err(error)) => error.to_string(),
            Err(error) => error.to_string(),
        };
        tracing::warn!(%sandbox, %error, "connections to a lost host may hang until they time out");
        None
    }
}

/// Opens one probe for each of the targets that has a connection from the calling thread's namespace.
fn open_probes(targets: &Targets) -> Result<Vec<TargetProbe>, KernelError> {
    let connections = connections_to(targets)?;
    let by_address: BTreeMap<_, _> =
        connections.iter().map(|flow| (*flow.answered_by.ip(), flow.answered_by)).collect();
    by_address.into_values().map(TargetProbe::open).collect()
}
