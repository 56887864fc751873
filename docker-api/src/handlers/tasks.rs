//! `/tasks`.

use super::Api;
use crate::answer::{self, Answer};
use crate::asked::Asked;
use crate::error::ApiError;
use crate::filter::resolve;
use crate::standing::require_manager;
use crate::tasks::{TaskContext, coming_tasks, read_filters};
use serde_json::Value;
use swarm_proto::v1 as pb;

pub async fn list(api: &Api, asked: &Asked) -> Result<Answer, ApiError> {
    let filters = read_filters(asked.query.get("filters"))?;
    require_manager(&api.calls.info().await?)?;
    let wanted = filters.values("service");
    let services = api.calls.services(only(wanted)).await?;
    let of_services = ids(wanted, "service", &services, |one| (&one.id, &one.name))?;
    let nodes = if filters.values("node").is_empty() { Vec::new() } else { api.calls.nodes().await? };
    let on_nodes = ids(filters.values("node"), "node", &nodes, |one| (&one.id, &one.hostname))?;
    let request = pb::ListTasksRequest {
        service: only(&of_services).to_owned(),
        node: only(&on_nodes).to_owned(),
        with_failed_attempts: true,
        ..Default::default()
    };
    let (found, networks) = tokio::join!(api.calls.tasks(request), api.calls.networks());
    let (found, (networks, _)) = (found?, networks?);
    let context = TaskContext::new(&services, &found.templates, &networks);
    let is_one_of = |ids: &[String], id: &String| ids.is_empty() || ids.contains(id);
    let coming = match (filters.values("_up-to-date"), services.as_slice()) {
        ([wanted], [service]) if wanted == "true" => coming_tasks(service, &found.tasks),
        _ => Vec::new(),
    };
    let tasks = found
        .tasks
        .iter()
        .chain(&coming)
        .filter(|task| is_one_of(&of_services, &task.service) && is_one_of(&on_nodes, &task.node));
    let shown = tasks.map(|task| (task, context.show(task)));
    let listed = shown.filter(|(task, shown)| context.is_listed(task, shown, &filters));
    Ok(answer::ok(&listed.map(|(_, shown)| shown).collect::<Vec<Value>>().into()))
}

/// Returns the value if there is exactly one. Otherwise returns an empty text, for which the cluster lists all objects.
fn only(values: &[String]) -> &str {
    match values {
        [one] => one,
        _ => "",
    }
}

/// Resolves each reference to an id. As in Docker, a reference that matches no object is an error.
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

pub async fn inspect(api: &Api, reference: &str) -> Result<Answer, ApiError> {
    require_manager(&api.calls.info().await?)?;
    let (found, task) = find(api, reference).await?;
    let (services, networks) = tokio::join!(api.calls.services(&task.service), api.calls.networks());
    // The service may be gone already.
    let (services, (networks, _)) = (services.unwrap_or_default(), networks?);
    Ok(answer::ok(&TaskContext::new(&services, &found.templates, &networks).show(&task)))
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
