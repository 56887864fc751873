//! Tries changes on a copy of the state.
//!
//! The requests become commands in the same functions as real ones, and the same rules validate them. So a copy cannot accept
//! what the real request would reject, unless the cluster changes in between.

use super::service_data::check_other_stacks;
use super::{network, secrets_and_configs, service};
use crate::audit::AuditObject;
use crate::rpc::ManagerContext;
use crate::rpc::failure::refusal;
use std::time::Duration;
use swarm_deployer::StackScope;
use swarm_model::HostRoutes;
use swarm_os::now_ms;
use swarm_proto::required;
use swarm_proto::v1::{self, planned_change::Request};
use swarm_state::{Command, Entry, Reply, ServiceChange, State, apply, rehearse};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tonic::Status;

/// Each check holds a copy of the state's indices, so only a few run at once, and none for long.
static RUNNING_CHECKS: Semaphore = Semaphore::const_new(4);
/// Deployers have their own limit, so that they cannot hold up an admin.
static RUNNING_DEPLOYER_CHECKS: Semaphore = Semaphore::const_new(4);
pub const DEADLINE: Duration = Duration::from_secs(100);

pub fn limit_for(scope: &StackScope) -> &'static Semaphore {
    if scope.grants().is_some() { &RUNNING_DEPLOYER_CHECKS } else { &RUNNING_CHECKS }
}

pub struct StateCopy {
    pub state: State,
    pub scope: StackScope,
    routes: HostRoutes,
}

impl StateCopy {
    pub async fn new(ctx: &ManagerContext, scope: &StackScope) -> Result<Self, Status> {
        let snapshot = ctx.replica.read(State::snapshot);
        let copied = spawn_blocking(|| State::from_snapshot(snapshot)).await;
        let state =
            copied.ok().and_then(Result::ok).ok_or_else(|| Status::internal("cannot copy the state"))?;
        Ok(Self { state, scope: scope.clone(), routes: (ctx.host_routes)() })
    }

    pub fn to_command(&self, change: v1::PlannedChange) -> Result<(Command, v1::ChangeResult), Status> {
        let (state, scope) = (&self.state, &self.scope);
        let mut result = v1::ChangeResult::default();
        let command = match required("request", change.request)? {
            Request::CreateNetwork(params) => {
                let create = network::create_command(state, &self.routes, params)?;
                result.warnings = self.routes.warnings(create.spec.given_subnets()).collect();
                Command::CreateNetwork(create)
            }
            Request::CreateFile(params) => {
                let id =
                    change.file_id.parse().map_err(|_| Status::invalid_argument("file_id must be an ID"))?;
                result.has_new_data = true;
                Command::CreateFile(secrets_and_configs::create_command(state, scope, id, params)?)
            }
            Request::UpdateFile(params) => {
                let before = secrets_and_configs::find(state, scope, params.kind, &params.reference)?;
                let update = secrets_and_configs::update_command(state, scope, &before, params)?;
                result.has_new_data = update.data.as_ref().is_some_and(|data| *data != before.data);
                Command::UpdateFile(update)
            }
            Request::CreateService(params) => {
                let (create, warnings) = service::create_command(state, scope, &params)?;
                result.warnings = warnings;
                // The data of a service is its registry login.
                result.has_new_data = create.spec.login.is_some();
                Command::CreateService(Box::new(create))
            }
            Request::UpdateService(params) => {
                let before = service::find(state, scope, &params.reference)?;
                let (update, warnings) = service::update_command(state, scope, &before, &params)?;
                result.warnings = warnings;
                result.has_new_data = matches!(&update.change,
                    ServiceChange::To(spec) if spec.login.is_some() && spec.login != before.spec.login);
                Command::UpdateService(Box::new(update))
            }
            Request::RemoveService(params) => {
                let service = service::find(state, scope, &params.reference)?.id;
                Command::RemoveService { service }
            }
            Request::RemoveFile(params) => {
                let file = secrets_and_configs::find(state, scope, params.kind, &params.reference)?.id;
                Command::RemoveFile { file }
            }
            Request::RemoveNetwork(params) => {
                let network = network::find_removable(state, scope, &params, &AuditObject::default())?;
                Command::RemoveNetwork { network }
            }
        };
        result.warnings.extend(check_other_stacks(state, scope, &command)?);
        Ok((command, result))
    }

    /// Tries the command as the step of a release.
    pub fn apply(&mut self, command: Command) -> Result<Reply, Status> {
        self.apply_with(command, rehearse)
    }

    /// Tries the command as a request of its own, which an open release may reject.
    pub fn apply_alone(&mut self, command: Command) -> Result<Reply, Status> {
        self.apply_with(command, |state, entry| apply(state, state.revision() + 1, entry).reply)
    }

    fn apply_with(
        &mut self,
        command: Command,
        run: fn(&mut State, &Entry) -> Reply,
    ) -> Result<Reply, Status> {
        let needed = command.level();
        let level = self.state.cluster().map_or(0, |cluster| cluster.feature_level);
        if needed > level {
            return Err(Status::failed_precondition(format!(
                "this request requires feature level {needed}, but the cluster is at level {level}; upgrade all managers first"
            )));
        }
        self.state.check_text(&command).map_err(|e| refusal(&e))?;
        let command = self.scope.admit(&self.state, command).map_err(|e| refusal(&e))?;
        match run(&mut self.state, &Entry { request: None, now_ms: now_ms(), command }) {
            Reply::Refused(reason) => Err(refusal(&self.scope.redact(&self.state, reason))),
            reply => Ok(reply),
        }
    }
}
