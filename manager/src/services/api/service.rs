//! Creates, changes and removes services.

use super::service_warnings::{cluster_warnings, spec_warnings};
use crate::access::Authorized;
use crate::audit::AuditObject;
use crate::services::failure::{naming, refusal, unexpected};
use crate::services::{ManagerContext, request_id};
use swarm_identity::random;
use swarm_model::{DnsName, Purpose, RegistryLogin, Service, ServiceId, ServiceSpec};
use swarm_proto::v1;
use swarm_services::{
    AcceptedService, DocumentError, FoundNetwork, inherit_login, is_built_in_network, is_same_container,
    read_service, with_host_ips,
};
use swarm_state::{Command, CreateService, Reply, ServiceChange, UpdateService, Verb, check_service_size};
use tonic::Status;

pub async fn create(
    ctx: &ManagerContext,
    permit: Authorized<v1::CreateServiceRequest>,
) -> Result<v1::CreateServiceResponse, Status> {
    let request = request_id(&permit.request().request_id)?;
    let id: ServiceId = random::new_id();
    let asked = permit.request();
    let name = format!("service-{}", id.short()).parse().map_err(|_| Status::internal("no name"))?;
    let AcceptedService { spec, warnings } =
        read_spec(ctx, &asked.document, &asked.registry_login, &name, None)?;
    let named = naming(format!("service \"{}\"", spec.name));
    let command = permit.map(|_| Command::CreateService(Box::new(CreateService { id, spec })));
    match ctx.proposer.propose(command, request).await.map_err(named)?.reply {
        Reply::Service { service, .. } => {
            let warnings = ctx.replica.read(cluster_warnings).into_iter().chain(warnings).collect();
            Ok(v1::CreateServiceResponse { id: service.to_string(), warnings })
        }
        other => Err(unexpected(&other)),
    }
}

fn read_spec(
    ctx: &ManagerContext,
    document: &str,
    login: &str,
    name: &DnsName,
    previous: Option<&ServiceSpec>,
) -> Result<AcceptedService, Status> {
    let login = Some(login).filter(|login| !login.is_empty()).map(|login| RegistryLogin(login.to_owned()));
    let network = |reference: &str| {
        let found = ctx.replica.read(|state| Some(state.resolve_network(reference, Purpose::Show).ok()?.id));
        found.map(FoundNetwork::Cluster).or(is_built_in_network(reference).then_some(FoundNetwork::BuiltIn))
    };
    let mut accepted = read_service(document, login, name, previous, &network).map_err(|e| match e {
        DocumentError::NoNetwork(_) => Status::not_found(e.to_string()),
        DocumentError::NotSupported(_) => Status::unimplemented(e.to_string()),
        _ => Status::invalid_argument(e.to_string()),
    })?;
    check_service_size(&accepted.spec).map_err(|e| refusal(&e))?;
    accepted.warnings.extend(spec_warnings(&accepted.spec));
    Ok(accepted)
}

/// Changes a service. The caller must have waited for current records, because the reference is resolved in them.
pub async fn update(
    ctx: &ManagerContext,
    permit: Authorized<v1::UpdateServiceRequest>,
    object: &AuditObject,
) -> Result<v1::UpdateServiceResponse, Status> {
    let asked = permit.request();
    let request = request_id(&asked.request_id)?;
    let before = find(ctx, &asked.reference, object)?;
    let (change, warnings) = if asked.rollback {
        (ServiceChange::Back, Vec::new())
    } else {
        let restored = if asked.knows_host_ip { None } else { with_host_ips(&asked.document, &before.spec) };
        let document = restored.as_ref().unwrap_or(&asked.document);
        let AcceptedService { mut spec, mut warnings } =
            read_spec(ctx, document, &asked.registry_login, &before.spec.name, Some(&before.spec))?;
        warnings.extend(restored.map(|_| "kept HostIP, which this client does not know".to_owned()));
        warnings.extend(inherit_login(&mut spec, &before));
        (ServiceChange::To(Box::new(spec)), warnings)
    };
    // A rollback is for the version that the caller has seen, even if it does not say so.
    let if_revision = asked.if_revision.or(asked.rollback.then_some(before.revision));
    let same_container = match &change {
        ServiceChange::To(spec) => before
            .versions()
            .filter(|(_, known)| is_same_container(known, spec))
            .map(|(version, _)| version)
            .collect(),
        ServiceChange::Back => Vec::new(),
    };
    let update = UpdateService { service: before.id, change, if_revision, same_container };
    let named = naming(format!("service \"{}\"", before.spec.name));
    let command = permit.map(|_| Command::UpdateService(Box::new(update)));
    match ctx.proposer.propose(command, request).await.map_err(named)?.reply {
        Reply::Service { .. } => {
            let warnings = ctx.replica.read(cluster_warnings).into_iter().chain(warnings).collect();
            Ok(v1::UpdateServiceResponse { warnings })
        }
        other => Err(unexpected(&other)),
    }
}

fn find(ctx: &ManagerContext, reference: &str, object: &AuditObject) -> Result<Service, Status> {
    ctx.replica.read(|state| {
        let service = state.resolve_service(reference, Purpose::Change).map_err(|e| refusal(&e))?;
        object.set(service.spec.name.as_str(), service.id.as_str());
        Ok(service.clone())
    })
}

/// Removes a service. The caller must have waited for current records.
pub async fn remove(
    ctx: &ManagerContext,
    permit: Authorized<v1::RemoveServiceRequest>,
    object: &AuditObject,
) -> Result<v1::RemoveServiceResponse, Status> {
    let asked = permit.request();
    let request = request_id(&asked.request_id)?;
    if ctx.replica.read(|state| state.answered(&request, Verb::RemoveService)) == Some(Reply::Done) {
        return Ok(v1::RemoveServiceResponse::default());
    }
    let Service { id, spec, .. } = find(ctx, &asked.reference, object)?;
    match ctx.proposer.propose(permit.map(|_| Command::RemoveService { service: id }), request).await?.reply {
        Reply::Done => Ok(v1::RemoveServiceResponse { id: id.to_string(), name: spec.name.to_string() }),
        other => Err(unexpected(&other)),
    }
}
