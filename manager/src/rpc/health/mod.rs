//! Keeps the one list of the cluster's problems, which `doctor`, the dashboards, events and metrics all show.
//!
//! The list has three sources: what nodes report, what this manager knows ([`facts`]), and what it has to ask for ([`probes`]). `doctor`
//! only renews them first, and does not wait for a problem to last.

mod facts;
mod firewalls;
mod host_loss;
mod probes;

use super::unhealthy_releases::bad_releases;
use crate::rpc::ManagerContext;
use crate::rpc::unhealthy_services::unexplained_outages;
use facts::{check_manager_count, facts};
use firewalls::KnownFirewalls;
pub use firewalls::choose_firewall_commands;
pub use host_loss::host_loss_notes;
use parking_lot::Mutex;
pub use probes::{Probe, Probes, probe_cluster};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_health::sites::with_headlines;
use swarm_health::{
    Answers, ClusterCheck, ClusterFinding, ClusterReport, Finding, LastingFindings, LoginChecks, PASSING_MS,
    lead_with_bad_releases, merge, sort_findings,
};
use swarm_model::NodeId;
use swarm_os::now_ms;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// How often the list is rebuilt if no node reports anything.
const INTERVAL: Duration = Duration::from_secs(2);
/// Pause after each update, so that changes within this time lead to one further update.
const SETTLE: Duration = Duration::from_millis(200);

pub type FindingList = Arc<Vec<ClusterFinding>>;

#[derive(Default)]
pub struct ClusterHealth {
    check: Mutex<ClusterCheck>,
    findings: watch::Sender<FindingList>,
    /// [`Self::findings`] without the headlines about sites.
    causes: Mutex<FindingList>,
    /// The nodes that are dead according to [`Self::findings`].
    dead: Mutex<BTreeSet<NodeId>>,
    /// The part of the list that needs no probe. It may explain what a probe finds.
    unprobed: Mutex<Vec<ClusterFinding>>,
    /// The findings that ordinary changes cause for up to [`PASSING_MS`].
    passing: Mutex<LastingFindings>,
    firewalls: KnownFirewalls,
    pub probes: Probes,
    pub logins: Mutex<LoginChecks>,
}

impl ClusterHealth {
    /// Returns the findings of the whole cluster, the worst first, without asking any node.
    pub fn findings(&self) -> FindingList {
        self.findings.borrow().clone()
    }

    pub fn causes(&self) -> FindingList {
        self.causes.lock().clone()
    }

    /// True if a finding says that this node is dead.
    pub fn names_dead(&self, node: NodeId) -> bool {
        self.dead.lock().contains(&node)
    }

    pub fn watch(&self) -> watch::Receiver<FindingList> {
        self.findings.subscribe()
    }

    /// Checks the cluster again after nodes were queried. Returns the findings, and the nodes that are dead.
    ///
    /// `newer` has the reports of the nodes that responded, and `silent` the nodes that did not. A node's own findings are listed only if
    /// `is_selected` accepts the node.
    pub fn examined(
        &self,
        ctx: &ManagerContext,
        newer: BTreeMap<NodeId, Vec<Finding>>,
        silent: BTreeSet<NodeId>,
        is_selected: impl Fn(&NodeId) -> bool,
    ) -> (Vec<ClusterFinding>, BTreeSet<NodeId>) {
        let answers = Answers { answered: newer.keys().copied().collect(), silent };
        let mut reports = ctx.findings.all(Instant::now());
        reports.extend(newer);
        let facts = facts(ctx, &reports, &answers);
        let ClusterReport { findings, dead } = self.check.lock().check(&facts, &answers);
        reports.retain(|node, _| is_selected(node));
        (merge(findings, reports.into_values().flatten().collect(), &dead), dead)
    }

    /// Adds the remaining findings to those of [`Self::examined`]. The list keeps them too, so that all views agree with `doctor`.
    ///
    /// `has_all_nodes` is false if only some nodes were examined. The earlier findings of the others then help to explain the probe's.
    pub fn complete(
        &self,
        ctx: &ManagerContext,
        findings: &mut Vec<ClusterFinding>,
        probe: Probe,
        has_all_nodes: bool,
    ) {
        let mut others = findings.clone();
        if !has_all_nodes {
            others.extend_from_slice(&self.unprobed.lock());
        }
        let probed = self.probes.record(probe, &others);
        findings.extend(probed);
        self.add_passing(ctx, findings, 0);
        *findings = self.with_headlines(ctx, findings);
    }

    fn with_headlines(&self, ctx: &ManagerContext, findings: &[ClusterFinding]) -> Vec<ClusterFinding> {
        with_headlines(findings, &ctx.replica.read(|state| self.probes.sites(state)))
    }

    fn add_passing(&self, ctx: &ManagerContext, findings: &mut Vec<ClusterFinding>, delay_ms: u64) {
        let now_ms = now_ms();
        let mut found = ctx.replica.read(|state| unexplained_outages(state, findings, now_ms));
        found
            .extend(ctx.replica.read(|state| check_manager_count(state, findings)).map(ClusterFinding::from));
        let mut passing = self.passing.lock();
        passing.update(found, now_ms, |_| delay_ms);
        findings.extend(passing.listed().cloned());
        sort_findings(findings);
        lead_with_bad_releases(findings, &ctx.replica.read(|state| bad_releases(state, now_ms)));
    }

    /// Rebuilds the list from the reports that nodes have sent on their own. Queries no node.
    fn refresh(&self, ctx: &ManagerContext) {
        let (mut causes, dead) = self.examined(ctx, BTreeMap::new(), BTreeSet::new(), |_| true);
        self.unprobed.lock().clone_from(&causes);
        causes.extend(self.probes.findings());
        self.add_passing(ctx, &mut causes, PASSING_MS);
        self.firewalls.apply(&mut causes);
        let findings = self.with_headlines(ctx, &causes);
        *self.causes.lock() = Arc::new(causes);
        *self.dead.lock() = dead;
        self.findings.send_if_modified(|shown| {
            let changed = **shown != findings;
            if changed {
                *shown = Arc::new(findings);
            }
            changed
        });
    }
}

/// Keeps [`ClusterHealth`] up to date until stopped.
pub async fn watch_cluster(ctx: Arc<ManagerContext>, stop: CancellationToken) {
    let mut reports = ctx.findings.watch();
    let work = async {
        loop {
            ctx.health.refresh(&ctx);
            tokio::time::sleep(SETTLE).await;
            tokio::select! {
                () = tokio::time::sleep(INTERVAL) => {}
                Ok(()) = reports.changed() => {}
            }
        }
    };
    stop.run_until_cancelled(work).await;
}
