//! Runs one task: starts its container, watches it, starts it again and stops it.

use super::containers::{inspect, last_container};
use super::networks;
use super::start::{StartError, prepare, start};
use crate::context::WorkerContext;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use swarm_engine::api::ContainerDetails;
use swarm_engine::client::DockerClient;
use swarm_engine::failure::start_failure_cause;
use swarm_engine::outline::ContainerOutline;
use swarm_engine::transport::DockerError;
use swarm_model::{AssignedTask, FailureReason, PublishedPort, TaskId, TaskState, TaskStatus};
use swarm_services::{
    Action, Container, ContainerState, ENGINE_RUN_LABEL, ExitCause, Health, RestartPolicy, TaskTemplate,
    last_lines, refuse_task,
};
use tokio::sync::{Notify, watch};

/// No step is due until the task or its container changes.
const UNTIL_CHANGED: Duration = Duration::MAX;
/// The pause after a request to the engine has failed.
const RETRY: Duration = Duration::from_secs(1);
/// How often a task reports that it is still starting, for example while a large image is pulled.
const PROGRESS: Duration = Duration::from_secs(60);
/// After a container has failed, reading its output stops at this many bytes.
const MAX_OUTPUT: usize = 64 * 1024;

pub(super) struct Runner {
    pub(super) host: Arc<WorkerContext>,
    pub(super) docker: DockerClient,
    pub(super) task: watch::Receiver<AssignedTask>,
    pub(super) container_changed: Arc<Notify>,
    /// The id of the task's last container, if it is known.
    pub(super) last: Option<String>,
}

/// What a successful step has achieved.
enum Achieved {
    Prepared,
    /// With the container's id.
    Started(String),
}

