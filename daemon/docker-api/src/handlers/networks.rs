//! `/networks`: serves both cluster and engine networks.

use super::Api;
use crate::body::{at, parse, set};
use crate::error::ApiError;
use crate::filter::Filters;
use crate::network_status::{STATUS_SINCE, network_status};
use crate::networks::{CreateNetwork, FILTERS, Listed, find, is_listed, merge};
use crate::node_role::{is_manager, require_manager, require_manager_for_network};
use crate::request::ApiRequest;
use crate::response::{self, ApiResponse};
use crate::service_networks::is_engine_built_in;
use crate::timestamp;
use hyper::{Method, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use std::time::Duration;
use swarm_model::OPEN_REQUESTS_WAIT;
use swarm_proto::{ErrorReason, v1 as pb};
use tokio::time::{Instant, sleep};
use tonic::Code;

/// How long to wait until the worker has created a network in the engine.
const OFFERED_WITHIN: Duration = Duration::from_secs(5);
const CHECK_PAUSE: Duration = Duration::from_millis(20);
/// How long the removal of a network waits for the tasks on it. After their open requests, containers have 10 s to stop unless their
/// service says otherwise.
const TASKS_STOP_WITHIN: Duration = OPEN_REQUESTS_WAIT.saturating_add(Duration::from_secs(15));
const STOP_CHECK_PAUSE: Duration = Duration::from_millis(200);
/// How long the creation of a network waits for a removed one with its name or subnet.
const CLOSES_WITHIN: Duration = Duration::from_secs(600);
/// Each attempt is an entry in the Raft log.
const CLOSING_CHECK_PAUSE: Duration = Duration::from_secs(2);

/// All networks. Without an engine, only the cluster's.
pub async fn all(api: &Api) -> Result<Vec<Listed>, ApiError> {
    Ok(read_all(api).await?.0)
}

/// Also returns true if this node is a manager with a quorum.
async fn read_all(api: &Api) -> Result<(Vec<Listed>, bool), ApiError> {
    let (engine, cluster) = tokio::join!(api.engine.read("/networks"), api.calls.networks());
    let cluster = cluster?;
    let engine = engine.ok().and_then(|engine| engine.as_array().cloned()).unwrap_or_default();
    Ok((merge(&cluster.networks, engine, cluster.is_complete), cluster.is_complete))
}

pub async fn list(api: &Api, api_request: &ApiRequest) -> Result<ApiResponse, ApiError> {
    let filters = Filters::parse(api_request.query.get("filters"), &FILTERS)?;
    let dangling = match filters.values("dangling") {
        [] => Vec::new(),
        values => dangling_ids(api, values).await?,
    };
    let shown = all(api)
        .await?
        .into_iter()
        .filter(|network| is_listed(network, &filters, &dangling))
        .map(|network| network.shown);
    Ok(response::ok(&shown.collect::<Vec<_>>().into()))
}

/// Returns the engine's IDs of the networks that match the filter `dangling`. Only the engine knows which networks its containers use.
async fn dangling_ids(api: &Api, values: &[String]) -> Result<Vec<String>, ApiError> {
    let filters = json!({ "dangling": values }).to_string();
    let found = api
        .engine
        .read(&format!("/networks?filters={}", utf8_percent_encode(&filters, NON_ALPHANUMERIC)))
        .await?;
    let ids = found
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|network| at(network, "/Id").as_str().map(str::to_owned));
    Ok(ids.collect())
}

pub async fn inspect(api: &Api, reference: &str, api_request: &ApiRequest) -> Result<ApiResponse, ApiError> {
    let (mut networks, has_quorum) = read_all(api).await?;
    let scope = api_request.query.get("scope");
    // Clients also ask with scope `swarm` for the engines' built-in networks, which services can use on every host.
    let is_usable = |network: &Listed| scope == "swarm" && is_engine_built_in(network);
    networks
        .retain(|network| scope.is_empty() || at(&network.shown, "/Scope") == scope || is_usable(network));
    let found = find(&networks, reference)?;
    let mut shown = found.shown.clone();
    if let Some(engine_id) = &found.engine_id {
        let in_engine =
            api.engine.read(&format!("{}/networks/{engine_id}", api_request.version_prefix())).await?;
        if !found.is_swarm_scoped() {
            return Ok(response::ok(&in_engine));
        }
        // The engine adds the containers on this host.
        set(&mut shown, "Containers", at(&in_engine, "/Containers").clone());
        if found.config_from().is_some() {
            for setting in ["IPAM", "Options", "EnableIPv6"] {
                set(&mut shown, setting, in_engine.get(setting).cloned().unwrap_or_default());
            }
            return Ok(response::ok(&shown));
        }
    }
    // Only a manager with a quorum knows all addresses. One without it would wait for a leader again.
    if has_quorum && api_request.api_version >= STATUS_SINCE {
        let request = pb::GetNetworkRequest { reference: found.id().to_owned() };
        if let Ok(details) = api.calls.control().get_network(request).await {
            set(&mut shown, "Status", network_status(details.get_ref()));
        }
    }
    Ok(response::ok(&shown))
}

