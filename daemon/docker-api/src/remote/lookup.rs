//! Finds the task on another node that has a container.

use crate::error::ApiError;
use crate::handlers::Api;
use crate::node_role::is_manager;
use hyper::{Method, StatusCode};
use std::time::Duration;
use swarm_model::TaskId;
use swarm_proto::v1 as pb;
use tokio::time::timeout;

/// A shorter prefix could be a name such as `db` or `cafe`, and match some container in a large cluster by chance.
const MIN_ID_PREFIX: usize = 6;
/// Without a quorum, this host's engine responds after this time. `docker inspect` needs its 404 to continue with images.
const LOOKUP_DEADLINE: Duration = Duration::from_secs(5);

/// The containers that match a client's reference.
pub struct RemoteContainer {
    reference: String,
    matches: Vec<TaskContainer>,
}

pub struct TaskContainer {
    pub task: String,
    /// The container's ID or name. The node checks that it belongs to the task.
    pub container: String,
}

impl RemoteContainer {
    pub fn unique(&self) -> Result<&TaskContainer, ApiError> {
        match self.matches.as_slice() {
            [only] => Ok(only),
            _ => Err(ApiError::bad_request(format!(
                "multiple IDs found with provided prefix: {}",
                self.reference
            ))),
        }
    }
}

#[derive(Debug, PartialEq)]
enum Reference {
    IdPrefix,
    /// `SERVICE.SLOT.TASK`, possibly with a suffix.
    Name(TaskId),
}

/// `None` if no task's container can have this ID or name.
fn classify(reference: &str) -> Option<Reference> {
    if reference.len() >= MIN_ID_PREFIX && reference.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Some(Reference::IdPrefix);
    }
    let is_name = reference.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte));
    let task = reference.rsplit('.').take(2).find_map(|word| word.parse().ok())?;
    (is_name && reference.contains('.')).then_some(Reference::Name(task))
}

/// `None` leaves the request to this host's engine.
pub async fn find(api: &Api, reference: &str) -> Option<RemoteContainer> {
    let kind = classify(reference)?;
    if api.engine.facts().await.version.is_some() {
        let local =
            api.engine.pass(Method::GET, &format!("/containers/{reference}/json"), Default::default()).await;
        if local.is_ok_and(|response| response.status() != StatusCode::NOT_FOUND) {
            return None;
        }
    }
    let own_node = api.calls.info().await.ok().filter(is_manager)?.node;
    let task = match kind {
        Reference::IdPrefix => String::new(),
        Reference::Name(task) => task.to_string(),
    };
    let request = pb::ListTasksRequest { reference: task, without_templates: true, ..Default::default() };
    let tasks = timeout(LOOKUP_DEADLINE, api.calls.tasks(request)).await.ok()?.ok()?.tasks;
    let mut matches = Vec::new();
    for task in tasks.into_iter().filter(|task| task.node != own_node) {
        let status = task.status.unwrap_or_default();
        let mut containers = match kind {
            Reference::IdPrefix => vec![status.container, status.last_attempt.unwrap_or_default().container],
            Reference::Name(_) => vec![reference.to_owned()],
        };
        containers.dedup();
        containers.retain(|container| container.starts_with(reference));
        matches.extend(
            containers.into_iter().map(|container| TaskContainer { task: task.id.clone(), container }),
        );
    }
    (!matches.is_empty()).then(|| RemoteContainer { reference: reference.to_owned(), matches })
}

#[cfg(test)]
#[test]
fn only_ids_and_names_of_tasks_are_looked_up() {
    let [task, node] = [1, 2].map(|byte| TaskId::from_random([byte; 16]));
    for name in [format!("web.1.{task}"), format!("web.{node}.{task}"), format!("web.1.{task}.previous")] {
        assert_eq!(classify(&name), Some(Reference::Name(task)));
    }
    assert_eq!(classify("3fa2b1"), Some(Reference::IdPrefix));
    for other in ["db", "cafe", "postgres", "web.1", task.as_str(), &format!("../a.{task}")] {
        assert_eq!(classify(other), None, "{other}");
    }
}
