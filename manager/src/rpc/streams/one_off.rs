//! Runs the container of `swarmctl service run` as a temporary job, which gives it a node, addresses, secrets and a registry login.
//!
//! The node starts the container only once a stream is attached, so no output is lost, and a rescheduled task cannot run the command twice.

use super::admission::step_not_accessible;
use super::one_off_source::OneOffSource;
use super::relay::relay;
use super::{Opener, open_to_node};
use crate::rpc::ManagerContext;
use crate::rpc::anonymous_volumes::volume_hiding;
use crate::rpc::failure::refusal;
use std::collections::BTreeSet;
use std::time::Duration;
use swarm_deployer::StackScope;
use swarm_identity::random;
use swarm_model::{
    NodeId, OneOff, Purpose, Revision, STREAMS_LEVEL, Service, ServiceId, StoredSpec, TaskId, is_one_off,
    is_step_job, volume_name,
};
use swarm_os::now_ms;
use swarm_proto::stream::{Frame, Operation, Stream};
use swarm_proto::v1;
use swarm_services::{OneOffJob, OneOffOptions, one_off_job, parse_stored};
use swarm_state::{Command, Confined, CreateService, ReleasePart, State};
use tokio::time::{sleep, timeout};
use tonic::Status;

const SCHEDULING_DEADLINE: Duration = Duration::from_secs(15);
/// After this time the client gets its exit code, and the job is removed in the background.
const REMOVAL_WAIT: Duration = Duration::from_secs(3);
const CHECK_EVERY: Duration = Duration::from_secs(1);

pub async fn run(
    ctx: &ManagerContext,
    scope: &StackScope,
    request: v1::RunOneOff,
    client: &mut Stream,
    opener: Opener,
) -> Result<v1::StreamEnd, Status> {
    let (id, manager): (ServiceId, _) = (random::new_id(), ctx.me().node);
    let v1::Exec { stdin, tty, size, .. } = request.process.clone().unwrap_or_default();
    ctx.linearizer.barrier().await?;
    let (spec, notes) = ctx.replica.read(|state| derive_job(state, scope, request, id, manager))?;
    for note in notes {
        client.tx.send(Frame::Stderr(format!("{note}\n").into())).await?;
    }
    let _lease = ctx.streams.one_offs.lease(id);
    let create =
        Command::CreateService(Box::new(CreateService { id, spec, release: ReleasePart::default() }));
    let created = ctx.propose_own(within_quota(scope, create)).await?;
    ctx.linearizer.applied_here(created.index).await?;
    let result = attach(ctx, id, v1::AttachOneOff { stdin, tty, size }, client, opener).await;
    let _ = timeout(REMOVAL_WAIT, ctx.write_own(Command::RemoveService { service: id })).await;
    result
}

/// The paths at which `--volumes` does not give the container the data of the service's tasks.
fn anonymous_targets(state: &State, service: &Service, job: &StoredSpec) -> BTreeSet<String> {
    let current = state.tasks_of(&service.id).filter(|task| task.version == service.version);
    let reported = current.flat_map(|task| &task.status.data.anonymous_volumes);
    let named = state.volumes_of(service);
    let hiding = named.iter().filter_map(|volume| volume_hiding(state, volume));
    let reported = reported.chain(hiding).map(|own| own.target.clone());
    let mounts = parse_stored(job).task.container.mounts.into_iter();
    let declared = mounts.filter(|mount| mount.source.is_empty() && mount.data_kind().is_some());
    reported.chain(declared.map(|mount| mount.target)).collect()
}

/// Makes a deployer's job count against its quota. The job is derived from a spec that was checked, so no later change outdates it.
fn within_quota(scope: &StackScope, command: Command) -> Command {
    match scope {
        StackScope::Cluster => command,
        StackScope::Deployer(user, _) => {
            Command::Confined(Box::new(Confined { user: *user, checked_at: Revision::MAX, command }))
        }
    }
}

/// Returns the spec of the job, and the notes for the user.
fn derive_job(
    state: &State,
    scope: &StackScope,
    request: v1::RunOneOff,
    id: ServiceId,
    manager: NodeId,
) -> Result<(StoredSpec, Vec<String>), Status> {
    if state.feature_level() < STREAMS_LEVEL {
        return Err(Status::failed_precondition(
            "a manager is too old for one-off containers; upgrade all managers first",
        ));
    }
    let service = scope.service(state, &request.service, Purpose::Change).map_err(|e| refusal(&e))?;
    check_origin(service)?;
    // The service may have changed since the stream was admitted.
    scope.check_exec(state, &service.id, service.version).map_err(|e| refusal(&e))?;
    let source = match request.release {
        Some(number) => OneOffSource::released(state, scope, service, number)?,
        None => OneOffSource::current(service)?,
    };
    let v1::RunOneOff { process, entrypoint, volumes, .. } = request;
    let v1::Exec { command, env, user, workdir, stdin, tty, privileged, detach, .. } =
        process.unwrap_or_default();
    if privileged || detach {
        return Err(Status::invalid_argument("a one-off container cannot be made privileged or detached"));
    }
    let options = OneOffOptions { entrypoint, command, env, user, workdir, stdin, tty, volumes };
    let origin = OneOff { service_name: service.spec.name.clone(), service: service.id, manager };
    let job = one_off_job(&source.spec, service.stack.as_deref(), &origin, id, options);
    let job = job.map_err(|e| Status::invalid_argument(e.to_string()))?;
    for name in job.spec.local_volumes.iter().filter_map(|source| volume_name(source, &job.spec.name, id, 1))
    {
        check_volume(state, scope, service, &name)?;
    }
    let notes = source.note.into_iter().chain(mount_notes(state, service, &job, volumes)).collect();
    Ok((job.spec, notes))
}

