//! Orders and renews the certificates of sites. `swarm_planner` decides each step from the host's record, so a new leader continues
//! where the last one stopped. Each host has at most one step in progress, and the hosts do not wait for each other.

mod account;
mod order;
mod steps;

use crate::peers::{Leader, leader};
use crate::rpc::ManagerContext;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steps::Certifier;
use swarm_model::{SiteCertificate, SiteName};
use swarm_os::now_ms;
use swarm_planner::{AcmeSettings, CertificateStep, HostPlan, SiteWatch, plan_certificates};
use swarm_state::State;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Steps are due by the wall clock, which can jump.
const MAX_SLEEP_MS: u64 = 60_000;

/// Runs until stopped.
pub async fn run_certificates(ctx: Arc<ManagerContext>, stop: CancellationToken) {
    let work = async {
        loop {
            wait_for_role(&ctx, true).await;
            let settings = ctx.replica.read(|state| acme_settings(&ctx, state));
            let certifier = Certifier::new(&ctx, settings);
            // New settings cancel all steps, so a CA that hangs does not delay its replacement.
            tokio::select! {
                () = wait_for_role(&ctx, false) => {}
                () = certifier.keep_contact_current() => {}
                () = run_steps(&certifier) => {}
            }
        }
    };
    stop.run_until_cancelled(work).await;
}

fn acme_settings(ctx: &ManagerContext, state: &State) -> AcmeSettings {
    let http = state.http_settings();
    AcmeSettings { directory: ctx.acme_directory(state), root: http.acme_root, email: http.acme_email }
}

async fn wait_for_role(ctx: &ManagerContext, leads: bool) {
    let mut status = ctx.raft.watch_status();
    let has_stopped = status.wait_for(|status| (leader(status) == Leader::Here) == leads).await.is_err();
    if has_stopped {
        std::future::pending::<()>().await;
    }
}

/// Returns when the settings have changed.
async fn run_steps(certifier: &Certifier<'_>) {
    let mut changes = certifier.ctx.replica.watch_certificates();
    let (mut hosts, mut running) = (Hosts::default(), FuturesUnordered::new());
    loop {
        let planned = certifier.ctx.replica.read(|state| {
            let is_current = acme_settings(certifier.ctx, state) == certifier.settings;
            is_current.then(|| hosts.due_steps(state, &certifier.settings))
        });
        let Some((due, pause)) = planned else { return };
        for step in due {
            running.push(certifier.run(step));
        }
        tokio::select! {
            Ok(()) = changes.changed() => {}
            Some((host, watch)) = running.next() => hosts.finish(host, watch),
            () = sleep(pause) => {}
        }
    }
}

struct DueStep {
    step: CertificateStep,
    /// The record from which the step was decided.
    record: SiteCertificate,
    watch: SiteWatch,
    cancel: CancellationToken,
}

#[derive(Default)]
struct Hosts {
    watches: BTreeMap<SiteName, SiteWatch>,
    busy: BTreeMap<SiteName, BusyHost>,
}

struct BusyHost {
    is_ordering: bool,
    cancel: CancellationToken,
}

impl Hosts {
    /// Marks the hosts of the returned steps as busy. Also returns the time until another step is due.
    fn due_steps(&mut self, state: &State, settings: &AcmeSettings) -> (Vec<DueStep>, Duration) {
        let now_ms = now_ms();
        let plans = plan_certificates(state, settings, &self.watches, now_ms);
        self.forget_unneeded(&plans);
        let (mut due, mut pause_ms) = (Vec::new(), MAX_SLEEP_MS);
        for (host, plan) in plans {
            match plan.next.filter(|_| !self.busy.contains_key(&host)) {
                Some((step, at_ms)) if at_ms <= now_ms => due.push(self.begin(state, host, step)),
                Some((_, at_ms)) => pause_ms = pause_ms.min(at_ms - now_ms),
                None => {}
            }
        }
        (due, Duration::from_millis(pause_ms))
    }

    fn forget_unneeded(&mut self, plans: &BTreeMap<SiteName, HostPlan>) {
        let can_order = |host: &SiteName| plans.get(host).is_some_and(|plan| plan.can_order);
        self.watches.retain(|host, _| can_order(host));
        for (host, busy) in &self.busy {
            if busy.is_ordering && !can_order(host) {
                busy.cancel.cancel();
            }
        }
    }

    fn begin(&mut self, state: &State, host: SiteName, step: CertificateStep) -> DueStep {
        let record = state.certificate(&host).cloned().unwrap_or_else(|| SiteCertificate::new(host.clone()));
        let watch = self.watches.get(&host).copied().unwrap_or_default();
        let cancel = CancellationToken::new();
        self.busy
            .insert(host, BusyHost { is_ordering: step == CertificateStep::Order, cancel: cancel.clone() });
        DueStep { step, record, watch, cancel }
    }

    fn finish(&mut self, host: SiteName, watch: SiteWatch) {
        self.busy.remove(&host);
        self.watches.insert(host, watch);
    }
}
