//! Starts, finds, configures and stops proxy processes.

use super::draining::DrainingProxies;
use super::table::WantedRoutes;
use crate::config::proxy_dir;
use crate::helper_process::{kill, own_executable, spawn};
use std::ffi::CStr;
use std::io;
use std::path::Path;
use std::sync::Arc;
use swarm_http::RouteTable;
use swarm_model::{EdgeAssignment, SiteName};
use swarm_netns::{NetNs, Process};
use swarm_proxy::control::{ControlError, Listeners, ProxyClient, ProxySetup};

/// The name of the process. It differs from the daemon's, so that `pgrep -x swarmd` does not report a stopped daemon as running.
pub const PROXY_NAME: &CStr = c"swarmd-proxy";

/// The proxy that accepts connections. Dropping this leaves it running.
pub(super) struct RunningProxy {
    pub(super) client: ProxyClient,
    pub(super) setup: ProxySetup,
    pub(super) unusable_certificates: Vec<(SiteName, String)>,
    process: Option<Process>,
    sent_table: Option<RouteTable>,
    /// The assignment whose certificates the proxy has.
    sent_keys: Option<Arc<EdgeAssignment>>,
}

impl RunningProxy {
    fn new(client: ProxyClient, setup: ProxySetup, process: Option<Process>) -> Self {
        Self { client, setup, unusable_certificates: Vec::new(), process, sent_table: None, sent_keys: None }
    }

    /// Returns when the new proxy has its table and certificates, and accepts connections.
    pub(super) async fn start(
        run_dir: &Path,
        router: &NetNs,
        setup: ProxySetup,
        listeners: &Listeners,
        wanted: &WantedRoutes,
    ) -> Result<Self, ControlError> {
        let (client, socket) = ProxyClient::create(&proxy_dir(run_dir)).await?;
        let process = router
            .run_async(move || spawn(PROXY_NAME, "--proxy", socket))
            .await
            .map_err(io::Error::other)??;
        let mut proxy = Self::new(client, setup, process);
        if let Err(error) = proxy.configure_and_start(listeners, wanted).await {
            proxy.kill().await;
            return Err(error);
        }
        Ok(proxy)
    }

    async fn configure_and_start(
        &mut self,
        listeners: &Listeners,
        wanted: &WantedRoutes,
    ) -> Result<(), ControlError> {
        self.configure(wanted).await?;
        self.client.start(self.setup, listeners).await
    }

    /// Takes over from an earlier daemon. If that was killed during a replacement, two proxies serve, and one is drained.
    pub(super) async fn adopt(run_dir: &Path, draining: &DrainingProxies) -> Option<(Self, Listeners)> {
        let mut serving = Vec::new();
        for mut client in ProxyClient::connect_all(&proxy_dir(run_dir)).await {
            let process = process_of(&client);
            match client.listeners().await {
                Ok(Some((setup, listeners))) => serving.push((Self::new(client, setup, process), listeners)),
                // The proxy exits by itself.
                Ok(None) => draining.add(client, process),
                Err(error) => {
                    tracing::warn!(%error, "killing an HTTP proxy that does not respond");
                    kill(process).await;
                }
            }
        }
        let executable = own_executable().ok();
        serving.sort_by_key(|(proxy, _)| Some(proxy.setup.executable) == executable);
        let kept = serving.pop();
        for (proxy, _) in serving {
            proxy.drain(draining).await;
        }
        kept
    }

    /// Sends the table and the certificates, if they have changed.
    pub(super) async fn configure(&mut self, wanted: &WantedRoutes) -> Result<(), ControlError> {
        // Redirects must name the ports that are open, also while new ones cannot be opened.
        let ProxySetup { http_port, https_port, .. } = self.setup;
        let table = RouteTable { http_port, https_port, ..wanted.table.clone() };
        let has_same_keys = |sent: &Arc<EdgeAssignment>| {
            Arc::ptr_eq(sent, &wanted.edge) || sent.certificates == wanted.edge.certificates
        };
        let has_keys = self.sent_keys.as_ref().is_some_and(has_same_keys);
        let certificates = if has_keys { None } else { wanted.edge.certificates.clone() };
        if certificates.is_some() {
            self.unusable_certificates = self.client.configure(table.clone(), certificates).await?;
            for (site, reason) in &self.unusable_certificates {
                tracing::warn!("the HTTP proxy cannot use the certificate of {site}: {reason}");
            }
        } else if self.sent_table.as_ref() != Some(&table) {
            self.client.configure(table.clone(), None).await?;
        }
        (self.sent_table, self.sent_keys) = (Some(table), Some(wanted.edge.clone()));
        Ok(())
    }

    pub(super) async fn drain(mut self, draining: &DrainingProxies) {
        if let Err(error) = self.client.drain().await {
            // An idle proxy may exit before its response is sent.
            tracing::debug!(%error, "the HTTP proxy has not confirmed its drain");
            self.kill().await;
        } else {
            draining.add(self.client, self.process);
        }
    }

    pub(super) async fn kill(self) {
        kill(self.process).await;
    }
}

/// Kills all proxies of the daemon with this run directory, also draining ones.
pub async fn stop_proxies(run_dir: &Path) {
    let dir = proxy_dir(run_dir);
    for client in ProxyClient::connect_all(&dir).await {
        kill(process_of(&client)).await;
    }
    ProxyClient::sockets(&dir).remove();
}

fn process_of(client: &ProxyClient) -> Option<Process> {
    Process::open(client.pid()?).ok()
}
