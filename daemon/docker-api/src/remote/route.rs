//! Recognizes the requests that another node can serve, and reads their parameters.

use crate::error::ApiError;
use crate::filter::Query;
use crate::logs::{container_options, time_ns};
use crate::route::path_words;
use swarm_proto::v1::{self as pb, container_call::Kind};

pub enum RemoteRoute {
    Container(String, ContainerAction),
    Exec(String, ExecAction),
}

/// Invalid parameters are an error only if the container turns out to be on another node.
pub enum ContainerAction {
    Call(Result<Kind, ApiError>),
    CreateExec,
}

pub enum ExecAction {
    Start,
    Resize(Result<pb::TerminalSize, ApiError>),
    Inspect,
}

pub fn route(method: &str, target: &str) -> Option<RemoteRoute> {
    let [collection, reference, action] = <[String; 3]>::try_from(path_words(target)).ok()?;
    let query = Query::parse(target.split_once('?').map(|(_, query)| query));
    Some(match (method, collection.as_str(), action.as_str()) {
        ("POST", "containers", "exec") => RemoteRoute::Container(reference, ContainerAction::CreateExec),
        (_, "containers", action) => RemoteRoute::Container(
            reference,
            ContainerAction::Call(call(method, action, &query).transpose()?),
        ),
        ("POST", "exec", "start") => RemoteRoute::Exec(reference, ExecAction::Start),
        ("POST", "exec", "resize") => RemoteRoute::Exec(reference, ExecAction::Resize(size(&query))),
        ("GET", "exec", "json") => RemoteRoute::Exec(reference, ExecAction::Inspect),
        _ => return None,
    })
}

fn call(method: &str, action: &str, query: &Query) -> Result<Option<Kind>, ApiError> {
    let path = query.get("path").to_owned();
    Ok(Some(match (method, action) {
        ("GET", "json") => Kind::Inspect(pb::InspectContainer { size: query.is_set("size") }),
        ("GET", "top") => Kind::Top(pb::ListProcesses { ps_args: query.get("ps_args").to_owned() }),
        ("GET", "stats") => Kind::Stats(pb::ReadContainerStats {
            stream: query.get("stream").is_empty() || query.is_set("stream"),
            one_shot: query.is_set("one-shot"),
        }),
        ("GET", "logs") => Kind::Logs(pb::ReadContainerLog {
            options: Some(container_options(query)?),
            timestamps: query.is_set("timestamps"),
            until_ns: time_ns(query, "until")?,
        }),
        ("HEAD", "archive") => Kind::StatPath(path),
        ("GET", "archive") => Kind::ReadArchive(path),
        ("PUT", "archive") => Kind::WriteArchive(pb::WriteArchive {
            path,
            no_overwrite_dir_non_dir: query.is_set("noOverwriteDirNonDir"),
            copy_uid_gid: query.is_set("copyUIDGID"),
        }),
        _ => return Ok(None),
    }))
}

fn size(query: &Query) -> Result<pb::TerminalSize, ApiError> {
    let number = |key: &str| {
        query.get(key).parse().map_err(|_| ApiError::bad_request(format!("\"{key}\" must be a number")))
    };
    Ok(pb::TerminalSize { rows: number("h")?, columns: number("w")? })
}

#[cfg(test)]
#[test]
fn only_listed_requests_reach_another_node() {
    for (method, action) in
        [("POST", "kill"), ("POST", "update"), ("GET", "export"), ("DELETE", ""), ("GET", "../json")]
    {
        assert!(route(method, &format!("/v1.41/containers/abcdef/{action}")).is_none(), "{action}");
    }
    let found = route("GET", "/v1.41/containers/abcdef/archive?path=%2Fa+b&other=1");
    assert!(
        matches!(found, Some(RemoteRoute::Container(_, ContainerAction::Call(Ok(Kind::ReadArchive(path))))) if path == "/a b")
    );
}
