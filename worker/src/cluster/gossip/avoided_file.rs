//! Keeps silent hosts and broken paths across a restart of the daemon. Connections to them would hang until they are found again.

use super::Liveness;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use swarm_model::{Avoidance, NodeId};
use tokio_util::sync::CancellationToken;

type Stored = BTreeMap<Avoidance, BTreeSet<NodeId>>;

/// Without a readable file, no node is avoided.
pub(crate) fn restore_liveness(path: &Path) -> Liveness {
    let bytes = std::fs::read(path).unwrap_or_default();
    let liveness = Liveness::default();
    for (reason, nodes) in serde_json::from_slice::<Stored>(&bytes).unwrap_or_default() {
        liveness.set_avoided(reason, &nodes);
    }
    liveness
}

/// Runs until the worker stops. It finishes its last write, so that `leave` can remove the file.
pub(crate) async fn store_avoided(liveness: Arc<Liveness>, path: PathBuf, stop: CancellationToken) {
    let mut doubts = liveness.watch_doubts();
    let mut stored = Stored::new();
    loop {
        let reasons = [Avoidance::Silent, Avoidance::Lost, Avoidance::Unreachable];
        let current = Stored::from(reasons.map(|reason| (reason, liveness.avoided_for(reason))));
        if current != stored {
            match write(path.clone(), &current).await {
                Ok(()) => stored = current,
                Err(error) => tracing::warn!(%error, "cannot write {}", path.display()),
            }
        }
        if stop.run_until_cancelled(doubts.changed()).await.is_none() {
            return;
        }
    }
}

async fn write(path: PathBuf, avoided: &Stored) -> io::Result<()> {
    let bytes = serde_json::to_vec(avoided)?;
    tokio::task::spawn_blocking(move || swarm_os::write_atomically(&path, &bytes, 0o600)).await?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn broken_path_is_avoided_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("avoided");
        let before = Arc::new(restore_liveness(&path));
        before.set_avoided(Avoidance::Unreachable, &[NodeId::from_random([1; 16])].into());
        let stop = CancellationToken::new();
        stop.cancel();
        store_avoided(before.clone(), path.clone(), stop).await;
        assert_eq!(restore_liveness(&path).avoided(), before.avoided());
    }
}
