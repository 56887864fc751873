//! `/secrets` and `/configs`.

use super::Api;
use crate::body::parse;
use crate::error::ApiError;
use crate::filter::Filters;
use crate::json_array;
use crate::node_role::require_manager;
use crate::request::ApiRequest;
use crate::response::{self, ApiResponse};
use crate::secrets_and_configs::{FILTERS, file, is_listed, split};
use hyper::StatusCode;
use serde_json::{Value, json};
use swarm_model::SecretOrConfigKind;
use swarm_proto::v1 as pb;

pub async fn list(
    api: &Api,
    kind: SecretOrConfigKind,
    api_request: &ApiRequest,
) -> Result<ApiResponse, ApiError> {
    let filters = Filters::parse(api_request.query.get("filters"), &FILTERS)?;
    require_manager(&api.calls.info().await?)?;
    let files = api.calls.files(kind, "").await?;
    json_array::respond(|mut array| async move {
        for shown in
            files.into_iter().map(|record| file(kind, &record)).filter(|shown| is_listed(shown, &filters))
        {
            array.push(&shown).await?;
        }
        Ok(array)
    })
    .await
}

pub async fn inspect(api: &Api, kind: SecretOrConfigKind, reference: &str) -> Result<ApiResponse, ApiError> {
    require_manager(&api.calls.info().await?)?;
    Ok(response::ok(&file(kind, &api.calls.file(kind, reference).await?)))
}

pub async fn create(
    api: &Api,
    kind: SecretOrConfigKind,
    api_request: &ApiRequest,
) -> Result<ApiResponse, ApiError> {
    require_manager(&api.calls.info().await?)?;
    let (document, data) = split(parse::<Value>(&api_request.body)?)?;
    let kind = pb::SecretOrConfigKind::from(kind).into();
    let request = pb::CreateFileRequest { kind, document, data, ..Default::default() };
    let created = api.calls.control().create_file(request).await.map_err(ApiError::of_change)?.into_inner();
    Ok(response::json(StatusCode::CREATED, &json!({ "ID": created.id })))
}

pub async fn update(
    api: &Api,
    kind: SecretOrConfigKind,
    reference: &str,
    api_request: &ApiRequest,
) -> Result<ApiResponse, ApiError> {
    let version = api_request.query.version(kind.as_str())?;
    require_manager(&api.calls.info().await?)?;
    let reference = api.calls.file(kind, reference).await?.id;
    let (document, data) = split(parse::<Value>(&api_request.body)?)?;
    let (kind, if_revision) = (pb::SecretOrConfigKind::from(kind).into(), Some(version));
    let request =
        pb::UpdateFileRequest { kind, reference, document, data, if_revision, ..Default::default() };
    api.calls.control().update_file(request).await.map_err(ApiError::of_change)?;
    Ok(response::empty(StatusCode::OK))
}

pub async fn remove(api: &Api, kind: SecretOrConfigKind, reference: &str) -> Result<ApiResponse, ApiError> {
    require_manager(&api.calls.info().await?)?;
    let reference = api.calls.file(kind, reference).await?.id;
    let kind = pb::SecretOrConfigKind::from(kind).into();
    let request = pb::RemoveFileRequest { kind, reference, ..Default::default() };
    api.calls.control().remove_file(request).await.map_err(ApiError::of_change)?;
    Ok(response::empty(StatusCode::NO_CONTENT))
}
