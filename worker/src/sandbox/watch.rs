//! Ends a sandbox when its process has exited, or when its namespace is gone from its path.

use super::end::end;
use crate::context::WorkerContext;
use crate::store::{Origin, Phase};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::SandboxId;
use swarm_netns::{NsId, Process};

/// How often the paths are checked. Checks are necessary because the kernel does not notify when the name of a namespace is removed.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Ends the sandbox when its process has exited.
pub(crate) fn watch_process(host: &Arc<WorkerContext>, id: SandboxId, process: Process) {
    let Some(live) = host.sandboxes.live.get(id) else { return };
    let (task_host, stop) = (host.clone(), live.stop.clone());
    host.tasks.spawn(async move {
        tokio::select! {
            // This comes first, because `swarmctl rm -f` stops the watch before it kills the process.
            biased;
            () = stop.cancelled() => {}
            ended = process.exited() => {
                if let Err(e) = ended {
                    tracing::warn!("can no longer watch process {}: {e}", process.id().pid);
                }
                end(&task_host, id).await;
            }
        }
    });
}

/// Ends sandboxes whose path no longer shows their namespace, until the worker stops.
pub(crate) async fn watch_paths(host: Arc<WorkerContext>) {
    let mut checks = tokio::time::interval(CHECK_INTERVAL);
    checks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = checks.tick() => {}
            () = host.tasks.stop.cancelled() => return,
        }
        for id in vanished(&host) {
            tracing::info!("the namespace of sandbox \"{}\" no longer exists at its path", id.short());
            end(&host, id).await;
        }
    }
}

fn vanished(host: &WorkerContext) -> Vec<SandboxId> {
    let watched = host.sandboxes.store.read(|contents| {
        let running = contents.sandboxes.values().filter(|s| matches!(s.phase, Phase::Running(_)));
        let by_path = running.filter_map(|s| match &s.origin {
            Origin::Path(path) | Origin::Engine(Some(path)) => Some((s.id, path.clone())),
            Origin::Run | Origin::Host | Origin::Process(_) | Origin::Handle => None,
            Origin::Tap | Origin::Engine(None) | Origin::Router => None,
        });
        by_path.collect::<Vec<_>>()
    });
    let gone = |(id, path): &(SandboxId, std::path::PathBuf)| {
        host.sandboxes.live.get(*id).is_some_and(|live| !is_netns_at(path, live.netns.id()))
    };
    watched.into_iter().filter(gone).map(|(id, _)| id).collect()
}

/// True if this namespace is at `path`.
pub(crate) fn is_netns_at(path: &Path, netns: NsId) -> bool {
    std::fs::metadata(path).is_ok_and(|meta| NsId { dev: meta.dev(), ino: meta.ino() } == netns)
}
