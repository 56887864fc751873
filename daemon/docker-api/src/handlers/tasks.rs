//! `/tasks`.

use super::Api;
use crate::calls::Calls;
use crate::error::ApiError;
use crate::filter::{Filters, resolve};
use crate::json_array::{self, ArrayWriter};
use crate::request::ApiRequest;
use crate::response::{self, ApiResponse};
use crate::tasks::{ServiceSummary, TaskContext, coming_tasks, read_filters};
use swarm_proto::v1 as pb;

pub async fn list(api: &Api, api_request: &ApiRequest) -> Result<ApiResponse, ApiError> {
    let filters = read_filters(api_request.query.get("filters"))?;
    api.calls.require_lists().await?;
    let references = filters.values("service");
    let summarize = |service| ServiceSummary::new(&service, &filters);
    let services = match only(references) {
        "" => api.calls.services(summarize).await?,
        reference => vec![summarize(api.calls.service(reference).await?)],
    };
    let of_services = ids(references, "service", &services, |service| (&service.id, &service.name))?;
    let nodes = if filters.values("node").is_empty() { Vec::new() } else { api.calls.nodes().await? };
    let on_nodes = ids(filters.values("node"), "node", &nodes, |node| (&node.id, &node.hostname))?;
    let listing = Listing { calls: api.calls.clone(), filters, services, of_services, on_nodes };
    json_array::respond(|array| listing.write(array)).await
}

/// The tasks that one client has asked for.
struct Listing {
    calls: Calls,
    filters: Filters,
    services: Vec<ServiceSummary>,
    /// The service IDs to filter by. Empty matches all.
    of_services: Vec<String>,
    /// The node IDs to filter by. Empty matches all.
    on_nodes: Vec<String>,
}

impl Listing {
    async fn write(self, mut array: ArrayWriter) -> Result<ArrayWriter, ApiError> {
        if let ([wanted], [service]) = (self.filters.values("_up-to-date"), self.services.as_slice())
            && wanted == "true"
            && let Some(placeholders) = &service.placeholders
        {
            for task in placeholders.tasks(&service.id) {
                array.push(&task).await?;
            }
            return Ok(array);
        }
        let (page, networks) = tokio::join!(self.page(String::new()), self.calls.networks());
        let mut page = page?;
        let networks = networks?.networks;
        let is_one_of = |ids: &[String], id: &String| ids.is_empty() || ids.contains(id);
        loop {
            let context = TaskContext::new(&self.services, &page.templates, &networks);
            for task in &page.tasks {
                let is_wanted =
                    is_one_of(&self.of_services, &task.service) && is_one_of(&self.on_nodes, &task.node);
                if is_wanted && context.is_listed(task, &self.filters) {
                    array.push(&context.show(task)).await?;
                }
            }
            if page.next_page.is_empty() {
                return Ok(array);
            }
            page = self.page(page.next_page.clone()).await?;
        }
    }

    /// The first page has the empty token.
    async fn page(&self, token: String) -> Result<pb::ListTasksResponse, ApiError> {
        let request = pb::ListTasksRequest {
            service: only(&self.of_services).to_owned(),
            node: only(&self.on_nodes).to_owned(),
            with_failed_attempts: true,
            page: Some(token),
            ..Default::default()
        };
        match (self.filters.values("_up-to-date"), self.services.as_slice()) {
            // Docker's client is watching a rollout. The placeholders for it depend on all tasks of the service, so all pages are read.
            ([wanted], [service]) if wanted == "true" && service.is_rolling_out => {
                let mut all = self.calls.tasks(request).await?;
                all.tasks.extend(coming_tasks(service, &all.tasks));
                Ok(all)
            }
            _ => self.calls.task_page(request).await,
        }
    }
}

/// Returns the value if there is exactly one. Otherwise returns an empty string, for which the cluster lists all objects.
fn only(values: &[String]) -> &str {
    match values {
        [value] => value,
        _ => "",
    }
}

/// Resolves each reference to an ID. As in Docker, a reference that matches no object is an error.
fn ids<T>(
    references: &[String],
    what: &str,
    all: &[T],
    id_and_name: impl Fn(&T) -> (&str, &str),
) -> Result<Vec<String>, ApiError> {
    let id = |reference: &String| {
        let found = resolve(all, what, reference, &id_and_name)?;
        let (id, _) = id_and_name(found);
        Ok(id.to_owned())
    };
    references.iter().map(id).collect()
}

pub async fn inspect(api: &Api, reference: &str) -> Result<ApiResponse, ApiError> {
    api.calls.require_lists().await?;
    let (found, task) = find(api, reference).await?;
    let (service, networks) = tokio::join!(api.calls.service(&task.service), api.calls.networks());
    // The service may be gone already.
    let services: Vec<_> =
        service.iter().map(|service| ServiceSummary::new(service, &Filters::default())).collect();
    let networks = networks?.networks;
    Ok(response::ok(&TaskContext::new(&services, &found.templates, &networks).show(&task)))
}

/// Returns the cluster's whole response, which has the templates, and the task that `reference` names.
pub async fn find(api: &Api, reference: &str) -> Result<(pb::ListTasksResponse, pb::Task), ApiError> {
    let request = pb::ListTasksRequest {
        reference: reference.to_owned(),
        with_failed_attempts: true,
        ..Default::default()
    };
    let found = api.calls.tasks(request).await?;
    let task = found.tasks.first().cloned().ok_or_else(|| ApiError::not_found("task", reference))?;
    Ok((found, task))
}
