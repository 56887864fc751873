//! Serves `docker inspect`, `top`, `stats`, `logs` and `cp` for a task's container.

use super::engine::{check_host_access, engine, engine_status, no_host_access, task_id};
use crate::ServicesMode;
use crate::cluster::task_board::ContainerRecord;
use crate::context::WorkerContext;
use swarm_engine::client::DockerClient;
use swarm_engine::client::container_call::{ContainerCall, PATH_STAT_HEADER, Upload};
use swarm_engine::log::LogQuery;
use swarm_logs::{Position, engine_query};
use swarm_model::TaskId;
use swarm_proto::stream::{Bytes, Stream, StreamReceiver};
use swarm_proto::v1::{self, container_call::Kind};
use tokio::sync::mpsc;
use tonic::Status;

pub(super) async fn serve(
    host: &WorkerContext,
    task: &str,
    request: v1::ContainerCall,
    stream: &mut Stream,
) -> Result<v1::StreamEnd, Status> {
    let kind = request
        .kind
        .ok_or_else(|| Status::unimplemented("the node does not support this request; upgrade it"))?;
    check_allowed(host, task, &kind)?;
    let docker = engine(host)?;
    let container =
        find_container(&docker, &host.task_board.containers, task_id(task)?, &request.container).await?;
    let (upload, archive) = mpsc::channel(1);
    let call = docker.call_container(&container, engine_call(kind, Upload(archive)), (1, request.api_minor));
    let mut response = tokio::select! {
        response = call => response.map_err(engine_status)?,
        Err(status) = forward_upload(&mut stream.rx, &upload) => return Err(status),
    };
    let head = v1::ContainerResponse {
        status: response.status().into(),
        content_type: response.header("content-type").to_owned(),
        path_stat: response.header(PATH_STAT_HEADER).to_owned(),
    };
    stream.tx.message(&head).await?;
    while let Some(data) = response.next().await.map_err(engine_status)? {
        stream.tx.data(data).await?;
    }
    Ok(v1::StreamEnd::default())
}

fn check_allowed(host: &WorkerContext, task: &str, kind: &Kind) -> Result<(), Status> {
    match kind {
        Kind::StatPath(_) | Kind::ReadArchive(_) | Kind::WriteArchive(_) => check_host_access(host, task),
        // The engine runs `ps` on the host.
        Kind::Top(top) if !top.ps_args.is_empty() && host.config.services == ServicesMode::Unprivileged => {
            Err(no_host_access(host, "options for ps"))
        }
        Kind::Top(_) | Kind::Inspect(_) | Kind::Stats(_) | Kind::Logs(_) => Ok(()),
    }
}

/// Returns the container's ID if this node's record has it as a container of the task.
async fn find_container(
    docker: &DockerClient,
    record: &ContainerRecord,
    task: TaskId,
    reference: &str,
) -> Result<String, Status> {
    let id = match record.task_of(reference) {
        Some(_) => reference.to_owned(),
        None => docker.inspect_container(reference).await.map_err(engine_status)?.id,
    };
    let is_of_task = record.task_of(&id) == Some(task);
    is_of_task.then_some(id).ok_or_else(|| Status::not_found(format!("No such container: {reference}")))
}

fn engine_call(kind: Kind, archive: Upload) -> ContainerCall {
    match kind {
        Kind::Inspect(v1::InspectContainer { size }) => ContainerCall::Inspect { size },
        Kind::Top(v1::ListProcesses { ps_args }) => ContainerCall::Top { ps_args },
        Kind::Stats(v1::ReadContainerStats { stream, one_shot }) => ContainerCall::Stats { stream, one_shot },
        Kind::Logs(v1::ReadContainerLog { options, timestamps, until_ns }) => {
            let query = engine_query(&options.unwrap_or_default(), &Position::default());
            ContainerCall::Logs(LogQuery { timestamps, until_ns, ..query })
        }
        Kind::StatPath(path) => ContainerCall::StatPath(path),
        Kind::ReadArchive(path) => ContainerCall::ReadArchive(path),
        Kind::WriteArchive(v1::WriteArchive { path, no_overwrite_dir_non_dir, copy_uid_gid }) => {
            ContainerCall::WriteArchive { path, no_overwrite_dir_non_dir, copy_uid_gid, archive }
        }
    }
}

/// If the engine stops reading, its response says why.
async fn forward_upload(rx: &mut StreamReceiver, upload: &mpsc::Sender<Option<Bytes>>) -> Result<(), Status> {
    loop {
        let data = rx.data().await?;
        let is_last = data.is_none();
        if upload.send(data).await.is_err() || is_last {
            return Ok(());
        }
    }
}

#[cfg(test)]
#[tokio::test]
async fn only_recorded_containers_of_the_task_are_found() {
    use swarm_engine_mock::{DEADLINE, MockEngine, whole};
    let directory = tempfile::tempdir().unwrap();
    let record =
        ContainerRecord::load(directory.path().join("record"), swarm_model::NodeId::from_random([1; 16]));
    let [task, other] = [2, 3].map(|byte| TaskId::from_random([byte; 16]));
    record.change(|containers| containers.note_created(task, "own"));
    record.change(|containers| containers.note_created(other, "others"));
    let engine =
        MockEngine::start(vec![whole("200 OK", r#"{"Id":"own"}"#), whole("200 OK", r#"{"Id":"users"}"#)]);
    let docker = engine.client(DEADLINE).await;
    for (reference, expected) in
        [("own", Some("own")), ("name", Some("own")), ("copy", None), ("others", None)]
    {
        assert_eq!(find_container(&docker, &record, task, reference).await.ok().as_deref(), expected);
    }
}
