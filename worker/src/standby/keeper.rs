//! Keeps one standby of the daemon's own binary running and up to date.

use super::client::RunningStandby;
use super::message::NextHops;
use crate::context::WorkerContext;
use crate::served::{Served, SocketRole};
use std::convert::Infallible;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use swarm_health::sandbox::RulePurpose;
use swarm_model::{AvoidedNodes, Backoff};
use swarm_overlay::dns::{DirectoryChange, HostChange};
use swarm_overlay::mesh::Mesh;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

/// An empty update after this time finds a standby that hangs, and fetches its counters.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const FIRST_RETRY_PAUSE: Duration = Duration::from_millis(20);
/// Shorter than the five seconds after which resolvers give up a query that waits in its socket.
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(2);

/// Takes over the standby of an earlier daemon, with its sockets and names. If that daemon was killed during an upgrade, two standbys serve,
/// and one is drained.
pub(crate) async fn adopt(run_dir: &Path, served: &Served) -> Option<RunningStandby> {
    let mut serving = RunningStandby::find_all(run_dir).await;
    serving.sort_by_key(|standby| standby.has_own_binary);
    let mut kept = serving.pop()?;
    for standby in serving {
        standby.drain().await;
    }
    for (role, descriptors) in kept.sockets.iter().filter(|(role, _)| **role != SocketRole::Plugin) {
        served.sockets.put(*role, descriptors.clone());
    }
    match kept.host_names().await {
        Ok(names) => served.directory.change_host(HostChange::Replace(names)),
        Err(error) => tracing::warn!(%error, "cannot read the standby's names"),
    }
    Some(kept)
}

/// Runs until `stop`. The standby keeps running then.
pub(crate) async fn keep_standby(
    host: Arc<WorkerContext>,
    adopted: Option<RunningStandby>,
    stop: CancellationToken,
) {
    let keeper = Keeper {
        host: &host,
        outdated: None,
        mesh: None,
        avoided: AvoidedNodes::new(),
        next_hops: Arc::default(),
    };
    stop.run_until_cancelled(keeper.run(adopted)).await;
    host.served.confirmed.send_replace(None);
}

struct Keeper<'h> {
    host: &'h WorkerContext,
    /// A standby of another binary. It serves until its replacement does.
    outdated: Option<RunningStandby>,
    mesh: Option<Arc<Mesh>>,
    avoided: AvoidedNodes,
    /// Derived from `mesh` and `avoided`.
    next_hops: Arc<NextHops>,
}

impl Keeper<'_> {
    async fn run(mut self, mut adopted: Option<RunningStandby>) {
        if let Some(standby) = &mut adopted {
            self.await_assignment(standby).await;
        }
        self.host.served.confirmed.send_replace(Some(0));
        self.outdated = adopted.take_if(|standby| !standby.has_own_binary);
        let mut backoff = Backoff::new(FIRST_RETRY_PAUSE, MAX_RETRY_PAUSE);
        loop {
            let begun = Instant::now();
            let failure = self.supervise(adopted.take()).await;
            self.host.balancer.failures.record(RulePurpose::Standby, &failure);
            self.host.served.confirmed.send_replace(None);
            if begun.elapsed() > MAX_RETRY_PAUSE {
                backoff.reset();
            }
            sleep(backoff.next_wait()).await;
        }
    }

    /// The saved assignment may be older than what the standby has. So the standby keeps its names for as long as the kernel keeps its
    /// state. Only the engine's calls return to the daemon at once.
    async fn await_assignment(&self, standby: &mut RunningStandby) {
        let mut targets = self.host.balancer.watch_target();
        let mut sockets = self.host.served.sockets.watch();
        while targets.borrow_and_update().known_mesh().is_none() {
            let plugin = sockets.borrow_and_update().get(&SocketRole::Plugin).cloned();
            if let Some(listener) = &plugin
                && standby.replace_plugin(listener).await.is_err()
            {
                return;
            }
            tokio::select! {
                _ = targets.changed() => {}
                _ = sockets.changed(), if plugin.is_none() => {}
                () = standby.exited() => return,
            }
        }
    }

    /// Runs one standby until it fails.
    async fn supervise(&mut self, adopted: Option<RunningStandby>) -> io::Result<Infallible> {
        let mut standby = match adopted {
            Some(standby) => standby,
            None => RunningStandby::start(&self.host.config).await?,
        };
        let failure = self.keep_updated(&mut standby).await;
        standby.kill().await;
        failure
    }

    async fn keep_updated(&mut self, standby: &mut RunningStandby) -> io::Result<Infallible> {
        let WorkerContext { served, balancer, cluster, names, .. } = self.host;
        let mut requested = served.requested.subscribe();
        let mut sockets = served.sockets.watch();
        let mut targets = balancer.watch_target();
        let mut doubts = cluster.liveness.watch_doubts();
        served.directory.resend();
        loop {
            let request = *requested.borrow_and_update();
            // The sockets are read first, so that none is served without the names and targets that were set before it.
            let open = sockets.borrow_and_update().clone();
            let mesh = targets.borrow_and_update().known_mesh();
            self.choose_targets(mesh);
            standby.update(open, names, &self.next_hops).await?;
            if let Some(outdated) = self.outdated.take() {
                outdated.drain().await;
            }
            balancer.failures.clear(RulePurpose::Standby);
            served.confirmed.send_replace(Some(request));
            tokio::select! {
                () = served.directory.changed() => {}
                _ = requested.changed() => {}
                _ = sockets.changed() => {}
                _ = targets.changed() => {}
                _ = doubts.changed() => {}
                () = sleep(CHECK_INTERVAL) => {}
                () = standby.exited() => return Err(io::Error::other("the process has exited")),
            }
        }
    }

    fn choose_targets(&mut self, mesh: Option<Arc<Mesh>>) {
        let avoided = self.host.cluster.liveness.avoided();
        if avoided != self.avoided {
            self.host.served.directory.change([DirectoryChange::Avoided(avoided.clone())]);
        } else if mesh == self.mesh {
            return;
        }
        if let Some(mesh) = &mesh {
            let with_hops = |port| (port, mesh.next_hops(port, &avoided));
            self.next_hops = Arc::new(mesh.ports_of_every_node().map(with_hops).collect());
        }
        self.mesh = mesh;
        self.avoided = avoided;
    }
}
