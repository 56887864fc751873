//! Keeps the containers on the engine's gateway bridge isolated. `swarm_overlay::isolation` has the rules and their reasons.
//!
//! The bridge's settings are stored, because after a reboot the engine starts containers before its API responds.

use super::other_firewalls::READ_BYTES;
use crate::context::WorkerContext;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use swarm_kernel::{EventSocket, KernelError, ensure_isolation, foreign_table_changed};
use swarm_model::{EngineGateway, GATEWAY_NETWORK};
use tokio::io::unix::AsyncFd;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

/// The pause between two passes. The engine takes longer from adding a port to starting its container.
const PACE: Duration = Duration::from_millis(20);
const ERROR_PAUSE: Duration = Duration::from_secs(1);
const OTHER_DRIVER: &str = "it is not a bridge network; remove it, and Docker creates one";

pub(crate) async fn keep_isolated(host: Arc<WorkerContext>) {
    while let Err(reason) = follow_bridge(&host).await {
        host.engine.set_isolation_failure(Some(reason));
        if host.tasks.stop.run_until_cancelled(sleep(ERROR_PAUSE)).await.is_none() {
            return;
        }
    }
}

/// Removes the tables when the node leaves.
pub(crate) async fn remove_from_kernel() {
    if let Err(reason) = apply(None).await {
        tracing::warn!("the rules that isolate {GATEWAY_NETWORK} may be left: {reason}");
    }
}

/// Runs until the worker stops, or a pass fails.
async fn follow_bridge(host: &WorkerContext) -> Result<(), String> {
    let mut changes = KernelChanges::watch().map_err(|e| e.to_string())?;
    let path = host.config.engine_gateway_file();
    let mut stored = load(&path).await;
    loop {
        changes.discard();
        let setup = host.engine.setup();
        let gateway = setup.as_ref().map_or(&stored, |setup| &setup.gateway).clone();
        // Only the engine can say that there is no bridge.
        if gateway.is_some() || setup.is_some() {
            apply(gateway.clone()).await?;
        }
        let has_other_driver = setup.is_some() && gateway.is_none();
        host.engine.set_isolation_failure(has_other_driver.then(|| OTHER_DRIVER.to_owned()));
        if gateway != stored {
            if let Err(e) = store(&path, gateway.as_ref()).await {
                tracing::warn!("could not write {}: {e}", path.display());
            }
            stored = gateway;
        }
        sleep(PACE).await;
        tokio::select! {
            () = changes.wait(), if stored.is_some() => {}
            () = host.engine.new_setup.notified() => {}
            () = host.tasks.stop.cancelled() => return Ok(()),
        }
    }
}

async fn apply(gateway: Option<EngineGateway>) -> Result<(), String> {
    let applied = spawn_blocking(move || ensure_isolation(gateway.as_ref())).await;
    applied.map_err(|e| e.to_string())?.map_err(|e| e.to_string())
}

async fn load(path: &Path) -> Option<EngineGateway> {
    serde_json::from_slice(&tokio::fs::read(path).await.ok()?).ok()
}

async fn store(path: &Path, gateway: Option<&EngineGateway>) -> io::Result<()> {
    let contents = serde_json::to_vec(&gateway)?;
    let path = path.to_owned();
    spawn_blocking(move || swarm_os::write_atomically(&path, &contents, 0o600)).await?
}

/// Notifications that may mean a new port or damaged rules.
struct KernelChanges {
    links: AsyncFd<EventSocket>,
    rules: AsyncFd<EventSocket>,
    buffer: Vec<u8>,
}

impl KernelChanges {
    fn watch() -> Result<Self, KernelError> {
        Ok(Self {
            links: EventSocket::for_links()?.into_async()?,
            rules: EventSocket::for_rules()?.into_async()?,
            buffer: vec![0; READ_BYTES],
        })
    }

    fn discard(&mut self) {
        for socket in [&self.links, &self.rules] {
            socket.get_ref().discard_pending();
        }
    }

    async fn wait(&mut self) {
        tokio::select! {
            () = foreign_link_changed(&self.links) => {}
            () = foreign_table_changed(&self.rules, &mut self.buffer) => {}
        }
    }
}

async fn foreign_link_changed(links: &AsyncFd<EventSocket>) {
    let mut buffer = vec![0; READ_BYTES];
    while let Ok(mut ready) = links.readable().await {
        if let Ok(Ok(true)) =
            ready.try_io(|socket| Ok(socket.get_ref().receive_foreign_change(&mut buffer)?))
        {
            return;
        }
    }
}
