//! Prepares, creates and starts the container of a task.

use super::containers::create;
use super::log_defaults::log_defaults;
use super::networks::Connections;
use super::{data, host_ports, networks, project_files, secrets_and_configs};
use crate::WorkerError;
use crate::cluster::task_board::stand_ins::Substitutions;
use crate::cluster::task_board::{
    AttachedContainer, BlobSource, ContainerRecord, EngineOffer, ImageRequest, LoadError, NeededImages,
    Undelivered, WaitingClient,
};
use crate::concurrency::turns::in_turn;
use crate::config::READ_SOCKET;
use crate::context::WorkerContext;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use swarm_engine::client::DockerClient;
use swarm_engine::failure::start_failure_cause;
use swarm_engine::transport::DockerError;
use swarm_model::{
    AssignedTask, EndpointId, FailureReason, ImageRef, Labels, MacvlanNetwork, MissingData, NO_IMAGE,
    Platform, STACK_LABEL, TaskId, is_one_off, is_step_job, volume_name,
};
use swarm_services::{
    ContainerRequest, Host, LogDefaults, OtherRegistry, StackVolume, TaskTemplate, check_task_login,
    container_request, engine_image_name, is_replaced,
};

/// After this time a starting container returns its permit, so that the next one can start.
const LONGEST_TURN: Duration = Duration::from_secs(5);
/// The engine mounts volumes before it asks for an address. That may be slow, or hang.
const LONGEST_STAND_IN_TURN: Duration = Duration::from_secs(60);

/// Why a container could not be started.
pub(super) enum StartError {
    /// The engine did not respond, or is busy with an earlier request.
    Engine(DockerError),
    /// Something that the task needs is not there yet.
    NotYet(String),
    /// The managers cannot deliver an image at the moment.
    ImageDelayed(String),
    MissingData(MissingData),
    /// The start was refused. The text is shown to operators.
    Refused(FailureReason, String),
}

