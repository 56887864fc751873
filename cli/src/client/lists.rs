//! Fetches the lists that waiting commands poll. Each page has its own deadline.

use super::{Client, allowing_stale, call_allowing_stale};
use crate::error::{CliError, exit, list_help};
use swarm_proto::{all_pages, v1};
use tonic::{Request, Response, Status};

/// The first failover may happen during an election, and choose a manager that turns out to be cut off.
const MAX_FAILOVERS: usize = 2;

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
        self.list_tasks(service, false).await
    }

    /// The tasks of the service's last hook, also if a later change has superseded that hook.
    pub async fn step_tasks(&self, service: &str) -> Result<Vec<v1::Task>, CliError> {
        let mut tasks = self.list_tasks(service, true).await?;
        tasks.retain(|task| !task.step_of.is_empty());
        Ok(tasks)
    }

    pub async fn tasks_and_steps(&self) -> Result<Vec<v1::Task>, CliError> {
        self.list_tasks("", true).await
    }

    async fn list_tasks(&self, service: &str, with_steps: bool) -> Result<Vec<v1::Task>, CliError> {
        let request = v1::ListTasksRequest {
            service: service.to_owned(),
            with_steps,
            without_templates: true,
            ..Default::default()
        };
        Ok(self.task_pages(request).await?.tasks)
    }

    pub async fn tasks_with_templates(&self, service: &str) -> Result<v1::ListTasksResponse, CliError> {
        self.task_pages(v1::ListTasksRequest { service: service.to_owned(), ..Default::default() }).await
    }

    async fn task_pages(&self, request: v1::ListTasksRequest) -> Result<v1::ListTasksResponse, CliError> {
        let fetch = |page| self.read(page, move |page| async move { self.control().list_tasks(page).await });
        all_pages(request, fetch).await.map_err(with_service_help)
    }

    pub async fn overview(&self) -> Result<v1::GetClusterResponse, CliError> {
        self.read(
            v1::GetClusterRequest {},
            |request| async move { self.control().get_cluster(request).await },
        )
        .await
    }

    pub async fn nodes(&self) -> Result<Vec<v1::Node>, CliError> {
        let list = |request| async move { self.control().list_nodes(request).await };
        Ok(self.read(v1::ListNodesRequest {}, list).await?.nodes)
    }

    /// Without their sizes.
    pub async fn volumes(&self) -> Result<Vec<v1::Volume>, CliError> {
        let list = |request| async move { self.control().list_volumes(request).await };
        Ok(self.read(v1::ListVolumesRequest::default(), list).await?.volumes)
    }

    /// Oldest first.
    pub async fn releases(&self, stack: &str) -> Result<Vec<v1::Release>, CliError> {
        let list = |request| async move { self.control().list_releases(request).await };
        Ok(self.read(v1::ListReleasesRequest { stack: stack.to_owned() }, list).await?.releases)
    }

    /// Sends a request that changes nothing, and repeats it on another manager if this one is lost or has no quorum. `send` must call
    /// [`Self::control`] each time.
    pub async fn read<Q: Clone, R, F>(
        &self,
        request: Q,
        send: impl Fn(Request<Q>) -> F,
    ) -> Result<R, CliError>
    where
        F: Future<Output = Result<Response<R>, Status>>,
    {
        let mut failovers = 0;
        loop {
            let attempt = if self.accepts_stale {
                allowing_stale(request.clone())
            } else {
                Request::new(request.clone())
            };
            let result = call_allowing_stale(send(attempt)).await;
            let is_unavailable = result.as_ref().is_err_and(|error| error.exit_code() == exit::UNAVAILABLE);
            if !is_unavailable || failovers == MAX_FAILOVERS || !self.fail_over().await {
                return result;
            }
            failovers += 1;
        }
    }
}

fn with_service_help(error: CliError) -> CliError {
    error.with_help_if_not_found(list_help::SERVICES)
}
