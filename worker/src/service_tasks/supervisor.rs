//! Keeps a runner for each task of this node, and removes the containers of tasks that are gone.

use super::containers::{find_surplus, recover};
use super::data::{DataWatch, Removal, adopt_volumes, keep_tidying_volumes};
use super::first_check::Checker;
use super::prober::Prober;
use super::runner::Runner;
use crate::context::WorkerContext;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use swarm_engine::client::DockerClient;
use swarm_engine::transport::DockerError;
use swarm_model::{AssignedTask, TaskId};
use swarm_services::{EngineErrors, SlotVolumes};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

/// The pause after a request to the engine has failed, and while the engine is in swarm mode.
pub(super) const RETRY: Duration = Duration::from_secs(3);

type Running = BTreeMap<TaskId, RunnerHandle>;

/// Passes changes of a task to its runner. The runner ends when this is dropped.
struct RunnerHandle {
    task: watch::Sender<AssignedTask>,
    _abort: AbortOnDropHandle<()>,
}

/// Runs the node's tasks until this future is dropped, because the engine is gone or the node has departed.
pub(super) async fn run(host: Arc<WorkerContext>, docker: DockerClient) {
    let (mut revisions, mut engine) = (host.cluster.assignments.watch(), host.task_board.engine.subscribe());
    // `cleaned_up_for`: the tasks that were assigned when surplus containers were last removed. `None` if that must still be done.
    let (mut running, mut cleaned_up_for) = (Running::new(), None::<BTreeSet<TaskId>>);
    let mut is_recovered = false;
    let record = &host.task_board.containers;
    host.task_board.set_engine_client(&docker);
    let _tidying = AbortOnDropHandle::new(tokio::spawn(keep_tidying_volumes(host.clone(), docker.clone())));
    revisions.mark_changed();
    loop {
        // A slow volume plugin can delay the creation of a container until after its task is gone.
        let expects_surplus = cleaned_up_for.as_ref().is_some_and(|ids| record.has_abandoned_creation(ids));
        tokio::select! {
            () = record.created.notified(), if expects_surplus => cleaned_up_for = None,
            Ok(()) = revisions.changed() => {}
            Ok(()) = engine.changed() => {}
            () = tokio::time::sleep(RETRY), if cleaned_up_for.is_none() => {}
            () = host.tasks.stop.cancelled() => return,
            else => return,
        }
        if !host.cluster.assignments.may_change_kernel() || !host.engine.is_served() {
            continue;
        }
        // A runner would start a duplicate of a container that the record lacks.
        is_recovered = is_recovered || recover_record(&host, &docker).await;
        if !is_recovered {
            continue;
        }
        let ids = update_runners(&host, &docker, &mut running);
        // An assignment read from disk may lack running tasks, so remove nothing until a manager has sent one.
        if !host.cluster.assignments.is_from_manager() {
            continue;
        }
        host.cluster.assignments.read(|assigned| host.task_board.images.note_tasks(assigned.tasks.values()));
        if cleaned_up_for.as_ref() != Some(&ids) {
            host.served.forget_tasks_except(&ids);
            let removed = remove_surplus(&host, &docker, &ids).await;
            cleaned_up_for = removed.is_ok().then_some(ids);
        }
    }
}

/// False if this has to be repeated.
async fn recover_record(host: &WorkerContext, docker: &DockerClient) -> bool {
    let reported: BTreeSet<String> = host
        .cluster
        .assignments
        .read(|assigned| assigned.tasks.values().map(|task| task.status.container.clone()).collect());
    if let Err(e) = recover(docker, &host.task_board.containers, &reported).await {
        tracing::warn!("cannot list the containers of tasks yet: {e}");
        return false;
    }
    host.task_board.containers.save().await;
    if adopt_volumes(host, docker).await.is_err() {
        tracing::warn!(
            "cannot record the anonymous volumes of existing containers until their slots need them"
        );
    }
    true
}

/// Starts runners for new tasks, ends those of removed tasks, and passes changed tasks to their runners. Returns the ids of all assigned
/// tasks.
fn update_runners(
    host: &Arc<WorkerContext>,
    docker: &DockerClient,
    running: &mut Running,
) -> BTreeSet<TaskId> {
    let is_current = |task: &AssignedTask, running: &Running| {
        running.get(&task.id).is_some_and(|runner| *runner.task.borrow() == *task)
    };
    let (ids, changed) = host.cluster.assignments.read(|assigned| {
        // After a restart of its host, a locked manager lacks the specs of its tasks until it is unlocked.
        let lacks_spec = |task: &AssignedTask| task.wanted && task.template.is_empty();
        let changed = assigned.tasks.values().filter(|task| !lacks_spec(task) && !is_current(task, running));
        let changed: Vec<AssignedTask> = changed.cloned().collect();
        (assigned.tasks.keys().copied().collect::<BTreeSet<TaskId>>(), changed)
    });
    running.retain(|id, _| ids.contains(id));
    for task in changed {
        if let Some(runner) = running.get(&task.id) {
            runner.task.send_replace(task);
        } else {
            running.insert(task.id, start_runner(host, docker, task));
        }
    }
    ids
}

fn start_runner(host: &Arc<WorkerContext>, docker: &DockerClient, task: AssignedTask) -> RunnerHandle {
    let container_changed = host.task_board.with(task.id, |known| known.container_changed.clone());
    let task = watch::Sender::new(task);
    let runner = Runner {
        host: host.clone(),
        docker: docker.clone(),
        task: task.subscribe(),
        container_changed,
        engine_errors: EngineErrors::default(),
        data: DataWatch::default(),
        prober: Prober::default(),
        checker: Checker::default(),
        watched_pid: None,
    };
    RunnerHandle { task, _abort: AbortOnDropHandle::new(tokio::spawn(runner.run())) }
}

/// Stops and removes the containers of tasks that are no longer assigned to this node.
async fn remove_surplus(
    host: &Arc<WorkerContext>,
    docker: &DockerClient,
    assigned: &BTreeSet<TaskId>,
) -> Result<(), DockerError> {
    for removal in find_surplus(docker, &host.task_board.containers, assigned).await? {
        host.tasks.spawn(remove(docker.clone(), removal, host.task_board.slot_volumes.read()));
    }
    Ok(())
}

async fn remove(docker: DockerClient, removal: Removal, of_slots: Arc<SlotVolumes>) {
    let container = removal.container.clone();
    let removed = async {
        docker.stop_container(&container).await?;
        removal.carry_out(&docker, &of_slots).await
    };
    if let Err(e) = removed.await {
        tracing::debug!("could not remove container {container} of a previous task: {e}");
    }
}
