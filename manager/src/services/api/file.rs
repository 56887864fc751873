//! Creates, changes, removes and lists secrets and configs.

use crate::access::Authorized;
use crate::audit::AuditObject;
use crate::services::failure::{naming, refusal, unexpected};
use crate::services::{ManagerContext, request_id};
use std::sync::Arc;
use swarm_identity::random;
use swarm_model::{FileData, FileKind, Purpose, ServiceFile};
use swarm_proto::{enum_field, v1};
use swarm_services::{FileError, FileSpec, read_file};
use swarm_state::{Command, CreateFile, Reply, UpdateFile, Verb};
use tonic::Status;

pub async fn create(
    ctx: &ManagerContext,
    permit: Authorized<v1::CreateFileRequest>,
) -> Result<v1::CreateFileResponse, Status> {
    let (permit, asked) = permit.split();
    let request = request_id(&asked.request_id)?;
    let kind = enum_field("kind", asked.kind)?;
    let data = Arc::new(FileData(asked.data));
    let FileSpec { name, document, is_template } = read(kind, &asked.document)?;
    let named = naming(format!("{kind} {name:?}"));
    let create =
        CreateFile { id: random::new_id(), kind, name, document: document.into(), data, is_template };
    match ctx
        .proposer
        .propose(permit.map(|()| Command::CreateFile(create)), request)
        .await
        .map_err(named)?
        .reply
    {
        Reply::File(id) => Ok(v1::CreateFileResponse { id: id.to_string() }),
        other => Err(unexpected(&other)),
    }
}

fn read(kind: FileKind, document: &str) -> Result<FileSpec, Status> {
    read_file(kind, document).map_err(|e| match e {
        FileError::NotSupported(_) => Status::unimplemented(e.to_string()),
        _ => Status::invalid_argument(e.to_string()),
    })
}

/// Changes the labels of a file, its data, or both. The caller must have waited for current records, because the reference is resolved in them.
pub async fn update(
    ctx: &ManagerContext,
    permit: Authorized<v1::UpdateFileRequest>,
    object: &AuditObject,
) -> Result<v1::UpdateFileResponse, Status> {
    let (permit, asked) = permit.split();
    let request = request_id(&asked.request_id)?;
    let kind = enum_field("kind", asked.kind)?;
    let data = Some(FileData(asked.data)).filter(|data| !data.0.is_empty()).map(Arc::new);
    let before = find(ctx, kind, &asked.reference, object)?;
    let FileSpec { name, document, .. } = read(kind, &asked.document)?;
    if name != before.name {
        return Err(Status::invalid_argument("only updates to Labels and Data are allowed"));
    }
    let (file, if_revision) = (before.id, asked.if_revision);
    let named = naming(format!("{kind} {name:?}"));
    let update = UpdateFile { file, document: document.into(), data, if_revision };
    match ctx
        .proposer
        .propose(permit.map(|()| Command::UpdateFile(update)), request)
        .await
        .map_err(named)?
        .reply
    {
        Reply::File(_) => Ok(v1::UpdateFileResponse {}),
        other => Err(unexpected(&other)),
    }
}

fn find(
    ctx: &ManagerContext,
    kind: FileKind,
    reference: &str,
    object: &AuditObject,
) -> Result<ServiceFile, Status> {
    ctx.replica.read(|state| {
        let file = state.resolve_file(kind, reference, Purpose::Change).map_err(|e| refusal(&e))?;
        object.set(&file.name, file.id.as_str());
        Ok(file.clone())
    })
}

/// Removes a file that no service uses. The caller must have waited for current records.
pub async fn remove(
    ctx: &ManagerContext,
    permit: Authorized<v1::RemoveFileRequest>,
    object: &AuditObject,
) -> Result<v1::RemoveFileResponse, Status> {
    let asked = permit.request();
    let request = request_id(&asked.request_id)?;
    if ctx.replica.read(|state| state.answered(&request, Verb::RemoveFile)) == Some(Reply::Done) {
        return Ok(v1::RemoveFileResponse::default());
    }
    let ServiceFile { id, name, .. } = find(ctx, enum_field("kind", asked.kind)?, &asked.reference, object)?;
    match ctx.proposer.propose(permit.map(|_| Command::RemoveFile { file: id }), request).await?.reply {
        Reply::Done => Ok(v1::RemoveFileResponse { id: id.to_string(), name }),
        other => Err(unexpected(&other)),
    }
}

pub fn list(ctx: &ManagerContext, request: &v1::ListFilesRequest) -> Result<v1::ListFilesResponse, Status> {
    let kind: FileKind = enum_field("kind", request.kind)?;
    let files = ctx.replica.read(|state| match request.reference.as_str() {
        "" => Ok(state.files().filter(|file| file.kind == kind).map(to_message).collect()),
        reference => {
            let found = state.resolve_file(kind, reference, Purpose::Show).map_err(|e| refusal(&e));
            found.map(|file| vec![to_message(file)])
        }
    });
    Ok(v1::ListFilesResponse { files: files? })
}

fn to_message(file: &ServiceFile) -> v1::ServiceFile {
    v1::ServiceFile {
        id: file.id.to_string(),
        name: file.name.clone(),
        document: file.document.to_string(),
        data: match file.kind {
            FileKind::Secret => Vec::new(),
            FileKind::Config => file.data.0.clone(),
        },
        revision: file.revision,
        created_ms: file.created_ms,
        updated_ms: file.updated_ms,
    }
}
