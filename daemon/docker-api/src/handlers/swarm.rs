//! `/swarm`: this host's membership, and the settings and secrets of the cluster.

use super::Api;
use crate::body::{at, parse, set};
use crate::error::ApiError;
use crate::node_role::{may_leave, require_manager, require_non_member};
use crate::request::ApiRequest;
use crate::response::{self, ApiResponse};
use crate::swarm::{Changes, InitSwarm, JoinSwarm, Spec, swarm};
use hyper::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use swarm_proto::v1::{self as pb, Lock, Role};

const STILL_JOINING: &str = "Timeout was reached before node joined. The attempt to join the swarm will continue in the \
                             background. Use the \"docker info\" command to see the current swarm status of your node.";

pub async fn init(api: &Api, api_request: &ApiRequest) -> Result<ApiResponse, ApiError> {
    let request = parse::<InitSwarm>(&api_request.body)?.into_request()?;
    if !request.force_new_cluster {
        require_non_member(&api.calls.info().await?)?;
    }
    let response = api.calls.local().init(request).await?.into_inner();
    Ok(response::ok(&response.node.into()))
}

pub async fn join(api: &Api, api_request: &ApiRequest) -> Result<ApiResponse, ApiError> {
    let request = parse::<JoinSwarm>(&api_request.body)?.into_request()?;
    require_non_member(&api.calls.info().await?)?;
    let joined = api.calls.local().join(request).await?.into_inner();
    if joined.pending {
        return Err(ApiError::unavailable(format!("{STILL_JOINING} Last error: {}", joined.message)));
    }
    Ok(response::empty(StatusCode::OK))
}

pub async fn leave(api: &Api, api_request: &ApiRequest) -> Result<ApiResponse, ApiError> {
    let force = api_request.query.is_set("force");
    may_leave(&api.calls.info().await?, force)?;
    api.calls.local().leave(pb::LeaveRequest { force }).await?;
    Ok(response::empty(StatusCode::OK))
}

/// The swarm's object with its join tokens, and the settings that it shows.
async fn read(api: &Api) -> Result<(Value, pb::ClusterSettings), ApiError> {
    require_manager(&api.calls.info().await?)?;
    let cluster = api.calls.cluster().await?;
    let tokens = [api.calls.join_token(Role::Worker).await?, api.calls.join_token(Role::Manager).await?];
    let mut shown = swarm(&cluster, &tokens);
    let [worker, manager] = tokens;
    set(&mut shown, "JoinTokens", json!({ "Worker": worker, "Manager": manager }));
    Ok((shown, cluster.cluster.unwrap_or_default().settings.unwrap_or_default()))
}

pub async fn inspect(api: &Api) -> Result<ApiResponse, ApiError> {
    let (shown, _) = read(api).await?;
    Ok(response::ok(&shown))
}

pub async fn update(api: &Api, api_request: &ApiRequest) -> Result<ApiResponse, ApiError> {
    let (shown, settings) = read(api).await?;
    if *at(&shown, "/Version/Index") != api_request.query.version("swarm")? {
        return Err(ApiError::out_of_sequence());
    }
    // docker-py sends `null` if only tokens are to be rotated.
    let spec = if api_request.body.is_empty() { None } else { parse::<Option<Spec>>(&api_request.body)? };
    let changes = spec.unwrap_or_default().changes(&settings)?;
    apply(api, changes).await?;
    for (key, role) in [("rotateWorkerToken", Role::Worker), ("rotateManagerToken", Role::Manager)] {
        if api_request.query.is_set(key) {
            let request = pb::RotateJoinTokenRequest { role: role.into(), ..Default::default() };
            api.calls.control().rotate_join_token(request).await?;
        }
    }
    if api_request.query.is_set("rotateManagerUnlockKey") {
        set_lock(api, Lock::Rotate).await?;
    }
    Ok(response::empty(StatusCode::OK))
}

async fn apply(api: &Api, changes: Changes) -> Result<(), ApiError> {
    if let Some(request) = changes.settings {
        api.calls.control().update_cluster(request).await?;
    }
    if let Some(request) = changes.root {
        api.calls.control().rotate_root(request).await?;
    }
    match changes.autolock {
        Some(true) => set_lock(api, Lock::On).await,
        Some(false) => set_lock(api, Lock::Off).await,
        None => Ok(()),
    }
}

async fn set_lock(api: &Api, lock: Lock) -> Result<(), ApiError> {
    let request = pb::SetLockRequest { lock: lock.into(), ..Default::default() };
    api.calls.control().set_lock(request).await?;
    Ok(())
}

pub async fn unlock_key(api: &Api) -> Result<ApiResponse, ApiError> {
    require_manager(&api.calls.info().await?)?;
    let response = api.calls.control().get_unlock_key(pb::GetUnlockKeyRequest {}).await?.into_inner();
    Ok(response::ok(&json!({ "UnlockKey": response.key })))
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct UnlockSwarm {
    unlock_key: String,
}

pub async fn unlock(api: &Api, api_request: &ApiRequest) -> Result<ApiResponse, ApiError> {
    let key = parse::<UnlockSwarm>(&api_request.body)?.unlock_key;
    api.calls.local().unlock(pb::UnlockRequest { key }).await?;
    Ok(response::empty(StatusCode::OK))
}
