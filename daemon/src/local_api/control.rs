//! Serves the control API on the local socket. On a host that is not a manager, each call fails with an error that names the
//! managers.

use crate::daemon::Daemon;
use std::sync::Arc;
use swarm_manager::{BackupStream, EventStream};
use swarm_proto::v1::control_server::Control;
use swarm_proto::v1::{self as pb};
use tonic::{Request, Response, Status, Streaming};

/// Looks up the manager for each call, because this host can be promoted or demoted at any time.
pub struct LocalControl(pub Arc<Daemon>);

macro_rules! pass_on {
    ($($method:ident($request:ident) -> $response:ident;)+) => {
        #[tonic::async_trait]
        impl Control for LocalControl {
            type BackupStream = BackupStream;
            type WatchEventsStream = EventStream;

            async fn backup(
                &self,
                request: Request<pb::BackupRequest>,
            ) -> Result<Response<BackupStream>, Status> {
                self.0.control()?.backup(request).await
            }

            async fn watch_events(
                &self,
                request: Request<pb::WatchEventsRequest>,
            ) -> Result<Response<EventStream>, Status> {
                self.0.control()?.watch_events(request).await
            }

            async fn set_lock(
                &self,
                request: Request<pb::SetLockRequest>,
            ) -> Result<Response<pb::UnlockKeyResponse>, Status> {
                let response = self.0.control()?.set_lock(request).await?;
                crate::upkeep::lock::wait_until_sealed(&self.0).await?;
                Ok(response)
            }

            async fn check_changes(
                &self,
                request: Request<Streaming<pb::PlannedChange>>,
            ) -> Result<Response<pb::CheckChangesResponse>, Status> {
                self.0.control()?.check_changes(request).await
            }

            $(async fn $method(
                &self,
                request: Request<pb::$request>,
            ) -> Result<Response<pb::$response>, Status> {
                self.0.control()?.$method(request).await
            })+
        }
    };
}

pass_on! {
    get_cluster(GetClusterRequest) -> GetClusterResponse;
    get_join_token(GetJoinTokenRequest) -> JoinTokenResponse;
    rotate_join_token(RotateJoinTokenRequest) -> JoinTokenResponse;
    update_cluster(UpdateClusterRequest) -> UpdateClusterResponse;
    rotate_root(RotateRootRequest) -> RotateRootResponse;
    list_nodes(ListNodesRequest) -> ListNodesResponse;
    get_node(GetNodeRequest) -> GetNodeResponse;
    update_node(UpdateNodeRequest) -> UpdateNodeResponse;
    remove_node(RemoveNodeRequest) -> RemoveNodeResponse;
    create_network(CreateNetworkRequest) -> CreateNetworkResponse;
    list_networks(ListNetworksRequest) -> ListNetworksResponse;
    get_network(GetNetworkRequest) -> GetNetworkResponse;
    remove_network(RemoveNetworkRequest) -> RemoveNetworkResponse;
    update_network(UpdateNetworkRequest) -> UpdateNetworkResponse;
    list_policies(ListPoliciesRequest) -> ListPoliciesResponse;
    test_policy(TestPolicyRequest) -> TestPolicyResponse;
    prune_networks(PruneNetworksRequest) -> PruneNetworksResponse;
    examine(ExamineRequest) -> ExamineResponse;
    ask_node(AskNodeRequest) -> AskNodeResponse;
    list_endpoints(ListEndpointsRequest) -> ListEndpointsResponse;
    create_service(CreateServiceRequest) -> CreateServiceResponse;
    update_service(UpdateServiceRequest) -> UpdateServiceResponse;
    run_job(JobRequest) -> RunJobResponse;
    stop_job(JobRequest) -> StopJobResponse;
    rebalance_service(RebalanceServiceRequest) -> RebalanceServiceResponse;
    remove_service(RemoveServiceRequest) -> RemoveServiceResponse;
    list_services(ListServicesRequest) -> ListServicesResponse;
    list_tasks(ListTasksRequest) -> ListTasksResponse;
    read_stats(ReadStatsRequest) -> ReadStatsResponse;
    get_drain(GetDrainRequest) -> GetDrainResponse;
    resolve_image(ResolveImageRequest) -> ImageResolution;
    create_file(CreateFileRequest) -> CreateFileResponse;
    update_file(UpdateFileRequest) -> UpdateFileResponse;
    remove_file(RemoveFileRequest) -> RemoveFileResponse;
    list_files(ListFilesRequest) -> ListFilesResponse;
    list_volumes(ListVolumesRequest) -> ListVolumesResponse;
    adopt_volumes(AdoptVolumesRequest) -> AdoptVolumesResponse;
    forget_volume(ForgetVolumeRequest) -> ForgetVolumeResponse;
    get_unlock_key(GetUnlockKeyRequest) -> UnlockKeyResponse;
    create_join_token(CreateJoinTokenRequest) -> CreateJoinTokenResponse;
    list_join_tokens(ListJoinTokensRequest) -> ListJoinTokensResponse;
    revoke_join_token(RevokeJoinTokenRequest) -> RevokeJoinTokenResponse;
    create_user(CreateUserRequest) -> CreateUserResponse;
    list_users(ListUsersRequest) -> ListUsersResponse;
    remove_user(RemoveUserRequest) -> RemoveUserResponse;
}
