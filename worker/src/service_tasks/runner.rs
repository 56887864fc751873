//! Runs one task: starts its container, watches it, starts it again and stops it.

use super::supervisor::TASK_LABEL;
use super::{networks, secrets_and_configs};
use crate::WorkerError;
use crate::cluster::task_board::EngineOffer;
use crate::concurrency::turns::in_turn;
use crate::context::WorkerContext;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use swarm_engine::api::{ContainerDetails, ContainerSummary};
use swarm_engine::client::DockerClient;
use swarm_engine::failure::start_failure_cause;
use swarm_engine::outline::ContainerOutline;
use swarm_engine::transport::DockerError;
use swarm_model::{
    AssignedTask, EndpointId, FailureReason, NO_IMAGE, Platform, PublishedPort, TaskId, TaskState, TaskStatus,
};
use swarm_services::{
    Action, Container, ContainerRequest, ContainerState, ENGINE_RUN_LABEL, ExitCause, Health, Host,
    RestartPolicy, TaskTemplate, check_login, container_request, last_lines, refuse_task,
};
use tokio::sync::{Notify, watch};

/// No step is due until the task or its container changes.
const UNTIL_CHANGED: Duration = Duration::MAX;
/// The pause after a request to the engine has failed.
const RETRY: Duration = Duration::from_secs(1);
/// How often a task reports that it is still starting, for example while a large image is pulled.
const PROGRESS: Duration = Duration::from_secs(60);
/// After this time a starting container returns its permit, so that the next one can start.
const LONGEST_TURN: Duration = Duration::from_secs(5);
/// The suffix of the name of a task's previous container, which is kept for its output.
const PREVIOUS: &str = ".previous";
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

/// Why a container could not be started.
enum StartError {
    /// The engine did not answer.
    Engine(DockerError),
    /// Something that the task needs is not there yet.
    NotYet(String),
    /// The start was refused. The text is shown to operators.
    Refused(FailureReason, String),
}

impl StartError {
    fn refused(message: impl ToString) -> Self {
        Self::Refused(FailureReason::StartError, message.to_string())
    }
}

impl From<DockerError> for StartError {
    fn from(error: DockerError) -> Self {
        match error {
            // The engine lacks a network. `crate::docker` creates it again soon.
            DockerError::Refused { ref message, .. } if error.is_missing_network() => {
                Self::NotYet(message.clone())
            }
            DockerError::Refused { message, .. } => Self::refused(start_failure_cause(&message)),
            other => Self::Engine(other),
        }
    }
}

