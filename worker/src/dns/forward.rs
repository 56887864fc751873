//! Forwards queries for names that no endpoint has, as the host's own resolver would.
//!
//! Like the C library, it asks the second server only if the first one has refused, failed or not answered in time, because the two may know
//! different names. A server that has not answered recently gets only a short time.

use super::engine_server::EngineServer;
use super::health::LookupHistory;
use super::message::{ClientQuery, failure};
use super::podman::AardvarkClient;
use super::reply::is_final;
use super::resolvers::{Resolvers, Upstreams};
use super::upstream::Upstream;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::future::Future;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use swarm_overlay::dns::ForwardOrder;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout, timeout_at};

/// The maximum number of queries of all sandboxes at a time. The limit exists because each query costs memory. Sockets
/// are shared ([`super::pool`]).
const MAX_QUERIES: usize = 16_384;
/// The maximum number of queries of one sandbox at a time. The limit is lower while others have many too
/// ([`Forwarder::ask`]).
pub(crate) const MAX_QUERIES_PER_SANDBOX: usize = MAX_QUERIES / 2;
/// How long to wait for a server that has not answered recently, in case it works again.
const SILENT_PATIENCE: Duration = Duration::from_millis(100);
/// How long an engine with outdated resolvers gets for a name that may be its own.
const ENGINE_PATIENCE: Duration = Duration::from_millis(200);

/// The server for names that are not ours.
pub(super) enum ForwardTo {
    /// The host's resolvers, if a network of the sandbox leads to the external network.
    Host,
    /// A container's engine, or the host's resolvers in its place.
    Engine(EngineClient, ForwardOrder),
}

pub(super) enum EngineClient {
    /// Docker's server in that namespace. The engine decides what it forwards.
    Docker { server: Arc<EngineServer>, leads_outside: bool },
    /// Podman's server.
    Aardvark(Arc<AardvarkClient>),
}

impl EngineClient {
    async fn ask(&self, query: ClientQuery<'_>) -> Option<Vec<u8>> {
        match self {
            Self::Docker { server, leads_outside } => server.ask(query, *leads_outside).await,
            Self::Aardvark(client) => client.ask(query).await,
        }
    }

    /// `None` unless a final answer comes within [`ENGINE_PATIENCE`].
    async fn ask_briefly(&self, query: ClientQuery<'_>) -> Option<Vec<u8>> {
        timeout(ENGINE_PATIENCE, self.ask(query)).await.ok()?.filter(|answer| is_final(answer))
    }
}

pub(crate) struct Forwarder {
    pub(super) resolvers: Resolvers,
    pub(super) history: LookupHistory,
    free_slots: Semaphore,
    /// Counts queries, for `options rotate`.
    turn: AtomicUsize,
}

impl Forwarder {
    pub(crate) fn new(resolv_conf: PathBuf) -> Self {
        let resolvers = Resolvers::new(resolv_conf);
        let free_slots = Semaphore::new(MAX_QUERIES);
        Self { resolvers, history: LookupHistory::default(), free_slots, turn: AtomicUsize::new(0) }
    }

    /// Returns a server's answer, or SERVFAIL if no server has one. `None` if `query` is not a query.
    ///
    /// `sandbox_slots` limits the queries of this sandbox and has [`MAX_QUERIES_PER_SANDBOX`] permits.
    pub(super) async fn ask(
        &self,
        query: ClientQuery<'_>,
        sandbox_slots: &Semaphore,
        forward_to: &ForwardTo,
    ) -> Option<Vec<u8>> {
        let (Ok(_sandbox_permit), Ok(_global_permit)) =
            (sandbox_slots.try_acquire(), self.free_slots.try_acquire())
        else {
            return failure(query.bytes);
        };
        // A sandbox may not hold more permits than are still free. So a sandbox that begins to ask always gets a permit.
        let used_by_sandbox = MAX_QUERIES_PER_SANDBOX - sandbox_slots.available_permits();
        if used_by_sandbox > self.free_slots.available_permits() {
            return failure(query.bytes);
        }
        let upstreams = match forward_to {
            ForwardTo::Host => self.resolvers.upstreams(),
            ForwardTo::Engine(engine, ForwardOrder::Engine) => return engine.ask(query).await,
            ForwardTo::Engine(engine, ForwardOrder::EngineThenHost) => {
                match engine.ask_briefly(query).await {
                    Some(answer) => return Some(answer),
                    None => self.resolvers.last_named(),
                }
            }
            ForwardTo::Engine(_, ForwardOrder::Host) => self.resolvers.last_named(),
        };
        self.ask_host(query, &upstreams).await
    }

    async fn ask_host(&self, query: ClientQuery<'_>, upstreams: &Upstreams) -> Option<Vec<u8>> {
        let first = if upstreams.rotates { self.turn.fetch_add(1, Ordering::Relaxed) } else { 0 };
        let count = upstreams.servers.len().max(1);
        // One round asks every server once, beginning with the server `first`.
        let round = || upstreams.servers.iter().cycle().skip(first % count).take(count);
        let mut lookup = Lookup { waiting: FuturesUnordered::new(), refusal: None };
        // A silent server gets only `SILENT_PATIENCE` in the loop. It may work again, so its full timeout is waited out at the end.
        let mut final_deadline = Instant::now();
        for (number, server) in (0..upstreams.attempts).flat_map(|_| round()).enumerate() {
            // Another round is only for servers that did not answer. The client itself may ask again after a refusal.
            let begins_another_round = number > 0 && number % count == 0;
            if begins_another_round && (lookup.refusal.is_some() || lookup.waiting.is_empty()) {
                break;
            }
            lookup.waiting.push(async move { (number, server.ask(query.bytes, query.transport).await) });
            let (now, patience) = (Instant::now(), patience(upstreams, server));
            let is_cut_short = patience < server.patience();
            if is_cut_short {
                final_deadline = now + server.patience();
            }
            if let Some(answer) = lookup.answer_until(now + patience, Some(number)).await {
                self.history.note(true);
                return Some(answer);
            }
        }
        let answer = lookup.answer_until(final_deadline, None).await.or(lookup.refusal);
        self.history.note(answer.is_some());
        answer.or_else(|| failure(query.bytes))
    }
}

/// One query to several servers.
struct Lookup<F> {
    /// The queries without an answer yet: late answers count too.
    waiting: FuturesUnordered<F>,
    /// The last answer that was not final.
    refusal: Option<Vec<u8>>,
}

impl<F: Future<Output = (usize, io::Result<Vec<u8>>)>> Lookup<F> {
    /// Returns the first final answer to any of the queries. Gives up at the deadline, or as soon as the query with the number `awaited`
    /// has failed or got an answer that is not final.
    async fn answer_until(&mut self, deadline: Instant, awaited: Option<usize>) -> Option<Vec<u8>> {
        while let Ok(Some((number, answered))) = timeout_at(deadline, self.waiting.next()).await {
            match answered {
                Ok(answer) if is_final(&answer) => return Some(answer),
                Ok(answer) => self.refusal = Some(answer),
                Err(_) => {}
            }
            if awaited == Some(number) {
                break;
            }
        }
        None
    }
}

/// How long to wait for this server before the next one is asked. It is short if this server is known to be silent and another one may
/// answer.
fn patience(upstreams: &Upstreams, server: &Upstream) -> Duration {
    let has_responsive_server = || upstreams.servers.iter().any(|other| !other.is_silent());
    if server.is_silent() && has_responsive_server() { SILENT_PATIENCE } else { server.patience() }
}
