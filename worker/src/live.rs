//! The parts of sandboxes that exist only while the daemon runs: open namespaces, the upkeep of DNS servers, and locks.

use crate::WorkerError;
use crate::concurrency::background::BackgroundTasks;
use crate::dns::engine::DnsRedirect;
use crate::dns::{SandboxNames, ServerUpkeep};
use crate::rule_failures::RuleFailures;
use crate::served::Served;
use crate::store::Sandbox;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeSet, HashMap};
use std::net::Ipv4Addr;
use std::sync::Arc;
use swarm_model::{NAME_SERVER, SandboxId, name_server_for};
use swarm_netns::{NetNs, NsId};
use tokio_util::sync::CancellationToken;

/// One open sandbox.
pub(crate) struct Live {
    pub(crate) netns: NetNs,
    pub(crate) names: SandboxNames,
    /// Used only in containers of an engine.
    pub(crate) dns_redirect: DnsRedirect,
    pub(crate) failures: RuleFailures,
    /// Locked by each operation on the sandbox, so that only one runs at a time.
    pub(crate) busy: tokio::sync::Mutex<()>,
    /// Stops the upkeep of the DNS server and the watch of the process.
    pub(crate) stop: CancellationToken,
    /// True if it shares the daemon's own namespace.
    shares_own_netns: bool,
    /// The addresses besides 127.0.0.11 at which a DNS server runs or is being started.
    further_servers: Mutex<BTreeSet<Ipv4Addr>>,
}

/// The open sandboxes of this host.
pub(crate) struct LiveSandboxes {
    /// The daemon's own namespace. It cannot be attached.
    pub(crate) own_netns: NsId,
    open: Mutex<HashMap<SandboxId, Arc<Live>>>,
    served: Arc<Served>,
    /// Stops everything that runs for the sandboxes.
    stop: CancellationToken,
}

impl LiveSandboxes {
    pub(crate) fn new(own_netns: NsId, served: Arc<Served>, stop: CancellationToken) -> Self {
        Self { own_netns, open: Mutex::new(HashMap::new()), served, stop }
    }

    pub(crate) fn get(&self, id: SandboxId) -> Option<Arc<Live>> {
        self.open.lock().get(&id).cloned()
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, HashMap<SandboxId, Arc<Live>>> {
        self.open.lock()
    }

    pub(crate) fn remove(&self, id: SandboxId) {
        self.open.lock().remove(&id);
        self.served.forget_sandbox(id);
    }

    /// Registers a sandbox as the user of a namespace. If another sandbox uses the namespace already, the error is that sandbox's id. Only
    /// the daemon's own namespace may be shared, by taps and by commands on the host's network.
    pub(crate) fn claim(&self, id: SandboxId, netns: NetNs) -> Result<Arc<Live>, SandboxId> {
        let shares_own_netns = netns.id() == self.own_netns;
        let mut open = self.open.lock();
        let other = open.iter().find(|(_, live)| live.netns.id() == netns.id());
        if !shares_own_netns && let Some((other, _)) = other {
            return Err(*other);
        }
        let live = Arc::new(Live {
            netns,
            names: SandboxNames::new(id, self.served.clone()),
            dns_redirect: DnsRedirect::default(),
            failures: RuleFailures::of_sandbox(id),
            busy: tokio::sync::Mutex::default(),
            stop: self.stop.child_token(),
            shares_own_netns,
            further_servers: Mutex::default(),
        });
        open.insert(id, live.clone());
        Ok(live)
    }
}

impl Live {
    /// Stops everything that runs for the sandbox, in the standby too.
    pub(crate) fn end(&self) {
        self.names.end();
        self.stop.cancel();
    }

    /// Starts the DNS server at 127.0.0.11 in the sandbox. A sandbox in the daemon's own namespace gets none: a command there uses the host's
    /// resolvers, and a virtual machine has another server (`crate::sandbox::virtual_machine`).
    ///
    /// A server that cannot start is reported by `doctor` and retried until the sandbox ends, so a caller may ignore the error.
    pub(crate) async fn serve_names(&self, tasks: &BackgroundTasks) -> Result<(), WorkerError> {
        if self.shares_own_netns {
            return Ok(());
        }
        self.serve(NAME_SERVER, tasks).await
    }

    /// Starts DNS servers at the other addresses that the plugin gives to the sandbox's runtime. They run until the sandbox ends.
    pub(crate) async fn serve_runtime(&self, sandbox: &Sandbox, tasks: &BackgroundTasks) {
        if sandbox.owner.is_empty() || self.shares_own_netns {
            return;
        }
        for link in &sandbox.links {
            let ip = name_server_for(&link.ifname);
            if ip == NAME_SERVER {
                continue;
            }
            let is_new = self.further_servers.lock().insert(ip);
            if is_new {
                // A failure is reported and retried.
                let _ = self.serve(ip, tasks).await;
            }
        }
    }

    /// Starts the DNS server in a container, where the engine already answers at 127.0.0.11.
    pub(crate) async fn serve_container(&self, tasks: &BackgroundTasks) {
        let upkeep =
            ServerUpkeep { takeover: Some(self.dns_redirect.clone()), ..self.upkeep(NAME_SERVER, tasks) };
        // A failure is reported and retried.
        let _ = upkeep.start().await;
    }

    fn upkeep(&self, ip: Ipv4Addr, tasks: &BackgroundTasks) -> ServerUpkeep {
        ServerUpkeep {
            names: self.names.clone(),
            netns: self.netns.clone(),
            ip,
            takeover: None,
            failures: self.failures.clone(),
            stop: self.stop.clone(),
            tasks: tasks.clone(),
        }
    }

    async fn serve(&self, ip: Ipv4Addr, tasks: &BackgroundTasks) -> Result<(), WorkerError> {
        let serving = self.upkeep(ip, tasks).start().await;
        serving.map_err(|e| WorkerError::Internal(format!("could not start the DNS server at {ip}: {e}")))
    }
}
