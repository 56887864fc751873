//! `/services`.

use super::Api;
use super::networks::all;
use crate::answer::{self, Answer};
use crate::asked::Asked;
use crate::body::{at, parse, set};
use crate::error::ApiError;
use crate::field_names::correct_case;
use crate::filter::Filters;
use crate::service_networks::{names_networks, resolve_networks};
use crate::services::{FILTERS, add_defaults, is_listed, is_rollback, service, status};
use crate::standing::require_manager;
use hyper::StatusCode;
use serde_json::{Value, json};
use swarm_proto::v1 as pb;

pub async fn list(api: &Api, asked: &Asked) -> Result<Answer, ApiError> {
    let filters = Filters::parse(asked.query.get("filters"), &FILTERS)?;
    require_manager(&api.calls.info().await?)?;
    let mut listed = Vec::new();
    for one in api.calls.services("").await? {
        let mut shown = service(&one);
        if !is_listed(&shown, &filters) {
            continue;
        }
        if asked.query.is_set("status") {
            let status = status(&one, at(&shown, "/Spec"));
            set(&mut shown, "ServiceStatus", status);
        }
        listed.push(shown);
    }
    Ok(answer::ok(&listed.into()))
}

pub async fn inspect(api: &Api, reference: &str, asked: &Asked) -> Result<Answer, ApiError> {
    require_manager(&api.calls.info().await?)?;
    let mut shown = service(&api.calls.service(reference).await?);
    if asked.query.is_set("insertDefaults")
        && let Some(spec) = shown.get_mut("Spec")
    {
        add_defaults(spec);
    }
    Ok(answer::ok(&shown))
}

pub async fn create(api: &Api, asked: &Asked) -> Result<Answer, ApiError> {
    require_manager(&api.calls.info().await?)?;
    let request = pb::CreateServiceRequest {
        document: document(api, asked).await?,
        registry_login: asked.registry_login.clone(),
        ..Default::default()
    };
    let response =
        api.calls.control().create_service(request).await.map_err(ApiError::of_change)?.into_inner();
    let mut shown = json!({ "ID": response.id });
    if !response.warnings.is_empty() {
        set(&mut shown, "Warnings", response.warnings);
    }
    Ok(answer::json(StatusCode::CREATED, &shown))
}

pub async fn update(api: &Api, reference: &str, asked: &Asked) -> Result<Answer, ApiError> {
    let version = asked.query.version()?;
    let rollback = is_rollback(asked.query.get("rollback"))?;
    require_manager(&api.calls.info().await?)?;
    let current = api.calls.service(reference).await?;
    if rollback && at(&service(&current), "/PreviousSpec").is_null() {
        let description = format!("service {} does not have a previous spec", current.id);
        return Err(ApiError::rpc(tonic::Code::FailedPrecondition, description));
    }
    let request = pb::UpdateServiceRequest {
        reference: current.id,
        document: if rollback { String::new() } else { document(api, asked).await? },
        if_revision: Some(version),
        registry_login: asked.registry_login.clone(),
        rollback,
        ..Default::default()
    };
    let response =
        api.calls.control().update_service(request).await.map_err(ApiError::of_change)?.into_inner();
    let warnings = if response.warnings.is_empty() { Value::Null } else { response.warnings.into() };
    Ok(answer::ok(&json!({ "Warnings": warnings })))
}

/// The service's description, with its networks named as the cluster knows them.
async fn document(api: &Api, asked: &Asked) -> Result<String, ApiError> {
    let mut spec: Value = parse(&asked.body)?;
    correct_case(&mut spec);
    if names_networks(&spec) {
        resolve_networks(&mut spec, &all(api).await?)?;
    }
    Ok(spec.to_string())
}

pub async fn remove(api: &Api, reference: &str) -> Result<Answer, ApiError> {
    require_manager(&api.calls.info().await?)?;
    let reference = api.calls.service(reference).await?.id;
    let request = pb::RemoveServiceRequest { reference, ..Default::default() };
    api.calls.control().remove_service(request).await.map_err(ApiError::of_change)?;
    Ok(answer::empty(StatusCode::OK))
}
