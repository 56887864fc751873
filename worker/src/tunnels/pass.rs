//! One pass over the WireGuard device and its routes.

use crate::context::WorkerContext;
use crate::helper_process::spawn_wireguard;
use crate::{OuterDataPath, WorkerError};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use swarm_kernel::wireguard::{self, PrivateKey};
use swarm_kernel::{KernelError, RouteTo};
use swarm_model::{NodeId, TunnelKey};
use swarm_overlay::tunnels::{ObservedPeer, Routing, TunnelTarget};
use tokio::task::spawn_blocking;
use zeroize::Zeroizing;

#[derive(Default)]
pub(super) struct PassResult {
    pub key: Option<Arc<PrivateKey>>,
    /// False until a manager has seen where this node's packets come from.
    pub knows_nat: bool,
    pub nat_gateway: Option<IpAddr>,
    pub peers: BTreeMap<TunnelKey, ObservedPeer>,
    /// The guard and the routes match the phase, with or without a device.
    pub has_phase: bool,
    pub failure: Option<String>,
}

pub(super) async fn run(
    host: &Arc<WorkerContext>,
    target: &Arc<TunnelTarget>,
    last: &PassResult,
    unreachable: BTreeSet<NodeId>,
) -> PassResult {
    let pass = Pass {
        host: host.clone(),
        target: target.clone(),
        unreachable,
        result: PassResult { key: last.key.clone(), ..PassResult::default() },
    };
    spawn_blocking(|| pass.run()).await.unwrap_or_default()
}

struct Pass {
    host: Arc<WorkerContext>,
    target: Arc<TunnelTarget>,
    unreachable: BTreeSet<NodeId>,
    result: PassResult,
}

impl Pass {
    fn run(mut self) -> PassResult {
        let kernel = self.host.kernel.clone();
        let is_removed = kernel.tunnels.is_removed.lock();
        if !*is_removed {
            self.result.knows_nat =
                self.target.own.is_some() || self.host.cluster.managers.session_manager().is_some();
            self.result.nat_gateway = self.nat_gateway();
            self.result.failure = self.apply().err().map(|error| error.to_string());
        }
        self.result
    }

    /// The routes follow the phase even without a device, so that encryption can be turned off then.
    fn apply(&mut self) -> Result<(), KernelError> {
        let key = self.key();
        self.host.kernel.reconciler.load_guard()?;
        let peers = key
            .and_then(|key| wireguard::ensure_device(&self.target, &key, &self.unreachable, spawn_wireguard));
        wireguard::ensure_routing(&Routing::of(&self.target))?;
        self.result.has_phase = true;
        self.result.peers = peers?;
        Ok(())
    }

    fn key(&mut self) -> Result<Arc<PrivateKey>, KernelError> {
        if let Some(key) = &self.result.key {
            return Ok(key.clone());
        }
        let path = self.host.config.tunnel_key_file();
        let key = load_or_create_key(&path)
            .map_err(|source| KernelError::Io { act: format!("use {}", path.display()), source })?;
        Ok(self.result.key.insert(Arc::new(key)).clone())
    }

    fn nat_gateway(&self) -> Option<IpAddr> {
        let cluster = &self.host.cluster;
        if cluster.report.addresses.borrow().outer_data_path != OuterDataPath::Unknown {
            return None;
        }
        let Some(seen_at) = cluster.managers.seen_from() else { return self.target.nat_gateway() };
        let is_local =
            || matches!(swarm_kernel::outgoing(seen_at), Ok(RouteTo::Leads(route)) if route.is_local);
        (self.target.may_be_behind_nat(seen_at) && !is_local()).then_some(seen_at)
    }
}

/// The key is on disk, so that the tunnels return after a reboot without a manager. A damaged one is replaced.
fn load_or_create_key(path: &Path) -> io::Result<PrivateKey> {
    let stored = match std::fs::read(path) {
        Err(e) if e.kind() == ErrorKind::NotFound => Zeroizing::default(),
        read => Zeroizing::new(read?),
    };
    if let Ok(secret) = stored.as_slice().try_into() {
        return Ok(PrivateKey::new(secret));
    }
    let secret = Zeroizing::new(swarm_identity::random::bytes::<32>());
    swarm_os::write_atomically(path, secret.as_slice(), 0o600)?;
    Ok(PrivateKey::new(*secret))
}

pub(super) async fn remove() -> Result<(), WorkerError> {
    let removed =
        spawn_blocking(wireguard::remove).await.map_err(|e| WorkerError::Internal(e.to_string()))?;
    removed.map_err(|e| WorkerError::Internal(e.to_string()))
}

/// Removes the tunnels permanently, when the node leaves. The guard must still be loaded.
pub(crate) async fn remove_from_kernel(host: Arc<WorkerContext>) -> Result<(), WorkerError> {
    // This waits for a pass that is running.
    drop(spawn_blocking(move || *host.kernel.tunnels.is_removed.lock() = true).await);
    remove().await
}
