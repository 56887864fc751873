//! Reports the engine's containers whose mount of swarmd's socket is outdated and cannot be replaced.
//!
//! The daemon replaces such mounts when it opens the socket. This check tries again, which also covers a container that was starting then.

use super::INTERVAL;
use crate::config::READ_SOCKET;
use crate::context::WorkerContext;
use crate::context::health_board::Due;
use std::sync::Arc;
use swarm_engine::api::ContainerSummary;
use swarm_health::{Area, Finding, NodeRef, outdated_socket_mount};
use swarm_netns::{Remount, remount_sockets};

/// Runs until the worker stops. Reading all mount tables is expensive, so once they are right, only an examination reads them again.
pub(crate) async fn check_socket_mounts(host: Arc<WorkerContext>) {
    let mut check = host.health.check(Area::SocketMounts);
    let mut found: Option<Vec<Finding>> = None;
    while let Some(due) = host.tasks.stop.run_until_cancelled(check.due(INTERVAL)).await {
        if due == Due::Examination || found.as_ref().is_none_or(|found| !found.is_empty()) {
            let Some(latest) = host.tasks.stop.run_until_cancelled(read(&host)).await else { return };
            found = latest;
        }
        check.report(found.clone().unwrap_or_default());
    }
}

/// `None` if the mounts or the engine's containers could not be read.
async fn read(host: &WorkerContext) -> Option<Vec<Finding>> {
    let docker = host.task_board.engine_client().filter(|_| host.engine.is_served())?;
    let mut sockets = vec![host.config.run_dir.join(READ_SOCKET)];
    sockets.extend(host.config.docker_api_socket.clone());
    let mut failed = tokio::task::spawn_blocking(move || remount_sockets(&sockets)).await.ok()?.ok()?;
    failed.retain(|remount| remount.result.is_err());
    if failed.is_empty() {
        return Some(Vec::new());
    }
    let running = docker.running_containers().await.ok()?;
    Some(failed.iter().filter_map(|remount| finding(&host.health.node, remount, &running)).collect())
}

/// `None` for a process outside the engine's containers, because any user can make a mount that cannot be replaced.
fn finding(node: &NodeRef, remount: &Remount, running: &[ContainerSummary]) -> Option<Finding> {
    // With either cgroup driver, the name of a container's cgroup contains its ID.
    let cgroups = std::fs::read_to_string(format!("/proc/{}/cgroup", remount.pid)).ok()?;
    let container = running.iter().find(|container| cgroups.contains(&container.id))?;
    let name = container.names.first().unwrap_or(&container.id).trim_start_matches('/');
    let reason = remount.result.as_ref().err()?.to_string();
    Some(outdated_socket_mount(node, name, &remount.target.to_string_lossy(), &reason))
}
