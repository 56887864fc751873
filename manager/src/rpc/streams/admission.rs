//! Finds the target of a client's stream, and checks that the client may open it and keep it open.

use super::budget::Holder;
use super::operations::{Scope, scope};
use crate::access::{
    ApiListener, Authorized, CallOrigin, Caller, Denied, Method, authorize, permits_host_access,
    permits_stream,
};
use crate::replica::step_jobs::step_owner;
use crate::rpc::ManagerContext;
use crate::rpc::failure::refusal;
use std::time::Duration;
use swarm_deployer::StackScope;
use swarm_model::{DnsName, NodeId, Purpose, ServiceId, Task, TaskId, TaskState, is_step_job};
use swarm_proto::stream::Operation;
use swarm_proto::v1;
use swarm_state::State;
use tokio::time::{sleep, timeout};
use tonic::{Request, Status};

const RECHECK_EVERY: Duration = Duration::from_secs(1);
/// Without a quorum, this manager's own records decide after this time.
const FRESH_RECORDS_DEADLINE: Duration = Duration::from_millis(500);

pub struct AdmittedStream {
    pub permit: Authorized<()>,
    pub operation: Operation,
    pub target: Target,
}

#[derive(Default)]
pub struct Target {
    /// `None` if the manager serves the stream.
    pub node: Option<NodeId>,
    pub task: Option<TaskId>,
    pub service: Option<ServiceId>,
}

/// Finds the holder to charge for this request's stream. The manager needs it before it reads the first frame.
pub fn holder(ctx: &ManagerContext, listener: ApiListener, request: &Request<()>) -> Holder {
    let caller = match listener {
        ApiListener::Local => Caller::LocalOperator,
        ApiListener::Tls => CallOrigin::connection(request).0,
    };
    let permit = ctx.replica.read(|state| authorize(caller, Method::OpenStream, (), state));
    match permit.map(|permit| Holder::of(permit.caller(), permit.caller_role())) {
        Ok(Holder::Viewer(_)) | Err(_) => Holder::Other,
        Ok(holder) => holder,
    }
}

pub async fn admit(
    ctx: &ManagerContext,
    permit: Authorized<v1::StreamOpen>,
) -> Result<AdmittedStream, Status> {
    let (permit, mut open) = permit.split();
    let mut operation = open.operation.take().ok_or_else(|| {
        Status::unimplemented(
            "this manager runs an older release that does not support the request; upgrade it",
        )
    })?;
    if let Operation::PortForward(forward) = &mut operation {
        forward.allows_host_network = permits_host_access(permit.caller_role());
    }
    let find = |state: &State| {
        let target = find_target(state, permit.scope(), &open, &operation);
        // A caller without permission does not learn whether the target exists.
        check(state, &permit, &operation, target.as_ref().ok())?;
        target
    };
    let target = match ctx.replica.read(find) {
        Ok(target) => target,
        Err(_) => {
            let _ =
                timeout(ctx.peers.links.deadline(FRESH_RECORDS_DEADLINE, 4), ctx.linearizer.barrier()).await;
            ctx.replica.read(find)?
        }
    };
    Ok(AdmittedStream { permit, operation, target })
}

impl AdmittedStream {
    /// Returns the reason once the stream must end.
    pub async fn revoked(&self, ctx: &ManagerContext) -> Status {
        loop {
            sleep(RECHECK_EVERY).await;
            let checked = ctx.replica.read(|state| match self.target.node {
                Some(node) if state.node(&node).is_none() => {
                    Err(Status::unavailable(format!("node {node} was removed from the cluster")))
                }
                _ => check(state, &self.permit, &self.operation, Some(&self.target)),
            });
            if let Err(status) = checked {
                return status;
            }
        }
    }
}

