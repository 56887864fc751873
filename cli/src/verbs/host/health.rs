//! Watches a host after an upgrade or a reboot has restarted its daemon.

use super::cluster::{self, HEALTH_WAIT, eventually};
use super::fleet::node_info;
use super::session::Session;
use crate::client::{Client, DEADLINE, call_if_known};
use crate::error::CliError;
use std::time::Duration;
use swarm_hosts::{Baseline, Cluster, Host, rolling};
use swarm_proto::v1::{self, RouteState};

/// A new daemon must stay healthy for this long.
const MONITOR_TIME: Duration = Duration::from_secs(5);

pub struct Watch<'a> {
    pub host: &'a Host,
    pub session: &'a Session,
    pub baseline: &'a Baseline,
}

impl Watch<'_> {
    pub async fn monitor(&self, client: &Client) -> Result<(), CliError> {
        let pid = self.session.call(&["daemon_pid"]).await?;
        eventually(HEALTH_WAIT, async || self.check(client).await).await?;
        tokio::time::sleep(MONITOR_TIME).await;
        eventually(HEALTH_WAIT, async || self.check(client).await).await?;
        match self.session.call(&["daemon_pid"]).await? == pid {
            true => Ok(()),
            false => Err(self.unhealthy("the new daemon has exited and was started again")),
        }
    }

    pub async fn check(&self, client: &Client) -> Result<(), CliError> {
        self.check_daemon(&cluster::read(client).await?).await?;
        let has_stopped = |route: &v1::RouteCheck| {
            self.baseline.routes.contains(&route.url) && route.state() != RouteState::Works
        };
        match check_routes(client).await?.into_iter().find(has_stopped) {
            Some(route) => Err(CliError::Failed(format!(
                "{} has stopped working: {}",
                route.url,
                route.reasons.join(", ")
            ))),
            None => Ok(()),
        }
    }

    pub async fn check_daemon(&self, cluster: &Cluster) -> Result<(), CliError> {
        let now = node_info(self.session).await?.ok_or_else(|| self.unhealthy("swarmd does not respond"))?;
        rolling::check_recovery(self.baseline, cluster, &now).map_err(|cause| self.unhealthy(cause))
    }

    fn unhealthy(&self, cause: &str) -> CliError {
        CliError::Failed(format!("{} is not healthy: {cause}", self.host.name()))
    }
}

async fn check_routes(client: &Client) -> Result<Vec<v1::RouteCheck>, CliError> {
    let checked =
        call_if_known(DEADLINE, client.control().check_routes(v1::CheckRoutesRequest::default())).await?;
    Ok(checked.unwrap_or_default().routes)
}

pub async fn route_urls(client: &Client, is_wanted: fn(RouteState) -> bool) -> Result<Vec<String>, CliError> {
    Ok(check_routes(client)
        .await?
        .into_iter()
        .filter(|route| is_wanted(route.state()))
        .map(|route| route.url)
        .collect())
}
