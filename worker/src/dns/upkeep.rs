//! Starts a sandbox's name server and keeps its redirect loaded. Each step that fails is recorded for `doctor` and retried.
//!
//! The server does not listen on port 53 itself, because a program in the sandbox may be a name server too, and take that port on all addresses.

use super::engine::{DnsRedirect, forget_bypassing_queries};
use super::engine_server::EngineServer;
use super::sandbox_names::SandboxNames;
use super::server::ADDRESS;
use crate::concurrency::background::BackgroundTasks;
use crate::rule_failures::RuleFailures;
use crate::served::SandboxRole;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::ops::RangeInclusive;
use std::time::Duration;
use swarm_health::sandbox::RulePurpose;
use swarm_kernel::{EventSocket, KernelError, LoadedRedirect, PortRedirect, foreign_table_changed};
use swarm_model::Backoff;
use swarm_netns::NetNs;
use tokio::io::unix::AsyncFd;
use tokio::sync::Semaphore;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// The server uses the first free port of these. The kernel assigns none of them to other sockets by itself.
const PORTS: RangeInclusive<u16> = 61_053..=61_060;
/// The pause after a failure. It doubles with each further failure, up to [`MAX_RETRY_PAUSE`].
const FIRST_RETRY_PAUSE: Duration = Duration::from_millis(500);
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(30);
/// The pause between a change of rules and the check, because often many rules change at once.
const SETTLE: Duration = Duration::from_millis(100);
/// The maximum number of notifications that are skipped before one check.
const MAX_DISCARDED: usize = 4096;

/// Reading conntrack entries takes 20 ms of CPU time, and every new container needs it. So one sandbox does it at a time.
pub(crate) static CONNTRACK_TURN: Semaphore = Semaphore::const_new(1);

/// One name server in a sandbox.
#[derive(Clone)]
pub(crate) struct ServerUpkeep {
    pub(crate) names: SandboxNames,
    pub(crate) netns: NetNs,
    pub(crate) ip: Ipv4Addr,
    /// Set in a container, where the engine answers at the same address.
    pub(crate) takeover: Option<DnsRedirect>,
    pub(crate) failures: RuleFailures,
    pub(crate) stop: CancellationToken,
    pub(crate) tasks: BackgroundTasks,
}

struct Opened {
    redirect: LoadedRedirect,
    /// Reports each change of the namespace's rules.
    rule_events: AsyncFd<EventSocket>,
    /// False if a container's queries still go to its engine.
    has_taken_over: bool,
}

impl ServerUpkeep {
    /// Returns the result of the first attempt. After an error, the attempts continue in the background until the sandbox ends.
    pub(crate) async fn start(self) -> io::Result<()> {
        let started = self.try_start().await;
        if started.is_err() {
            self.tasks.clone().spawn(self.retry_start());
        }
        started
    }

    async fn retry_start(self) {
        let mut backoff = Backoff::new(FIRST_RETRY_PAUSE, MAX_RETRY_PAUSE);
        while self.stop.run_until_cancelled(sleep(backoff.next_wait())).await.is_some() {
            if self.try_start().await.is_ok() {
                return;
            }
        }
    }

    async fn try_start(&self) -> io::Result<()> {
        let upkeep = self.clone();
        let opened = self.netns.run_async(move || upkeep.open()).await;
        let opened = opened.map_err(io::Error::other).and_then(|opened| opened);
        self.failures.record(RulePurpose::DnsServer(self.ip), &opened);
        self.tasks.spawn(self.clone().keep(opened?));
        Ok(())
    }

    /// Must run inside the namespace.
    fn open(&self) -> io::Result<Opened> {
        swarm_netns::set_loopback_up()?;
        if self.takeover.is_some() {
            // Each daemon opens its own, because during an upgrade two standbys would take each other's answers.
            self.names.put(SandboxRole::EngineClient, EngineServer::open()?);
        }
        let port = self.names.listen(self.ip.into(), PORTS)?;
        self.load_rules(port).map_err(io::Error::other)
    }

    fn load_rules(&self, port: u16) -> Result<Opened, KernelError> {
        let rule_events = EventSocket::for_rules()?.into_async()?;
        let (_, dns_port) = ADDRESS;
        let redirect = PortRedirect { ip: self.ip, from: dns_port, to: port }.load()?;
        let has_taken_over = self.take_over(redirect, true);
        Ok(Opened { redirect, rule_events, has_taken_over })
    }

    /// Leads a container's queries to the redirect, also those of open sockets. Returns false if that has to be tried again. Must run inside
    /// the namespace.
    fn take_over(&self, redirect: LoadedRedirect, is_redirect_new: bool) -> bool {
        let target = redirect.nat_target();
        let loaded = self.takeover.as_ref().map_or(Ok(false), |takeover| takeover.take_over(target));
        self.failures.record(RulePurpose::DnsTakeover, &loaded);
        // A rule that is there already may be from a daemon that was killed before it had deleted the entries.
        let uses_nat = redirect.uses_nat() || self.takeover.is_some();
        if matches!(loaded, Ok(true)) || (is_redirect_new && uses_nat) {
            self.forget_bypassing_queries_soon(target);
        }
        loaded.is_ok()
    }

    /// Loads the rules again when other programs flush them, as firewall scripts do before they load their own. Removes the redirect when
    /// the sandbox ends, but not when the daemon stops.
    async fn keep(self, Opened { redirect, rule_events, has_taken_over }: Opened) {
        let mut backoff = Backoff::new(FIRST_RETRY_PAUSE, MAX_RETRY_PAUSE);
        let mut is_loaded = has_taken_over;
        loop {
            if is_loaded {
                backoff.reset();
            }
            let retry_pause = (!is_loaded).then(|| backoff.next_wait());
            if self.stop.run_until_cancelled(check_is_due(&rule_events, retry_pause)).await.is_none() {
                break;
            }
            let upkeep = self.clone();
            let checked = self.run(move || Ok(upkeep.take_over(redirect, redirect.ensure()?))).await;
            self.failures.record(RulePurpose::DnsServer(self.ip), &checked);
            is_loaded = matches!(checked, Ok(true));
        }
        if self.names.has_ended()
            && let Err(e) = self.run(move || redirect.remove()).await
        {
            tracing::warn!("could not remove the redirect to a sandbox's name server: {e}");
        }
    }

    fn forget_bypassing_queries_soon(&self, target: SocketAddrV4) {
        self.tasks.spawn(self.clone().forget_in_turn(target));
    }

    /// A daemon that stops waits for this, because the entries would keep leading to the engine while it is away.
    async fn forget_in_turn(self, target: SocketAddrV4) {
        let _turn = CONNTRACK_TURN.acquire().await;
        if !self.names.has_ended()
            && let Err(e) = self.netns.run_async(move || forget_bypassing_queries(target)).await
        {
            tracing::warn!("cannot read the conntrack entries of a sandbox: {e}");
        }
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
