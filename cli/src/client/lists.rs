//! Fetches paginated lists. Each page has its own deadline.

use super::{Client, call};
use crate::error::{CliError, list_help};
use swarm_proto::{all_pages, v1};

impl Client {
    /// All services if `reference` is empty, or else the one that it names.
    pub async fn services(&self, reference: &str) -> Result<Vec<v1::Service>, CliError> {
        let request = v1::ListServicesRequest { reference: reference.to_owned(), page: None };
        let fetch = |page| async move { call(self.control().list_services(page)).await };
        Ok(all_pages(request, fetch).await.map_err(with_service_help)?.services)
    }

    /// All tasks if `service` is empty, or else those of the service that it names.
    pub async fn tasks(&self, service: &str) -> Result<Vec<v1::Task>, CliError> {
        let request = v1::ListTasksRequest {
            service: service.to_owned(),
            without_templates: true,
            ..Default::default()
        };
        let fetch = |page| async move { call(self.control().list_tasks(page)).await };
        Ok(all_pages(request, fetch).await.map_err(with_service_help)?.tasks)
    }
}

fn with_service_help(error: CliError) -> CliError {
    error.with_help_if_not_found(list_help::SERVICES)
}
