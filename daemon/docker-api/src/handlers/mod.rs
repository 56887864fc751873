//! Handles the requests that `route` assigns to swarmd, by calling the cluster or the engine. The crate's other modules translate the objects.

mod containers;
mod events;
mod logs;
mod networks;
mod nodes;
mod secrets_and_configs;
mod server;
mod services;
mod swarm;
mod tasks;

use crate::arrivals::Arrival;
use crate::calls::Calls;
use crate::engine::HostEngine;
use crate::error::ApiError;
use crate::request::{ApiRequest, discard_body};
use crate::response::{self, ApiResponse};
use crate::route::{Call, Route, route};
use hyper::body::Incoming;
use hyper::{Request, StatusCode};
use std::sync::Arc;
use swarm_spec::{check_spec_size, check_value_count};

/// Handles the requests of one client.
pub struct Api {
    pub calls: Calls,
    pub engine: Arc<HostEngine>,
}

impl Api {
    /// Handles one request. Never fails: errors become responses.
    pub async fn answer(self: Arc<Self>, request: Request<Incoming>, arrival: &Arrival) -> ApiResponse {
        let facts = self.engine.facts().await;
        let path = request.uri().path();
        let checked = facts.offer.check(crate::version::split(path).0);
        let call = route(request.method().as_str(), path);
        let result = match (checked, call) {
            (Err(error), _) => {
                discard_body(request).await;
                Err(error)
            }
            (Ok(()), Route::Ours(call)) => match ApiRequest::read(request, arrival, facts.offer).await {
                Ok(api_request) => self.call(call, api_request).await,
                Err(error) => Err(error),
            },
            // The next two arms get only requests that `connection.rs` did not relay: the caller is not root, or no engine was reached.
            (Ok(()), Route::Plugin) => {
                discard_body(request).await;
                Err(ApiError::new(StatusCode::FORBIDDEN, "only root may call swarmd's network plugin"))
            }
            (Ok(()), Route::Engine) => {
                discard_body(request).await;
                // Connecting again gives the reason. If it succeeds now, the engine has just started.
                self.engine
                    .connect()
                    .await
                    .and(Err(ApiError::unavailable("the Docker engine is starting; try again")))
            }
        };
        let response = result.unwrap_or_else(|error| response::error(&error));
        response::with_server(response, &facts)
    }

    async fn call(self: Arc<Self>, call: Call, api_request: ApiRequest) -> Result<ApiResponse, ApiError> {
        check_size(&call, &api_request.body)?;
        match call {
            Call::Ping => server::ping(&self).await,
            Call::Version => Ok(server::version(&self).await),
            Call::Info => server::info(&self, &api_request).await,
            Call::Events => events::follow(&self, &api_request).await,
            Call::InspectSwarm => swarm::inspect(&self).await,
            Call::InitSwarm => swarm::init(&self, &api_request).await,
            Call::JoinSwarm => swarm::join(&self, &api_request).await,
            Call::LeaveSwarm => swarm::leave(&self, &api_request).await,
            Call::UpdateSwarm => swarm::update(&self, &api_request).await,
            Call::UnlockKey => swarm::unlock_key(&self).await,
            Call::UnlockSwarm => swarm::unlock(&self, &api_request).await,
            Call::ListNodes => nodes::list(&self, &api_request).await,
            Call::InspectNode(node) => nodes::inspect(&self, &node).await,
            Call::UpdateNode(node) => nodes::update(&self, &node, &api_request).await,
            Call::RemoveNode(node) => nodes::remove(&self, &node, &api_request).await,
            Call::ListNetworks => networks::list(&self, &api_request).await,
            Call::InspectNetwork(network) => networks::inspect(&self, &network, &api_request).await,
            Call::CreateNetwork => networks::create(&self, &api_request).await,
            Call::RemoveNetwork(network) => networks::remove(&self, &network, &api_request).await,
            Call::PruneNetworks => networks::prune(&self, &api_request).await,
            Call::ChangeMember { network, action } => {
                networks::change_member(&self, &network, action, &api_request).await
            }
            Call::CreateContainer => containers::create(&self, &api_request).await,
            Call::ReadContainers => containers::read(&self, &api_request).await,
            Call::CreateVolume => containers::create_volume(&self, &api_request).await,
            Call::ResolveImage(image) => services::resolve_image(&self, image).await,
            Call::ListServices => services::list(&self, &api_request).await,
            Call::InspectService(service) => services::inspect(&self, &service, &api_request).await,
            Call::CreateService => services::create(&self, &api_request).await,
            Call::UpdateService(service) => services::update(&self, &service, &api_request).await,
            Call::RemoveService(service) => services::remove(&self, &service).await,
            Call::ServiceLogs(service) => logs::of_service(&self, &service, &api_request).await,
            Call::ListTasks => tasks::list(&self, &api_request).await,
            Call::InspectTask(task) => tasks::inspect(&self, &task).await,
            Call::TaskLogs(task) => logs::of_task(&self, &task, &api_request).await,
            Call::ListFiles(kind) => secrets_and_configs::list(&self, kind, &api_request).await,
            Call::InspectFile(kind, file) => secrets_and_configs::inspect(&self, kind, &file).await,
            Call::CreateFile(kind) => secrets_and_configs::create(&self, kind, &api_request).await,
            Call::UpdateFile(kind, file) => {
                secrets_and_configs::update(&self, kind, &file, &api_request).await
            }
            Call::RemoveFile(kind, file) => secrets_and_configs::remove(&self, kind, &file).await,
        }
    }
}

/// Runs before a body is parsed.
fn check_size(call: &Call, body: &[u8]) -> Result<(), ApiError> {
    let checked = match call {
        Call::CreateService | Call::UpdateService(_) => check_spec_size(body).map_err(|e| e.to_string()),
        _ => check_value_count(body).map_err(|e| format!("the request body is too large: {e}")),
    };
    checked.map_err(ApiError::bad_request)
}

#[cfg(test)]
mod tests;
