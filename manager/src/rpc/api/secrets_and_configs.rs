//! Creates, changes, removes and lists secrets and configs.

use super::freshness::barrier;
use super::records::Records;
use super::{certificate_secrets, route_logins};
use crate::access::Authorized;
use crate::audit::AuditObject;
use crate::rpc::failure::{naming, refusal, unexpected};
use crate::rpc::{ManagerContext, request_id};
use std::sync::Arc;
use swarm_deployer::StackScope;
use swarm_identity::random;
use swarm_model::{Purpose, SecretOrConfig, SecretOrConfigData, SecretOrConfigId, SecretOrConfigKind};
use swarm_proto::{enum_field, v1};
use swarm_services::{SecretOrConfigError, SecretOrConfigSpec, read_secret_or_config};
use swarm_state::{Command, CreateFile, Reply, UpdateFile, Verb};
use tonic::Status;

pub async fn create(
    ctx: &ManagerContext,
    permit: Authorized<v1::CreateFileRequest>,
) -> Result<v1::CreateFileResponse, Status> {
    let (permit, params) = permit.split();
    let request = request_id(&params.request_id)?;
    if params.released_data.is_some() {
        barrier(ctx).await?;
    }
    let create = create_command(&*ctx.replica, permit.scope(), random::new_id(), params)?;
    let name_object = naming(format!("{} {:?}", create.kind, create.name));
    let command = permit.map(|()| Command::CreateFile(create));
    match ctx.proposer.propose(command, request).await.map_err(name_object)?.reply {
        Reply::File(id) => Ok(v1::CreateFileResponse { id: id.to_string() }),
        other => Err(unexpected(&other)),
    }
}

pub fn create_command(
    records: &impl Records,
    scope: &StackScope,
    id: SecretOrConfigId,
    params: v1::CreateFileRequest,
) -> Result<CreateFile, Status> {
    let kind = enum_field("kind", params.kind)?;
    let SecretOrConfigSpec { name, document, is_template } = read(kind, &params.document)?;
    let data = read_data(records, scope, (kind, &name), params.data, params.released_data)?;
    Ok(CreateFile { id, kind, name, document: document.into(), data, is_template })
}

/// Returns the given data, or the data that the object of this kind and name had in a release.
fn read_data(
    records: &impl Records,
    scope: &StackScope,
    (kind, name): (SecretOrConfigKind, &str),
    given: Vec<u8>,
    released: Option<v1::ReleasedData>,
) -> Result<Arc<SecretOrConfigData>, Status> {
    let Some(v1::ReleasedData { stack, number }) = released else {
        return Ok(Arc::new(SecretOrConfigData(given)));
    };
    if !given.is_empty() {
        return Err(Status::invalid_argument("data and released_data cannot be combined"));
    }
    records.read(|state| {
        let file = scope.released_file(state, (&stack, number), kind, name).map_err(|e| refusal(&e))?;
        Ok(Arc::clone(&file.data))
    })
}

fn read(kind: SecretOrConfigKind, document: &str) -> Result<SecretOrConfigSpec, Status> {
    read_secret_or_config(kind, document).map_err(|e| match e {
        SecretOrConfigError::NotSupported(_) => Status::unimplemented(e.to_string()),
        _ => Status::invalid_argument(e.to_string()),
    })
}

/// Updates the labels of a secret or config, its data, or both. The caller must have waited for current records, because the reference is
/// resolved in them.
pub async fn update(
    ctx: &ManagerContext,
    permit: Authorized<v1::UpdateFileRequest>,
    object: &AuditObject,
) -> Result<v1::UpdateFileResponse, Status> {
    let (permit, params) = permit.split();
    let request = request_id(&params.request_id)?;
    let before = find(&*ctx.replica, permit.scope(), params.kind, &params.reference)?;
    object.set(&before.name, before.id.as_str());
    let update = update_command(&*ctx.replica, permit.scope(), &before, params)?;
    let name_object = naming(format!("{} {:?}", before.kind, before.name));
    let command = permit.map(|()| Command::UpdateFile(update));
    match ctx.proposer.propose(command, request).await.map_err(name_object)?.reply {
        Reply::File(_) => Ok(v1::UpdateFileResponse {}),
        other => Err(unexpected(&other)),
    }
}

