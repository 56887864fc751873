//! The control API. Each call is converted, authorized, proposed and converted back. There is one file for each kind of
//! object.

mod backup;
pub mod catalog;
mod check;
mod cluster;
mod drain;
mod endpoint;
mod events;
mod health;
mod image;
mod job;
mod liveness;
mod lock;
mod network;
mod node;
mod page;
mod policy;
mod policy_counts;
mod rebalance;
mod records;
mod root;
mod secrets_and_configs;
mod service;
mod service_list;
mod service_warnings;
mod stats;
mod task;
mod task_list;
mod token;
mod user;
mod volume;

use crate::access::{ApiListener, Authorized, Method};
use crate::audit::{AuditSummary, PendingRecord};
use crate::backup::Passphrase;
use crate::consensus::{NotFresh, ProposeFailed};
use crate::rpc::ManagerContext;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::Role;
use swarm_proto::v1::control_server::Control;
use swarm_proto::v1::*;
use swarm_proto::{ACCEPT_STALE, STALE};
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status, Streaming};

pub use backup::BackupStream;
pub use cluster::{ca_digest, no_cluster};
pub use events::EventStream;
pub use liveness::{GossipReport, GossipView, LocalGossip};

type Answer<T> = Result<Response<T>, Status>;

/// How long to wait for a leader when there has been no quorum for a while. A leader that has just come back responds
/// within this time.
const NO_QUORUM_WAIT: Duration = Duration::from_millis(150);

/// Whether this manager is being demoted, as far as it knows.
fn is_being_demoted(ctx: &ManagerContext) -> bool {
    let me = ctx.me().node;
    ctx.replica.read(|state| state.node(&me).is_some_and(|node| node.role == Role::Worker))
}

/// The control API, for TCP 2377 and for the local socket.
#[derive(Clone)]
pub struct ControlService {
    ctx: Arc<ManagerContext>,
    listener: ApiListener,
}

impl ControlService {
    pub fn new(ctx: Arc<ManagerContext>, listener: ApiListener) -> Self {
        Self { ctx, listener }
    }

    /// Begins the audit record of a call that changes something or shows a secret.
    fn begin_audit<R: AuditSummary>(&self, method: Method, request: &Request<R>) -> PendingRecord {
        self.ctx.audit.open(self.listener, method, request)
    }

    async fn admit<R>(&self, method: Method, request: Request<R>) -> Result<Authorized<R>, Status> {
        Ok(self.ctx.access.admit(self.listener, method, request).await?.permit)
    }

    /// Admits a call whose response must include everything committed before it.
    async fn admit_fresh<R>(&self, method: Method, request: Request<R>) -> Result<Authorized<R>, Status> {
        let permit = self.admit(method, request).await?;
        self.barrier().await?;
        Ok(permit)
    }

    /// Waits until this manager has applied everything that was committed before the call.
    async fn barrier(&self) -> Result<(), Status> {
        match self.ctx.linearizer.barrier().await {
            Ok(()) => Ok(()),
            // This message also names the managers that do not respond.
            Err(NotFresh::NoLeader) => Err(self.ctx.proposer.no_leader().await.into()),
            Err(error) => Err(error.into()),
        }
    }

    /// The error for a manager that is being demoted while the others continue without it. Otherwise `None`.
    async fn refusal_if_demoted(&self) -> Option<Status> {
        if !is_being_demoted(&self.ctx) {
            return None;
        }
        // `no_leader` asks the other managers whether they continue without this one.
        match self.ctx.proposer.no_leader().await {
            demoted @ ProposeFailed::Demoted(_) => Some(demoted.into()),
            _ => None,
        }
    }

    /// How long a caller that accepts a stale response waits for a leader: as long as an election takes, or only briefly
    /// if there is no quorum.
    fn leader_wait(&self) -> Duration {
        if self.ctx.peers.other_epochs.lacks_quorum() {
            NO_QUORUM_WAIT
        } else {
            self.ctx.raft.timing().longest_election()
        }
    }

