//! Runs one task: starts its container, watches it, starts it again and stops it.

use super::containers::{inspect_current, task_of_process};
use super::data::DataWatch;
use super::first_check::Checker;
use super::inspection::{ports, start_period, state};
use super::networks;
use super::prober::Prober;
use super::start::{StartError, prepare, start};
use super::usage::measure_headroom;
use crate::cluster::task_board::TaskResolvConf;
use crate::context::WorkerContext;
use crate::served::WatchedProcess;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use swarm_engine::api::ContainerDetails;
use swarm_engine::client::DockerClient;
use swarm_engine::outline::ContainerOutline;
use swarm_engine::transport::DockerError;
use swarm_health::PausedTask;
use swarm_model::{AssignedTask, FailureReason, Headroom, TaskId, TaskState, TaskStatus};
use swarm_netns::Process;
use swarm_services::{
    Action, Container, ContainerState, ENGINE_RUN_LABEL, EngineErrors, ExitCause, Health, RestartPolicy,
    StartFindings, StartRules, StopDelay, TaskTemplate, last_lines, refuse_task,
};
use tokio::sync::{Notify, watch};

/// No step is due until the task or its container changes.
const UNTIL_CHANGED: Duration = Duration::MAX;
/// The pause after a request to the engine has failed.
const RETRY: Duration = Duration::from_secs(1);
/// The pause after the managers could not deliver an image.
const IMAGE_RETRY: Duration = Duration::from_secs(5);
/// How often a task reports that it is still starting, for example while a large image is pulled.
const PROGRESS: Duration = Duration::from_secs(60);
/// After a container has failed, reading its output stops at this many bytes.
const MAX_OUTPUT: usize = 64 * 1024;
/// The restart waits for that output, and the engine has no limit for a log driver that hangs.
const OUTPUT_DEADLINE: Duration = Duration::from_secs(30);

pub(super) struct Runner {
    pub(super) host: Arc<WorkerContext>,
    pub(super) docker: DockerClient,
    pub(super) task: watch::Receiver<AssignedTask>,
    pub(super) container_changed: Arc<Notify>,
    pub(super) engine_errors: EngineErrors,
    pub(super) data: DataWatch,
    pub(super) prober: Prober,
    pub(super) checker: Checker,
    /// The process that the standby was last told to watch.
    pub(super) watched_pid: Option<i32>,
}

/// What a successful step has achieved.
enum Achieved {
    Prepared(Option<Headroom>),
    Started,
}

