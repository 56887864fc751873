//! Requests to the engine that name cluster networks.

use super::Api;
use super::networks::{all, engine_id, pass};
use crate::body::at;
use crate::error::ApiError;
use crate::networks::{find, named_by_container, rename_in_container, show_cluster_ids, use_engine_ids};
use crate::request::ApiRequest;
use crate::response::{self, ApiResponse};
use hyper::StatusCode;
use hyper::body::Bytes;
use serde_json::Value;

pub async fn create(api: &Api, api_request: &ApiRequest) -> Result<ApiResponse, ApiError> {
    // The engine explains what is wrong with a body that is not JSON.
    let mut body: Value = serde_json::from_slice(&api_request.body).unwrap_or_default();
    let named = named_by_container(&body);
    if named.is_empty() {
        return pass(api, api_request, &api_request.target).await;
    }
    let all = all(api).await?;
    let mut is_changed = false;
    for reference in named {
        let Some(found) = find(&all, &reference).ok().filter(|found| found.is_swarm_scoped()) else {
            continue;
        };
        // The ID is unused. The call waits until the engine has the network, and rejects a network that is not attachable.
        engine_id(api, found).await?;
        if found.name() != reference {
            rename_in_container(&mut body, &reference, found.name());
            is_changed = true;
        }
    }
    if !is_changed {
        return pass(api, api_request, &api_request.target).await;
    }
    let body = Bytes::from(body.to_string());
    Ok(response::passed(api.engine.pass(api_request.method.clone(), &api_request.target, body).await?))
}

/// Lists or inspects containers. In the engine's response, the cluster's networks get the cluster's IDs.
pub async fn read(api: &Api, api_request: &ApiRequest) -> Result<ApiResponse, ApiError> {
    let is_filtered = api_request.query.get("filters").contains("network");
    let (all, response) = if is_filtered {
        let all = all(api).await?;
        let target = use_engine_ids(&api_request.target, &all);
        let response = api.engine.pass(api_request.method.clone(), &target, Bytes::new()).await;
        (all, response)
    } else {
        let from_engine = api.engine.pass(api_request.method.clone(), &api_request.target, Bytes::new());
        let (all, response) = tokio::join!(all(api), from_engine);
        (all?, response)
    };
    let translate = |body: Bytes| match std::str::from_utf8(&body) {
        Ok(text) => Bytes::from(show_cluster_ids(text, &all)),
        Err(_) => body,
    };
    Ok(response::passed(response?.map(translate)))
}

pub async fn create_volume(api: &Api, api_request: &ApiRequest) -> Result<ApiResponse, ApiError> {
    let body: Value = serde_json::from_slice(&api_request.body).unwrap_or_default();
    if !at(&body, "/ClusterVolumeSpec").is_null() {
        return Err(ApiError::new(
            StatusCode::NOT_IMPLEMENTED,
            "cluster volumes are not supported; volumes are local to each node",
        ));
    }
    pass(api, api_request, &api_request.target).await
}