impl StartError {
    pub(super) fn refused(message: impl ToString) -> Self {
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
            // For example, the engine still fills the volumes of a container that the daemon requested before its restart.
            _ if error.is_container_race() => Self::Engine(error),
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

fn check_host_access(host: &WorkerContext, task: &AssignedTask) -> Result<(), StartError> {
    let Some(fields) = host.task_board.rejected_host_access(&task.template) else { return Ok(()) };
    Err(StartError::refused(format!("this node does not allow tasks that need host access: {fields}")))
}

/// A step gets only one container. The engine may have run an earlier one, even if its start timed out or a user has removed it.
fn check_step_runs_once(record: &ContainerRecord, task: TaskId, labels: &Labels) -> Result<(), StartError> {
    if is_step_job(labels) && record.current(task).is_some() {
        return Err(StartError::refused("result unknown: the start of the container was interrupted"));
    }
    Ok(())
}

async fn check_volumes(
    host: &WorkerContext,
    docker: &DockerClient,
    task: &AssignedTask,
) -> Result<(), StartError> {
    for volume in StackVolume::of_task(task, &this_host(host, docker)).map_err(StartError::refused)? {
        if let Some(found) = docker.inspect_volume(&volume.name).await? {
            volume
                .check(found.labels.get(STACK_LABEL), &found.driver, !found.options.is_empty())
                .map_err(StartError::refused)?;
        }
    }
    Ok(())
}

/// A network that this engine rejects fails the start, because another node may have correct settings.
async fn check_macvlans(host: &WorkerContext, task: &AssignedTask) -> Result<(), StartError> {
    if task.macvlans.is_empty() {
        return Ok(());
    }
    // This also replaces a network with outdated settings, if the previous container was its last user.
    host.engine.check_now().await;
    let troubles = host.engine.troubles();
    for MacvlanNetwork { name, config_from, .. } in &task.macvlans {
        if let Some(trouble) =
            troubles.iter().find(|trouble| trouble.missing_network() == Some(name.as_str()))
        {
            return Err(StartError::refused(format!(
                "{trouble}; its settings are in config-only network \"{config_from}\""
            )));
        }
    }
    Ok(())
}

/// Does the work that need not wait until the task's predecessor has stopped.
pub(super) async fn prepare(
    host: &WorkerContext,
    docker: &DockerClient,
    task: &AssignedTask,
) -> Result<(), StartError> {
    check_host_access(host, task)?;
    let template = TaskTemplate::parse(&task.template).map_err(StartError::refused)?;
    template.check_engine(docker.version()).map_err(StartError::refused)?;
    check_volumes(host, docker, task).await?;
    // An import holds the lock from before its volume is recorded until the volume is there.
    check_volumes_unlocked(host, task)?;
    data::check(host, docker, task).await?;
    host_ports::check(host, task, &template)?;
    check_macvlans(host, task).await?;
    project_files::provide(host, docker, task).await?;
    fetch_images(host, docker, task).await
}

async fn fetch_images(
    host: &WorkerContext,
    docker: &DockerClient,
    task: &AssignedTask,
) -> Result<(), StartError> {
    let template = TaskTemplate::parse(&task.template).map_err(StartError::refused)?;
    let is_first_fetch = task.status.container.is_empty() && !task.status.is_prepared;
    let mut warnings = Vec::new();
    let images: Vec<&str> = template.images().collect();
    for name in images {
        if ImageRef::is_meant_by(name) {
            fetch_from_cluster(host, docker, name).await?;
            continue;
        }
        let other_registry =
            task.login.as_ref().and_then(|login| check_task_login(login, &template, name).err());
        // A login is never sent to a registry that it is not meant for.
        let login = if other_registry.is_some() { None } else { task.login.as_deref() };
        let (service, force_update) = (task.service, template.force_update);
        let request = ImageRequest { name, login, service, force_update, is_first_fetch };
        let fetched = host.task_board.images.fetch(docker, &request, host).await;
        warnings.extend(fetched.map_err(|e| pull_failure(name, e, other_registry))?);
    }
    if is_first_fetch {
        host.task_board.with(task.id, |known| known.image_warning = warnings.join("; "));
    }
    Ok(())
}

async fn fetch_from_cluster(
    host: &WorkerContext,
    docker: &DockerClient,
    name: &str,
) -> Result<(), StartError> {
    let reference = name.parse::<ImageRef>().map_err(StartError::refused)?;
    let fetched =
        host.task_board.images.fetch_from_cluster(docker, &reference, blob_source(host), host).await;
    fetched.map_err(|e| load_failure(name, e))
}

/// The session's manager comes first. Sessions prefer the node's own manager, and are spread over the others.
pub(super) fn blob_source(host: &WorkerContext) -> BlobSource {
    let managers = &host.cluster.managers;
    BlobSource::new(managers.dialer(), managers.routes().into_iter().map(|route| route.addr))
}

fn load_failure(image: &str, error: LoadError) -> StartError {
    let reason = match error {
        LoadError::Cluster(Undelivered::Temporary(reason)) => {
            return StartError::ImageDelayed(format!("waiting for image {image} ({reason})"));
        }
        LoadError::Cluster(Undelivered::Lasting(reason)) => reason,
        LoadError::Engine(e) if e.is_pull_failure() && !e.is_container_race() => e.reason(),
        LoadError::Engine(e) => return StartError::Engine(e),
    };
    StartError::Refused(FailureReason::ImagePull, format!("{NO_IMAGE}: {image} ({reason})"))
}

fn pull_failure(image: &str, error: DockerError, other_registry: Option<OtherRegistry>) -> StartError {
    if !error.is_pull_failure() {
        return StartError::Engine(error);
    }
    let failure =
        if error.needs_registry_login() { FailureReason::RegistryLogin } else { FailureReason::ImagePull };
    let hint = other_registry.map(|other| format!("; {other}")).unwrap_or_default();
    StartError::Refused(failure, format!("{NO_IMAGE}: {image} ({}){hint}", error.reason()))
}

impl NeededImages for WorkerContext {
    fn needed_images(&self) -> Option<BTreeSet<String>> {
        // An assignment read from disk may lack tasks.
        if !self.cluster.assignments.is_from_manager() {
            return None;
        }
        self.cluster.assignments.read(|assigned| {
            let mut needed = BTreeSet::new();
            for task in assigned.tasks.values().filter(|task| !is_replaced(task, assigned.tasks.values())) {
                match TaskTemplate::parse(&task.template) {
                    Ok(template) => needed.extend(template.images().map(engine_image_name)),
                    // A locked manager lacks the specs of its tasks.
                    Err(_) if task.wanted && task.template.is_empty() => return None,
                    Err(_) => {}
                }
            }
            Some(needed)
        })
    }

    fn is_history(&self, container: &str) -> bool {
        let Some(task) = self.task_board.containers.task_of(container) else { return false };
        self.cluster.assignments.read(|assigned| {
            assigned.tasks.get(&task).is_some_and(|task| is_replaced(task, assigned.tasks.values()))
        })
    }
}

/// Makes a new container, starts it and returns its id. The one before it is kept for its output.
pub(super) async fn start(
    host: &Arc<WorkerContext>,
    docker: &DockerClient,
    task: &AssignedTask,
) -> Result<String, StartError> {
    check_step_runs_once(&host.task_board.containers, task.id, &task.service_labels)?;
    check_host_access(host, task)?;
    check_macvlans(host, task).await?;
    let mut networks = networks::find(host, docker, task).await?;
    if networks.is_err() {
        // The engine may lack a network only because its networks have not been synced yet.
        host.engine.check_now().await;
        networks = networks::find(host, docker, task).await?;
    }
    let Connections { networks, substitutions } = networks.map_err(StartError::NotYet)?;
    fetch_images(host, docker, task).await?;
    let node =
        Host { log_defaults: needed_log_defaults(host, docker, task).await?, ..this_host(host, docker) };
    let mut files = secrets_and_configs::provide(host, docker, task, &node).await?;
    files.extend(project_files::provide(host, docker, task).await?);
    let mut request = container_request(task, &node, &networks, &files).map_err(StartError::refused)?;
    data::provide_volumes(host, docker, task, &mut request).await?;
    let client = if is_one_off(&task.service_labels) {
        let client = host.task_board.clients.wait_for(task.id).await;
        request.expect_client(client.console_size);
        Some(client)
    } else {
        None
    };
    in_turn(
        &host.task_board.turns,
        LONGEST_TURN,
        start_container(host, docker, task, (&request, &substitutions), client),
    )
    .await
}

async fn needed_log_defaults(
    host: &WorkerContext,
    docker: &DockerClient,
    task: &AssignedTask,
) -> Result<Option<LogDefaults>, StartError> {
    if !task.has_safe_defaults {
        return Ok(None);
    }
    let template = TaskTemplate::parse(&task.template).map_err(StartError::refused)?;
    Ok(log_defaults(host, docker, &engine_image_name(&template.container.image)).await?)
}

async fn start_container(
    host: &WorkerContext,
    docker: &DockerClient,
    task: &AssignedTask,
    (request, substitutions): (&ContainerRequest, &Substitutions),
    client: Option<WaitingClient>,
) -> Result<String, StartError> {
    // Creating a container already copies files from the image into an empty volume.
    check_volumes(host, docker, task).await?;
    // The pull may have taken long.
    data::check(host, docker, task).await?;
    check_volumes_unlocked(host, task)?;
    let container = create(host, docker, task.id, request).await?;
    let starting = async {
        // Somebody may have created the volume in between. Now the container keeps it from being replaced.
        check_volumes(host, docker, task).await?;
        data::prepare_project_volumes(docker, task, &container).await?;
        for (network, endpoint) in &request.more_networks {
            docker.connect_with(network, &container, endpoint).await?;
        }
        let _claim = host.task_board.stand_ins.claim(substitutions, LONGEST_STAND_IN_TURN).await;
        let _starting = Starting::new(host, &container, &task.endpoints);
        let Some(client) = client else {
            return docker.start_container(&container).await.map_err(StartError::from);
        };
        let connection = docker.attach(&container, client.stdin).await?;
        docker.start_container(&container).await?;
        // If the client has gone, the managers remove the task.
        let _ = client.started.try_send(AttachedContainer { id: container.clone(), connection });
        Ok(())
    };
    if let Err(e) = starting.await {
        // Otherwise the next attempt would find its name taken.
        docker.remove_container(&container).await?;
        return Err(e);
    }
    Ok(container)
}

fn check_volumes_unlocked(host: &WorkerContext, task: &AssignedTask) -> Result<(), StartError> {
    let sources = TaskTemplate::parse(&task.template).map_err(StartError::refused)?.local_volumes();
    let mut names =
        sources.iter().filter_map(|source| volume_name(source, &task.service_name, task.service, task.slot));
    let locked = names.find(|name| host.task_board.volume_locks.is_locked(name));
    locked.map_or(Ok(()), |name| {
        Err(StartError::NotYet(format!("volume {name} is being backed up, replaced or removed")))
    })
}

pub(super) fn this_host(host: &WorkerContext, docker: &DockerClient) -> Host {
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
        read_socket: host.config.run_dir.join(READ_SOCKET).display().to_string(),
        engine_run: host.task_board.engine_run(docker),
        api_version: docker.version(),
        log_defaults: None,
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

#[cfg(test)]
#[test]
fn collision_with_an_unfinished_request_is_no_failure_of_the_task() {
    for (status, message, is_failure) in [
        (409, r#"Conflict. The container name "/web.1.t" is already in use by container "0a1b"."#, false),
        (409, "removal of container 0a1b is already in progress", false),
        (404, "No such container: 0a1b", false),
        (409, "create data: volume name must be unique", true),
        (404, "No such image: app:1", true),
    ] {
        let error = StartError::from(DockerError::Refused { status, message: message.into() });
        assert_eq!(matches!(error, StartError::Refused(..)), is_failure, "{message}");
    }
}

#[cfg(test)]
#[test]
fn outage_of_the_managers_is_no_failure_of_the_task() {
    let error = load_failure("web", Undelivered::Temporary("connection refused".into()).into());
    assert!(matches!(error, StartError::ImageDelayed(reason) if reason.contains("connection refused")));
}

#[cfg(test)]
#[test]
fn step_with_a_recorded_container_gets_no_second_one() {
    use super::containers::tests::{missing_record, task};
    let (record, origin) = (missing_record(), format!("web {}", task()));
    let of_step = Labels::from([(swarm_model::STEP_JOB_LABEL.to_owned(), origin)]);
    let may_start = |labels: &Labels| check_step_runs_once(&record, task(), labels).is_ok();
    assert!(may_start(&of_step));
    record.change(|containers| containers.note_created(task(), "a"));
    assert!(!may_start(&of_step) && may_start(&Labels::new()));
}
