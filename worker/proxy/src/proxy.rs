//! Accepts connections, and offers the operations with which the daemon controls the proxy.

use crate::client::{self, Accepted, Admission, Shared};
use crate::limits::Limits;
use crate::request_log::{LogPage, LogQuery, RecentResults};
use crate::routes::{ResponseCount, Routes};
use crate::tls::TlsAcceptor;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use swarm_http::{RequestHistory, RouteTable};
use swarm_model::{KeyText, Scheme, ServiceId, SiteName};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// The pause after `accept` has failed, as it does while the process has no free file descriptor.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// All clones control the same proxy.
#[derive(Clone)]
pub struct Proxy {
    shared: Arc<Shared>,
    admission: Arc<Admission>,
    stop_accepting: CancellationToken,
    /// It tracks the connections and the loops that accept them.
    running: TaskTracker,
}

impl Default for Proxy {
    fn default() -> Self {
        Self::new()
    }
}

impl Proxy {
    pub fn new() -> Self {
        Self::with_limits(Limits::default())
    }

    pub fn with_limits(limits: Limits) -> Self {
        let shared = Shared {
            limits,
            routes: Routes::new(limits),
            certificates: Arc::default(),
            draining: AtomicBool::new(false),
            wide_windows: Semaphore::new(limits.max_wide_connections),
        };
        Self {
            shared: Arc::new(shared),
            admission: Arc::default(),
            stop_accepting: CancellationToken::new(),
            running: TaskTracker::new(),
        }
    }

    /// New requests follow the table when this returns.
    pub fn set_table(&self, table: RouteTable) {
        self.shared.certificates.note_ordered_hosts(&table);
        self.shared.routes.replace(&table);
    }

    /// A table without users comes from a saved assignment, which can be older than the current table, or from an older daemon.
    pub(crate) fn would_lose_login(&self, table: &RouteTable) -> bool {
        table.user_files.is_none() && !self.shared.routes.table().router.has_logins_within(table)
    }

    /// Replaces all certificates. Returns the unusable ones with the reason.
    pub fn set_certificates(&self, certificates: &BTreeMap<SiteName, KeyText>) -> Vec<(SiteName, String)> {
        self.shared.certificates.replace(certificates)
    }

    pub fn responses(&self) -> Vec<ResponseCount> {
        self.shared.routes.responses()
    }

    pub fn read_log(&self, query: &LogQuery) -> LogPage {
        self.shared.routes.read_log(query)
    }

    /// `wanted` has the service of each route, by `HttpRoute::name`. A route of another service is left out.
    pub fn histories(&self, wanted: &BTreeMap<String, ServiceId>) -> BTreeMap<String, RequestHistory> {
        self.shared.routes.histories(wanted)
    }

    /// By `HttpRoute::name`.
    pub fn recent_results(&self) -> BTreeMap<String, RecentResults> {
        self.shared.routes.recent_results()
    }

    /// The targets and former targets with an open request that is expected to end. The tasks in `readable` get late reads
    /// until the next call or the end of the lease, and those do not count.
    pub fn busy_tasks(&self, readable: &BTreeSet<Ipv4Addr>) -> BTreeSet<SocketAddrV4> {
        self.shared.routes.busy_tasks(readable)
    }

    /// Accepts connections until `drain` is called.
    pub async fn serve(&self, listener: TcpListener, scheme: Scheme) {
        let _running = self.running.token();
        match (scheme == Scheme::Https).then(|| self.shared.certificates.clone().acceptor()).transpose() {
            Ok(tls) => drop(self.stop_accepting.run_until_cancelled(self.accept(listener, tls)).await),
            Err(error) => tracing::error!(%error, "cannot set up TLS"),
        }
    }

    /// Stops accepting, and returns when all connections have ended. No request is lost.
    pub async fn drain(&self) {
        self.stop_accepting.cancel();
        self.shared.draining.store(true, Ordering::Relaxed);
        self.running.close();
        self.running.wait().await;
    }

    async fn accept(&self, listener: TcpListener, tls: Option<TlsAcceptor>) {
        let mut is_failing = false;
        loop {
            match listener.accept().await {
                Ok((stream, peer)) => {
                    is_failing = false;
                    self.admit(Accepted { stream, address: peer.ip(), tls: tls.clone() });
                }
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    if !std::mem::replace(&mut is_failing, true) {
                        tracing::warn!(%error, "cannot accept connections");
                    }
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    fn admit(&self, accepted: Accepted) {
        self.admission.admit(accepted.address, self.shared.limits.max_connections, |slot, activity| {
            self.running.spawn(client::serve(self.shared.clone(), accepted, activity, slot)).abort_handle()
        });
    }
}
