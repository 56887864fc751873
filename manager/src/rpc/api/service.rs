//! Creates, changes and removes services.

use super::policy::{unenforced_in_service, unmatched_rules};
use super::records::Records;
use super::rollback_help::with_rollback_help;
use super::service_data::{check_data, check_other_stacks, check_writers, sharing_warnings_of};
use super::service_gates::{self, check_canary_count, promotion_warning, release_part};
use super::service_warnings::{
    cluster_warnings, older_managers_warning, older_nodes_warning, private_alias_warnings, site_gap_warning,
    spec_warnings, unchecked_warning,
};
use super::volume::record_existing;
use super::{certificate_secrets, route_logins, routes};
use crate::access::Authorized;
use crate::audit::AuditObject;
use crate::rpc::anonymous_volumes::{anonymous_volume_warning, hook_warnings};
use crate::rpc::backup_status::check_destination;
use crate::rpc::failure::{naming, refusal, unexpected};
use crate::rpc::{ManagerContext, request_id};
use swarm_deployer::{StackScope, network_outside_stack};
use swarm_identity::random;
use swarm_model::{
    DnsName, NETWORK_LABELS_NEED_UPGRADE, NetworkLabels, ONE_OFF_LABEL, POLICY_LEVEL, Purpose,
    READ_SOCKET_LEVEL, RegistryLogin, SAFE_DEFAULTS_LEVEL, STEP_JOB_LABEL, SecretOrConfigKind, Service,
    ServiceId, StoredSpec, has_read_socket,
};
use swarm_proto::v1;
use swarm_services::{
    AcceptedService, DocumentError, FoundNetwork, SecretOrConfigError, ended_backup_warnings, inherit_login,
    is_built_in_network, read_service, replica_volume_warning, same_container_versions, with_host_ips,
};
use swarm_state::{
    Command, CreateService, ReleasePart, Reply, ServiceChange, State, UpdateService, Verb, check_service_size,
};
use tonic::Status;

pub async fn create(
    ctx: &ManagerContext,
    permit: Authorized<v1::CreateServiceRequest>,
) -> Result<v1::CreateServiceResponse, Status> {
    let request = request_id(&permit.request().request_id)?;
    let (create, mut warnings) = create_command(&*ctx.replica, permit.scope(), permit.request())?;
    let name_object = naming(format!("service \"{}\"", create.spec.name));
    let command = permit.map(|_| Command::CreateService(Box::new(create)));
    warnings.extend(ctx.replica.read(|state| check_sharing(state, &command))?);
    warnings.extend(record_existing(ctx, command.scope(), command.request(), request).await?);
    match ctx.proposer.propose(command, request).await.map_err(name_object)?.reply {
        Reply::Service { service, .. } => {
            let warnings = ctx.replica.read(cluster_warnings).into_iter().chain(warnings).collect();
            Ok(v1::CreateServiceResponse { id: service.to_string(), warnings })
        }
        other => Err(unexpected(&other)),
    }
}

fn check_sharing(state: &State, command: &Authorized<Command>) -> Result<Vec<String>, Status> {
    let mut warnings = check_other_stacks(state, command.scope(), command.request())?;
    warnings.extend(sharing_warnings_of(state, command.scope(), command.request()));
    Ok(warnings)
}

/// Returns the command and the warnings about its spec.
pub fn create_command(
    records: &impl Records,
    scope: &StackScope,
    params: &v1::CreateServiceRequest,
) -> Result<(CreateService, Vec<String>), Status> {
    let id: ServiceId = random::new_id();
    let default_name = format!("service-{}", id.short()).parse().map_err(|_| Status::internal("no name"))?;
    let AcceptedService { spec, mut warnings } =
        read_spec(records, scope, (&params.document, &params.registry_login), &default_name, None)?;
    let release = release_part(params.release.as_ref());
    service_gates::check_runs_hook(release)?;
    check_canary_count(&spec, None, release)?;
    warnings.extend(records.read(|state| unmatched_rules(state, scope, &spec, &params.deployed_with)));
    warnings.extend(records.read(|state| private_alias_warnings(state, scope, id, &spec)));
    warnings.extend(records.read(|state| hook_warnings(state, id, &spec)));
    Ok((CreateService { id, spec, release }, warnings))
}

