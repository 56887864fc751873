//! Adds the names of Podman's own networks to the name servers of a Podman container. `sandbox/podman.rs` sends the container's queries
//! for aardvark-dns to these servers too.

mod aardvark;
mod config;
mod listener;

pub(crate) use aardvark::AardvarkClient;
pub(crate) use config::AardvarkConfig;
pub(crate) use listener::serve_loopback;

use super::ForwardTo;
use arc_swap::ArcSwapOption;
use std::sync::Arc;
use swarm_overlay::dns::podman::PodmanNetworks;
use swarm_overlay::dns::{Answer, Kind};

/// The Podman networks of one sandbox; they may change while its servers run.
#[derive(Clone, Default)]
pub(crate) struct PodmanNames(Arc<ArcSwapOption<Connected>>);

struct Connected {
    networks: PodmanNetworks,
    client: Arc<AardvarkClient>,
}

impl PodmanNames {
    pub(crate) fn set(&self, networks: Option<PodmanNetworks>, client: &Arc<AardvarkClient>) {
        self.0.store(networks.map(|networks| Arc::new(Connected { networks, client: client.clone() })));
    }

    /// See [`PodmanNetworks::answer`]. Without a Podman network, `ask_cluster` answers alone.
    pub(super) fn answer(
        &self,
        name: &str,
        kind: Kind,
        ask_cluster: impl FnOnce(&str) -> (Answer, bool),
    ) -> (Answer, bool) {
        match self.0.load_full() {
            Some(connected) => connected.networks.answer(name, kind, ask_cluster),
            None => ask_cluster(name),
        }
    }

    /// The server for external names, if a Podman network leads to the external network.
    pub(super) fn forward_to(&self) -> Option<ForwardTo> {
        let connected = self.0.load_full()?;
        Some(ForwardTo::Aardvark(connected.client.clone(), connected.networks.forwarder()?))
    }
}