fn mount_notes(state: &State, service: &Service, job: &OneOffJob, has_volumes: bool) -> Vec<String> {
    if !job.omitted_mounts.is_empty() {
        return vec![format!("note: not mounted without `--volumes`: {}", job.omitted_mounts.join(", "))];
    }
    let empty = if has_volumes { anonymous_targets(state, service, &job.spec) } else { BTreeSet::new() };
    let problem = "is a new anonymous volume, without the service's data; `swarmctl service exec` sees that";
    empty.iter().map(|target| format!("warning: {target} {problem}")).collect()
}

/// Checks that a one-off container may be derived from the service.
fn check_origin(service: &Service) -> Result<(), Status> {
    let name = &service.spec.name;
    if is_one_off(&service.spec.labels) {
        return Err(Status::invalid_argument(format!("\"{name}\" is itself a one-off job")));
    }
    if is_step_job(&service.spec.labels) {
        return Err(step_not_accessible(name));
    }
    Ok(())
}

/// Fails at once where the scheduler would wait, or would create an empty volume on any node.
fn check_volume(state: &State, scope: &StackScope, service: &Service, name: &str) -> Result<(), Status> {
    let home = state.volume_for(service, 1, name).ok_or_else(|| {
        Status::failed_precondition(format!(
            "no node is recorded for volume \"{name}\"; leave out `--volumes`"
        ))
    })?;
    // A task that is held, as behind a failed hook, has no container.
    let mut tasks = state.tasks_on(&home.node).filter(|task| !task.is_held);
    match tasks.find(|task| task.is_live() && task.volumes.iter().any(|used| used == name)) {
        None => Ok(()),
        Some(user) if !scope.includes_service(state, &user.service) => {
            Err(Status::failed_precondition(format!("volume \"{name}\" is in use")))
        }
        Some(user) => Err(Status::failed_precondition(format!(
            "volume \"{name}\" is in use by service \"{}\"; scale that to 0 first, or use `swarmctl service exec`",
            user.service_name
        ))),
    }
}

async fn attach(
    ctx: &ManagerContext,
    job: ServiceId,
    request: v1::AttachOneOff,
    client: &mut Stream,
    opener: Opener,
) -> Result<v1::StreamEnd, Status> {
    let scheduled = timeout(SCHEDULING_DEADLINE, scheduled_task(ctx, job)).await;
    let (task, node) = scheduled.map_err(|_| ctx.replica.read(|state| not_scheduled(state, job)))?;
    let operation = Some(Operation::AttachOneOff(request));
    let open = v1::StreamOpen { task: task.to_string(), node: node.to_string(), operation };
    let max_data_bytes = opener.chunk_bytes();
    let stream = open_to_node(ctx, node, open, opener).await?;
    let hostname = ctx.replica.read(|state| state.hostname(node));
    let gone = async {
        while ctx.replica.read(|state| state.task(&task).is_some()) {
            sleep(CHECK_EVERY).await;
        }
    };
    tokio::select! { result = relay(client, stream, &hostname, max_data_bytes) => result, () = gone => Err(removed()) }
}

async fn scheduled_task(ctx: &ManagerContext, job: ServiceId) -> (TaskId, NodeId) {
    let mut changes = ctx.replica.service_changes().watch();
    let find =
        |state: &State| state.tasks_of(&job).find(|task| !task.is_held).map(|task| (task.id, task.node));
    loop {
        if let Some(found) = ctx.replica.read(find) {
            return found;
        }
        // The replica outlives this wait, so it cannot fail.
        let _ = changes.changed().await;
    }
}

fn not_scheduled(state: &State, job: ServiceId) -> Status {
    let Some(job) = state.service(&job) else { return removed() };
    let waiting = swarm_planner::waiting(state, job, now_ms());
    let reason =
        waiting.first().map_or("the scheduler has not placed it in time", |waiting| waiting.reason.as_str());
    Status::unavailable(format!("cannot start the container: {reason}"))
}

fn removed() -> Status {
    Status::aborted("the container's job was removed")
}
