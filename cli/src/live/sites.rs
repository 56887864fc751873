//! The state and the recent requests of sites, as the page gets them, and the loop that polls the requests.

use super::{INTERVAL, SharedModel};
use crate::client::{Client, DEADLINE, allowing_stale, call_if_known};
use crate::error::CliError;
use serde::Serialize;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;
use swarm_model::rfc3339;
use swarm_proto::MAX_TRAFFIC_ROUTES;
use swarm_proto::v1::{self, SiteState};
use tokio::time::sleep;

const MIN_PAUSE: Duration = Duration::from_secs(5);
/// Each call asks every edge node, so a large cluster is polled less often.
const NODE_REQUESTS_PER_SECOND: usize = 20;

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct SiteObject {
    #[serde(rename = "URL")]
    url: String,
    route: String,
    service: String,
    state: &'static str,
    reason: String,
    /// Empty without a certificate.
    certificate_expires_at: String,
}

impl SiteObject {
    pub fn new(site: &v1::SiteHealth) -> Self {
        let state = match site.state() {
            SiteState::Unknown => "unknown",
            SiteState::Up => "up",
            SiteState::Degraded => "degraded",
            SiteState::Down => "down",
            SiteState::Starting => "starting",
            SiteState::Stopped => "stopped",
        };
        Self {
            url: site.url.clone(),
            route: site.route.clone(),
            service: site.service.clone(),
            state,
            reason: site.reason.clone(),
            certificate_expires_at: rfc3339(site.certificate_expires_ms),
        }
    }
}

#[derive(Clone, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct SiteTraffic {
    /// By host and path.
    routes: BTreeMap<String, RouteTraffic>,
    warnings: Vec<String>,
}

#[derive(Clone, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
struct RouteTraffic {
    intervals: Vec<RequestSummary>,
    recent: Option<RequestSummary>,
}

/// As in `route_traffic.proto`.
#[derive(Clone, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
struct RequestSummary {
    start_ms: u64,
    duration_ms: u64,
    requests: u64,
    errors: u64,
    median_us: Option<u32>,
    p95_us: Option<u32>,
    is_partial: bool,
}

impl RequestSummary {
    fn new(summary: v1::RequestSummary) -> Self {
        let v1::RequestSummary { start_ms, duration_ms, requests, errors, median_us, p95_us, is_partial } =
            summary;
        Self { start_ms, duration_ms, requests, errors, median_us, p95_us, is_partial }
    }
}

impl SiteTraffic {
    fn unavailable(reason: &str) -> Self {
        Self { routes: BTreeMap::new(), warnings: vec![format!("Cannot read the requests: {reason}")] }
    }

    fn add(&mut self, response: v1::ReadRouteTrafficResponse) {
        for (route, traffic) in response.routes {
            let intervals = traffic.intervals.into_iter().map(RequestSummary::new).collect();
            let recent = traffic.recent.map(RequestSummary::new);
            self.routes.insert(route, RouteTraffic { intervals, recent });
        }
        self.warnings.extend(response.warnings);
        self.warnings.sort();
        self.warnings.dedup();
    }
}

/// Polls while a page is open. The counts are dropped in between, so that the next page does not begin with old ones.
pub async fn poll_site_traffic(model: &SharedModel) -> Infallible {
    loop {
        let routes: Vec<String> =
            model.read(|model| model.cluster.sites.iter().map(|site| site.route.clone()).collect());
        let Some(client) = model.client().filter(|_| model.has_subscribers() && !routes.is_empty()) else {
            model.change(|model| model.set_site_traffic(SiteTraffic::default()));
            sleep(INTERVAL).await;
            continue;
        };
        let traffic = match read_traffic(&client, &routes).await {
            Ok(traffic) => traffic,
            Err(error) => SiteTraffic::unavailable(&error.to_string()),
        };
        model.change(|model| model.set_site_traffic(traffic));
        let requests = routes.len().div_ceil(MAX_TRAFFIC_ROUTES) * model.read(|model| model.nodes.len());
        sleep(Duration::from_secs((requests / NODE_REQUESTS_PER_SECOND) as u64).max(MIN_PAUSE)).await;
    }
}

async fn read_traffic(client: &Client, routes: &[String]) -> Result<SiteTraffic, CliError> {
    let mut traffic = SiteTraffic::default();
    for some in routes.chunks(MAX_TRAFFIC_ROUTES) {
        let request = allowing_stale(v1::ReadRouteTrafficRequest { routes: some.to_vec() });
        match call_if_known(DEADLINE, client.control().read_route_traffic(request)).await? {
            Some(response) => traffic.add(response),
            None => return Ok(SiteTraffic::unavailable("the manager runs an older release")),
        }
    }
    Ok(traffic)
}