fn check(
    state: &State,
    permit: &Authorized<()>,
    operation: &Operation,
    target: Option<&Target>,
) -> Result<(), Status> {
    // The grants of a deployer may have changed since the stream was opened.
    let permit = authorize(permit.caller().clone(), permit.method(), (), state)?;
    let caller_role = permit.caller_role();
    if !permits_stream(operation, caller_role) {
        return Err(Denied::QuestionNotPermitted { caller_role }.into());
    }
    // Every operation on a task or a service enters a container. Logs are an operation on a node.
    if let Some(Target { service: Some(service), task, .. }) = target {
        let version = match task {
            Some(task) => state.task(task).map(|task| task.version),
            None => state.service(service).map(|service| service.version),
        };
        permit.scope().check_exec(state, service, version.unwrap_or_default()).map_err(|e| refusal(&e))?;
    }
    // Not a denial, because a deployer's own service also leaves its scope when it is removed.
    if let Operation::ServiceLogs(logs) = operation
        && !logs.service.parse().is_ok_and(|id| permit.scope().includes_service(state, &id))
    {
        return Err(Status::not_found(format!("service {} not found", logs.service)));
    }
    Ok(())
}

fn find_target(
    state: &State,
    visible: &StackScope,
    open: &v1::StreamOpen,
    operation: &Operation,
) -> Result<Target, Status> {
    match (scope(operation), operation) {
        (Scope::Task, _) => {
            let task = find_task(state, visible, &open.task)?;
            let enters_task = matches!(operation, Operation::Exec(_) | Operation::PortForward(_));
            if enters_task && step_owner(state, &task.service).is_some() {
                return Err(step_not_accessible(&task.service_name));
            }
            Ok(Target { node: Some(task.node), task: Some(task.id), service: Some(task.service) })
        }
        (Scope::Node, _) => {
            let node = state.resolve_node(&open.node, Purpose::Change).map_err(|e| refusal(&e))?;
            Ok(Target { node: Some(node.id), ..Target::default() })
        }
        (Scope::Manager, Operation::RunOneOff(run)) => {
            let service = visible.service(state, &run.service, Purpose::Change).map_err(|e| refusal(&e))?;
            // The container has a copy of the spec and outlives the service, so the service is not checked again.
            visible.check_exec(state, &service.id, service.version).map_err(|e| refusal(&e))?;
            Ok(Target::default())
        }
        (Scope::Manager, _) => Ok(Target::default()),
    }
}

pub fn step_not_accessible(job: &DnsName) -> Status {
    Status::invalid_argument(format!(
        "\"{job}\" is the job of a pre_start step; name its service instead, or read its output with `swarmctl service logs {job}`"
    ))
}

/// See `StreamOpen::task`.
fn find_task<'s>(state: &'s State, visible: &StackScope, reference: &str) -> Result<&'s Task, Status> {
    if let Some(task) = reference.parse().ok().and_then(|id| state.task(&id))
        && visible.includes_service(state, &task.service)
    {
        return Ok(task);
    }
    // Hostnames can contain dots.
    let (name, slot) = reference.split_once('.').map_or((reference, None), |(name, slot)| (name, Some(slot)));
    let service = match visible.service(state, name, Purpose::Change) {
        Ok(job) if is_step_job(&job.spec.labels) && state.tasks_of(&job.id).all(|task| !task.is_live()) => {
            return Err(step_not_accessible(&job.spec.name));
        }
        Ok(service) => service,
        Err(missing) => {
            return visible.task(state, reference, Purpose::Change).map_err(|_| refusal(&missing));
        }
    };
    let is_meant = |task: &&Task| {
        slot.is_none_or(|slot| match slot.parse::<u32>() {
            Ok(number) if task.slot != 0 => task.slot == number,
            _ => task.node.as_str() == slot || state.hostname(task.node) == slot,
        })
    };
    // A container that has not passed its health check yet is often the one to look into.
    let has_container = |task: &&Task| matches!(task.status.state, TaskState::Running | TaskState::Starting);
    let best = state.tasks_of(&service.id).filter(is_meant).filter(has_container).min_by_key(|task| {
        (
            state.session(&task.node).is_none(),
            !task.wanted,
            !service.is_current_canary(task),
            task.status.state != TaskState::Running,
            task.slot,
        )
    });
    best.ok_or_else(|| {
        Status::failed_precondition(format!(
            "\"{reference}\" has no running task; see `swarmctl service ps {name}`, or start a separate container \
             with `swarmctl service run {name}`"
        ))
    })
}
