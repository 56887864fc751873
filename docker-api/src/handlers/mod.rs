//! Handles the requests that `route` assigns to swarmd, by calling the cluster or the engine. The crate's other modules translate the objects.

mod containers;
mod events;
mod logs;
mod networks;
mod node_logs;
mod nodes;
mod secrets_and_configs;
mod server;
mod services;
mod swarm;
mod tasks;

use crate::answer::{self, Answer};
use crate::arrivals::Arrival;
use crate::asked::Asked;
use crate::calls::Calls;
use crate::engine::HostEngine;
use crate::error::ApiError;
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
    pub async fn answer(self: Arc<Self>, request: Request<Incoming>, arrival: &Arrival) -> Answer {
        let facts = self.engine.facts().await;
        let path = request.uri().path();
        let chosen = facts.offer.choose(crate::version::split(path).0);
        let call = route(request.method().as_str(), path);
        let answered = match (chosen, call) {
            (Err(refused), _) => Err(refused),
            (Ok(_), Route::Ours(call)) => match Asked::read(request, arrival).await {
                Ok(asked) => self.call(call, asked).await,
                Err(error) => Err(error),
            },
            // The next two arms get only requests that `connection.rs` did not relay: the caller is not root, or no engine was reached.
            (Ok(_), Route::Plugin) => {
                Err(ApiError::new(StatusCode::FORBIDDEN, "only root may call swarmd's network plugin"))
            }
            // Connecting again gives the reason. If it succeeds now, the engine has just started.
            (Ok(_), Route::Engine) => self
                .engine
                .connect()
                .await
                .and(Err(ApiError::unavailable("the Docker engine is starting; try again"))),
        };
        let answer = answered.unwrap_or_else(|error| answer::error(&error));
        answer::with_server(answer, &facts)
    }

    async fn call(self: Arc<Self>, call: Call, asked: Asked) -> Result<Answer, ApiError> {
        check_size(&call, &asked.body)?;
        match call {
            Call::Ping => server::ping(&self).await,
            Call::Version => Ok(server::version(&self).await),
            Call::Info => server::info(&self, &asked).await,
            Call::Events => events::follow(&self, &asked).await,
            Call::InspectSwarm => swarm::inspect(&self).await,
            Call::InitSwarm => swarm::init(&self, &asked).await,
            Call::JoinSwarm => swarm::join(&self, &asked).await,
            Call::LeaveSwarm => swarm::leave(&self, &asked).await,
            Call::UpdateSwarm => swarm::update(&self, &asked).await,
            Call::UnlockKey => swarm::unlock_key(&self).await,
            Call::UnlockSwarm => swarm::unlock(&self, &asked).await,
            Call::ListNodes => nodes::list(&self, &asked).await,
            Call::InspectNode(node) => nodes::inspect(&self, &node).await,
            Call::UpdateNode(node) => nodes::update(&self, &node, &asked).await,
            Call::RemoveNode(node) => nodes::remove(&self, &node, &asked).await,
            Call::ListNetworks => networks::list(&self, &asked).await,
            Call::InspectNetwork(network) => networks::inspect(&self, &network, &asked).await,
            Call::CreateNetwork => networks::create(&self, &asked).await,
            Call::RemoveNetwork(network) => networks::remove(&self, &network, &asked).await,
            Call::PruneNetworks => networks::prune(&self, &asked).await,
            Call::ChangeMember { network, action } => {
                networks::change_member(&self, &network, action, &asked).await
            }
            Call::CreateContainer => containers::create(&self, &asked).await,
            Call::ReadContainers => containers::read(&self, &asked).await,
            Call::CreateVolume => containers::create_volume(&self, &asked).await,
            Call::ListServices => services::list(&self, &asked).await,
            Call::InspectService(service) => services::inspect(&self, &service, &asked).await,
            Call::CreateService => services::create(&self, &asked).await,
            Call::UpdateService(service) => services::update(&self, &service, &asked).await,
            Call::RemoveService(service) => services::remove(&self, &service).await,
            Call::ServiceLogs(service) => logs::of_service(&self, &service, &asked).await,
            Call::ListTasks => tasks::list(&self, &asked).await,
            Call::InspectTask(task) => tasks::inspect(&self, &task).await,
            Call::TaskLogs(task) => logs::of_task(&self, &task, &asked).await,
            Call::ListFiles(kind) => secrets_and_configs::list(&self, kind, &asked).await,
            Call::InspectFile(kind, file) => secrets_and_configs::inspect(&self, kind, &file).await,
            Call::CreateFile(kind) => secrets_and_configs::create(&self, kind, &asked).await,
            Call::UpdateFile(kind, file) => secrets_and_configs::update(&self, kind, &file, &asked).await,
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
