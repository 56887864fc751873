//! Runs the checks for which a manager has to ask: those of sites, certificates and images.
//!
//! Every manager runs them itself, so that it has the whole list of problems even without a quorum.

use crate::rpc::ManagerContext;
use crate::rpc::api::logins::rejected_logins;
use crate::rpc::image_copies::check_images;
use crate::rpc::sites::{facts_for_doctor, routine_facts, unchecked_routes};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_health::sites::{NameChecks, SiteFacts, SiteHealth, SiteState, unchecked_sites};
use swarm_health::{ClusterFinding, Finding, LastingFindings};
use swarm_model::ServiceId;
use swarm_os::now_ms;
use swarm_planner::is_down;
use swarm_state::State;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const INTERVAL: Duration = Duration::from_secs(15);
/// The pause after a probe that has found something new, which the next one has to confirm.
const RECHECK: Duration = Duration::from_secs(4);
/// A site that has gone down is checked that often for this long, so that a short outage raises no alarm.
const FRESH_OUTAGE: Duration = Duration::from_secs(60);
/// How often the routes are compared with those of the last probe.
const TICK: Duration = Duration::from_secs(2);
/// Every edge node costs a request, so a large cluster is probed less often.
const PAUSE_PER_EDGE_NODE: Duration = Duration::from_millis(50);

/// The result of one round of checks.
pub struct Probe {
    began: Instant,
    is_for_doctor: bool,
    down_services: BTreeSet<ServiceId>,
    /// `None` without routes.
    pub sites: Option<SiteFacts>,
    images: Vec<Finding>,
    /// `None` if no service stores a registry login.
    pub logins: Option<Vec<Finding>>,
}

impl Probe {
    /// The caller adds `logins` once it has tried them.
    pub async fn for_doctor(ctx: &ManagerContext) -> Self {
        let began = Instant::now();
        let down_services = ctx.replica.read(down_services);
        let (sites, images) =
            tokio::join!(facts_for_doctor(ctx, &ctx.health.probes.names), check_images(ctx));
        Self { began, is_for_doctor: true, down_services, sites, images, logins: None }
    }

    /// It tries no login, because a registry may lock an account after failed attempts.
    async fn routine(ctx: &ManagerContext) -> Self {
        let began = Instant::now();
        let down_services = ctx.replica.read(down_services);
        let (sites, images) = tokio::join!(routine_facts(ctx, &ctx.health.probes.names), check_images(ctx));
        Self { began, is_for_doctor: false, down_services, sites, images, logins: rejected_logins(ctx) }
    }

    /// Names the parts that could not be checked.
    pub fn unchecked(&self) -> Vec<String> {
        let Some(sites) = &self.sites else { return Vec::new() };
        unchecked_sites(&sites.site_health()).map_or_else(|| sites.unchecked_parts(), |sites| vec![sites])
    }
}

#[derive(Default)]
pub struct Probes {
    names: Mutex<NameChecks>,
    last: Mutex<LastProbe>,
}

#[derive(Default)]
struct LastProbe {
    began: Option<Instant>,
    findings: LastingFindings,
    /// By URL.
    sites: BTreeMap<String, SiteHealth>,
    unchecked_parts: Vec<String>,
    has_logins: bool,
    /// A site has just changed its state, or is about to.
    is_changing: bool,
    down_services: BTreeSet<ServiceId>,
    last_outage: Option<Instant>,
}

impl Probes {
    pub(super) fn findings(&self) -> Vec<ClusterFinding> {
        self.last.lock().findings.listed().cloned().collect()
    }

    /// All current routes, each with the result of its last check.
    pub fn sites(&self, state: &State) -> Vec<SiteHealth> {
        let last = self.last.lock();
        unchecked_routes(state)
            .into_iter()
            .map(|site| last.result_of(&site).cloned().unwrap_or(site))
            .collect()
    }

    /// Names the parts that the list of problems does not cover at the moment. `sites` is the result of [`Self::sites`].
    pub fn unchecked(&self, sites: &[SiteHealth]) -> Vec<String> {
        let last = self.last.lock();
        let of_sites =
            unchecked_sites(sites).map_or_else(|| last.unchecked_parts.clone(), |sites| vec![sites]);
        let of_logins =
            last.has_logins.then(|| "registry logins, which only `swarmctl doctor` tries".to_owned());
        of_sites.into_iter().chain(of_logins).collect()
    }

