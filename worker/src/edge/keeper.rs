//! Keeps one proxy with the current table while this is an edge node.

use super::draining::DrainingProxies;
use super::process::RunningProxy;
use super::replacement::{Replacement, decide};
use super::silent_targets::probe_doubted;
use super::table::{Reachability, WantedRoutes};
use super::{listeners, router_namespace};
use crate::cluster::departure::Departure;
use crate::context::WorkerContext;
use crate::context::edge_status::ProxyStatus;
use crate::helper_process::own_executable;
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{Backoff, Revision};
use swarm_netns::{NetNs, NsId};
use swarm_overlay::mesh::CandidateArrivals;
use swarm_proxy::control::{ControlError, FileId, Listeners, ProxySetup};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval};

/// How often the proxy is pinged, and a start that is due is attempted.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(10);
const NO_KEYS: &str = "no manager has sent the certificates and logins since the daemon started";

/// Runs until the worker stops or the node leaves. The proxy keeps running then.
pub(crate) async fn keep_proxy(host: Arc<WorkerContext>) {
    let (doubted, to_probe) = watch::channel(BTreeSet::new());
    let (probed, silent) = watch::channel(BTreeSet::new());
    let keeper = ProxyKeeper {
        host: host.clone(),
        proxy: None,
        draining: DrainingProxies::default(),
        listeners: None,
        arrivals: CandidateArrivals::default(),
        doubted,
        silent,
        backoff: Backoff::new(CHECK_INTERVAL, MAX_RETRY_PAUSE),
        failed_start: None,
    };
    tokio::select! {
        biased;
        () = host.balancer.leaving.cancelled() => {}
        () = keeper.run() => {}
        () = probe_doubted(&host, to_probe, probed) => {}
    }
}

struct ProxyKeeper {
    host: Arc<WorkerContext>,
    proxy: Option<RunningProxy>,
    draining: DrainingProxies,
    /// These copies keep the ports open while a crashed proxy is replaced.
    listeners: Option<Listeners>,
    arrivals: CandidateArrivals,
    doubted: watch::Sender<BTreeSet<SocketAddrV4>>,
    silent: watch::Receiver<BTreeSet<Ipv4Addr>>,
    backoff: Backoff,
    failed_start: Option<FailedStart>,
}

struct FailedStart {
    setup: ProxySetup,
    error: String,
    retry_at: Instant,
}