impl Runner {
    pub(super) async fn run(mut self) {
        warn_of_host_access(&self.host, &self.task.borrow());
        loop {
            let task = self.task.borrow_and_update().clone();
            let pause = match self.advance(&task).await {
                Ok(pause) => {
                    // The next step reports the status without the error.
                    let errors = std::mem::take(&mut self.engine_errors);
                    if errors.are_shown() {
                        Duration::ZERO
                    } else {
                        pause.min(self.data.pause()).min(self.checker.pause())
                    }
                }
                Err(e) => {
                    self.note_engine_error(&task, &e);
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

    fn note_engine_error(&mut self, task: &AssignedTask, error: &DockerError) {
        tracing::debug!("task {} of service \"{}\" is waiting: {error}", task.id.short(), task.service_name);
        self.engine_errors.note(&error.to_string(), matches!(error, DockerError::Timeout(_)));
        let board = &self.host.task_board;
        if self.engine_errors.are_shown() {
            let status = board.status(task.id).unwrap_or_else(|| task.status.clone());
            board.set_status(task.id, self.engine_errors.show_in(status));
        }
    }

    /// Takes the next step. Returns the time until the next one is due.
    async fn advance(&mut self, task: &AssignedTask) -> Result<Duration, DockerError> {
        let (host, docker) = (self.host.clone(), self.docker.clone());
        let board = &host.task_board;
        let found = self.current_container(task).await?;
        let policy = restart_policy(task);
        let stop_delay = host.cluster.assignments.read(|assigned| StopDelay::of(assigned, task));
        board.with(task.id, |known| known.history.stop_delay = stop_delay);
        let now = board.now();
        let (action, status) = if board.takes_tasks {
            board.with(task.id, |known| known.history.next(task, &policy, found.as_ref(), now))
        } else {
            refuse_task(task, found.as_ref())
        };
        let status = self.engine_errors.show_in(status);
        board.set_status(task.id, status.clone());
        match (action, found) {
            (Action::WaitUntil(at), _) => Ok(at.saturating_sub(now)),
            (Action::Stop, Some(container)) => {
                // A late response must not count for a container that has failed.
                self.prober = Prober::default();
                self.checker = Checker::default();
                docker.stop_container(&container.id).await?;
                Ok(Duration::ZERO)
            }
            (Action::Wait | Action::Stop, _) => Ok(UNTIL_CHANGED),
            (action @ (Action::Prepare | Action::Start), _) => {
                let mut changes = self.task.clone();
                let result = tokio::select! {
                    result = self.launch(task, action, &status) => result,
                    () = wait_until_unwanted(&mut changes) => return Ok(Duration::ZERO),
                };
                self.note_result(task, &policy, result).map(|()| Duration::ZERO)
            }
        }
    }

    /// Pulls the image, and for [`Action::Start`] starts a container.
    async fn launch(
        &self,
        task: &AssignedTask,
        action: Action,
        status: &TaskStatus,
    ) -> Result<Achieved, StartError> {
        let (host, docker) = (&self.host, &self.docker);
        let progress = |what: &str, minutes: u64| TaskStatus {
            message: format!("still {what} after {minutes} min"),
            ..status.clone()
        };
        let pulling = |minutes| progress("pulling the image", minutes);
        with_progress(host, task.id, pulling, prepare(host, docker, task)).await?;
        if action == Action::Prepare {
            let headroom = if task.has_safe_defaults { measure_headroom(host, task).await } else { None };
            return Ok(Achieved::Prepared(headroom));
        }
        host.task_board.set_status(task.id, status.clone());
        // A start that keeps timing out must not look like progress, or its rollout would wait forever.
        let starting = |minutes| {
            self.engine_errors
                .show_in(progress("waiting for the Docker engine to start the container", minutes))
        };
        with_progress(host, task.id, starting, start(host, docker, task)).await.map(|_| Achieved::Started)
    }

    fn note_result(
        &self,
        task: &AssignedTask,
        policy: &RestartPolicy,
        result: Result<Achieved, StartError>,
    ) -> Result<(), DockerError> {
        let board = &self.host.task_board;
        let now = board.now();
        match result {
            Ok(Achieved::Started) => board.with(task.id, |known| known.history.note_start(now)),
            Ok(Achieved::Prepared(headroom)) => {
                board.with(task.id, |known| known.history.note_prepared(headroom))
            }
            Err(StartError::Engine(e)) => return Err(e),
            Err(StartError::NotYet(reason)) => {
                tracing::debug!("a task of service \"{}\" is waiting: {reason}", task.service_name);
                board.with(task.id, |known| known.history.note_wait(reason, now + RETRY));
            }
            Err(StartError::ImageDelayed(reason)) => {
                board.with(task.id, |known| known.history.note_wait(reason, now + IMAGE_RETRY));
            }
            Err(StartError::MissingData(missing)) => {
                if board.status(task.id).is_none_or(|status| status.data.missing.is_none()) {
                    tracing::warn!("a task of service \"{}\" is waiting: {missing}", task.service_name);
                }
                board.with(task.id, |known| known.history.note_missing_data(missing, now + RETRY));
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

    /// Returns the task's last container. If it has newly exited or failed, the result includes the last lines of its output.
    async fn current_container(&mut self, task: &AssignedTask) -> Result<Option<Container>, DockerError> {
        let last = inspect_current(&self.docker, &self.host.task_board.containers, task.id).await?;
        self.watch_process(task.id, last.as_ref().map_or(0, |details| details.state.pid)).await;
        let health = self.observe_start(task, last.as_ref().filter(|details| details.state.running));
        let board = &self.host.task_board;
        let outline = last.as_ref().and_then(ContainerOutline::of_inspected);
        let paused =
            last.as_ref().filter(|details| details.state.paused && !board.own_pauses.includes(&details.id));
        let paused = paused.map(|details| PausedTask {
            service: task.service_name.to_string(),
            container: details.name.trim_start_matches('/').to_owned(),
        });
        board.with(task.id, |known| (known.inspected, known.paused) = (outline, paused));
        let resolv_conf = last.as_ref().and_then(|details| TaskResolvConf::of(task, details));
        board.with(task.id, |known| known.resolv_conf = resolv_conf);
        let Some(details) = last else {
            self.data = DataWatch::default();
            return Ok(None);
        };
        let data = self.data.observe(&self.host, &self.docker, task, &details).await;
        let holds_data = !data.anonymous_volumes.is_empty()
            || TaskTemplate::parse(&task.template).is_ok_and(|template| template.has_writable_data());
        let start_rules = StartRules { holds_data, start_period: start_period(&details) };
        board.with(task.id, |known| known.history.start_rules = start_rules);
        board.with(task.id, |known| known.history.note_data(data));
        let last_check = details.state.health.log.last();
        // The output of a health check is plain text without stream headers, like that of a terminal.
        let is_plain_text = true;
        let mut found = Container {
            id: details.id.clone(),
            state: health.map_or_else(|| state(&details), ContainerState::Running),
            output: last_check
                .map(|check| last_lines(check.output.as_bytes(), is_plain_text))
                .unwrap_or_default(),
            ports: ports(&details),
            lost_network: networks::lost(&self.host, task, &details),
        };
        let needs_log = board.with(task.id, |known| known.history.needs_log(&found));
        // A container may exit with 0 only because its engine was stopped, which does not mean that the task is complete.
        let started_by = details.config.labels.get(ENGINE_RUN_LABEL);
        if let ContainerState::Ended { exit_code, cause } = &mut found.state
            && started_by
                .is_some_and(|label| board.engine_run(&self.docker).explains_exit(label, *exit_code, cause))
        {
            *cause = ExitCause::EngineStopped;
        }
        let is_expected = matches!(found.state, ContainerState::Ended { exit_code: 0, .. })
            && (task.is_job || !task.wanted);
        if needs_log && !is_expected {
            // If the output cannot be read, the failure is reported without it.
            let reading = read_output_tail(&self.docker, &found.id, details.config.tty);
            let output = tokio::time::timeout(OUTPUT_DEADLINE, reading).await;
            found.output = output.ok().and_then(Result::ok).unwrap_or_default();
        }
        Ok(Some(found))
    }

    /// Checks and probes a container that is not ready yet. Returns its health.
    fn observe_start(&mut self, task: &AssignedTask, running: Option<&ContainerDetails>) -> Option<Health> {
        let health = self.checker.observe(&self.host, &self.docker, task, running);
        let has_passed_probes = self.prober.observe(&self.host, task, running);
        let is_last_resort =
            self.host.task_board.with(task.id, |known| known.history.probe_gate.has_regressed());
        let findings =
            StartFindings { is_healthy: health == Some(Health::Healthy), has_passed_probes, is_last_resort };
        self.host.readiness.set_start(task.id, findings);
        health
    }

    async fn watch_process(&mut self, task: TaskId, pid: i32) {
        if self.watched_pid.replace(pid) == Some(pid) || pid == 0 {
            return;
        }
        let process = Process::open(pid).ok();
        // The engine may have another PID namespace, or the PID may have been reused.
        let is_own = task_of_process(&self.host, pid).await == Some(task);
        self.host.served.watch_process(WatchedProcess::Task(task), process.filter(|_| is_own));
    }
}

/// Returns once the task has to stop.
async fn wait_until_unwanted(task: &mut watch::Receiver<AssignedTask>) {
    if task.wait_for(|task| !task.wanted).await.is_err() {
        std::future::pending::<()>().await;
    }
}

/// Runs `work`, and sets the task's status every [`PROGRESS`], so that the managers see that it is still starting. `status` gets the minutes.
async fn with_progress<T>(
    host: &WorkerContext,
    task: TaskId,
    status: impl Fn(u64) -> TaskStatus,
    work: impl Future<Output = T>,
) -> T {
    let mut work = pin!(work);
    let mut minutes = 0;
    loop {
        if let Ok(done) = tokio::time::timeout(PROGRESS, &mut work).await {
            return done;
        }
        minutes += 1;
        host.task_board.set_status(task, status(minutes));
    }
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