    /// Returns the findings to list. `others` are those about the rest of the cluster.
    pub(super) fn record(&self, probe: Probe, others: &[ClusterFinding]) -> Vec<ClusterFinding> {
        let mut last = self.last.lock();
        // A routine probe must not bring back what a later `doctor` has found fixed.
        if probe.is_for_doctor || last.began < Some(probe.began) {
            last.replace(probe, others);
        }
        last.findings.listed().cloned().collect()
    }

    fn is_due(&self, state: &State, waited: Duration) -> bool {
        let edge_nodes = if state.edge().is_some() { state.edge_nodes().count() } else { 0 };
        if waited < PAUSE_PER_EDGE_NODE * u32::try_from(edge_nodes).unwrap_or(u32::MAX) {
            return false;
        }
        let last = self.last.lock();
        let routes = unchecked_routes(state);
        let has_other_routes =
            routes.len() != last.sites.len() || routes.iter().any(|site| last.result_of(site).is_none());
        let has_fresh_outage = last.last_outage.is_some_and(|began| began.elapsed() < FRESH_OUTAGE);
        let is_unsettled = last.is_changing || has_fresh_outage || last.findings.has_pending();
        let pause = if is_unsettled { RECHECK } else { INTERVAL };
        has_other_routes || waited >= pause || down_services(state) != last.down_services
    }
}

impl LastProbe {
    fn result_of(&self, site: &SiteHealth) -> Option<&SiteHealth> {
        self.sites.get(&site.url).filter(|known| known.service == site.service)
    }

    fn replace(&mut self, probe: Probe, others: &[ClusterFinding]) {
        let sites = probe.sites.as_ref().map(SiteFacts::site_health).unwrap_or_default();
        let is_settled = |site: &SiteHealth| {
            site.state != SiteState::Starting
                && self.result_of(site).is_some_and(|known| known.state == site.state)
        };
        let has_new_outage = sites.iter().any(|site| site.state == SiteState::Down && !is_settled(site));
        self.is_changing = !sites.iter().all(is_settled);
        self.last_outage = has_new_outage.then_some(probe.began).or(self.last_outage);
        self.down_services = probe.down_services;
        self.sites = sites.into_iter().map(|site| (site.url.clone(), site)).collect();
        let unchecked_parts = probe.sites.as_ref().map(SiteFacts::unchecked_parts).unwrap_or_default();
        self.is_changing |= unchecked_parts != self.unchecked_parts;
        self.unchecked_parts = unchecked_parts;
        self.has_logins = probe.logins.is_some();
        self.began = Some(probe.began);
        let patience = probe.sites.as_ref().map(SiteFacts::patience).unwrap_or_default();
        let mut found = probe.sites.map(|sites| sites.findings(others)).unwrap_or_default();
        found.extend(
            probe.images.into_iter().chain(probe.logins.into_iter().flatten()).map(ClusterFinding::from),
        );
        let delay_ms = |finding: &Finding| if probe.is_for_doctor { 0 } else { patience.delay_ms(finding) };
        self.findings.update(found, now_ms(), delay_ms);
    }
}

/// Only those with routes.
fn down_services(state: &State) -> BTreeSet<ServiceId> {
    let now_ms = now_ms();
    state
        .routed_services()
        .filter(|service| is_down(state, service, now_ms))
        .map(|service| service.id)
        .collect()
}

/// Repeats the routine probe until stopped.
pub async fn probe_cluster(ctx: Arc<ManagerContext>, stop: CancellationToken) {
    while stop.run_until_cancelled(probe_and_pause(&ctx)).await.is_some() {}
}

async fn probe_and_pause(ctx: &ManagerContext) {
    let health = &ctx.health;
    let (probe, ()) = tokio::join!(Probe::routine(ctx), health.firewalls.renew(ctx));
    let others = health.unprobed.lock().clone();
    health.probes.record(probe, &others);
    let ended = Instant::now();
    sleep(TICK).await;
    while !ctx.replica.read(|state| health.probes.is_due(state, ended.elapsed())) {
        sleep(TICK).await;
    }
}
