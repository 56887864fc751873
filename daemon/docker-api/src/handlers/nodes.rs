//! `/nodes`.

use super::Api;
use crate::error::ApiError;
use crate::filter::{Filters, resolve};
use crate::nodes::{FILTERS, is_listed, node, update as difference};
use crate::request::ApiRequest;
use crate::response::{self, ApiResponse};
use crate::swarm::tls_info;
use hyper::StatusCode;
use serde_json::Value;
use swarm_proto::v1 as pb;

/// The nodes, and the cluster's TLS information, which clients compare with each node's.
async fn read(api: &Api, reference: &str) -> Result<(Vec<pb::Node>, Value), ApiError> {
    api.calls.require_lists().await?;
    let (nodes, root) = api.calls.nodes_and_root(reference).await?;
    Ok((nodes, tls_info(&root)))
}

fn find<'a>(nodes: &'a [pb::Node], reference: &str) -> Result<&'a pb::Node, ApiError> {
    resolve(nodes, "node", reference, |node| (&node.id, &node.hostname))
}

pub async fn list(api: &Api, api_request: &ApiRequest) -> Result<ApiResponse, ApiError> {
    let filters = Filters::parse(api_request.query.get("filters"), &FILTERS)?;
    let (nodes, tls) = read(api, "").await?;
    let shown = nodes.iter().map(|record| node(record, &tls)).filter(|shown| is_listed(shown, &filters));
    Ok(response::ok(&shown.collect::<Vec<_>>().into()))
}

pub async fn inspect(api: &Api, reference: &str) -> Result<ApiResponse, ApiError> {
    let (nodes, tls) = read(api, reference).await?;
    Ok(response::ok(&node(find(&nodes, reference)?, &tls)))
}

pub async fn update(api: &Api, reference: &str, api_request: &ApiRequest) -> Result<ApiResponse, ApiError> {
    let (nodes, _) = read(api, reference).await?;
    let request =
        difference(find(&nodes, reference)?, api_request.query.version("node")?, &api_request.body)?;
    api.calls.control().update_node(request).await.map_err(ApiError::of_change)?;
    Ok(response::empty(StatusCode::OK))
}

pub async fn remove(api: &Api, reference: &str, api_request: &ApiRequest) -> Result<ApiResponse, ApiError> {
    let (nodes, _) = read(api, reference).await?;
    let id = &find(&nodes, reference)?.id;
    let request = pb::RemoveNodeRequest {
        reference: id.clone(),
        force: api_request.query.is_set("force"),
        ..Default::default()
    };
    api.calls.control().remove_node(request).await.map_err(|status| ApiError::of_node_removal(id, status))?;
    Ok(response::empty(StatusCode::OK))
}