    /// Admits a read. Callers on the local socket may accept a stale response (`ACCEPT_STALE`). They get one, marked as
    /// such, if there is no quorum, or if this manager is behind the leader, for example because its disk is full.
    async fn admit_read<R>(
        &self,
        method: Method,
        request: Request<R>,
    ) -> Result<(Authorized<R>, Freshness), Status> {
        let accepts_stale =
            request.metadata().contains_key(ACCEPT_STALE) && self.listener == ApiListener::Local;
        let permit = self.admit(method, request).await?;
        if !accepts_stale {
            self.barrier().await?;
            return Ok((permit, Freshness::Fresh));
        }
        match self.ctx.linearizer.barrier_if_led(self.leader_wait()).await {
            Ok(()) => Ok((permit, Freshness::Fresh)),
            Err(NotFresh::NoLeader | NotFresh::Behind) => match self.refusal_if_demoted().await {
                Some(refused) => Err(refused),
                None => Ok((permit, Freshness::Stale)),
            },
            Err(error) => Err(error.into()),
        }
    }
}

/// Whether a response includes everything committed before the call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Freshness {
    Fresh,
    Stale,
}

impl Freshness {
    /// Adds to an error that the records may be out of date: an object that is missing in them may exist by now.
    fn explain_error<T>(self, answer: Result<T, Status>) -> Result<T, Status> {
        answer.map_err(|status| match self {
            Self::Fresh => status,
            Self::Stale => Status::unavailable(format!(
                "the data may be out of date, because the managers have no quorum or this manager is behind: {}",
                status.message()
            )),
        })
    }

    /// The response to a read that can fail.
    fn respond<T>(self, result: Result<T, Status>) -> Answer<T> {
        self.explain_error(result).map(|body| self.mark(body))
    }

    /// Tells the client in the metadata if the response is stale.
    fn mark<T>(self, answer: T) -> Response<T> {
        let mut response = Response::new(answer);
        if self == Self::Stale {
            response.metadata_mut().insert(STALE, MetadataValue::from_static("1"));
        }
        response
    }
}

#[tonic::async_trait]
impl Control for ControlService {
    /// Responds from this manager's view, even without a leader, because the caller may want to know why there is none.
    async fn get_cluster(&self, request: Request<GetClusterRequest>) -> Answer<GetClusterResponse> {
        let permit = self.admit(Method::GetCluster, request).await?;
        cluster::get(&self.ctx, permit.scope()).await.map(Response::new)
    }

    async fn get_join_token(&self, request: Request<GetJoinTokenRequest>) -> Answer<JoinTokenResponse> {
        let audit_record = self.begin_audit(Method::GetJoinToken, &request);
        let call = async {
            let permit = self.admit_fresh(Method::GetJoinToken, request).await?;
            cluster::join_token(&self.ctx, permit.request()).map(Response::new)
        };
        audit_record.close(call).await
    }

    async fn rotate_join_token(&self, request: Request<RotateJoinTokenRequest>) -> Answer<JoinTokenResponse> {
        let audit_record = self.begin_audit(Method::RotateJoinToken, &request);
        let call = async {
            let permit = self.admit(Method::RotateJoinToken, request).await?;
            cluster::rotate(&self.ctx, permit).await.map(Response::new)
        };
        audit_record.close(call).await
    }

    async fn update_cluster(&self, request: Request<UpdateClusterRequest>) -> Answer<UpdateClusterResponse> {
        let audit_record = self.begin_audit(Method::UpdateCluster, &request);
        let call = async {
            let permit = self.admit(Method::UpdateCluster, request).await?;
            root::update(&self.ctx, permit).await.map(Response::new)
        };
        audit_record.close(call).await
    }

    async fn rotate_root(&self, request: Request<RotateRootRequest>) -> Answer<RotateRootResponse> {
        let audit_record = self.begin_audit(Method::RotateRoot, &request);
        let call = async {
            let permit = self.admit_fresh(Method::RotateRoot, request).await?;
            root::rotate(&self.ctx, permit).await.map(Response::new)
        };
        audit_record.close(call).await
    }

    async fn list_nodes(&self, request: Request<ListNodesRequest>) -> Answer<ListNodesResponse> {
        let (permit, freshness) = self.admit_read(Method::ListNodes, request).await?;
        if permit.scope().grants().is_some() {
            return Ok(freshness.mark(self.ctx.replica.read(node::list_for_deployer)));
        }
        Ok(freshness.mark(node::list(&self.ctx).await))
    }

