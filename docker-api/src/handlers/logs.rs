//! `/services/{id}/logs` and `/tasks/{id}/logs`.

use super::Api;
use super::node_logs::NodeLogs;
use super::tasks::find;
use crate::error::ApiError;
use crate::logs::{LogOptions, LogSource, LoggedTask, Merge, start_reading};
use crate::node_role::require_manager;
use crate::request::ApiRequest;
use crate::response::{self, ApiResponse};
use crate::services::spec_of;
use crate::tasks::container_name;
use hyper::StatusCode;
use hyper::body::{Bytes, Frame};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use swarm_engine::log::{Channel, frame};
use swarm_proto::v1 as pb;
use swarm_spec::TaskTemplate;
use tokio::sync::mpsc::{self, Sender};
use tokio::time::{Instant, interval_at};
use tokio_stream::wrappers::ReceiverStream;

/// How many frames are queued for a slow client.
const QUEUED: usize = 64;
/// How often to look for new containers while a client follows.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The same text as in Docker.
const INCOMPLETE: &str =
    "warning: incomplete log stream. some logs could not be retrieved for the following reasons";

pub async fn of_service(
    api: &Arc<Api>,
    reference: &str,
    api_request: &ApiRequest,
) -> Result<ApiResponse, ApiError> {
    let options = LogOptions::read(&api_request.query)?;
    require_manager(&api.calls.info().await?)?;
    let service = api.calls.service(reference).await?;
    let spec = spec_of(&service);
    let traits = ServiceTraits { is_terminal: spec.task.container.tty, is_job: spec.mode.is_job() };
    let tasks = pb::ListTasksRequest { service: service.id, ..Default::default() };
    stream(api, tasks, options, traits).await
}

pub async fn of_task(
    api: &Arc<Api>,
    reference: &str,
    api_request: &ApiRequest,
) -> Result<ApiResponse, ApiError> {
    let options = LogOptions::read(&api_request.query)?;
    require_manager(&api.calls.info().await?)?;
    let (found, task) = find(api, reference).await?;
    let is_terminal = found.templates.iter().any(has_terminal);
    let service = api.calls.service(&task.service).await;
    let traits =
        ServiceTraits { is_terminal, is_job: service.is_ok_and(|service| spec_of(&service).mode.is_job()) };
    let tasks = pb::ListTasksRequest { reference: task.id, ..Default::default() };
    stream(api, tasks, options, traits).await
}

fn has_terminal(template: &pb::TaskTemplate) -> bool {
    TaskTemplate::parse(&template.document).is_ok_and(|template| template.container.tty)
}

async fn stream(
    api: &Arc<Api>,
    tasks: pb::ListTasksRequest,
    options: LogOptions,
    ServiceTraits { is_terminal, is_job }: ServiceTraits,
) -> Result<ApiResponse, ApiError> {
    let nodes = api.calls.nodes().await?.into_iter().map(|node| (node.id, node.hostname)).collect();
    let own_node = api.calls.info().await?.node;
    let source = NodeLogs { engine: api.engine.clone(), calls: api.calls.clone(), own_node, nodes };
    let mut reading = Reading {
        api: api.clone(),
        tasks,
        options,
        is_terminal,
        is_job,
        source: Arc::new(source),
        opened_containers: BTreeSet::new(),
        opened_tasks: BTreeSet::new(),
        merge: Merge::default(),
    };
    reading.open_new().await?;
    // `tail` applies only to the containers that exist now.
    reading.options = reading.options.of_later_container();
    let (frames, receiver) = mpsc::channel(QUEUED);
    tokio::spawn(reading.run(frames));
    let content_type = if is_terminal {
        "application/vnd.docker.raw-stream"
    } else {
        "application/vnd.docker.multiplexed-stream"
    };
    Ok(response::stream(content_type, ReceiverStream::new(receiver)))
}

/// The properties of a service that affect how its logs are read.
struct ServiceTraits {
    /// True if its containers have a terminal.
    is_terminal: bool,
    is_job: bool,
}

/// The logs that one client reads.
struct Reading<S> {
    api: Arc<Api>,
    tasks: pb::ListTasksRequest,
    options: LogOptions,
    is_terminal: bool,
    is_job: bool,
    source: Arc<S>,
    /// The IDs of the containers whose logs were opened, and of their tasks.
    opened_containers: BTreeSet<String>,
    opened_tasks: BTreeSet<String>,
    merge: Merge,
}

impl<S: LogSource> Reading<S> {
    async fn run(mut self, frames: Sender<Result<Frame<Bytes>, Infallible>>) {
        let (mut is_following, mut failures) = (self.options.follow, BTreeSet::new());
        let mut poll = interval_at(Instant::now() + POLL_INTERVAL, POLL_INTERVAL);
        while is_following || !self.merge.is_empty() {
            let line = tokio::select! {
                () = frames.closed() => return,
                line = self.merge.next(), if !self.merge.is_empty() => line,
                _ = poll.tick(), if is_following => {
                    // Stop following once the service has been removed.
                    let is_removed = self.open_new().await.is_err_and(|e| e.status == StatusCode::NOT_FOUND);
                    is_following = !is_removed;
                    continue;
                }
            };
            let Some(line) = line else { continue };
            // Clients stop reading at a server error, so all errors are sent at the end.
            if line.channel == Channel::Server {
                failures.insert(String::from_utf8_lossy(&line.text).into_owned());
                continue;
            }
            let _ = frames.send(Ok(Frame::data(frame(line.channel, &line.text, self.is_terminal)))).await;
        }
        if !failures.is_empty() {
            let reasons = failures.into_iter().collect::<Vec<_>>().join(", ");
            let end = if self.is_terminal { "\n" } else { "" };
            let text = format!("{INCOMPLETE}: {reasons}{end}");
            let _ =
                frames.send(Ok(Frame::data(frame(Channel::Server, text.as_bytes(), self.is_terminal)))).await;
        }
    }

    /// Opens the logs of containers that were started since the last call.
    async fn open_new(&mut self) -> Result<(), ApiError> {
        let found = self.api.calls.tasks(self.tasks.clone()).await?;
        let terminals: BTreeMap<(&str, u64), bool> = found
            .templates
            .iter()
            .map(|template| ((template.service.as_str(), template.version), has_terminal(template)))
            .collect();
        for task in &found.tasks {
            let Some(status) = &task.status else { continue };
            if status.container.is_empty() || self.opened_containers.contains(&status.container) {
                continue;
            }
            self.opened_containers.insert(status.container.clone());
            let is_new_task = self.opened_tasks.insert(task.id.clone());
            let current = LoggedTask {
                id: task.id.clone(),
                service: task.service.clone(),
                node: task.node.clone(),
                container: status.container.clone(),
                is_terminal: terminals
                    .get(&(task.service.as_str(), task.version))
                    .copied()
                    .unwrap_or_default(),
            };
            // After a restart, the node keeps the previous container so that its output can still be read. A client that
            // has been following the task has that output already.
            let has_restarted = status.failures > 0 || status.exit_code.is_some();
            if has_restarted && is_new_task {
                let mut options = self.options.clone();
                options.follow = false;
                let container = format!("{}.previous", container_name(task, self.is_job));
                let previous = LoggedTask { container, ..current.clone() };
                self.merge.add(start_reading(self.source.clone(), previous, options));
            }
            self.merge.add(start_reading(self.source.clone(), current, self.options.clone()));
        }
        Ok(())
    }
}
