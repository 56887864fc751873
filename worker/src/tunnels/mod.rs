//! Keeps this host's WireGuard tunnels: repairs the device, probes the peers, and reports to the managers and to `doctor`.

mod pass;
mod prober;
mod reporting;

pub(crate) use pass::remove_from_kernel;

use crate::concurrency::changes::send_if_changed;
use crate::context::WorkerContext;
use crate::context::health_board::{Check, Due};
use crate::context::tunnel_board::{TunnelStatus, WantedTunnels};
use pass::PassResult;
use prober::Prober;
use std::sync::Arc;
use std::time::Duration;
use swarm_health::Area;
use swarm_health::tunnels::ROUND_MS;
use swarm_kernel::EventSocket;
use swarm_overlay::tunnels::TunnelTarget;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

const ROUND: Duration = Duration::from_millis(ROUND_MS);
/// The kernel reports no changes of a device's peers, so they are read this often.
const AUDIT_INTERVAL: Duration = Duration::from_secs(5);
/// The pause between two looks while a switch or an examination waits for this node.
const HURRY: Duration = Duration::from_millis(50);

pub(crate) async fn keep_tunnels(host: Arc<WorkerContext>) {
    let mut wanted = host.kernel.tunnels.wanted.subscribe();
    let mut departures = host.cluster.departure.watch();
    loop {
        let current = wanted.borrow_and_update().clone();
        match current {
            WantedTunnels::On(target) => tokio::select! {
                () = Keeper::new(host.clone(), target).run(&mut wanted) => {}
                // The peers would send the original's packets to whoever has used its key last.
                true = async { departures.wait_for(|_| host.cluster.departure.copy_message().is_some()).await.is_ok() } => {
                    return drop(remove_from_kernel(host.clone()).await);
                }
            },
            WantedTunnels::Off if !turn_off(&host).await => sleep(AUDIT_INTERVAL).await,
            WantedTunnels::Off | WantedTunnels::Unknown => drop(wanted.changed().await),
        }
    }
}

/// Returns false if something is left.
async fn turn_off(host: &WorkerContext) -> bool {
    let removed = pass::remove().await;
    send_if_changed(&host.kernel.tunnels.status, &TunnelStatus::default());
    send_if_changed(&host.cluster.report.tunnel, &None);
    removed.inspect_err(|error| tracing::warn!(%error, "cannot remove the tunnels")).is_ok()
}

/// Exists while the host has tunnels.
struct Keeper {
    host: Arc<WorkerContext>,
    target: Arc<TunnelTarget>,
    check: Check,
    prober: Prober,
    /// Without it, only the audits find damage.
    kernel_changes: Option<EventSocket>,
    last_pass: PassResult,
    pass_at: Instant,
    round_at: Instant,
}

impl Keeper {
    fn new(host: Arc<WorkerContext>, target: Arc<TunnelTarget>) -> Self {
        Self {
            check: host.health.check(Area::Tunnels),
            prober: Prober::new(&host.config, target.clone()),
            kernel_changes: EventSocket::for_routing().ok(),
            last_pass: PassResult::default(),
            pass_at: Instant::now(),
            round_at: Instant::now(),
            host,
            target,
        }
    }

    async fn run(mut self, wanted: &mut watch::Receiver<WantedTunnels>) {
        loop {
            self.work().await;
            let is_awaited = self.publish();
            let pause =
                if is_awaited { HURRY } else { self.round_at.saturating_duration_since(Instant::now()) };
            tokio::select! {
                // Answers come first, so that a busy host does not count them as missing.
                biased;
                () = self.prober.serve() => {}
                Ok(()) = wanted.changed() => {
                    let WantedTunnels::On(target) = wanted.borrow_and_update().clone() else { return };
                    self.prober.follow(target.clone());
                    self.target = target;
                    self.pass_at = Instant::now();
                }
                due = self.check.due(pause) => if due == Due::Examination {
                    self.prober.tunnels.examine();
                },
                probes = self.host.cluster.liveness.contacts.port_probes() => for probe in probes {
                    self.prober.handle(probe);
                },
            }
        }
    }

    async fn work(&mut self) {
        let is_new_round = Instant::now() >= self.round_at;
        if Instant::now() >= self.pass_at || (is_new_round && self.needs_early_pass()) {
            self.run_pass().await;
        }
        if is_new_round {
            self.round_at = Instant::now() + ROUND;
        }
        self.prober.send_due(is_new_round).await;
    }

    /// After a failure, the next attempt waits for its turn, because it may block for seconds.
    fn needs_early_pass(&self) -> bool {
        let has_changes = self.kernel_changes.as_ref().is_some_and(|socket| !socket.is_quiet());
        self.last_pass.failure.is_none() && (has_changes || self.prober.tunnels.has_doubts())
    }

    async fn run_pass(&mut self) {
        if let Some(socket) = &self.kernel_changes {
            socket.discard_pending();
        }
        let result =
            pass::run(&self.host, &self.target, &self.last_pass, self.prober.tunnels.unreachable()).await;
        let has_new_failure = result.failure.is_some() && self.last_pass.failure.is_none();
        if has_new_failure {
            tracing::warn!(reason = result.failure, "cannot set up the tunnels");
        }
        self.prober.note_device(&result.peers);
        self.pass_at = Instant::now() + if has_new_failure { ROUND } else { AUDIT_INTERVAL };
        self.last_pass = result;
    }

    /// Returns true if somebody waits for a later result.
    fn publish(&mut self) -> bool {
        let reading = reporting::Reading {
            host: &self.host,
            target: &self.target,
            pass: &self.last_pass,
            prober: &self.prober,
        };
        let status = reading.status();
        let report = reading.report();
        let is_confirmed = report.step == self.target.encryption.step;
        send_if_changed(&self.host.kernel.tunnels.status, &status);
        send_if_changed(&self.host.cluster.report.tunnel, &Some(report));
        let is_examining = self.prober.tunnels.is_examining();
        if !is_examining {
            self.check.report(status.findings);
        }
        is_examining || !is_confirmed
    }
}
