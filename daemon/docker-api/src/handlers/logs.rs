//! `/services/{id}/logs` and `/tasks/{id}/logs`.

use super::Api;
use super::tasks::find;
use crate::calls::Calls;
use crate::error::ApiError;
use crate::logs::{LogWriter, content_type, service_options};
use crate::node_role::require_manager;
use crate::request::ApiRequest;
use crate::response::{self, ApiResponse};
use crate::services::spec_of;
use futures::stream::{StreamExt, unfold};
use hyper::body::Frame;
use std::collections::BTreeSet;
use std::sync::Arc;
use swarm_logs::{LogCluster, LogReader};
use swarm_proto::stream::Stream;
use swarm_proto::{all_pages, v1 as pb};
use swarm_spec::TaskTemplate;
use tonic::{Response, Status};

pub async fn of_service(
    api: &Api,
    reference: &str,
    api_request: &ApiRequest,
) -> Result<ApiResponse, ApiError> {
    let options = Some(service_options(&api_request.query)?);
    require_manager(&api.calls.info().await?)?;
    let service = api.calls.service(reference).await?;
    let is_terminal = spec_of(&service).task.container.tty;
    let request = pb::ServiceLogs { service: service.id, options, ..Default::default() };
    respond(api, request, api_request, is_terminal).await
}

pub async fn of_task(api: &Api, reference: &str, api_request: &ApiRequest) -> Result<ApiResponse, ApiError> {
    let options = Some(service_options(&api_request.query)?);
    require_manager(&api.calls.info().await?)?;
    let (found, task) = find(api, reference).await?;
    let container = task.status.unwrap_or_default().container;
    let request = pb::ServiceLogs { task: task.id, container, options, ..Default::default() };
    respond(api, request, api_request, found.templates.iter().any(has_terminal)).await
}

fn has_terminal(template: &pb::TaskTemplate) -> bool {
    TaskTemplate::parse(&template.document).is_ok_and(|template| template.container.tty)
}

async fn respond(
    api: &Api,
    request: pb::ServiceLogs,
    api_request: &ApiRequest,
    is_terminal: bool,
) -> Result<ApiResponse, ApiError> {
    let (options, timestamps) = (request.options.unwrap_or_default(), api_request.query.is_set("timestamps"));
    let writer = LogWriter { options, timestamps, is_terminal, problems: BTreeSet::new() };
    let list = pb::ListTasksRequest {
        service: request.service.clone(),
        reference: request.task.clone(),
        with_failed_attempts: !request.task.is_empty(),
        without_templates: true,
        with_steps: request.task.is_empty(),
        ..Default::default()
    };
    let reader = LogReader::open(Arc::new(ListedTasks { calls: api.calls.clone(), list }), request).await?;
    let body = unfold(Some((reader, writer)), |unfinished| async move {
        let (mut reader, mut writer) = unfinished?;
        match reader.next().await {
            Ok(Some(batch)) => Some((writer.write(&batch), Some((reader, writer)))),
            end => {
                writer.problems.extend(end.err().map(|status| status.message().to_owned()));
                Some((writer.finish(), None))
            }
        }
    });
    Ok(response::stream(content_type(is_terminal), body.map(|data| Ok(Frame::data(data)))))
}

struct ListedTasks {
    calls: Calls,
    list: pb::ListTasksRequest,
}

#[tonic::async_trait]
impl LogCluster for ListedTasks {
    async fn tasks(&self) -> Result<Vec<pb::Task>, Status> {
        let fetch =
            |page| async move { self.calls.control().list_tasks(page).await.map(Response::into_inner) };
        Ok(all_pages(self.list.clone(), fetch).await?.tasks)
    }

    async fn nodes(&self) -> Result<Vec<pb::Node>, Status> {
        Ok(self.calls.control().list_nodes(pb::ListNodesRequest {}).await?.into_inner().nodes)
    }

    async fn open_stream(&self, open: pb::StreamOpen) -> Result<Stream, Status> {
        Ok(self.calls.open_stream(open).await?.1)
    }

    async fn ask_node(&self, request: pb::AskNodeRequest) -> Result<pb::AskNodeResponse, Status> {
        Ok(self.calls.control().ask_node(request).await?.into_inner())
    }
}
