//! Finds the data that the tasks of a service leave on their nodes.

use crate::client::Client;
use crate::stdio::print_warnings;
use swarm_model::AnonymousVolume;
use swarm_proto::v1;

/// The anonymous volumes of the wanted tasks that have files.
pub fn anonymous_volumes(tasks: &[v1::Task]) -> Vec<AnonymousVolume> {
    let statuses = tasks.iter().filter(|task| task.wanted).filter_map(|task| task.status.as_ref());
    statuses.flat_map(|status| &status.anonymous_volumes).cloned().map(Into::into).collect()
}

/// Call this before the service is removed. The removal reports why a service cannot be read.
pub async fn warn_of_anonymous_volumes(client: &Client, service: &str) {
    let tasks = client.tasks(service).await.unwrap_or_default();
    let (Some(task), Some(AnonymousVolume { name, target })) =
        (tasks.first(), anonymous_volumes(&tasks).pop())
    else {
        return;
    };
    print_warnings(&[format!(
        "service \"{}\" has files in an anonymous volume at {target}; what it wrote stays on the node, in volume {name}",
        task.service_name
    )]);
}
