//! Describes a request about a task on this host as the stream that a task on another node would need, so that the audit log records both.
//!
//! The engine still gets the client's request unchanged. The description comes from the engine too, so the request's body is not read.

use super::route::{ContainerAction, ExecAction, RemoteRoute, route};
use crate::body::at;
use crate::handlers::Api;
use crate::head::Head;
use crate::node_role::is_manager;
use crate::route::path_words;
use hyper::Method;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use std::sync::Arc;
use swarm_proto::stream::Operation;
use swarm_proto::v1::{self as pb, container_call::Kind};

/// Records the start of a relayed request, and its end when the returned value is dropped. The request's extensions identify the client.
pub type TaskAudit = Arc<dyn Fn(&tonic::Request<pb::StreamOpen>) -> Option<Box<dyn Send>> + Send + Sync>;

/// The JSON pointer to the task's ID in a container's description.
const TASK_ID: &str = "/Config/Labels/com.docker.swarm.task.id";
const ESCAPED_IN_PATH: &AsciiSet = &NON_ALPHANUMERIC.remove(b'_').remove(b'.').remove(b'-');

enum Access {
    Container(String, Box<Operation>),
    Exec(String),
}

/// `None` unless this host is a manager, and the request enters or reads a task's container.
pub async fn describe_own_task_access(api: &Api, head: &Head) -> Option<pb::StreamOpen> {
    let access = classify(&head.method, &head.target)?;
    api.calls.info().await.ok().filter(is_manager)?;
    let (container, operation) = match access {
        Access::Container(container, operation) => (container, *operation),
        Access::Exec(id) => {
            let exec = inspect(api, "exec", &id).await?;
            (at(&exec, "/ContainerID").as_str()?.to_owned(), exec_operation(&exec))
        }
    };
    let details = inspect(api, "containers", &container).await?;
    let task = at(&details, TASK_ID).as_str()?.to_owned();
    Some(pb::StreamOpen { task, operation: Some(operation), ..Default::default() })
}

fn classify(method: &str, target: &str) -> Option<Access> {
    if let [collection, container, action, ..] = path_words(target).as_slice()
        && collection == "containers"
        && action == "attach"
    {
        let operation = Operation::AttachOneOff(pb::AttachOneOff::default());
        return Some(Access::Container(container.clone(), Box::new(operation)));
    }
    let (container, call) = match route(method, target)? {
        RemoteRoute::Exec(id, ExecAction::Start) => return Some(Access::Exec(id)),
        RemoteRoute::Container(container, ContainerAction::Call(call)) => (container, call),
        RemoteRoute::Exec(..) | RemoteRoute::Container(_, ContainerAction::CreateExec) => return None,
    };
    // Only the parameters of `logs` can be invalid, and the engine may accept them anyway.
    let kind = call.unwrap_or_else(|_| Kind::Logs(pb::ReadContainerLog::default()));
    if matches!(kind, Kind::Inspect(_) | Kind::Stats(_) | Kind::StatPath(_)) {
        return None;
    }
    let operation = Operation::ContainerCall(pb::ContainerCall { kind: Some(kind), ..Default::default() });
    Some(Access::Container(container, Box::new(operation)))
}

fn exec_operation(exec: &Value) -> Operation {
    let text = |path: &str| at(exec, path).as_str().unwrap_or_default().to_owned();
    Operation::Exec(pb::Exec {
        command: vec![text("/ProcessConfig/entrypoint")],
        user: text("/ProcessConfig/user"),
        privileged: at(exec, "/ProcessConfig/privileged").as_bool().unwrap_or_default(),
        ..Default::default()
    })
}

async fn inspect(api: &Api, collection: &str, reference: &str) -> Option<Value> {
    let path = format!("/{collection}/{}/json", utf8_percent_encode(reference, ESCAPED_IN_PATH));
    let response = api.engine.pass(Method::GET, &path, Default::default()).await.ok()?;
    serde_json::from_slice(response.body()).ok()
}

#[cfg(test)]
#[test]
fn only_requests_that_enter_or_read_a_container_are_audited() {
    for (method, path, is_audited) in [
        ("POST", "exec/e1/start", true),
        ("POST", "containers/a/attach?stdin=1", true),
        ("GET", "containers/a/logs?stdout=1", true),
        ("GET", "containers/a/top", true),
        ("PUT", "containers/a/archive?path=/", true),
        ("HEAD", "containers/a/archive?path=/", false),
        ("GET", "containers/a/json", false),
        ("GET", "containers/a/stats", false),
        ("POST", "exec/e1/resize?h=1&w=1", false),
    ] {
        assert_eq!(classify(method, &format!("/v1.41/{path}")).is_some(), is_audited, "{method} {path}");
    }
}