    async fn get_node(&self, request: Request<GetNodeRequest>) -> Answer<GetNodeResponse> {
        let (permit, freshness) = self.admit_read(Method::GetNode, request).await?;
        freshness.respond(node::get(&self.ctx, permit.request()).await)
    }

    async fn update_node(&self, request: Request<UpdateNodeRequest>) -> Answer<UpdateNodeResponse> {
        let audit_record = self.begin_audit(Method::UpdateNode, &request);
        let object = audit_record.object();
        let call = async {
            let permit = self.admit(Method::UpdateNode, request).await?;
            if node::needs_barrier(&self.ctx, permit.request()) {
                self.barrier().await?;
            }
            node::update(&self.ctx, permit, &object).await.map(Response::new)
        };
        audit_record.close(call).await
    }

    async fn remove_node(&self, request: Request<RemoveNodeRequest>) -> Answer<RemoveNodeResponse> {
        let audit_record = self.begin_audit(Method::RemoveNode, &request);
        let object = audit_record.object();
        let call = async {
            let permit = self.admit_fresh(Method::RemoveNode, request).await?;
            node::remove(&self.ctx, permit, &object).await.map(Response::new)
        };
        audit_record.close(call).await
    }

    async fn create_network(&self, request: Request<CreateNetworkRequest>) -> Answer<CreateNetworkResponse> {
        let audit_record = self.begin_audit(Method::CreateNetwork, &request);
        let call = async {
            let permit = self.admit(Method::CreateNetwork, request).await?;
            network::create(&self.ctx, permit).await.map(Response::new)
        };
        audit_record.close(call).await
    }

    async fn list_networks(&self, request: Request<ListNetworksRequest>) -> Answer<ListNetworksResponse> {
        let (permit, freshness) = self.admit_read(Method::ListNetworks, request).await?;
        Ok(freshness.mark(network::list(&self.ctx, permit.scope())))
    }

    async fn get_network(&self, request: Request<GetNetworkRequest>) -> Answer<GetNetworkResponse> {
        let (permit, freshness) = self.admit_read(Method::GetNetwork, request).await?;
        freshness.respond(network::get(&self.ctx, permit.scope(), permit.request()))
    }

    async fn update_network(&self, request: Request<UpdateNetworkRequest>) -> Answer<UpdateNetworkResponse> {
        let audit_record = self.begin_audit(Method::UpdateNetwork, &request);
        let object = audit_record.object();
        let call = async {
            let permit = self.admit_fresh(Method::UpdateNetwork, request).await?;
            network::update(&self.ctx, permit, &object).await.map(Response::new)
        };
        audit_record.close(call).await
    }

    async fn remove_network(&self, request: Request<RemoveNetworkRequest>) -> Answer<RemoveNetworkResponse> {
        let audit_record = self.begin_audit(Method::RemoveNetwork, &request);
        let object = audit_record.object();
        let call = async {
            let permit = self.admit_fresh(Method::RemoveNetwork, request).await?;
            network::remove(&self.ctx, permit, &object).await.map(Response::new)
        };
        audit_record.close(call).await
    }

    async fn prune_networks(&self, request: Request<PruneNetworksRequest>) -> Answer<PruneNetworksResponse> {
        let audit_record = self.begin_audit(Method::PruneNetworks, &request);
        let call = async {
            let permit = self.admit(Method::PruneNetworks, request).await?;
            network::prune(&self.ctx, permit).await.map(Response::new)
        };
        audit_record.close(call).await
    }

    async fn list_policies(&self, request: Request<ListPoliciesRequest>) -> Answer<ListPoliciesResponse> {
        let (_, freshness) = self.admit_read(Method::ListPolicies, request).await?;
        Ok(freshness.mark(policy_counts::list(&self.ctx).await))
    }

    async fn test_policy(&self, request: Request<TestPolicyRequest>) -> Answer<TestPolicyResponse> {
        let (permit, freshness) = self.admit_read(Method::TestPolicy, request).await?;
        freshness.respond(self.ctx.replica.read(|state| policy::test(state, permit.request())))
    }

