//! `/_ping`, `/version` and `/info`: the engine's responses, with the swarm fields filled in.

use super::Api;
use crate::body::{at, set};
use crate::error::ApiError;
use crate::node_role::{ClusterDetails, info_object, is_manager, swarm_header};
use crate::request::ApiRequest;
use crate::response::{self, ApiResponse};
use crate::swarm::swarm;
use crate::version::text;
use hyper::header::{CACHE_CONTROL, HeaderName, HeaderValue, PRAGMA};
use hyper::{Method, StatusCode};
use serde_json::{Value, json};
use swarm_proto::v1::{self as pb, Role};

const BUILDER: &str = "builder-version";

pub async fn ping(api: &Api) -> Result<ApiResponse, ApiError> {
    let mut response = response::with_type(StatusCode::OK, "text/plain; charset=utf-8", "OK".into());
    let headers = response.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache, no-store, must-revalidate"));
    headers.insert(PRAGMA, HeaderValue::from_static("no-cache"));
    headers.insert(
        HeaderName::from_static("swarm"),
        HeaderValue::from_static(swarm_header(&api.calls.info().await?)),
    );
    // Without this header, clients build images with the old builder.
    if api.engine.facts().await.version.is_some()
        && let Ok(engine) = api.engine.pass(Method::GET, "/_ping", Default::default()).await
        && let Some(builder) = engine.headers().get(BUILDER)
    {
        headers.insert(HeaderName::from_static(BUILDER), builder.clone());
    }
    Ok(response)
}

pub async fn version(api: &Api) -> ApiResponse {
    let facts = api.engine.facts().await;
    let (newest, oldest) = (text(facts.offer.newest), text(facts.offer.oldest));
    let swarmd = env!("CARGO_PKG_VERSION");
    let mut shown = facts.version.unwrap_or_else(
        || json!({ "Version": swarmd, "Os": "linux", "Arch": architecture(), "Components": [] }),
    );
    let set_range = |object: &mut Value| {
        set(object, "ApiVersion", newest.as_str());
        set(object, "MinAPIVersion", oldest.as_str());
    };
    set_range(&mut shown);
    if let Some(components) = shown.get_mut("Components").and_then(Value::as_array_mut) {
        let engine = components.iter_mut().filter(|component| at(component, "/Name") == "Engine");
        engine.filter_map(|engine| engine.get_mut("Details")).for_each(set_range);
        components.push(json!({ "Name": "swarmd", "Version": swarmd, "Details": {} }));
    }
    response::ok(&shown)
}

/// The CPU architecture as Go names it.
fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

pub async fn info(api: &Api, api_request: &ApiRequest) -> Result<ApiResponse, ApiError> {
    let node_info = api.calls.info().await?;
    let mut shown = match api.engine.read(&api_request.target).await {
        Ok(shown) => shown,
        Err(error) => without_engine(&node_info, &error),
    };
    // A manager without a quorum leaves out the cluster's details, as a worker does.
    let cluster = if is_manager(&node_info) { cluster(api).await.ok() } else { None };
    set(&mut shown, "Swarm", info_object(&node_info, cluster));
    Ok(response::ok(&shown))
}

async fn cluster(api: &Api) -> Result<ClusterDetails, ApiError> {
    let nodes = api.calls.nodes().await?;
    let managers = nodes.iter().filter(|node| node.role() == Role::Manager).count();
    let no_tokens: &[String] = &[];
    Ok(ClusterDetails { swarm: swarm(&api.calls.cluster().await?, no_tokens), nodes: nodes.len(), managers })
}

fn without_engine(node_info: &pb::InfoResponse, error: &ApiError) -> Value {
    json!({
        "ID": node_info.node,
        "Name": node_info.hostname,
        "ServerVersion": node_info.version,
        "OSType": "linux",
        "Architecture": std::env::consts::ARCH,
        "Containers": 0,
        "Images": 0,
        "Warnings": [format!("WARNING: {error}")],
    })
}