pub fn update_command(
    records: &impl Records,
    scope: &StackScope,
    before: &SecretOrConfig,
    params: v1::UpdateFileRequest,
) -> Result<UpdateFile, Status> {
    let SecretOrConfigSpec { name, document, .. } = read(before.kind, &params.document)?;
    if name != before.name {
        return Err(Status::invalid_argument("only updates to Labels and Data are allowed"));
    }
    let data = read_data(records, scope, (before.kind, &name), params.data, params.released_data)?;
    // A request without data changes only the labels.
    let data = Some(data).filter(|data| !data.0.is_empty());
    let deferred = params.deferred_services.iter().map(|id| id.parse()).collect::<Result<_, _>>();
    let deferred =
        deferred.map_err(|_| Status::invalid_argument("deferred_services must be IDs of services"))?;
    let update = UpdateFile {
        file: before.id,
        document: document.into(),
        data,
        if_revision: params.if_revision,
        deferred,
    };
    certificate_secrets::check_update(records, scope, before, &update)?;
    route_logins::check_update(records, before, &update)?;
    Ok(update)
}

/// `kind` is a `v1::SecretOrConfigKind`.
pub fn find(
    records: &impl Records,
    scope: &StackScope,
    kind: i32,
    reference: &str,
) -> Result<SecretOrConfig, Status> {
    let kind = enum_field("kind", kind)?;
    records
        .read(|state| scope.file(state, kind, reference, Purpose::Change).cloned().map_err(|e| refusal(&e)))
}

/// Removes a secret or config that no service uses. The caller must have waited for current records.
pub async fn remove(
    ctx: &ManagerContext,
    permit: Authorized<v1::RemoveFileRequest>,
    object: &AuditObject,
) -> Result<v1::RemoveFileResponse, Status> {
    let params = permit.request();
    let request = request_id(&params.request_id)?;
    if ctx.replica.read(|state| state.answered(&request, Verb::RemoveFile)) == Some(Reply::Done) {
        return Ok(v1::RemoveFileResponse::default());
    }
    let SecretOrConfig { id, name, .. } =
        find(&*ctx.replica, permit.scope(), params.kind, &params.reference)?;
    object.set(&name, id.as_str());
    match ctx.proposer.propose(permit.map(|_| Command::RemoveFile { file: id }), request).await?.reply {
        Reply::Done => Ok(v1::RemoveFileResponse { id: id.to_string(), name }),
        other => Err(unexpected(&other)),
    }
}

pub fn list(
    ctx: &ManagerContext,
    scope: &StackScope,
    request: &v1::ListFilesRequest,
) -> Result<v1::ListFilesResponse, Status> {
    let kind: SecretOrConfigKind = enum_field("kind", request.kind)?;
    let files = ctx.replica.read(|state| match request.reference.as_str() {
        "" => Ok(state
            .files()
            .filter(|file| file.kind == kind && scope.includes(&file.stack))
            .map(to_message)
            .collect()),
        reference => {
            let found = scope.file(state, kind, reference, Purpose::Show).map_err(|e| refusal(&e));
            found.map(|file| vec![to_message(file)])
        }
    });
    Ok(v1::ListFilesResponse { files: files? })
}

fn to_message(file: &SecretOrConfig) -> v1::ServiceFile {
    v1::ServiceFile {
        id: file.id.to_string(),
        name: file.name.clone(),
        document: file.document.to_string(),
        data: match file.kind {
            SecretOrConfigKind::Secret => Vec::new(),
            SecretOrConfigKind::Config => file.data.0.clone(),
        },
        revision: file.revision,
        created_ms: file.created_ms,
        updated_ms: file.updated_ms,
    }
}