fn read_spec(
    records: &impl Records,
    scope: &StackScope,
    (document, login): (&str, &str),
    default_name: &DnsName,
    previous: Option<&StoredSpec>,
) -> Result<AcceptedService, Status> {
    let login = if login.is_empty() { None } else { Some(RegistryLogin(login.to_owned())) };
    let find_network = |reference: &str| {
        let found =
            records.read(|state| scope.network(state, reference, Purpose::Show).ok().map(FoundNetwork::from));
        found.or_else(|| is_built_in_network(reference).then_some(FoundNetwork::BuiltIn))
    };
    let is_hidden = |kind: SecretOrConfigKind, name: &str| {
        scope.grants().is_some()
            && records.read(|state| scope.file(state, kind, name, Purpose::Show).is_err())
    };
    let mut accepted =
        read_service(document, login, default_name, previous, &find_network).map_err(|e| match e {
            DocumentError::NoNetwork(name) if scope.grants().is_some() => {
                refusal(&network_outside_stack(&name))
            }
            // A deployer cannot learn the ID of another stack's secret or config, so its document has only the name.
            DocumentError::File(SecretOrConfigError::Reference { kind, name }) if is_hidden(kind, &name) => {
                Status::permission_denied(format!("{kind} \"{name:.80}\" is not in your stack"))
            }
            DocumentError::NoNetwork(_) => Status::not_found(e.to_string()),
            DocumentError::NotSupported(_) => Status::unimplemented(e.to_string()),
            _ => Status::invalid_argument(e.to_string()),
        })?;
    for (label, owner) in [(ONE_OFF_LABEL, "`swarmctl service run`"), (STEP_JOB_LABEL, "pre_start steps")] {
        if accepted.spec.labels.contains_key(label) {
            return Err(Status::invalid_argument(format!(
                "the label \"{label}\" is reserved for the jobs of {owner}, which cannot be changed"
            )));
        }
    }
    check_service_size(&accepted.spec).map_err(|e| refusal(&e))?;
    let check_endpoints = |spec: &StoredSpec| records.read(|state| state.check_task_endpoint_sizes(spec));
    // A service that is over the limit already must remain updatable.
    if previous.is_none_or(|previous| check_endpoints(previous).is_ok()) {
        check_endpoints(&accepted.spec).map_err(|e| refusal(&e))?;
    }
    if has_read_socket(&accepted.spec.labels)
        && records.read(|state| state.feature_level()) < READ_SOCKET_LEVEL
    {
        return Err(Status::failed_precondition(
            "a manager is too old for the label \"swarm.socket\"; upgrade all managers first",
        ));
    }
    if NetworkLabels::parse(&accepted.spec.labels).is_ok_and(|labels| labels.changes_traffic())
        && records.read(|state| state.feature_level()) < POLICY_LEVEL
    {
        return Err(Status::failed_precondition(NETWORK_LABELS_NEED_UPGRADE));
    }
    records.read(|state| routes::check_level(state, &mut accepted, previous))?;
    records.read(|state| service_gates::check_level(state, &mut accepted, previous))?;
    check_writers(&accepted.spec, previous)?;
    certificate_secrets::check_service(records, scope, &accepted.spec, previous)?;
    accepted.warnings.extend(route_logins::check_service(records, scope, &accepted.spec, previous)?);
    accepted.warnings.extend(records.read(|state| routes::clear_text_warning(state, &accepted.spec)));
    accepted.warnings.extend(records.read(|state| service_gates::older_node_warning(state, &accepted.spec)));
    accepted.warnings.extend(records.read(|state| check_destination(state, &accepted.spec, previous))?);
    accepted.warnings.extend(spec_warnings(&accepted.spec));
    accepted.warnings.extend(records.read(|state| older_nodes_warning(state, &accepted.spec)));
    accepted.warnings.extend(records.read(|state| older_managers_warning(state, &accepted.spec)));
    Ok(accepted)
}

/// Changes a service. The caller must have waited for current records, because the reference is resolved in them.
pub async fn update(
    ctx: &ManagerContext,
    permit: Authorized<v1::UpdateServiceRequest>,
    object: &AuditObject,
) -> Result<v1::UpdateServiceResponse, Status> {
    let params = permit.request();
    let request = request_id(&params.request_id)?;
    let before = find(&*ctx.replica, permit.scope(), &params.reference)?;
    object.set(before.spec.name.as_str(), before.id.as_str());
    let (update, mut warnings) = update_command(&*ctx.replica, permit.scope(), &before, params)?;
    let name_object = naming(format!("service \"{}\"", before.spec.name));
    let is_back = params.rollback;
    let add_help = |status| if is_back { with_rollback_help(&*ctx.replica, &before, status) } else { status };
    // `stack deploy` says so itself.
    let has_canaries =
        !params.is_redeploy && matches!(&update.change, ServiceChange::To(spec) if spec.canaries > 0);
    let command = permit.map(|_| Command::UpdateService(Box::new(update)));
    warnings.extend(ctx.replica.read(|state| check_sharing(state, &command))?);
    warnings.extend(record_existing(ctx, command.scope(), command.request(), request).await?);
    let done = ctx.proposer.propose(command, request).await.map_err(name_object).map_err(add_help)?;
    // The update is committed, so a manager that stays behind only omits the warning.
    if has_canaries && ctx.linearizer.applied_here(done.index).await.is_ok() {
        warnings.extend(ctx.replica.read(|state| {
            state
                .service(&before.id)
                .filter(|updated| updated.version != before.version)
                .and_then(promotion_warning)
        }));
    }
    match done.reply {
        Reply::Service { .. } => {
            let warnings = ctx.replica.read(cluster_warnings).into_iter().chain(warnings).collect();
            Ok(v1::UpdateServiceResponse { warnings })
        }
        other => Err(unexpected(&other)),
    }
}

