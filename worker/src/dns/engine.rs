//! Takes the place of the container engine's name server in containers. `swarm_overlay::engine_dns` writes the rules and gives the reasons.

use parking_lot::Mutex;
use std::net::SocketAddrV4;
use std::path::Path;
use std::sync::Arc;
use swarm_kernel::{KernelError, delete_bypassing_queries, ensure_table};
use swarm_netns::NetNs;
use swarm_overlay::engine_dns::{NAMES_TABLE, table};

/// The rule that sends one container's queries to our server.
#[derive(Clone, Default)]
pub(crate) struct DnsRedirect {
    /// The sandbox is ending, so a server that starts late must not take over. Locked while the rule changes.
    is_handed_over: Arc<Mutex<bool>>,
}

impl DnsRedirect {
    /// Makes the container ask our server at `target`. Returns true if the rule had to be loaded. Works in the calling thread's namespace.
    pub(super) fn take_over(&self, target: SocketAddrV4) -> Result<bool, KernelError> {
        let is_handed_over = self.is_handed_over.lock();
        if *is_handed_over { Ok(false) } else { ensure_table(NAMES_TABLE, Some(&table(target))) }
    }

    /// Makes the container ask the engine's server again, because it may keep running without swarmd.
    pub(crate) async fn hand_over(&self, netns: &NetNs) {
        let redirect = self.clone();
        let removed = netns.run_async(move || redirect.remove()).await;
        if let Err(e) = removed.unwrap_or_else(|e| Err(e.into())) {
            tracing::warn!("cannot return a container's DNS queries to its engine: {e}");
        }
    }

    fn remove(&self) -> Result<bool, KernelError> {
        let mut is_handed_over = self.is_handed_over.lock();
        *is_handed_over = true;
        ensure_table(NAMES_TABLE, None)
    }
}

/// Removes the rule that an earlier daemon may have loaded in the namespace at this path, if that still exists.
pub(crate) async fn hand_over_at(path: &Path) {
    if let Ok(netns) = NetNs::open(path) {
        DnsRedirect::default().hand_over(&netns).await;
    }
}

/// Makes sockets that were opened earlier follow the rules that redirect to `target`. New sockets do so anyway, so an error is only logged. Works
/// in the calling thread's namespace.
pub(super) fn forget_bypassing_queries(target: SocketAddrV4) {
    if let Err(e) = delete_bypassing_queries(target) {
        tracing::warn!("open DNS sockets in a sandbox may not reach its name server: {e}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_kernel::list_rules;
    use swarm_model::NAME_SERVER;

    #[tokio::test]
    async fn server_that_starts_after_the_hand_over_does_not_take_over() {
        let netns = NetNs::unnamed().unwrap();
        let redirect = DnsRedirect::default();
        let takes_over = || {
            redirect.take_over(SocketAddrV4::new(NAME_SERVER, 53)).unwrap();
            list_rules(&["list", "tables"]).unwrap().contains(NAMES_TABLE)
        };
        assert!(netns.run(takes_over).unwrap());
        redirect.hand_over(&netns).await;
        assert!(!netns.run(takes_over).unwrap());
    }
}
