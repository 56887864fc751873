//! Stops and removes the containers of all tasks when the node leaves the cluster or was removed from it.

use super::containers::recover;
use super::data::Removal;
use super::supervisor::{self, RETRY};
use crate::cluster::departure::Departure;
use crate::cluster::task_board::ContainerRecord;
use crate::context::WorkerContext;
use futures::{StreamExt, stream};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use swarm_engine::client::DockerClient;
use swarm_engine::transport::DockerError;
use swarm_services::SlotVolumes;

/// Stopping mostly waits for the grace period, so the limit only protects the file descriptors.
const MAX_STOPPING: usize = 256;
/// Removing keeps the engine busy.
const MAX_REMOVING: usize = 16;
/// How long the engine may take to stop a container after its grace period.
const KILL_DEADLINE: Duration = Duration::from_secs(30);
/// A second pass finds containers that the engine was still creating during the first one.
const MAX_PASSES: usize = 3;

/// Runs the node's tasks while it is a member, and removes them when it no longer is. `leave` removes them itself, because it has to wait
/// for that.
pub(crate) async fn run_while_member(host: Arc<WorkerContext>, docker: DockerClient) {
    let mut departures = host.cluster.departure.watch();
    loop {
        let departure = *departures.borrow_and_update();
        let work = async {
            match departure {
                None => supervisor::run(host.clone(), docker.clone()).await,
                Some(Departure::Removed) => remove_after_removal(&host, &docker).await,
                Some(Departure::Leaving) => {}
            }
            std::future::pending().await
        };
        tokio::select! {
            biased;
            () = host.tasks.stop.cancelled() => return,
            Ok(()) = departures.changed() => {}
            () = work => {}
        }
    }
}

async fn remove_after_removal(host: &WorkerContext, docker: &DockerClient) {
    while let Err(e) =
        remove_all(docker, &host.task_board.containers, &host.task_board.slot_volumes.read()).await
    {
        tracing::warn!("cannot stop the tasks of this removed node yet: {e}");
        tokio::time::sleep(RETRY).await;
    }
}

/// Returns when the node's containers are gone. All of them get their whole grace period, at the same time.
pub(crate) async fn remove_all(
    docker: &DockerClient,
    record: &ContainerRecord,
    of_slots: &SlotVolumes,
) -> Result<(), DockerError> {
    let mut result = Ok(());
    for _ in 0..MAX_PASSES {
        let removals = recover(docker, record, &BTreeSet::new()).await?;
        if removals.is_empty() {
            return Ok(());
        }
        let stopping = stream::iter(removals).map(|removal| try_to_stop(docker, removal));
        let stopped: Vec<Removal> = stopping.buffer_unordered(MAX_STOPPING).collect().await;
        let removing = stream::iter(stopped).map(|removal| removal.carry_out(docker, of_slots));
        let removed: Vec<_> = removing.buffer_unordered(MAX_REMOVING).collect().await;
        result = removed.into_iter().collect();
    }
    result
}

/// Removing the container kills it if this fails.
async fn try_to_stop(docker: &DockerClient, removal: Removal) -> Removal {
    if let Err(e) = stop(docker, &removal.container).await {
        tracing::debug!("container {} did not stop: {e}", removal.container);
    }
    removal
}

async fn stop(docker: &DockerClient, container: &str) -> Result<(), DockerError> {
    let deadline = docker.inspect_container(container).await?.config.grace_period() + KILL_DEADLINE;
    let stopping = tokio::time::timeout(deadline, docker.stop_container(container));
    stopping.await.map_err(|_| DockerError::Timeout(deadline))?
}

#[cfg(test)]
mod tests {
    use super::super::containers::tests::{changes, listed, missing_record, task};
    use super::*;
    use serde_json::json;
    use swarm_engine_mock::{DEADLINE, MockEngine, whole};

    #[tokio::test]
    async fn teardown_removes_a_late_container_and_keeps_that_of_a_user() {
        let record = missing_record();
        record.change(|containers| {
            containers.recover(&[], &BTreeSet::new());
            containers.note_created(task(), "first");
            containers.note_creating(task(), "web.1.t");
        });
        let users = listed("committed", "mine");
        let pass = |id: &str, name: &str, stop_status: &str| {
            let list = whole("200 OK", &json!([listed(id, name), users]).to_string());
            [list, whole("200 OK", "{}"), whole(stop_status, ""), whole("204 No Content", "")]
        };
        let passes = [
            pass("first", "renamed", "500 Internal Server Error"),
            pass("late", "web.1.t", "204 No Content"),
        ];
        let last_list = whole("200 OK", &json!([users]).to_string());
        let engine = MockEngine::start(passes.into_iter().flatten().chain([last_list]).collect());
        remove_all(&engine.client(DEADLINE).await, &record, &SlotVolumes::default()).await.unwrap();
        let expected = ["first/stop", "first?force=true&v=true", "late/stop", "late?force=true&v=true"];
        assert_eq!(changes(&engine), expected);
    }
}
