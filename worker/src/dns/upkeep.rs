//! Starts a sandbox's name server and keeps its redirect loaded. Each step that fails is recorded for `doctor` and retried.

use super::engine::{DnsRedirect, forget_bypassing_queries};
use super::server::{self, Context};
use super::sockets::{self, Sockets};
use crate::concurrency::background::BackgroundTasks;
use crate::rule_failures::RuleFailures;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;
use swarm_health::sandbox::RulePurpose;
use swarm_kernel::{EventSocket, KernelError, LoadedRedirect, foreign_table_changed};
use swarm_model::Backoff;
use swarm_netns::NetNs;
use tokio::io::unix::AsyncFd;
use tokio::sync::Semaphore;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// The pause after a failure. It doubles with each further failure, up to [`MAX_RETRY_PAUSE`].
const FIRST_RETRY_PAUSE: Duration = Duration::from_millis(500);
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(30);
/// The pause between a change of rules and the check, because often many rules change at once.
const SETTLE: Duration = Duration::from_millis(100);
/// The maximum number of notifications that are skipped before one check.
const MAX_DISCARDED: usize = 4096;

/// Reading conntrack entries takes 20 ms of CPU time, and after a restart every container needs it. So one sandbox does it at a time.
static CONNTRACK_TURN: Semaphore = Semaphore::const_new(1);

/// One name server in a sandbox.
pub(crate) struct ServerUpkeep {
    pub(crate) netns: NetNs,
    pub(crate) ip: Ipv4Addr,
    /// Set in a container, where the engine answers at the same address.
    pub(crate) takeover: Option<DnsRedirect>,
    pub(crate) failures: RuleFailures,
    pub(crate) stop: CancellationToken,
    pub(crate) tasks: BackgroundTasks,
}

impl ServerUpkeep {
    /// Returns the result of the first attempt. After an error, the attempts continue in the background until the sandbox ends.
    pub(crate) async fn start(self, context: Context) -> io::Result<()> {
        match self.open().await {
            Ok(sockets) => {
                self.serve(sockets, context).await;
                Ok(())
            }
            Err(error) => {
                self.tasks.clone().spawn(self.retry_start(context));
                Err(error)
            }
        }
    }

    async fn retry_start(self, context: Context) {
        let mut backoff = Backoff::new(FIRST_RETRY_PAUSE, MAX_RETRY_PAUSE);
        while self.stop.run_until_cancelled(sleep(backoff.next_wait())).await.is_some() {
            if let Ok(sockets) = self.open().await {
                return self.serve(sockets, context).await;
            }
        }
    }

    async fn open(&self) -> io::Result<Sockets> {
        let ip = self.ip;
        let opened = self.netns.run_async(move || sockets::open(ip)).await;
        let opened = opened.map_err(io::Error::other).and_then(|opened| opened);
        self.failures.record(RulePurpose::DnsServer(ip), &opened);
        opened
    }

    async fn serve(self, sockets: Sockets, context: Context) {
        let Sockets { udp, tcp, redirect, rule_events } = sockets;
        server::serve((udp, tcp), context, self.stop.clone(), &self.tasks);
        if let Some(takeover) = &self.takeover {
            let taken = takeover.take_over(&self.netns, redirect.nat_target()).await;
            // The regular renewal retries it.
            self.failures.record(RulePurpose::DnsTakeover, &taken);
        }
        if self.takeover.is_some() || redirect.uses_nat() {
            self.forget_bypassing_queries_soon(redirect.nat_target());
        }
        self.tasks.clone().spawn(self.keep(redirect, rule_events));
    }

    /// Loads the redirect again when other programs flush the namespace's rules, as firewall scripts do before they load their own. Removes
    /// it when stopped.
    async fn keep(self, redirect: LoadedRedirect, rule_events: AsyncFd<EventSocket>) {
        let mut backoff = Backoff::new(FIRST_RETRY_PAUSE, MAX_RETRY_PAUSE);
        let mut retry_pause = None;
        while self.stop.run_until_cancelled(check_is_due(&rule_events, retry_pause)).await.is_some() {
            let reloaded = self.run(move || redirect.ensure()).await;
            self.failures.record(RulePurpose::DnsServer(self.ip), &reloaded);
            if matches!(reloaded, Ok(true)) && redirect.uses_nat() {
                self.forget_bypassing_queries_soon(redirect.nat_target());
            }
            if reloaded.is_ok() {
                backoff.reset();
            }
            retry_pause = reloaded.is_err().then(|| backoff.next_wait());
        }
        if let Err(e) = self.run(move || redirect.remove()).await {
            tracing::warn!("could not remove the redirect to a sandbox's name server: {e}");
        }
    }

    fn forget_bypassing_queries_soon(&self, target: SocketAddrV4) {
        let netns = self.netns.clone();
        let forget = async move {
            let _turn = CONNTRACK_TURN.acquire().await;
            if let Err(e) = netns.run_async(move || forget_bypassing_queries(target)).await {
                tracing::warn!("cannot read the conntrack entries of a sandbox: {e}");
            }
        };
        let stop = self.stop.clone();
        self.tasks.spawn(async move {
            stop.run_until_cancelled(forget).await;
        });
    }

    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, KernelError> + Send + 'static,
    ) -> Result<T, KernelError> {
        self.netns.run_async(work).await?
    }
}

/// Waits until another program has changed the rules, or until the pause before a retry is over.
async fn check_is_due(rule_events: &AsyncFd<EventSocket>, retry_pause: Option<Duration>) {
    // A notification that does not fit into this buffer counts as a change, whatever it says.
    let mut buffer = [0; 256];
    tokio::select! {
        () = foreign_table_changed(rule_events, &mut buffer) => sleep(SETTLE).await,
        () = sleep(retry_pause.unwrap_or_default()), if retry_pause.is_some() => {}
    }
    // The check that follows covers everything that has been reported until now. So these notifications are skipped.
    for _ in 0..MAX_DISCARDED {
        if rule_events.get_ref().discard(&mut buffer).is_err() {
            break;
        }
    }
}