    async fn list_endpoints(&self, request: Request<ListEndpointsRequest>) -> Answer<ListEndpointsResponse> {
        let (_, freshness) = self.admit_read(Method::ListEndpoints, request).await?;
        Ok(freshness.mark(endpoint::list(&self.ctx)))
    }

    async fn set_lock(&self, request: Request<SetLockRequest>) -> Answer<UnlockKeyResponse> {
        let audit_record = self.begin_audit(Method::SetLock, &request);
        let call = async {
            let permit = self.admit(Method::SetLock, request).await?;
            lock::set(&self.ctx, permit).await.map(Response::new)
        };
        audit_record.close(call).await
    }

    async fn get_unlock_key(&self, request: Request<GetUnlockKeyRequest>) -> Answer<UnlockKeyResponse> {
        let audit_record = self.begin_audit(Method::GetUnlockKey, &request);
        let call = async {
            self.admit_fresh(Method::GetUnlockKey, request).await?;
            lock::key(&self.ctx).map(Response::new)
        };
        audit_record.close(call).await
    }

    async fn create_service(&self, request: Request<CreateServiceRequest>) -> Answer<CreateServiceResponse> {
        let audit_record = self.begin_audit(Method::CreateService, &request);
        let call = async {
            let permit = self.admit_fresh(Method::CreateService, request).await?;
            service::create(&self.ctx, permit).await.map(Response::new)
        };
        audit_record.close(call).await
    }

    async fn update_service(&self, request: Request<UpdateServiceRequest>) -> Answer<UpdateServiceResponse> {
        let audit_record = self.begin_audit(Method::UpdateService, &request);
        let object = audit_record.object();
        let call = async {
            let permit = self.admit_fresh(Method::UpdateService, request).await?;
            service::update(&self.ctx, permit, &object).await.map(Response::new)
        };
        audit_record.close(call).await
    }

    async fn remove_service(&self, request: Request<RemoveServiceRequest>) -> Answer<RemoveServiceResponse> {
        let audit_record = self.begin_audit(Method::RemoveService, &request);
        let object = audit_record.object();
        let call = async {
            let permit = self.admit_fresh(Method::RemoveService, request).await?;
            service::remove(&self.ctx, permit, &object).await.map(Response::new)
        };
        audit_record.close(call).await
    }

    async fn run_job(&self, request: Request<JobRequest>) -> Answer<RunJobResponse> {
        let audit_record = self.begin_audit(Method::RunJob, &request);
        let object = audit_record.object();
        let call = async {
            let permit = self.admit_fresh(Method::RunJob, request).await?;
            job::run(&self.ctx, permit, &object).await.map(Response::new)
        };
        audit_record.close(call).await
    }

    async fn stop_job(&self, request: Request<JobRequest>) -> Answer<StopJobResponse> {
        let audit_record = self.begin_audit(Method::StopJob, &request);
        let object = audit_record.object();
        let call = async {
            let permit = self.admit_fresh(Method::StopJob, request).await?;
            job::stop(&self.ctx, permit, &object).await.map(Response::new)
        };
        audit_record.close(call).await
    }

    async fn rebalance_service(
        &self,
        request: Request<RebalanceServiceRequest>,
    ) -> Answer<RebalanceServiceResponse> {
        let audit_record = self.begin_audit(Method::RebalanceService, &request);
        let object = audit_record.object();
        let call = async {
            let permit = self.admit_fresh(Method::RebalanceService, request).await?;
            rebalance::start(&self.ctx, permit, &object).await.map(Response::new)
        };
        audit_record.close(call).await
    }

    async fn list_services(&self, request: Request<ListServicesRequest>) -> Answer<ListServicesResponse> {
        let (permit, freshness) = self.admit_read(Method::ListServices, request).await?;
        freshness.respond(service_list::list(&self.ctx, &permit))
    }

    async fn list_tasks(&self, request: Request<ListTasksRequest>) -> Answer<ListTasksResponse> {
        let (permit, freshness) = self.admit_read(Method::ListTasks, request).await?;
        freshness.respond(task_list::list(&self.ctx, &permit))
    }

