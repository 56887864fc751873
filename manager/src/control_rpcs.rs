//! Declares each RPC of the `Control` service once. CONTRIBUTING.md says how to add one.

/// Passes the table of control RPCs to the macro `$generate`. `access/method.rs` makes the permissions from it,
/// and `rpc/api/mod.rs` the server.
///
/// | Column | Meaning | Values |
/// | --- | --- | --- |
/// | `roles` | who may call it | `access::method::Roles` |
/// | `deployer` | whether a deployer may call it | `access::method::DeployerAccess` |
/// | `audit` | which calls the audit log records | the constructors of `audit::AuditRule` |
/// | `freshness` | how current this manager's records must be | `rpc::api::freshness::Freshness` |
/// | `action` | follows "may not" in an error message | |
/// | `handler` | serves an admitted `Call`; paths start at `rpc::api` | |
macro_rules! control_rpcs {
    ($generate:ident) => {
        $generate! {
            // ---- Cluster
            // The caller may want to know why there is no leader.
            GetCluster get_cluster(GetClusterRequest) -> GetClusterResponse {
                roles: Viewers, deployer: Scoped, audit: denials, freshness: LastKnown,
                action: "view the cluster",
                handler: |call| cluster::get(call.ctx, call.permit.scope()).await,
            }
            UpdateCluster update_cluster(UpdateClusterRequest) -> UpdateClusterResponse {
                roles: Admins, deployer: Denied, audit: always, freshness: Any,
                action: "change the cluster's settings",
                handler: |call| root::update(call.ctx, call.permit).await,
            }
            UpdateNotifications update_notifications(UpdateNotificationsRequest) -> UpdateNotificationsResponse {
                roles: Admins, deployer: Denied, audit: always, freshness: Current,
                action: "change the cluster's settings",
                handler: |call| notifications::update(call.ctx, call.permit).await,
            }
            RotateRoot rotate_root(RotateRootRequest) -> RotateRootResponse {
                roles: Admins, deployer: Denied, audit: always, freshness: Current,
                action: "rotate the root CA",
                handler: |call| root::rotate(call.ctx, call.permit).await,
            }
            SetLock set_lock(SetLockRequest) -> UnlockKeyResponse {
                roles: Admins, deployer: Denied, audit: always, freshness: Any,
                action: "lock or unlock the managers' files, or rotate the unlock key",
                handler: |call| lock::set(call.ctx, call.permit).await,
            }
            GetUnlockKey get_unlock_key(GetUnlockKeyRequest) -> UnlockKeyResponse {
                roles: Admins, deployer: Denied, audit: always, freshness: Current,
                action: "view the unlock key",
                handler: |call| lock::key(call.ctx),
            }
            // The handler waits for current records after it has checked the passphrase.
            Backup backup(BackupRequest) -> BackupStream {
                roles: Admins, deployer: Denied, audit: always, freshness: Any,
                action: "create a backup",
                handler: |call| backup::backup(call.ctx, call.permit).await,
            }
            // The caller may be waiting for the quorum to return.
            WatchEvents watch_events(WatchEventsRequest) -> EventStream {
                roles: Viewers, deployer: Denied, audit: denials, freshness: LastKnown,
                action: "watch events",
                handler: |call| events::watch(call.ctx, call.permit),
            }

            // ---- Join tokens and users
            GetJoinToken get_join_token(GetJoinTokenRequest) -> JoinTokenResponse {
                roles: Admins, deployer: Denied, audit: always, freshness: Current,
                action: "view a join token",
                handler: |call| cluster::join_token(call.ctx, call.permit.request()),
            }
            RotateJoinToken rotate_join_token(RotateJoinTokenRequest) -> JoinTokenResponse {
                roles: Admins, deployer: Denied, audit: always, freshness: Any,
                action: "rotate a join token",
                handler: |call| cluster::rotate(call.ctx, call.permit).await,
            }
            CreateJoinToken create_join_token(CreateJoinTokenRequest) -> CreateJoinTokenResponse {
                roles: Admins, deployer: Denied, audit: always, freshness: Current,
                action: "create join tokens",
                handler: |call| token::create(call.ctx, call.permit).await,
            }
            ListJoinTokens list_join_tokens(ListJoinTokensRequest) -> ListJoinTokensResponse {
                roles: Viewers, deployer: Denied, audit: denials, freshness: CurrentOrStale,
                action: "list join tokens",
                handler: |call| Ok(token::list(call.ctx)),
            }
            RevokeJoinToken revoke_join_token(RevokeJoinTokenRequest) -> RevokeJoinTokenResponse {
                roles: Admins, deployer: Denied, audit: always, freshness: Current,
                action: "revoke join tokens",
                handler: |call| token::revoke(call.ctx, call.permit, &call.object).await,
            }
            CreateUser create_user(CreateUserRequest) -> CreateUserResponse {
                roles: Admins, deployer: Denied, audit: always, freshness: Current,
                action: "create users",
                handler: |call| user::create(call.ctx, call.permit).await,
            }
            RenewUser renew_user(RenewUserRequest) -> CreateUserResponse {
                roles: Admins, deployer: Denied, audit: always, freshness: Current,
                action: "renew users",
                handler: |call| user::renew(call.ctx, call.permit, &call.object).await,
            }
            UpdateUser update_user(UpdateUserRequest) -> UpdateUserResponse {
                roles: Admins, deployer: Denied, audit: always, freshness: Current,
                action: "change users",
                handler: |call| user::update(call.ctx, call.permit, &call.object).await,
            }
            ListUsers list_users(ListUsersRequest) -> ListUsersResponse {
                roles: Viewers, deployer: Denied, audit: denials, freshness: CurrentOrStale,
                action: "list users",
                handler: |call| Ok(user::list(call.ctx)),
            }
            RemoveUser remove_user(RemoveUserRequest) -> RemoveUserResponse {
                roles: Admins, deployer: Denied, audit: always, freshness: Current,
                action: "remove users",
                handler: |call| user::remove(call.ctx, call.permit, &call.object).await,
            }

            // ---- Nodes
            ListNodes list_nodes(ListNodesRequest) -> ListNodesResponse {
                roles: Viewers, deployer: Scoped, audit: denials, freshness: CurrentOrStale,
                action: "view nodes",
                handler: |call| Ok(node::list(call.ctx, call.permit.scope()).await),
            }
            GetNode get_node(GetNodeRequest) -> GetNodeResponse {
                roles: Viewers, deployer: Denied, audit: denials, freshness: CurrentOrStale,
                action: "view nodes",
                handler: |call| node::get(call.ctx, call.permit.request()).await,
            }
            GetDrain get_drain(GetDrainRequest) -> GetDrainResponse {
                roles: Viewers, deployer: Denied, audit: denials, freshness: Current,
                action: "view nodes",
                handler: |call| drain::get(call.ctx, &call.permit).await,
            }
            // The handler waits for current records if it needs them, and lets only admins change a role.
            UpdateNode update_node(UpdateNodeRequest) -> UpdateNodeResponse {
                roles: Operators, deployer: Denied, audit: always, freshness: Any,
                action: "update nodes",
                handler: |call| node::update(call.ctx, call.permit, &call.object).await,
            }
            RemoveNode remove_node(RemoveNodeRequest) -> RemoveNodeResponse {
                roles: Admins, deployer: Denied, audit: always, freshness: Current,
                action: "remove nodes",
                handler: |call| node::remove(call.ctx, call.permit, &call.object).await,
            }
            Examine examine(ExamineRequest) -> ExamineResponse {
                roles: Viewers, deployer: Denied, audit: denials, freshness: LastKnown,
                action: "run diagnostics on nodes",
                handler: |call| health::examine(call.ctx, &call.permit).await,
            }
            // `permits_question` narrows the roles for each kind of request.
            AskNode ask_node(AskNodeRequest) -> AskNodeResponse {
                roles: Viewers, deployer: Denied, audit: traces, freshness: Any,
                action: "send requests to nodes",
                handler: |call| health::ask_node(call.ctx, call.permit).await,
            }

            // ---- Networks
            CreateNetwork create_network(CreateNetworkRequest) -> CreateNetworkResponse {
                roles: Operators, deployer: Scoped, audit: always, freshness: Any,
                action: "create networks",
                handler: |call| network::create(call.ctx, call.permit).await,
            }
            ListNetworks list_networks(ListNetworksRequest) -> ListNetworksResponse {
                roles: Viewers, deployer: Scoped, audit: denials, freshness: CurrentOrStale,
                action: "view networks",
                handler: |call| Ok(network::list(call.ctx, call.permit.scope())),
            }
            GetNetwork get_network(GetNetworkRequest) -> GetNetworkResponse {
                roles: Viewers, deployer: Scoped, audit: denials, freshness: CurrentOrStale,
                action: "view networks",
                handler: |call| network::get(call.ctx, call.permit.scope(), call.permit.request()),
            }
            UpdateNetwork update_network(UpdateNetworkRequest) -> UpdateNetworkResponse {
                roles: Operators, deployer: Denied, audit: always, freshness: Current,
                action: "update networks",
                handler: |call| network::update(call.ctx, call.permit, &call.object).await,
            }
            RemoveNetwork remove_network(RemoveNetworkRequest) -> RemoveNetworkResponse {
                roles: Operators, deployer: Scoped, audit: always, freshness: Current,
                action: "remove networks",
                handler: |call| network::remove(call.ctx, call.permit, &call.object).await,
            }
            PruneNetworks prune_networks(PruneNetworksRequest) -> PruneNetworksResponse {
                roles: Operators, deployer: Denied, audit: always, freshness: Any,
                action: "remove networks",
                handler: |call| network::prune(call.ctx, call.permit).await,
            }
            ListEndpoints list_endpoints(ListEndpointsRequest) -> ListEndpointsResponse {
                roles: Viewers, deployer: Denied, audit: denials, freshness: CurrentOrStale,
                action: "view endpoints",
                handler: |call| Ok(endpoint::list(call.ctx)),
            }
            ListPolicies list_policies(ListPoliciesRequest) -> ListPoliciesResponse {
                roles: Viewers, deployer: Denied, audit: denials, freshness: CurrentOrStale,
                action: "view network policies",
                handler: |call| Ok(policy_counts::list(call.ctx).await),
            }
            TestPolicy test_policy(TestPolicyRequest) -> TestPolicyResponse {
                roles: Viewers, deployer: Denied, audit: denials, freshness: CurrentOrStale,
                action: "view network policies",
                handler: |call| call.ctx.replica.read(|state| policy::test(state, call.permit.request())),
            }

            // ---- Services
            // A caller that can start any container is root on the nodes that take tasks.
            CreateService create_service(CreateServiceRequest) -> CreateServiceResponse {
                roles: Admins, deployer: Scoped, audit: always, freshness: Current,
                action: "create services",
                handler: |call| service::create(call.ctx, call.permit).await,
            }
            UpdateService update_service(UpdateServiceRequest) -> UpdateServiceResponse {
                roles: Admins, deployer: Scoped, audit: always, freshness: Current,
                action: "update services",
                handler: |call| service::update(call.ctx, call.permit, &call.object).await,
            }
            PromoteService promote_service(PromoteServiceRequest) -> PromoteServiceResponse {
                roles: Admins, deployer: Scoped, audit: always, freshness: Current,
                action: "promote canaries",
                handler: |call| gates::promote(call.ctx, call.permit, &call.object).await,
            }
            RemoveService remove_service(RemoveServiceRequest) -> RemoveServiceResponse {
                roles: Admins, deployer: Scoped, audit: always, freshness: Current,
                action: "remove services",
                handler: |call| service::remove(call.ctx, call.permit, &call.object).await,
            }
            RunJob run_job(JobRequest) -> RunJobResponse {
                roles: Admins, deployer: Scoped, audit: always, freshness: Current,
                action: "run and stop jobs",
                handler: |call| job::run(call.ctx, call.permit, &call.object).await,
            }
            StopJob stop_job(JobRequest) -> StopJobResponse {
                roles: Admins, deployer: Scoped, audit: always, freshness: Current,
                action: "run and stop jobs",
                handler: |call| job::stop(call.ctx, call.permit, &call.object).await,
            }
            RebalanceService rebalance_service(RebalanceServiceRequest) -> RebalanceServiceResponse {
                roles: Admins, deployer: Scoped, audit: always, freshness: Current,
                action: "rebalance services",
                handler: |call| rebalance::start(call.ctx, call.permit, &call.object).await,
            }
            // Viewers get only a part of services and tasks: see `permits_details`.
            ListServices list_services(ListServicesRequest) -> ListServicesResponse {
                roles: Viewers, deployer: Scoped, audit: denials, freshness: CurrentOrStale,
                action: "view services",
                handler: |call| service_list::list(call.ctx, &call.permit),
            }
            ListTasks list_tasks(ListTasksRequest) -> ListTasksResponse {
                roles: Viewers, deployer: Scoped, audit: denials, freshness: CurrentOrStale,
                action: "view services",
                handler: |call| task_list::list(call.ctx, &call.permit),
            }
            ReadStats read_stats(ReadStatsRequest) -> ReadStatsResponse {
                roles: Viewers, deployer: Scoped, audit: denials, freshness: CurrentOrStale,
                action: "view the CPU and memory usage of services",
                handler: |call| stats::read(call.ctx, &call.permit).await,
            }
            // It uses the registry logins of services.
            ResolveImage resolve_image(ResolveImageRequest) -> ImageResolution {
                roles: Admins, deployer: Scoped, audit: rejections, freshness: Any,
                action: "look up images in registries",
                handler: |call| image::resolve(call.ctx, call.permit).await,
            }
            // It confirms a guess of a secret's data.
            CheckChanges check_changes(Streaming<PlannedChange>) -> CheckChangesResponse {
                roles: Admins, deployer: Scoped, audit: rejections, freshness: Current,
                action: "check service changes",
                handler: |call| check::check_changes(call.ctx, call.permit, &call.object).await,
            }

            // ---- Images that the managers store
            ListImages list_images(ListImagesRequest) -> ListImagesResponse {
                roles: Viewers, deployer: Scoped, audit: denials, freshness: CurrentOrStale,
                action: "list images",
                handler: |call| Ok(cluster_images::list(call.ctx, call.permit.scope()).await),
            }
            // These roles may also open the stream `PushImage`.
            ReuseImage reuse_image(ReuseImageRequest) -> ReuseImageResponse {
                roles: Admins, deployer: Scoped, audit: always, freshness: Current,
                action: "push images",
                handler: |call| cluster_images::reuse(call.ctx, call.permit).await,
            }
            RemoveImage remove_image(RemoveImageRequest) -> RemoveImageResponse {
                roles: Admins, deployer: Scoped, audit: always, freshness: Current,
                action: "remove images",
                handler: |call| cluster_images::remove(call.ctx, call.permit, &call.object).await,
            }

            // ---- The history of stacks
            CommitRelease commit_release(Streaming<CommitReleaseRequest>) -> CommitReleaseResponse {
                roles: Admins, deployer: Scoped, audit: always, freshness: Current,
                action: "deploy stacks",
                handler: |call| release_commit::commit(call.ctx, call.permit, &call.object, &call.caller_name).await,
            }
            GetReleaseProgress get_release_progress(GetReleaseProgressRequest) -> ReleaseProgress {
                roles: Viewers, deployer: Scoped, audit: denials, freshness: Current,
                action: "view releases",
                handler: |call| release_progress::get(call.ctx, &call.permit),
            }
            BeginRelease begin_release(BeginReleaseRequest) -> BeginReleaseResponse {
                roles: Admins, deployer: Scoped, audit: always, freshness: Any,
                action: "record releases",
                handler: |call| releases::begin(call.ctx, call.permit, &call.caller_name).await,
            }
            FailRelease fail_release(FailReleaseRequest) -> FailReleaseResponse {
                roles: Admins, deployer: Scoped, audit: always, freshness: Any,
                action: "record releases",
                handler: |call| releases::fail(call.ctx, call.permit).await,
            }
            RemoveRelease remove_release(RemoveReleaseRequest) -> RemoveReleaseResponse {
                roles: Admins, deployer: Scoped, audit: always, freshness: Any,
                action: "remove releases",
                handler: |call| releases::remove(call.ctx, call.permit).await,
            }
            ListReleases list_releases(ListReleasesRequest) -> ListReleasesResponse {
                roles: Viewers, deployer: Scoped, audit: denials, freshness: CurrentOrStale,
                action: "view releases",
                handler: |call| releases::list(call.ctx, &call.permit),
            }
            GetRelease get_release(GetReleaseRequest) -> GetReleaseResponse {
                roles: Viewers, deployer: Scoped, audit: denials, freshness: CurrentOrStale,
                action: "view releases",
                handler: |call| release_contents::get(call.ctx, &call.permit),
            }

            // ---- HTTP routes
            ListRoutes list_routes(ListRoutesRequest) -> ListRoutesResponse {
                roles: Viewers, deployer: Scoped, audit: denials, freshness: CurrentOrStale,
                action: "view routes",
                handler: |call| Ok(routes::list(call.ctx, call.permit.scope())),
            }
            CheckRoutes check_routes(CheckRoutesRequest) -> CheckRoutesResponse {
                roles: Viewers, deployer: Scoped, audit: denials, freshness: CurrentOrStale,
                action: "view routes",
                handler: |call| check_routes::check(call.ctx, &call.permit).await,
            }
            ReadRouteLogs read_route_logs(ReadRouteLogsRequest) -> ReadRouteLogsResponse {
                roles: Operators, deployer: Scoped, audit: denials, freshness: CurrentOrStale,
                action: "read the logs of routes",
                handler: |call| route_logs::read(call.ctx, &call.permit).await,
            }
            ReadRouteTraffic read_route_traffic(ReadRouteTrafficRequest) -> ReadRouteTrafficResponse {
                roles: Viewers, deployer: Scoped, audit: denials, freshness: CurrentOrStale,
                action: "view the traffic of routes",
                handler: |call| route_traffic::read(call.ctx, &call.permit).await,
            }
            ListCertificates list_certificates(ListCertificatesRequest) -> ListCertificatesResponse {
                roles: Viewers, deployer: Scoped, audit: denials, freshness: CurrentOrStale,
                action: "view certificates",
                handler: |call| Ok(certificates::list(call.ctx, call.permit.scope())),
            }
            // Each order counts against the CA's rate limits, which all stacks share.
            RenewCertificate renew_certificate(RenewCertificateRequest) -> RenewCertificateResponse {
                roles: Operators, deployer: Denied, audit: always, freshness: Current,
                action: "renew certificates",
                handler: |call| certificates::renew(call.ctx, call.permit).await,
            }

            // ---- Secrets and configs
            CreateFile create_file(CreateFileRequest) -> CreateFileResponse {
                roles: Admins, deployer: Scoped, audit: always, freshness: Any,
                action: "create secrets and configs",
                handler: |call| secrets_and_configs::create(call.ctx, call.permit).await,
            }
            UpdateFile update_file(UpdateFileRequest) -> UpdateFileResponse {
                roles: Admins, deployer: Scoped, audit: always, freshness: Current,
                action: "update secrets and configs",
                handler: |call| secrets_and_configs::update(call.ctx, call.permit, &call.object).await,
            }
            RemoveFile remove_file(RemoveFileRequest) -> RemoveFileResponse {
                roles: Admins, deployer: Scoped, audit: always, freshness: Current,
                action: "remove secrets and configs",
                handler: |call| secrets_and_configs::remove(call.ctx, call.permit, &call.object).await,
            }
            // Configs often contain passwords.
            ListFiles list_files(ListFilesRequest) -> ListFilesResponse {
                roles: Operators, deployer: Scoped, audit: denials, freshness: CurrentOrStale,
                action: "view secrets and configs",
                handler: |call| secrets_and_configs::list(call.ctx, call.permit.scope(), call.permit.request()),
            }

            // ---- Volumes
            ListVolumes list_volumes(ListVolumesRequest) -> ListVolumesResponse {
                roles: Viewers, deployer: Scoped, audit: denials, freshness: CurrentOrStale,
                action: "list volumes",
                handler: |call| Ok(volume::list(call.ctx, &call.permit).await),
            }
            AdoptVolumes adopt_volumes(AdoptVolumesRequest) -> AdoptVolumesResponse {
                roles: Admins, deployer: Denied, audit: always, freshness: Current,
                action: "change volume records",
                handler: |call| volume::adopt(call.ctx, call.permit, &call.object).await,
            }
            ForgetVolume forget_volume(ForgetVolumeRequest) -> ForgetVolumeResponse {
                roles: Admins, deployer: Denied, audit: always, freshness: Current,
                action: "change volume records",
                handler: |call| volume::forget(call.ctx, call.permit).await,
            }

            // ---- Backups of volumes
            // A user who may deploy can already mount the volumes.
            BackUpStack back_up_stack(BackUpStackRequest) -> BackUpStackResponse {
                roles: Admins, deployer: Scoped, audit: always, freshness: Current,
                action: "back up stacks",
                handler: |call| backups::back_up_stack(call.ctx, call.permit).await,
            }
            RestoreStack restore_stack(RestoreStackRequest) -> RestorePlan {
                roles: Admins, deployer: Scoped, audit: always, freshness: Current,
                action: "restore stacks",
                handler: |call| backups::restore_stack(call.ctx, call.permit).await,
            }
            // A stolen identity of a deployer must not cost the stack its backups too.
            RemoveBackups remove_backups(RemoveBackupsRequest) -> RemoveBackupsResponse {
                roles: Admins, deployer: Denied, audit: always, freshness: Current,
                action: "remove backups",
                handler: |call| backups::remove_backups(call.ctx, call.permit).await,
            }
        }
    };
}

pub(crate) use control_rpcs;
