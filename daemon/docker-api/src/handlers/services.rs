//! `/services`.

use super::Api;
use super::networks::all;
use crate::body::set;
use crate::error::ApiError;
use crate::filter::Filters;
use crate::json_array;
use crate::node_role::require_manager;
use crate::request::ApiRequest;
use crate::response::{self, ApiResponse};
use crate::service_networks::resolve_networks;
use crate::services::{FILTERS, is_listed, is_rollback, service, spec_of, status, with_inserted_defaults};
use hyper::StatusCode;
use serde_json::{Value, json};
use swarm_model::{ROUTE_LABEL_PREFIX, STACK_LABEL};
use swarm_proto::{stack_rollback_help, v1 as pb};
use swarm_spec::ServiceSpec;

pub async fn list(api: &Api, api_request: &ApiRequest) -> Result<ApiResponse, ApiError> {
    let filters = Filters::parse(api_request.query.get("filters"), &FILTERS)?;
    api.calls.require_lists().await?;
    let (calls, with_status) = (api.calls.clone(), api_request.query.is_set("status"));
    json_array::respond(|mut array| async move {
        let mut page = String::new();
        loop {
            let pb::ListServicesResponse { services, next_page } = calls.service_page(page).await?;
            for shown in services.iter().filter_map(|record| list_item(record, &filters, with_status)) {
                array.push(&shown).await?;
            }
            if next_page.is_empty() {
                return Ok(array);
            }
            page = next_page;
        }
    })
    .await
}

/// `None` if the filters leave the service out.
fn list_item(record: &pb::Service, filters: &Filters, with_status: bool) -> Option<Value> {
    let spec = spec_of(record);
    if !is_listed(record, &spec, filters) {
        return None;
    }
    let mut shown = service(record, &spec);
    if with_status {
        set(&mut shown, "ServiceStatus", status(record, &spec));
    }
    Some(shown)
}

pub async fn inspect(api: &Api, reference: &str, api_request: &ApiRequest) -> Result<ApiResponse, ApiError> {
    api.calls.require_lists().await?;
    let found = api.calls.service(reference).await?;
    let mut spec = spec_of(&found);
    if api_request.query.is_set("insertDefaults") {
        spec = with_inserted_defaults(spec);
    }
    Ok(response::ok(&service(&found, &spec)))
}

/// Docker's clients ask for this before they send a spec, and warn if it fails.
pub async fn resolve_image(api: &Api, image: String) -> Result<ApiResponse, ApiError> {
    let request = pb::ResolveImageRequest { image, ..Default::default() };
    let resolution = api.calls.control().resolve_image(request).await?.into_inner();
    if resolution.digest.is_empty() {
        return Err(ApiError::new(StatusCode::NOT_FOUND, resolution.error));
    }
    let descriptor = json!({ "mediaType": "application/vnd.oci.image.config.v1+json", "digest": resolution.digest, "size": 0 });
    Ok(response::ok(&json!({ "Descriptor": descriptor, "Platforms": [] })))
}

pub async fn create(api: &Api, api_request: &ApiRequest) -> Result<ApiResponse, ApiError> {
    require_manager(&api.calls.info().await?)?;
    let request = pb::CreateServiceRequest {
        document: read_spec(api, api_request).await?.to_json().to_string(),
        registry_login: api_request.registry_login.clone(),
        ..Default::default()
    };
    let response =
        api.calls.control().create_service(request).await.map_err(ApiError::of_change)?.into_inner();
    let mut shown = json!({ "ID": response.id });
    if !response.warnings.is_empty() {
        set(&mut shown, "Warnings", response.warnings);
    }
    Ok(response::json(StatusCode::CREATED, &shown))
}