    async fn read_stats(&self, request: Request<ReadStatsRequest>) -> Answer<ReadStatsResponse> {
        let (permit, freshness) = self.admit_read(Method::ReadStats, request).await?;
        freshness.respond(stats::read(&self.ctx, &permit).await)
    }

    async fn get_drain(&self, request: Request<GetDrainRequest>) -> Answer<GetDrainResponse> {
        let permit = self.admit_fresh(Method::GetDrain, request).await?;
        drain::get(&self.ctx, permit.request()).map(Response::new)
    }

    async fn resolve_image(&self, request: Request<ResolveImageRequest>) -> Answer<ImageResolution> {
        let (permit, request) = self.admit(Method::ResolveImage, request).await?.split();
        image::resolve(&self.ctx, permit.scope(), request).await.map(Response::new)
    }

    async fn check_changes(
        &self,
        request: Request<Streaming<PlannedChange>>,
    ) -> Answer<CheckChangesResponse> {
        let (permit, changes) = self.admit_fresh(Method::CheckChanges, request).await?.split();
        check::check_changes(&self.ctx, permit.scope(), changes).await.map(Response::new)
    }

    async fn create_file(&self, request: Request<CreateFileRequest>) -> Answer<CreateFileResponse> {
        let audit_record = self.begin_audit(Method::CreateFile, &request);
        let call = async {
            let permit = self.admit(Method::CreateFile, request).await?;
            secrets_and_configs::create(&self.ctx, permit).await.map(Response::new)
        };
        audit_record.close(call).await
    }

    async fn update_file(&self, request: Request<UpdateFileRequest>) -> Answer<UpdateFileResponse> {
        let audit_record = self.begin_audit(Method::UpdateFile, &request);
        let object = audit_record.object();
        let call = async {
            let permit = self.admit_fresh(Method::UpdateFile, request).await?;
            secrets_and_configs::update(&self.ctx, permit, &object).await.map(Response::new)
        };
        audit_record.close(call).await
    }

    async fn remove_file(&self, request: Request<RemoveFileRequest>) -> Answer<RemoveFileResponse> {
        let audit_record = self.begin_audit(Method::RemoveFile, &request);
        let object = audit_record.object();
        let call = async {
            let permit = self.admit_fresh(Method::RemoveFile, request).await?;
            secrets_and_configs::remove(&self.ctx, permit, &object).await.map(Response::new)
        };
        audit_record.close(call).await
    }

    async fn list_files(&self, request: Request<ListFilesRequest>) -> Answer<ListFilesResponse> {
        let (permit, freshness) = self.admit_read(Method::ListFiles, request).await?;
        freshness.respond(secrets_and_configs::list(&self.ctx, permit.scope(), permit.request()))
    }

    async fn list_volumes(&self, request: Request<ListVolumesRequest>) -> Answer<ListVolumesResponse> {
        let (permit, freshness) = self.admit_read(Method::ListVolumes, request).await?;
        let mut response = self.ctx.replica.read(|state| volume::list(state, permit.scope()));
        if permit.request().with_sizes {
            super::streams::add_sizes(&self.ctx, &mut response.volumes).await;
        }
        Ok(freshness.mark(response))
    }

    async fn adopt_volumes(&self, request: Request<AdoptVolumesRequest>) -> Answer<AdoptVolumesResponse> {
        let audit_record = self.begin_audit(Method::AdoptVolumes, &request);
        let object = audit_record.object();
        let call = async {
            let permit = self.admit_fresh(Method::AdoptVolumes, request).await?;
            volume::adopt(&self.ctx, permit, &object).await.map(Response::new)
        };
        audit_record.close(call).await
    }

    async fn forget_volume(&self, request: Request<ForgetVolumeRequest>) -> Answer<ForgetVolumeResponse> {
        let audit_record = self.begin_audit(Method::ForgetVolume, &request);
        let call = async {
            let permit = self.admit_fresh(Method::ForgetVolume, request).await?;
            volume::forget(&self.ctx, permit).await.map(Response::new)
        };
        audit_record.close(call).await
    }

    type BackupStream = BackupStream;