impl From<WorkerError> for StartError {
    fn from(error: WorkerError) -> Self {
        match error.is_temporary() {
            true => Self::NotYet(error.to_string()),
            false => Self::refused(error),
        }
    }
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

fn check_host_access(host: &WorkerContext, task: &AssignedTask) -> Result<(), StartError> {
    let Some(fields) = host.task_board.rejected_host_access(&task.template) else { return Ok(()) };
    Err(StartError::refused(format!("this node does not allow tasks that need host access: {fields}")))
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

/// Does the work that need not wait until the task's predecessor has stopped.
async fn prepare(host: &WorkerContext, docker: &DockerClient, task: &AssignedTask) -> Result<(), StartError> {
    check_host_access(host, task)?;
    fetch_image(host, docker, task).await
}

async fn fetch_image(
    host: &WorkerContext,
    docker: &DockerClient,
    task: &AssignedTask,
) -> Result<(), StartError> {
    let template = TaskTemplate::parse(&task.template).map_err(StartError::refused)?;
    let image = template.container.image.as_str();
    let other_registry = task.login.as_ref().and_then(|login| check_login(login, image).err());
    // A login is never sent to a registry that it is not meant for.
    let login = if other_registry.is_some() { None } else { task.login.as_deref() };
    host.task_board.images.fetch(docker, (image, template.force_update), login).await.map_err(|e| {
        let failure =
            if e.needs_registry_login() { FailureReason::RegistryLogin } else { FailureReason::ImagePull };
        let hint = other_registry.map(|other| format!("; {other}")).unwrap_or_default();
        StartError::Refused(failure, format!("{NO_IMAGE}: {image} ({}){hint}", e.reason()))
    })
}

/// Makes a new container, starts it and returns its id. The one before it is kept for its output.
async fn start(
    host: &Arc<WorkerContext>,
    docker: &DockerClient,
    task: &AssignedTask,
) -> Result<String, StartError> {
    check_host_access(host, task)?;
    let mut networks = networks::find(host, docker, task).await?;
    if networks.is_err() {
        // The engine may lack a network only because its networks have not been synced yet.
        host.engine.check_now().await;
        networks = networks::find(host, docker, task).await?;
    }
    let networks = networks.map_err(StartError::NotYet)?;
    let node = this_host(host, docker);
    let files = secrets_and_configs::provide(host, task, &node).await?;
    let request = container_request(task, &node, &networks, &files).map_err(StartError::refused)?;
    fetch_image(host, docker, task).await?;
    in_turn(&host.task_board.turns, LONGEST_TURN, start_container(host, docker, task, &request)).await
}

async fn start_container(
    host: &WorkerContext,
    docker: &DockerClient,
    task: &AssignedTask,
    request: &ContainerRequest,
) -> Result<String, StartError> {
    free_container_name(docker, task.id, &request.name).await?;
    let container = docker.create_container(&request.name, &request.body).await?;
    let starting = async {
        for (network, endpoint) in &request.more_networks {
            docker.connect_with(network, &container, endpoint).await?;
        }
        let _starting = Starting::new(host, &container, &task.endpoints);
        docker.start_container(&container).await
    };
    if let Err(e) = starting.await {
        // Otherwise the next attempt would find its name taken.
        docker.remove_container(&container).await?;
        return Err(e.into());
    }
    Ok(container)
}

fn this_host(host: &WorkerContext, docker: &DockerClient) -> Host {
    let platform = match &*host.task_board.engine.borrow() {
        EngineOffer::Offered(engine) => engine.platform.clone(),
        EngineOffer::Unknown | EngineOffer::NoEngine => {
            Platform { os: "linux".into(), architecture: String::new() }
        }
    };
    Host {
        id: host.config.node,
        hostname: host.config.hostname.clone(),
        platform,
        docker_socket: host
            .config
            .docker_api_socket
            .as_ref()
            .map(|socket| socket.display().to_string())
            .unwrap_or_default(),
        engine_run: host.task_board.engine_run(docker),
        api_version: docker.version(),
    }
}

/// While this exists, the network plugin gives the task's endpoints to the task's container.
struct Starting<'h> {
    host: &'h WorkerContext,
    container: &'h str,
}

impl<'h> Starting<'h> {
    fn new(host: &'h WorkerContext, container: &'h str, endpoints: &[EndpointId]) -> Self {
        host.task_board.starting.lock().insert(container.to_owned(), endpoints.to_vec());
        Self { host, container }
    }
}

impl Drop for Starting<'_> {
    fn drop(&mut self) {
        self.host.task_board.starting.lock().remove(self.container);
    }
}

/// The newest first.
async fn containers_of(docker: &DockerClient, task: TaskId) -> Result<Vec<ContainerSummary>, DockerError> {
    let mut found = docker.all_containers("label", &[&format!("{TASK_LABEL}={task}")]).await?;
    found.sort_by_key(|container| std::cmp::Reverse(container.created));
    Ok(found)
}

fn is_previous(container: &ContainerSummary) -> bool {
    container.names.iter().any(|name| name.ends_with(PREVIOUS))
}

/// Frees `name` for a new container: renames the task's last container, and removes older ones.
async fn free_container_name(docker: &DockerClient, task: TaskId, name: &str) -> Result<(), DockerError> {
    let (unstarted, started): (Vec<_>, Vec<_>) =
        containers_of(docker, task).await?.into_iter().partition(|container| container.state == "created");
    // The engine may still be starting such a container, which would then run beside the new one.
    for container in unstarted {
        docker.remove_container(&container.id).await?;
    }
    let (previous, not_renamed): (Vec<_>, Vec<_>) = started.into_iter().partition(is_previous);
    if let Some((kept, older)) = not_renamed.split_first() {
        for old in previous.iter().chain(older) {
            docker.remove_container(&old.id).await?;
        }
        docker.rename_container(&kept.id, &format!("{name}{PREVIOUS}")).await?;
    }
    Ok(())
}

async fn last_container(
    docker: &DockerClient,
    task: TaskId,
) -> Result<Option<ContainerDetails>, DockerError> {
    let Some(last) = containers_of(docker, task).await?.into_iter().find(|container| !is_previous(container))
    else {
        return Ok(None);
    };
    inspect(docker, &last.id).await
}

/// `None` for a container that is gone, or is being removed.
async fn inspect(docker: &DockerClient, id: &str) -> Result<Option<ContainerDetails>, DockerError> {
    match docker.inspect_container(id).await {
        Ok(found) => Ok((found.state.status != "removing").then_some(found)),
        Err(DockerError::Refused { status: 404, .. }) => Ok(None),
        Err(e) => Err(e),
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
