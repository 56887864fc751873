//! Opens the logs of a service, a task or a stack, for `service logs`, `stack logs` and `ui`.

use crate::client::Client;
use crate::error::CliError;
use crate::render::service::labels;
use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use swarm_logs::{LogCluster, LogReader};
use swarm_model::{STACK_LABEL, is_one_off};
use swarm_proto::stream::Stream;
use swarm_proto::{all_pages, v1};
use tokio::sync::Mutex;
use tonic::{Response, Status};

pub enum Selection {
    /// Slot 0 and an empty node mean all.
    Service {
        id: String,
        slot: u32,
        node: String,
    },
    /// A task, or one of its failed attempts.
    Task {
        id: String,
        service: String,
        container: String,
    },
    Stack(String),
}

impl Selection {
    pub async fn open(self, client: Client, options: v1::LogOptions) -> Result<LogReader, CliError> {
        let request = self.request(options);
        LogReader::open(Arc::new(SelectedTasks::new(client, self)), request).await.map_err(read_failed)
    }

    /// A `pre_start` step belongs to the whole service, and not to a slot.
    fn includes_steps(&self) -> bool {
        match self {
            Self::Service { slot, node, .. } => *slot == 0 && node.is_empty(),
            Self::Task { .. } => false,
            Self::Stack(_) => true,
        }
    }

    fn request(&self, options: v1::LogOptions) -> v1::ServiceLogs {
        let all = v1::ServiceLogs { options: Some(options), ..Default::default() };
        match self {
            Self::Service { slot, .. } => v1::ServiceLogs { slot: *slot, ..all },
            Self::Task { id, container, .. } => {
                v1::ServiceLogs { task: id.clone(), container: container.clone(), ..all }
            }
            Self::Stack(_) => all,
        }
    }
}

pub fn read_failed(status: Status) -> CliError {
    if status.source().is_some() {
        return CliError::Unavailable("lost the connection to swarmd".into());
    }
    status.into()
}

struct SelectedTasks {
    client: Client,
    selection: Selection,
    /// Whether a service contributes to the logs of the selected stack, by ID.
    is_of_stack: Mutex<BTreeMap<String, bool>>,
}

impl SelectedTasks {
    fn new(client: Client, selection: Selection) -> Self {
        Self { client, selection, is_of_stack: Mutex::default() }
    }

    async fn list(&self, service: &str, task: &str) -> Result<Vec<v1::Task>, Status> {
        let request = v1::ListTasksRequest {
            service: service.to_owned(),
            reference: task.to_owned(),
            with_failed_attempts: !task.is_empty(),
            without_templates: true,
            with_steps: self.selection.includes_steps(),
            ..Default::default()
        };
        let fetch =
            |page| async move { self.client.control().list_tasks(page).await.map(Response::into_inner) };
        Ok(all_pages(request, fetch).await?.tasks)
    }

    /// Specs are large, so services are listed only if one is new, or if the stack may be gone.
    async fn list_stack(&self, stack: &str) -> Result<Vec<v1::Task>, Status> {
        let (mut tasks, mut known) = (self.list("", "").await?, self.is_of_stack.lock().await);
        let has_tasks = tasks.iter().any(|task| known.get(owner(task)) == Some(&true));
        if !has_tasks || tasks.iter().any(|task| !known.contains_key(owner(task))) {
            let fetch = |page| async move {
                self.client.control().list_services(page).await.map(Response::into_inner)
            };
            let services = all_pages(v1::ListServicesRequest::default(), fetch).await?.services;
            // The tasks of a removed service stay until they have stopped.
            *known = tasks.iter().map(|task| (owner(task).to_owned(), false)).collect();
            known.extend(
                services.into_iter().map(|service| (service.id, has_logs_of(stack, &service.document))),
            );
        }
        if !known.values().any(|is_of_stack| *is_of_stack) {
            return Err(Status::not_found(format!("stack \"{stack}\" not found")));
        }
        tasks.retain(|task| known.get(owner(task)) == Some(&true));
        Ok(tasks)
    }
}

/// Lists of services omit the jobs of steps, so the task of a step counts for its service.
fn owner(task: &v1::Task) -> &str {
    if task.step_of.is_empty() { &task.service } else { &task.step_of }
}

/// The job of a one-off container has the stack's label, but keeps no log.
fn has_logs_of(stack: &str, document: &str) -> bool {
    let labels = labels(document);
    labels.get(STACK_LABEL).is_some_and(|name| name == stack) && !is_one_off(&labels)
}

#[tonic::async_trait]
impl LogCluster for SelectedTasks {
    async fn tasks(&self) -> Result<Vec<v1::Task>, Status> {
        match &self.selection {
            Selection::Service { id, slot, node } => {
                let mut tasks = self.list(id, "").await?;
                tasks.retain(|task| [0, task.slot].contains(slot) && (node.is_empty() || task.node == *node));
                Ok(tasks)
            }
            Selection::Task { id, service, .. } => self.list(service, id).await,
            Selection::Stack(stack) => self.list_stack(stack).await,
        }
    }

    async fn nodes(&self) -> Result<Vec<v1::Node>, Status> {
        Ok(self.client.control().list_nodes(v1::ListNodesRequest {}).await?.into_inner().nodes)
    }

    async fn open_stream(&self, open: v1::StreamOpen) -> Result<Stream, Status> {
        Ok(Stream::open(self.client.channel(), open).await?.1)
    }

    async fn ask_node(&self, request: v1::AskNodeRequest) -> Result<v1::AskNodeResponse, Status> {
        Ok(self.client.control().ask_node(request).await?.into_inner())
    }
}
