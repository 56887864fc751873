//! Finds out whether the host's resolvers answer.
//!
//! Only the servers that the host's `resolv.conf` names are ever asked.

use super::forward::Forwarder;
use super::message::Transport;
use futures::future::join_all;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use swarm_health::host::Resolver;
use tokio::time::timeout;

/// How long to wait for an answer. This is enough, because a name server answers the question from its cache.
const WITHIN: Duration = Duration::from_millis(800);
/// Asks for the name servers of the root. The first two bytes are replaced by a random id.
const PROBE_QUERY: [u8; 17] = [0, 0, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 2, 0, 1];

/// The state of the resolvers, as seen by sandboxes' lookups and by later checks.
#[derive(Default)]
pub(super) struct LookupHistory {
    /// A resolver has answered since the daemon started.
    has_answered: AtomicBool,
    /// The last lookup got no answer from any resolver, and no resolver has answered a check since then.
    is_unanswered: AtomicBool,
}

impl LookupHistory {
    /// Clears the history, and returns the last result that was noted.
    pub(super) fn take(&self) -> Option<bool> {
        let has_answered = self.has_answered.swap(false, Ordering::Relaxed);
        let is_unanswered = self.is_unanswered.swap(false, Ordering::Relaxed);
        (has_answered || is_unanswered).then_some(!is_unanswered)
    }

    pub(super) fn note(&self, is_answered: bool) {
        self.is_unanswered.store(!is_answered, Ordering::Relaxed);
        self.has_answered.fetch_or(is_answered, Ordering::Relaxed);
    }
}

impl Forwarder {
    /// True if the last lookup of a sandbox got no answer from any resolver, and no resolver has answered a check since then.
    pub(crate) fn is_unanswered(&self) -> bool {
        self.history.is_unanswered.load(Ordering::Relaxed)
    }

    /// Sends a query to each resolver, and returns which of them answer. Returns an empty list if none answers and none was needed before,
    /// because this host then works without resolvers.
    pub(crate) async fn ask_resolvers(&self) -> Vec<Resolver> {
        let upstreams = self.resolvers.upstreams();
        if upstreams.named.is_empty() {
            // The C library asks 127.0.0.1 then, and so do the lookups of sandboxes.
            let silent = Resolver { address: "127.0.0.1".into(), answers: false };
            return if self.is_unanswered() { vec![silent] } else { Vec::new() };
        }
        let probes = upstreams.servers.iter().map(|server| async move {
            let answer = timeout(WITHIN, server.ask(&PROBE_QUERY, Transport::Udp)).await;
            Resolver { address: server.name(), answers: matches!(answer, Ok(Ok(_))) }
        });
        let resolvers = join_all(probes).await;
        let was_needed = self.is_unanswered() || self.history.has_answered.load(Ordering::Relaxed);
        let any_answers = resolvers.iter().any(|resolver| resolver.answers);
        if any_answers {
            self.history.note(true);
        }
        if any_answers || was_needed { resolvers } else { Vec::new() }
    }
}
