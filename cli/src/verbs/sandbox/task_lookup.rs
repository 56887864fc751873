//! Checks whether the argument of a failed `sandbox` command is a service or a task.

use crate::client::{Client, Target, call};
use crate::error::CliError;
use crate::verbs::service_hint::ServiceOrTask;
use std::time::Duration;
use swarm_model::Purpose;
use swarm_proto::v1;

/// The lookup only improves a hint, so it must not delay the error while the managers are unreachable.
const DEADLINE: Duration = Duration::from_secs(2);

/// Replaces the next step of an error by `hint` if `reference` names a service or a task. The exit code stays.
pub async fn with_service_hint<T>(
    result: Result<T, CliError>,
    target: &Target,
    reference: &str,
    hint: fn(&ServiceOrTask) -> String,
) -> Result<T, CliError> {
    let error = match result {
        Err(error) if error.message().is_some() => error,
        other => return other,
    };
    let Ok(Some(found)) = tokio::time::timeout(DEADLINE, find(target, reference)).await else {
        return Err(error);
    };
    let kind = if found.is_task() { "task" } else { "service" };
    Err(error.without_help().with_next_steps(&format!("\"{reference}\" is a {kind}: {}", hint(&found))))
}

async fn find(target: &Target, reference: &str) -> Option<ServiceOrTask> {
    let client = Client::connect(target).await.ok()?;
    let request = v1::GetSandboxRequest { reference: reference.to_owned(), only_shown: false };
    match call(client.local().ok()?.get_sandbox(request)).await {
        Ok(response) => task_of(&response.sandbox?),
        Err(_) => find_in_cluster(&client, reference).await,
    }
}

/// A task's sandbox has the task's ID and the alias `SERVICE.SLOT.ID`. A worker therefore recognizes its tasks without a manager.
fn task_of(sandbox: &v1::Sandbox) -> Option<ServiceOrTask> {
    let suffix = format!(".{}", sandbox.id);
    let mut aliases = sandbox.endpoints.iter().flat_map(|endpoint| &endpoint.aliases);
    let name = aliases.find_map(|alias| alias.strip_suffix(&suffix))?;
    Some(ServiceOrTask { reference: sandbox.id.clone(), ..ServiceOrTask::from_name(name) })
}

async fn find_in_cluster(client: &Client, reference: &str) -> Option<ServiceOrTask> {
    let named = ServiceOrTask::from_name(reference);
    // Lists also match short ID prefixes, which are more likely mistyped sandbox names.
    let may_be_id = reference.len() >= Purpose::MIN_PREFIX;
    let services = client.services(&named.service).await.unwrap_or_default();
    if services.iter().any(|service| may_be_id || service.name == named.service) {
        return Some(named);
    }
    if !may_be_id {
        return None;
    }
    let request = v1::ListTasksRequest {
        reference: reference.to_owned(),
        without_templates: true,
        ..Default::default()
    };
    let tasks = call(client.control().list_tasks(request)).await.ok()?.tasks;
    let task = tasks.into_iter().find(|task| task.id.starts_with(reference))?;
    Some(ServiceOrTask { service: task.service_name, reference: reference.to_owned() })
}