pub async fn create(api: &Api, api_request: &ApiRequest) -> Result<ApiResponse, ApiError> {
    let body: CreateNetwork = parse(&api_request.body)?;
    let name = body.name.clone();
    let name_conflict =
        || ApiError::new(StatusCode::CONFLICT, format!("network with name {name} already exists"));
    let is_taken = |networks: &[Listed]| networks.iter().any(|network| network.name() == name);
    if !body.is_swarm_scoped() {
        // The engine checks the names of its own networks, but does not know all of the cluster's.
        let mut of_cluster = all(api).await?;
        of_cluster.retain(Listed::is_swarm_scoped);
        if is_taken(&of_cluster) {
            return Err(name_conflict());
        }
        return pass(api, api_request, &api_request.target).await;
    }
    require_manager_for_network(&api.calls.info().await?)?;
    let is_ingress = body.ingress;
    let spec = body.into_spec()?;
    let networks = all(api).await?;
    if is_taken(&networks) {
        return Err(name_conflict());
    }
    if is_ingress
        && let Some(present) = networks.iter().find(|network| *at(&network.shown, "/Ingress") == true)
    {
        let description = format!("ingress network ({}) is already present", present.id());
        return Err(ApiError::rpc(Code::AlreadyExists, description));
    }
    let request = pb::CreateNetworkRequest { spec: Some((&spec).into()), is_ingress, ..Default::default() };
    let created = create_after_closing(api, request).await?;
    let id = created.network.unwrap_or_default().id;
    if spec.attachable {
        wait_until_offered(api, &id).await?;
    }
    Ok(response::json(StatusCode::CREATED, &json!({ "Id": id, "Warning": created.warnings.join("; ") })))
}

/// Creates a cluster network. Waits if a removed one is still in the way, because `docker stack deploy` does not try again.
async fn create_after_closing(
    api: &Api,
    request: pb::CreateNetworkRequest,
) -> Result<pb::CreateNetworkResponse, ApiError> {
    let deadline = Instant::now() + CLOSES_WITHIN;
    loop {
        match api.calls.control().create_network(request.clone()).await {
            Err(e)
                if ErrorReason::of(&e) == Some(ErrorReason::NetworkClosing) && Instant::now() < deadline =>
            {
                sleep(CLOSING_CHECK_PAUSE).await;
            }
            created => return Ok(created.map_err(ApiError::of_change)?.into_inner()),
        }
    }
}

/// Waits until the engine has this cluster network, so that a container can be created on it. Returns the network as it is then.
/// `engine_id` is `None` if the engine did not get the network.
pub async fn wait_until_offered(api: &Api, id: &str) -> Result<Option<Listed>, ApiError> {
    let deadline = Instant::now() + OFFERED_WITHIN;
    loop {
        let networks = all(api).await?;
        let found = networks.iter().find(|network| network.id() == id).cloned();
        let has_config =
            |name| networks.iter().any(|network| network.is_config_only() && network.name() == name);
        let is_pending = found.as_ref().is_some_and(|network| {
            network.is_attachable()
                && network.engine_id.is_none()
                && network.config_from().is_none_or(has_config)
        });
        if !is_pending || Instant::now() >= deadline || api.engine.facts().await.version.is_none() {
            return Ok(found);
        }
        sleep(CHECK_PAUSE).await;
    }
}

pub async fn remove(api: &Api, reference: &str, api_request: &ApiRequest) -> Result<ApiResponse, ApiError> {
    let networks = all(api).await?;
    match find(&networks, reference) {
        Ok(found) if found.is_swarm_scoped() => {
            require_manager(&api.calls.info().await?)?;
            remove_unused(api, found.id()).await?;
            Ok(response::empty(StatusCode::NO_CONTENT))
        }
        _ => pass(api, api_request, &api_request.target).await,
    }
}

/// Removes a cluster network. Waits a while for tasks that are stopping: scripts remove their volumes next, and managers below
/// `CLOSING_NETWORKS_LEVEL` reject the removal until they have exited.
async fn remove_unused(api: &Api, id: &str) -> Result<(), ApiError> {
    let deadline = Instant::now() + TASKS_STOP_WITHIN;
    loop {
        // Check before the attempt, so that a rejection is final only if no task was stopping when the attempt began.
        let is_stopping = has_stopping_tasks(api, id).await?;
        let request =
            pb::RemoveNetworkRequest { reference: id.to_owned(), even_ingress: true, ..Default::default() };
        let Err(status) = api.calls.control().remove_network(request).await else { break };
        let may_succeed_later = status.code() == Code::FailedPrecondition && is_stopping;
        if !may_succeed_later || Instant::now() >= deadline {
            return Err(ApiError::of_change(status));
        }
        sleep(STOP_CHECK_PAUSE).await;
    }
    // The network is removed, so an error only ends the wait.
    while Instant::now() < deadline && has_stopping_tasks(api, id).await.unwrap_or(false) {
        sleep(STOP_CHECK_PAUSE).await;
    }
    Ok(())
}