/// Returns the command and the warnings about its spec.
pub fn update_command(
    records: &impl Records,
    scope: &StackScope,
    before: &Service,
    params: &v1::UpdateServiceRequest,
) -> Result<(UpdateService, Vec<String>), Status> {
    let knows_safe_defaults =
        before.stack.is_some() && records.read(|state| state.feature_level()) >= SAFE_DEFAULTS_LEVEL;
    let has_safe_defaults = params.wants_safe_defaults && knows_safe_defaults;
    let release = ReleasePart { has_safe_defaults, ..release_part(params.release.as_ref()) };
    if params.rollback || params.is_redeploy {
        service_gates::check_runs_hook(release)?;
    }
    if params.rollback {
        let mut warnings = Vec::new();
        if let Some(target) = before.rollback_target() {
            certificate_secrets::check_service(records, scope, &target.spec, Some(&before.spec))?;
            check_writers(&target.spec, Some(&before.spec))?;
            warnings = records.read(|state| check_data(state, before, &target.spec, params))?;
            warnings.extend(replica_volume_warning(&target.spec));
            warnings.extend(ended_backup_warnings(&before.spec, &target.spec));
            warnings.extend(route_logins::check_service(records, scope, &target.spec, Some(&before.spec))?);
        }
        return Ok((rollback_command(before, params, release)?, warnings));
    }
    // An older client drops the `HostIP` of ports, so it is copied from the current spec.
    let restored = if params.knows_host_ip { None } else { with_host_ips(&params.document, &before.spec) };
    let document = restored.as_ref().unwrap_or(&params.document);
    let AcceptedService { mut spec, mut warnings } =
        read_spec(records, scope, (document, &params.registry_login), &before.spec.name, Some(&before.spec))?;
    service_gates::check_skipped_hook(before, &spec, release)?;
    check_canary_count(&spec, Some(&before.spec), release)?;
    if restored.is_some() {
        warnings.push("kept HostIP, which this client does not know".to_owned());
    }
    warnings.extend(records.read(|state| check_data(state, before, &spec, params))?);
    warnings.extend(inherit_login(&mut spec, before));
    warnings.extend(records.read(|state| anonymous_volume_warning(state, before, &spec)));
    warnings.extend(records.read(|state| hook_warnings(state, before.id, &spec)));
    warnings.extend(records.read(|state| unenforced_in_service(state, &before.id, &spec)));
    warnings.extend(records.read(|state| unmatched_rules(state, scope, &spec, &params.deployed_with)));
    warnings.extend(records.read(|state| private_alias_warnings(state, scope, before.id, &spec)));
    let same_container = same_container_versions(before, &spec);
    if has_safe_defaults && !same_container.contains(&before.version) {
        warnings.extend(records.read(|state| site_gap_warning(state, before, &spec)));
        warnings.extend(records.read(|state| unchecked_warning(state, before, &spec)));
    }
    let update = UpdateService {
        service: before.id,
        change: ServiceChange::To(Box::new(spec)),
        // The hook may be skipped only at the revision that was checked.
        if_revision: params.if_revision.or(release.skips_hook.then_some(before.revision)),
        same_container,
        is_redeploy: params.is_redeploy,
        release,
    };
    Ok((update, warnings))
}

fn rollback_command(
    before: &Service,
    params: &v1::UpdateServiceRequest,
    release: ReleasePart,
) -> Result<UpdateService, Status> {
    if params.is_redeploy {
        return Err(Status::invalid_argument("a rollback cannot be a redeploy"));
    }
    Ok(UpdateService {
        service: before.id,
        change: ServiceChange::Back,
        // A rollback applies only to the revision that was read here, unless the caller names a revision.
        if_revision: Some(params.if_revision.unwrap_or(before.revision)),
        same_container: Vec::new(),
        is_redeploy: false,
        release,
    })
}

pub fn find(records: &impl Records, scope: &StackScope, reference: &str) -> Result<Service, Status> {
    records.read(|state| scope.service(state, reference, Purpose::Change).cloned().map_err(|e| refusal(&e)))
}

/// Removes a service. The caller must have waited for current records.
pub async fn remove(
    ctx: &ManagerContext,
    permit: Authorized<v1::RemoveServiceRequest>,
    object: &AuditObject,
) -> Result<v1::RemoveServiceResponse, Status> {
    let params = permit.request();
    let request = request_id(&params.request_id)?;
    if ctx.replica.read(|state| state.answered(&request, Verb::RemoveService)) == Some(Reply::Done) {
        return Ok(v1::RemoveServiceResponse::default());
    }
    let service = find(&*ctx.replica, permit.scope(), &params.reference)?;
    let Service { id, ref spec, .. } = service;
    object.set(spec.name.as_str(), id.as_str());
    // Every client's `stack rm` names services by their full ID, and nothing else distinguishes its requests.
    if params.reference != id.as_str() {
        ctx.replica.read(|state| state.check_single_removal(&service)).map_err(|e| refusal(&e))?;
    }
    match ctx.proposer.propose(permit.map(|_| Command::RemoveService { service: id }), request).await?.reply {
        Reply::Done => Ok(v1::RemoveServiceResponse { id: id.to_string(), name: spec.name.to_string() }),
        other => Err(unexpected(&other)),
    }
}
