//! Runs the health check of a task's new container until it first passes, and passes the result to its `FirstCheck`.

use super::inspection::{check_command, health_facts};
use crate::context::WorkerContext;
use std::sync::Arc;
use std::time::Duration;
use swarm_engine::api::ContainerDetails;
use swarm_engine::client::DockerClient;
use swarm_engine::client::exec::ExecConfig;
use swarm_engine::transport::DockerError;
use swarm_model::{AssignedTask, TaskId};
use swarm_services::{CheckCommand, Health};
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

/// The least and the most time between two looks at a running check.
const MIN_POLL: Duration = Duration::from_millis(20);
const MAX_POLL: Duration = Duration::from_secs(1);
/// How often a container is inspected while the engine sends no events about its health.
const INSPECTION_INTERVAL: Duration = Duration::from_secs(5);

/// Runs the checks in the background, so that a slow one does not block the task's runner.
#[derive(Default)]
pub(super) struct Checker {
    /// With the container's ID.
    current: Option<(String, AbortOnDropHandle<()>)>,
    needs_inspections: bool,
}

impl Checker {
    /// Starts or stops checking to match the task's running container, and returns its health.
    pub(super) fn observe(
        &mut self,
        host: &Arc<WorkerContext>,
        docker: &DockerClient,
        task: &AssignedTask,
        running: Option<&ContainerDetails>,
    ) -> Option<Health> {
        let Some(details) = running else {
            *self = Self::default();
            return None;
        };
        let board = &host.task_board;
        let facts = health_facts(details);
        let health = board.with(task.id, |known| known.history.first_check.observe(task, &details.id, facts));
        let first_check = board.with(task.id, |known| known.history.first_check.clone());
        self.needs_inspections = first_check.is_ahead_of_engine() && facts.health() != Health::Starting;
        let check = check_command(details);
        if !first_check.is_due() || !check.is_needed() || !task.wanted || task.is_job {
            self.current = None;
        } else if self.current.as_ref().is_none_or(|(container, _)| *container != details.id) {
            let checking =
                check_until_passed(host.clone(), docker.clone(), task.id, details.id.clone(), check);
            self.current = Some((details.id.clone(), AbortOnDropHandle::new(tokio::spawn(checking))));
        }
        Some(health)
    }

    /// The time until the container has to be inspected again.
    pub(super) fn pause(&self) -> Duration {
        if self.needs_inspections { INSPECTION_INTERVAL } else { Duration::MAX }
    }
}

async fn check_until_passed(
    host: Arc<WorkerContext>,
    docker: DockerClient,
    task: TaskId,
    container: String,
    check: CheckCommand,
) {
    let began = Instant::now();
    let mut took = Duration::ZERO;
    loop {
        sleep(check.pause(began.elapsed(), took)).await;
        let started = Instant::now();
        let exit_code = run(&docker, &container, &check).await;
        took = started.elapsed();
        match exit_code {
            Ok(0) if took <= check.timeout() => break,
            Ok(_) => {}
            Err(e) => tracing::debug!("cannot run the health check of task {}: {e}", task.short()),
        }
    }
    host.task_board.with(task, |known| known.history.first_check.note_pass(&container));
    host.task_board.note_container_event(&container);
}

/// Waits beyond the check's timeout. The engine cannot kill a command, so more checks would only pile up behind one that hangs.
async fn run(docker: &DockerClient, container: &str, check: &CheckCommand) -> Result<i32, DockerError> {
    let config = ExecConfig { cmd: check.command.clone(), ..ExecConfig::default() };
    let id = docker.create_exec(container, &config).await?;
    docker.start_exec_detached(&id).await?;
    let began = Instant::now();
    loop {
        sleep((began.elapsed() / 4).clamp(MIN_POLL, MAX_POLL)).await;
        if let Some(exit_code) = docker.inspect_exec(&id).await?.exit_code {
            return Ok(exit_code);
        }
    }
}