impl ProxyKeeper {
    async fn run(mut self) {
        let host = self.host.clone();
        (self.proxy, self.listeners) =
            RunningProxy::adopt(&host.config.run_dir, &self.draining).await.unzip();
        let (mut revisions, mut in_kernel) =
            (host.cluster.assignments.watch(), host.edge.in_kernel.subscribe());
        let (mut doubts, mut silent) = (host.cluster.liveness.watch_doubts(), self.silent.clone());
        let mut departures = host.cluster.departure.watch();
        let mut published = host.balancer.ipv6_ports.subscribe();
        let mut checks = interval(CHECK_INTERVAL);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let is_settled = self.update().await;
            let needs_checks = !is_settled || self.proxy.is_some();
            loop {
                let is_check = tokio::select! {
                    Ok(()) = revisions.changed() => false,
                    Ok(()) = in_kernel.changed() => false,
                    Ok(()) = doubts.changed() => false,
                    Ok(()) = silent.changed() => false,
                    Ok(()) = departures.changed() => false,
                    // A release may replace the published port 80 with a route.
                    Ok(()) = published.changed(), if self.failed_start.is_some() => {
                        self.failed_start = None;
                        false
                    }
                    () = exit_of(self.proxy.as_mut()) => true,
                    _ = checks.tick(), if needs_checks => true,
                };
                if !is_check || !self.is_proxy_intact().await || !is_settled {
                    break;
                }
            }
        }
    }

    /// False if the proxy does not respond, or its router is gone.
    async fn is_proxy_intact(&mut self) -> bool {
        let Some(proxy) = &mut self.proxy else { return false };
        let namespace = proxy.setup.namespace;
        if let Err(error) = proxy.client.ping().await {
            self.kill_proxy(&error).await;
            return false;
        }
        router_namespace(&self.host).is_some_and(|router| file_id(&router) == namespace)
    }

    async fn kill_proxy(&mut self, error: &ControlError) {
        tracing::warn!(%error, "the HTTP proxy has failed");
        if let Some(proxy) = self.proxy.take() {
            proxy.kill().await;
        }
    }

    /// Makes the proxy match the assignment. Returns false if that has to be tried again.
    async fn update(&mut self) -> bool {
        let Some(in_kernel) = *self.host.edge.in_kernel.borrow() else { return true };
        let (revision, wanted) = self.derive(in_kernel);
        let Some(wanted) = wanted else {
            self.switch_to(None).await;
            self.publish(revision, false, String::new());
            return true;
        };
        // After a restart of the daemon, the table has no targets until then. An adopted proxy keeps its own.
        if !self.arrivals.can_judge(in_kernel) {
            return true;
        }
        self.draining.set_table(&wanted.table);
        let configured = self.configure(&wanted).await;
        let replaced = self.replace_if_needed(&wanted).await;
        let has_old_table =
            configured.is_err() && self.proxy.is_some() && !matches!(replaced, Ok(Replacement::Start(_)));
        let revision = if has_old_table { self.host.edge.proxy.borrow().revision } else { revision };
        let result = match replaced {
            Ok(Replacement::Unneeded) => configured.map(|()| true),
            Ok(Replacement::Start(_)) => Ok(true),
            Ok(Replacement::AwaitRouter) => Ok(false),
            Ok(Replacement::AwaitKeys) => Err(NO_KEYS.to_owned()),
            Err(error) => Err(error),
        };
        if self.proxy.is_none() {
            self.listeners = None;
        }
        let is_settled = result == Ok(true);
        let error = result.err().unwrap_or_else(|| self.router_error(is_settled));
        // While the first proxy is about to start, the managers must not conclude that it has a new challenge.
        if self.proxy.is_some() || !error.is_empty() {
            self.publish(revision, is_settled && wanted.has_keys(), error);
        }
        is_settled
    }

    fn router_error(&self, has_router: bool) -> String {
        if has_router { String::new() } else { self.host.balancer.router_trouble() }
    }

    /// Also returns the revision that the table covers completely.
    fn derive(&mut self, in_kernel: Revision) -> (Revision, Option<WantedRoutes>) {
        let avoided = self.host.cluster.liveness.avoided();
        let reachability = Reachability { in_kernel, avoided, silent: self.silent.borrow().clone() };
        let arrivals = &mut self.arrivals;
        let (revision, wanted) =
            self.host.cluster.assignments.read(|assigned| {
                (assigned.revision, WantedRoutes::derive(assigned, &reachability, arrivals))
            });
        // A removed node keeps its last assignment, but reaches no task. Closed ports send clients elsewhere.
        let wanted = wanted.filter(|_| self.host.cluster.departure.get() != Some(Departure::Removed));
        let to_probe = wanted.as_ref().map(|wanted| wanted.doubted.clone()).unwrap_or_default();
        if *self.doubted.borrow() != to_probe {
            self.doubted.send_replace(to_probe);
        }
        (revision.min(in_kernel), wanted)
    }

    /// A proxy of another release may reject the table. It serves its last table until it is replaced.
    async fn configure(&mut self, wanted: &WantedRoutes) -> Result<(), String> {
        let Some(proxy) = &mut self.proxy else { return Ok(()) };
        let Err(error) = proxy.configure(wanted).await else { return Ok(()) };
        if matches!(error, ControlError::Broken(_)) {
            self.kill_proxy(&error).await;
        }
        Err(format!("cannot configure the HTTP proxy: {error}"))
    }

    /// Returns the decision that was carried out.
    async fn replace_if_needed(&mut self, wanted: &WantedRoutes) -> Result<Replacement, String> {
        let executable = own_executable().map_err(|error| format!("cannot find swarmd's binary: {error}"))?;
        let router = router_namespace(&self.host);
        let (http_port, https_port) = (wanted.edge.http_port, wanted.edge.https_port);
        let setup_in =
            |router: &NetNs| ProxySetup { executable, namespace: file_id(router), http_port, https_port };
        let running = self.proxy.as_ref().map(|proxy| proxy.setup);
        let decision = decide(running, router.as_ref().map(setup_in), wanted.has_keys());
        if let (Replacement::Start(setup), Some(router)) = (&decision, &router) {
            self.start_when_due(*setup, router, wanted).await?;
        }
        Ok(decision)
    }

    async fn start_when_due(
        &mut self,
        setup: ProxySetup,
        router: &NetNs,
        wanted: &WantedRoutes,
    ) -> Result<(), String> {
        if let Some(failed) = &self.failed_start
            && failed.setup == setup
            && Instant::now() < failed.retry_at
        {
            return Err(failed.error.clone());
        }
        let Err(error) = self.start(setup, router, wanted).await else { return Ok(()) };
        let retry_at = Instant::now() + self.backoff.next_wait();
        self.failed_start = Some(FailedStart { setup, error: error.clone(), retry_at });
        Err(error)
    }

    /// After a failure, the old proxy keeps serving on the old listeners.
    async fn start(
        &mut self,
        setup: ProxySetup,
        router: &NetNs,
        wanted: &WantedRoutes,
    ) -> Result<(), String> {
        let listeners = listeners::open(setup, self.listeners.as_ref())?;
        let started = RunningProxy::start(&self.host.config.run_dir, router, setup, &listeners, wanted).await;
        let proxy = started.map_err(|error| format!("cannot start the HTTP proxy: {error}"))?;
        tracing::info!(http_port = setup.http_port, https_port = setup.https_port, "started the HTTP proxy");
        self.switch_to(Some((proxy, listeners))).await;
        Ok(())
    }

    /// Drains the current proxy, and closes the listeners that `next` does not share.
    async fn switch_to(&mut self, next: Option<(RunningProxy, Listeners)>) {
        let old = self.proxy.take();
        (self.proxy, self.listeners) = next.unzip();
        self.failed_start = None;
        self.backoff.reset();
        if let Some(old) = old {
            old.drain(&self.draining).await;
        }
    }

    fn publish(&self, revision: Revision, is_current: bool, error: String) {
        let status = &self.host.edge.proxy;
        if !error.is_empty() && status.borrow().error != error {
            tracing::warn!("HTTP routes are not up to date on this node: {error}");
        }
        let socket = self.proxy.as_ref().map(|proxy| proxy.client.path().to_owned());
        let unusable_certificates =
            self.proxy.as_ref().map(|proxy| proxy.unusable_certificates.clone()).unwrap_or_default();
        status.send_replace(ProxyStatus { revision, is_current, error, unusable_certificates, socket });
    }
}

/// Never returns without a proxy.
async fn exit_of(proxy: Option<&mut RunningProxy>) {
    match proxy {
        Some(proxy) => proxy.client.closed().await,
        None => std::future::pending().await,
    }
}

fn file_id(namespace: &NetNs) -> FileId {
    let NsId { dev, ino } = namespace.id();
    FileId { device: dev, inode: ino }
}