impl Runner {
    pub(super) async fn run(mut self) {
        warn_of_host_access(&self.host, &self.task.borrow());
        loop {
            let task = self.task.borrow_and_update().clone();
            let pause = match self.advance(&task).await {
                Ok(pause) => pause,
                Err(e) => {
                    tracing::debug!(
                        "task {} of service \"{}\" is waiting: {e}",
                        task.id.short(),
                        task.service_name
                    );
                    RETRY
                }
            };
            tokio::select! {
                changed = self.task.changed() => if changed.is_err() { return },
                () = self.container_changed.notified() => {}
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    /// Takes the next step. Returns the time until the next one is due.
    async fn advance(&mut self, task: &AssignedTask) -> Result<Duration, DockerError> {
        let (host, docker) = (self.host.clone(), self.docker.clone());
        let board = &host.task_board;
        let found = self.current_container(task).await?;
        let policy = restart_policy(task);
        let now = board.now();
        let (action, status) = if board.takes_tasks {
            board.with(task.id, |known| known.history.next(task, &policy, found.as_ref(), now))
        } else {
            refuse_task(task, found.as_ref())
        };
        board.set_status(task.id, status.clone());
        match (action, found) {
            (Action::WaitUntil(at), _) => Ok(at.saturating_sub(now)),
            (Action::Stop, Some(container)) => {
                docker.stop_container(&container.id).await?;
                Ok(Duration::ZERO)
            }
            (Action::Wait | Action::Stop, _) => Ok(UNTIL_CHANGED),
            (action @ (Action::Prepare | Action::Start), _) => {
                self.last = None;
                let work = async {
                    match action {
                        Action::Prepare => prepare(&host, &docker, task).await.map(|()| Achieved::Prepared),
                        _ => start(&host, &docker, task).await.map(Achieved::Started),
                    }
                };
                let result = tokio::select! {
                    result = work => result,
                    () = self.wait_until_unwanted() => return Ok(Duration::ZERO),
                    never = report_progress(&host, task.id, status) => match never {},
                };
                self.note_result(task, &policy, result).map(|()| Duration::ZERO)
            }
        }
    }

    fn note_result(
        &mut self,
        task: &AssignedTask,
        policy: &RestartPolicy,
        result: Result<Achieved, StartError>,
    ) -> Result<(), DockerError> {
        let board = &self.host.task_board;
        let now = board.now();
        match result {
            Ok(Achieved::Started(container)) => {
                self.last = Some(container);
                board.with(task.id, |known| known.history.note_start(now));
            }
            Ok(Achieved::Prepared) => board.with(task.id, |known| known.history.note_prepared()),
            Err(StartError::Engine(e)) => return Err(e),
            Err(StartError::NotYet(reason)) => {
                tracing::debug!("a task of service \"{}\" is waiting: {reason}", task.service_name);
                board.with(task.id, |known| known.history.note_wait(reason, now + RETRY));
            }
            Err(StartError::Refused(failure, message)) => {
                // The engine's error may quote the command or a password, and the log goes into bug reports.
                let reason =
                    if failure == FailureReason::StartError { "see `swarmctl service ps`" } else { &message };
                tracing::info!("a task of service \"{}\" cannot start: {reason}", task.service_name);
                board
                    .with(task.id, |known| known.history.note_refusal(task, policy, (failure, message), now));
            }
        }
        Ok(())
    }

    /// Returns the task's last container. If it has newly failed, the result includes the last lines of its output.
    async fn current_container(&mut self, task: &AssignedTask) -> Result<Option<Container>, DockerError> {
        let by_id = match &self.last {
            Some(id) => inspect(&self.docker, id).await?,
            None => None,
        };
        let last = match by_id {
            Some(details) => Some(details),
            None => last_container(&self.docker, task.id).await?,
        };
        self.last = last.as_ref().map(|details| details.id.clone());
        let board = &self.host.task_board;
        let outline = last.as_ref().and_then(ContainerOutline::of_inspected);
        board.with(task.id, |known| known.inspected = outline);
        let Some(details) = last else { return Ok(None) };
        let last_check = details.state.health.log.last();
        // The output of a health check is plain text without stream headers, like that of a terminal.
        let is_plain_text = true;
        let mut found = Container {
            id: details.id.clone(),
            state: state(&details),
            output: last_check
                .map(|check| last_lines(check.output.as_bytes(), is_plain_text))
                .unwrap_or_default(),
            ports: ports(&details),
            lost_network: networks::lost(&self.host, task, &details),
        };
        let is_new_end = board.with(task.id, |known| known.history.is_new_end(&found));
        // A container may exit with 0 only because its engine was stopped, which does not mean that the task is complete.
        let started_by = details.config.labels.get(ENGINE_RUN_LABEL);
        if let ContainerState::Ended { exit_code: 0, cause } = &mut found.state
            && started_by.is_some_and(|label| board.engine_run(&self.docker).has_outlived(label))
        {
            *cause = ExitCause::EngineStopped;
        }
        if is_new_end && !matches!(found.state, ContainerState::Ended { exit_code: 0, .. }) {
            // If the output cannot be read, the failure is reported without it.
            found.output =
                read_output_tail(&self.docker, &found.id, details.config.tty).await.unwrap_or_default();
        }
        Ok(Some(found))
    }

    /// Returns once the task has to stop.
    async fn wait_until_unwanted(&mut self) {
        if self.task.wait_for(|task| !task.wanted).await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

/// Updates the task's status every [`PROGRESS`], so that the managers see that it is still starting.
async fn report_progress(host: &WorkerContext, task: TaskId, status: TaskStatus) -> Infallible {
    for minutes in 1_u64.. {
        tokio::time::sleep(PROGRESS).await;
        let message = format!("still preparing after {minutes} min (pulling a large image?)");
        host.task_board.set_status(task, TaskStatus { message, ..status.clone() });
    }
    std::future::pending().await
}

async fn read_output_tail(
    docker: &DockerClient,
    container: &str,
    is_tty: bool,
) -> Result<String, DockerError> {
    let mut log = Vec::new();
    let mut pieces = docker.read_log(container, "stdout=1&stderr=1&tail=3").await?;
    while log.len() < MAX_OUTPUT
        && let Some(piece) = pieces.next().await?
    {
        log.extend_from_slice(&piece);
    }
    Ok(last_lines(&log, is_tty))
}

fn restart_policy(task: &AssignedTask) -> RestartPolicy {
    TaskTemplate::parse(&task.template).map(|template| template.restart_policy).unwrap_or_default()
}

/// A container that runs already is left alone, so that an upgrade with a stricter allow-list stops nothing.
fn warn_of_host_access(host: &WorkerContext, task: &AssignedTask) {
    if task.status.state == TaskState::Running
        && let Some(fields) = host.task_board.rejected_host_access(&task.template)
    {
        let service = &task.service_name;
        tracing::warn!(
            "a running task of service \"{service}\" needs host access and will not restart on this node, which runs \
             only unprivileged tasks: {fields}"
        );
    }
}

/// An engine may list each port twice, for IPv4 and IPv6.
fn ports(found: &ContainerDetails) -> Vec<PublishedPort> {
    let ports = found.network_settings.ports.iter().flat_map(|(inside, bindings)| {
        let (target, protocol) = inside.split_once('/').unwrap_or((inside, "tcp"));
        bindings.iter().flatten().filter_map(move |binding| {
            Some(PublishedPort {
                protocol: protocol.parse().ok()?,
                published: binding.host_port.parse().ok()?,
                target: target.parse().ok()?,
            })
        })
    });
    ports.collect::<BTreeSet<_>>().into_iter().collect()
}

fn state(found: &ContainerDetails) -> ContainerState {
    let state = &found.state;
    match state.status.as_str() {
        // A start that fails removes its container. So this start was interrupted, and its error says nothing about the task.
        "created" => ContainerState::Created,
        "running" | "paused" | "restarting" => ContainerState::Running(match state.health.status.as_str() {
            "starting" => Health::Starting,
            "unhealthy" => Health::Unhealthy,
            _ => Health::Healthy,
        }),
        _ => {
            let cause = match state.error.as_str() {
                "" if state.oom_killed => ExitCause::OutOfMemory,
                "" => ExitCause::Process,
                error => ExitCause::Error(start_failure_cause(error).to_owned()),
            };
            ContainerState::Ended { exit_code: state.exit_code, cause }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    /// Regression: the plugin refuses a start that no runner waits for, and that refusal paused healthy updates.
    #[test]
    fn interrupted_start_is_no_failure() {
        let state_of = |status: &str| {
            let shown = json!({ "State": { "Status": status, "ExitCode": 128, "Error": "not attachable" } });
            state(&from_value(shown).unwrap())
        };
        assert_eq!(state_of("created"), ContainerState::Created);
        assert_eq!(
            state_of("exited"),
            ContainerState::Ended { exit_code: 128, cause: ExitCause::Error("not attachable".into()) }
        );
    }
}