pub async fn update(api: &Api, reference: &str, api_request: &ApiRequest) -> Result<ApiResponse, ApiError> {
    let version = api_request.query.version("service")?;
    let rollback = is_rollback(api_request.query.get("rollback"))?;
    require_manager(&api.calls.info().await?)?;
    let current = api.calls.service(reference).await?;
    if rollback && current.previous.is_empty() {
        let help = history_help(api, &current).await.unwrap_or_default();
        let description = format!("service {} does not have a previous spec{help}", current.id);
        return Err(ApiError::rpc(tonic::Code::FailedPrecondition, description));
    }
    let (document, own_warnings) = if rollback {
        (String::new(), [None, None])
    } else {
        let mut spec = read_spec(api, api_request).await?;
        let kept_fields = restore_unknown_fields(&mut spec, &current, api_request);
        (spec.to_json().to_string(), [kept_fields, removed_routes_warning(&spec, &current)])
    };
    let request = pb::UpdateServiceRequest {
        reference: current.id,
        document,
        if_revision: Some(version),
        registry_login: api_request.registry_login.clone(),
        rollback,
        knows_host_ip: true,
        ..Default::default()
    };
    let response =
        api.calls.control().update_service(request).await.map_err(ApiError::of_change)?.into_inner();
    let warnings: Vec<String> =
        response.warnings.into_iter().chain(own_warnings.into_iter().flatten()).collect();
    let warnings = if warnings.is_empty() { Value::Null } else { warnings.into() };
    Ok(response::ok(&json!({ "Warnings": warnings })))
}

/// `None` unless the service's stack has a history.
async fn history_help(api: &Api, service: &pb::Service) -> Option<String> {
    let stack = spec_of(service).labels.get(STACK_LABEL)?.clone();
    let request = pb::ListReleasesRequest { stack: stack.clone() };
    let releases = api.calls.control().list_releases(request).await.ok()?.into_inner().releases;
    (!releases.is_empty()).then(|| format!("; {}", stack_rollback_help(&stack)))
}

/// The spec in the request, with its network references resolved.
async fn read_spec(api: &Api, api_request: &ApiRequest) -> Result<ServiceSpec, ApiError> {
    let parsed = ServiceSpec::parse(&String::from_utf8_lossy(&api_request.body));
    let mut spec = parsed.map_err(|e| ApiError::bad_request(format!("invalid request body: {e}")))?;
    let has_networks = spec.networks_mut().next().is_some();
    if has_networks {
        resolve_networks(&mut spec, &all(api).await?)?;
    }
    Ok(spec)
}

/// Copies the fields that the client's API version lacks from the current spec. Returns a warning if there are any, because the
/// user may have meant to remove one, such as `Privileged`.
fn restore_unknown_fields(
    spec: &mut ServiceSpec,
    current: &pb::Service,
    api_request: &ApiRequest,
) -> Option<String> {
    let restored = spec.restore_fields_unknown_to(api_request.api_version, &spec_of(current));
    let names = Vec::from_iter(restored).join(", ");
    (!names.is_empty()).then(|| {
        format!("kept {names}, which this client does not know; use `swarmctl stack deploy` to change those settings")
    })
}

/// `docker stack deploy` drops `x-ports` without a word, which takes a site offline.
fn removed_routes_warning(spec: &ServiceSpec, current: &pb::Service) -> Option<String> {
    let has_routes = spec.labels.keys().any(|label| label.starts_with(ROUTE_LABEL_PREFIX));
    (!has_routes && !current.urls.is_empty()).then(|| {
        let urls = current.urls.join(", ");
        format!("removed the routes of {urls}; if the stack file has `x-ports`, deploy it with `swarmctl stack deploy`")
    })
}

pub async fn remove(api: &Api, reference: &str) -> Result<ApiResponse, ApiError> {
    require_manager(&api.calls.info().await?)?;
    let service = api.calls.service(reference).await?;
    // The manager recognizes `stack rm` by the full ID.
    let reference = if reference == service.id { service.id } else { service.name };
    let request = pb::RemoveServiceRequest { reference, ..Default::default() };
    api.calls.control().remove_service(request).await.map_err(ApiError::of_change)?;
    Ok(response::empty(StatusCode::OK))
}