async fn has_stopping_tasks(api: &Api, network: &str) -> Result<bool, ApiError> {
    let tasks =
        api.calls.tasks(pb::ListTasksRequest { without_templates: true, ..Default::default() }).await?.tasks;
    let is_on = |task: &pb::Task| task.addresses.iter().any(|address| address.network == network);
    Ok(tasks.iter().any(|task| !task.wanted && is_on(task)))
}

/// The engine's own prune would take the cluster's networks away from its stopped containers. So each unused network is removed individually.
pub async fn prune(api: &Api, api_request: &ApiRequest) -> Result<ApiResponse, ApiError> {
    let filters = Filters::parse(api_request.query.get("filters"), &["label", "label!", "until"])?;
    let until = match filters.values("until") {
        [] => None,
        [value] => Some(timestamp::parse(value, timestamp::now_ms()).ok_or_else(|| {
            ApiError::bad_request(format!(
                "invalid until filter {value:?}: expected a timestamp or a duration, such as 24h"
            ))
        })?),
        _ => return Err(ApiError::bad_request("more than one until filter specified")),
    };
    let created = |network: &Listed| at(&network.shown, "/Created").as_str().and_then(timestamp::rfc3339);
    let is_old =
        |network: &Listed| until.is_none_or(|until| created(network).is_some_and(|created| created < until));
    let is_manager = is_manager(&api.calls.info().await?);
    let mut removed = Vec::new();
    for network in all(api).await? {
        let labels = at(&network.shown, "/Labels");
        let is_excluded = !filters.values("label!").is_empty() && filters.allows_labels("label!", labels);
        let is_selected = filters.allows_labels("label", labels) && is_old(&network);
        if is_excluded || !is_selected || network.has_unknown_users() {
            continue;
        }
        let is_removed = if network.is_swarm_scoped() {
            let request =
                pb::RemoveNetworkRequest { reference: network.id().to_owned(), ..Default::default() };
            is_manager && api.calls.control().remove_network(request).await.is_ok()
        } else if let Some(id) = &network.engine_id {
            // The engine refuses to remove its built-in networks, and those in use.
            let path = format!("/networks/{id}");
            api.engine.pass(Method::DELETE, &path, Default::default()).await?.status().is_success()
        } else {
            false
        };
        if is_removed {
            removed.push(Value::from(network.name()));
        }
    }
    Ok(response::ok(&json!({ "NetworksDeleted": removed })))
}

/// Connects a container, or disconnects it.
pub async fn change_member(
    api: &Api,
    reference: &str,
    action: &str,
    api_request: &ApiRequest,
) -> Result<ApiResponse, ApiError> {
    let networks = all(api).await?;
    let Some(found) = find(&networks, reference).ok().filter(|found| found.is_swarm_scoped()) else {
        return pass(api, api_request, &api_request.target).await;
    };
    let engine_id = match &found.engine_id {
        // A disconnect skips the check for `attachable`, because tasks also use networks that are not attachable.
        Some(id) if action == "disconnect" => id.clone(),
        _ => engine_id(api, found).await?,
    };
    pass(api, api_request, &format!("{}/networks/{engine_id}/{action}", api_request.version_prefix())).await
}

/// The ID under which the engine has one of the cluster's networks. Waits for a network that was just created.
pub async fn engine_id(api: &Api, network: &Listed) -> Result<String, ApiError> {
    let name = network.name();
    if !network.is_attachable() {
        let reason =
            format!("rpc error: code = PermissionDenied desc = network {name} not manually attachable");
        return Err(ApiError::new(
            StatusCode::FORBIDDEN,
            format!("Could not attach to network {name}: {reason}"),
        ));
    }
    let offered = match &network.engine_id {
        Some(id) => Some(id.clone()),
        None => wait_until_offered(api, network.id()).await?.and_then(|now| now.engine_id),
    };
    let help = match network.config_from() {
        Some(config) => format!("check this host's config-only network \"{config}\""),
        None => "run `swarmctl doctor` to find out why".to_owned(),
    };
    offered.ok_or_else(|| {
        ApiError::unavailable(format!(
            "network \"{name}\" is not available in this host's Docker engine yet; {help}"
        ))
    })
}

pub async fn pass(api: &Api, api_request: &ApiRequest, target: &str) -> Result<ApiResponse, ApiError> {
    Ok(response::passed(api.engine.pass(api_request.method.clone(), target, api_request.body.clone()).await?))
}
