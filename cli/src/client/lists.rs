//! Fetches the lists that waiting commands poll. Each page has its own deadline.

use super::{Client, DEADLINE, within};
use crate::error::{CliError, list_help};
use std::error::Error;
use swarm_proto::{all_pages, v1};
use tonic::{Response, Status};

/// How often a read is repeated after its connection to a manager was lost.
const MAX_RECONNECTS: usize = 2;

impl Client {
    /// All services if `reference` is empty, or else the one that it names.
    pub async fn services(&self, reference: &str) -> Result<Vec<v1::Service>, CliError> {
        let request = v1::ListServicesRequest { reference: reference.to_owned(), page: None };
        let fetch =
            |page| self.read(page, move |page| async move { self.control().list_services(page).await });
        Ok(all_pages(request, fetch).await.map_err(with_service_help)?.services)
    }

    /// All tasks if `service` is empty, or else those of the service that it names.
    pub async fn tasks(&self, service: &str) -> Result<Vec<v1::Task>, CliError> {
        let request = v1::ListTasksRequest {
            service: service.to_owned(),
            without_templates: true,
            ..Default::default()
        };
        let fetch = |page| self.read(page, move |page| async move { self.control().list_tasks(page).await });
        Ok(all_pages(request, fetch).await.map_err(with_service_help)?.tasks)
    }

    pub async fn nodes(&self) -> Result<Vec<v1::Node>, CliError> {
        let list = |request| async move { self.control().list_nodes(request).await };
        Ok(self.read(v1::ListNodesRequest {}, list).await?.nodes)
    }

    /// Sends a request that changes nothing. A remote channel reconnects to any of its managers, so the loss of one does not end a wait.
    async fn read<Q: Clone, R, F>(&self, request: Q, send: impl Fn(Q) -> F) -> Result<R, CliError>
    where
        F: Future<Output = Result<Response<R>, Status>>,
    {
        let mut reconnects = if self.manager.is_some() { MAX_RECONNECTS } else { 0 };
        loop {
            match within(DEADLINE, async { Ok(send(request.clone()).await) }).await? {
                // A status with a source comes from the transport, not from the manager.
                Err(status) if status.source().is_some() && reconnects > 0 => reconnects -= 1,
                result => return Ok(result?.into_inner()),
            }
        }
    }
}

fn with_service_help(error: CliError) -> CliError {
    error.with_help_if_not_found(list_help::SERVICES)
}