    async fn backup(&self, request: Request<BackupRequest>) -> Answer<BackupStream> {
        let audit_record = self.begin_audit(Method::Backup, &request);
        let call = async {
            let (_, params) = self.admit(Method::Backup, request).await?.split();
            let passphrase =
                Passphrase::new(params.passphrase).map_err(|e| Status::invalid_argument(e.to_string()))?;
            self.barrier().await?;
            backup::backup(&self.ctx, passphrase).await.map(Response::new)
        };
        audit_record.close(call).await
    }

    async fn create_join_token(
        &self,
        request: Request<CreateJoinTokenRequest>,
    ) -> Answer<CreateJoinTokenResponse> {
        let audit_record = self.begin_audit(Method::CreateJoinToken, &request);
        let call = async {
            let permit = self.admit_fresh(Method::CreateJoinToken, request).await?;
            token::create(&self.ctx, permit).await.map(Response::new)
        };
        audit_record.close(call).await
    }

    async fn list_join_tokens(
        &self,
        request: Request<ListJoinTokensRequest>,
    ) -> Answer<ListJoinTokensResponse> {
        let (_, freshness) = self.admit_read(Method::ListJoinTokens, request).await?;
        Ok(freshness.mark(token::list(&self.ctx)))
    }

    async fn revoke_join_token(
        &self,
        request: Request<RevokeJoinTokenRequest>,
    ) -> Answer<RevokeJoinTokenResponse> {
        let audit_record = self.begin_audit(Method::RevokeJoinToken, &request);
        let object = audit_record.object();
        let call = async {
            let permit = self.admit_fresh(Method::RevokeJoinToken, request).await?;
            token::revoke(&self.ctx, permit, &object).await.map(Response::new)
        };
        audit_record.close(call).await
    }

    async fn create_user(&self, request: Request<CreateUserRequest>) -> Answer<CreateUserResponse> {
        let audit_record = self.begin_audit(Method::CreateUser, &request);
        let call = async {
            let permit = self.admit_fresh(Method::CreateUser, request).await?;
            user::create(&self.ctx, permit).await.map(Response::new)
        };
        audit_record.close(call).await
    }

    async fn list_users(&self, request: Request<ListUsersRequest>) -> Answer<ListUsersResponse> {
        let (_, freshness) = self.admit_read(Method::ListUsers, request).await?;
        Ok(freshness.mark(user::list(&self.ctx)))
    }

    async fn remove_user(&self, request: Request<RemoveUserRequest>) -> Answer<RemoveUserResponse> {
        let audit_record = self.begin_audit(Method::RemoveUser, &request);
        let object = audit_record.object();
        let call = async {
            let permit = self.admit_fresh(Method::RemoveUser, request).await?;
            user::remove(&self.ctx, permit, &object).await.map(Response::new)
        };
        audit_record.close(call).await
    }

    async fn examine(&self, request: Request<ExamineRequest>) -> Answer<ExamineResponse> {
        let permit = self.admit(Method::Examine, request).await?;
        health::examine(&self.ctx, &permit).await.map(Response::new)
    }

    async fn ask_node(&self, request: Request<AskNodeRequest>) -> Answer<AskNodeResponse> {
        // A trace sends packets in a sandbox's name. Other requests change nothing, and `top` sends them every second.
        let kind = request.get_ref().question.as_ref().and_then(|question| question.kind.as_ref());
        let is_trace = matches!(kind, Some(question::Kind::Trace(_)));
        let audit_record = if is_trace { Some(self.begin_audit(Method::AskNode, &request)) } else { None };
        let call = async {
            let permit = self.admit(Method::AskNode, request).await?;
            health::ask_node(&self.ctx, permit).await.map(Response::new)
        };
        match audit_record {
            Some(audit_record) => audit_record.close(call).await,
            None => call.await,
        }
    }

    type WatchEventsStream = EventStream;

    /// Works without a quorum too, because the caller may be waiting for the quorum to return.
    async fn watch_events(&self, request: Request<WatchEventsRequest>) -> Answer<EventStream> {
        let permit = self.admit(Method::WatchEvents, request).await?;
        events::watch(&self.ctx, permit).map(Response::new)
    }
}
