//! Fetches the project files of this node's tasks, and removes them when no task needs them. Tasks with the same files share one copy.

mod tree;

pub(crate) use tree::remove_except as remove_project_files_except;

use super::data::needed_copies;
use super::secrets_and_configs::{file_access, needs_files};
use super::start::{StartError, blob_source};
use crate::cluster::task_board::Undelivered;
use crate::context::WorkerContext;
use std::collections::BTreeSet;
use std::sync::Arc;
use swarm_engine::client::DockerClient;
use swarm_images::project_files::Sealed;
use swarm_model::{AssignedTask, FailureReason, TaskId};
use swarm_services::{BindCopy, ContainerFile, ProjectFiles, Relabel, TaskTemplate};
use tokio::task::spawn_blocking;
use tree::Tree;

/// Asks no manager for files that this host has.
pub(super) async fn provide(
    host: &WorkerContext,
    docker: &DockerClient,
    task: &AssignedTask,
) -> Result<Vec<ContainerFile>, StartError> {
    let template = TaskTemplate::parse(&task.template).map_err(StartError::refused)?;
    let copies = needed_copies(host, docker, task).await?;
    let copied = copies.iter().map(|copy| (copy.target.as_str(), copy.files.clone()));
    let mounts: Vec<_> = template.project_files().chain(copied).collect();
    if mounts.is_empty() {
        return Ok(Vec::new());
    }
    let access = Arc::new(file_access(docker).await?);
    let relabel = access.needs_label.then_some(Relabel::Shared);
    let mut provided = Vec::new();
    for (target, files) in mounts {
        let tree = Tree::new(&host.config.project_files_dir(), &files, access.clone());
        provided.push(ContainerFile {
            source: tree.source().display().to_string(),
            target: target.into(),
            relabel,
            is_copy: copies.iter().any(|copy| copy.target == target),
        });
        if !tree.is_complete() {
            install(host, task.id, &files, tree).await?;
        }
    }
    Ok(provided)
}

async fn install(
    host: &WorkerContext,
    task: TaskId,
    files: &ProjectFiles,
    tree: Tree,
) -> Result<(), StartError> {
    let lock = host.task_board.project_files.clone().lock_owned().await;
    if tree.is_complete() {
        return Ok(());
    }
    // The cleanup for an ended task may have run already.
    if !needs_files(host, task) {
        return Err(StartError::NotYet("the task has already stopped".into()));
    }
    let layer = fetch(host, files).await.map_err(|e| fetch_failure(&files.path, e))?;
    // The thread keeps the lock if this future is dropped.
    let (result, _lock) =
        spawn_blocking(move || (tree.install(layer), lock)).await.map_err(StartError::refused)?;
    result.map_err(|e| StartError::refused(format!("cannot unpack project files {}: {e}", files.path)))
}

async fn fetch(host: &WorkerContext, files: &ProjectFiles) -> Result<Vec<u8>, Undelivered> {
    let mut source = blob_source(host);
    match source.describe(&files.image).await?.layers[..] {
        [layer] if layer.size <= Sealed::MAX_LAYER_BYTES => source.read(layer).await,
        _ => Err(Undelivered::Lasting("the image holds something else".into())),
    }
}

fn fetch_failure(path: &str, error: Undelivered) -> StartError {
    match error {
        Undelivered::Temporary(why) => {
            StartError::ImageDelayed(format!("waiting for project files {path} ({why})"))
        }
        Undelivered::Lasting(why) => StartError::Refused(
            FailureReason::StartError,
            format!("cannot fetch project files {path} ({why}); deploy the stack again"),
        ),
    }
}

pub(super) async fn remove_unneeded(host: &WorkerContext) {
    let _lock = host.task_board.project_files.lock().await;
    let directory = host.config.project_files_dir();
    if directory.read_dir().is_ok_and(|mut trees| trees.next().is_some())
        && let Some(needed) = needed_trees(host)
    {
        tree::remove_except(&directory, &needed);
    }
}

/// `None` while the node does not know all its tasks.
fn needed_trees(host: &WorkerContext) -> Option<BTreeSet<String>> {
    let assignments = &host.cluster.assignments;
    if !assignments.is_from_manager() && host.cluster.departure.get().is_none() {
        return None;
    }
    let spec_of = |task: &AssignedTask| (task.id, (task.template.clone(), task.service_labels.clone()));
    let tasks: Vec<_> = assignments.read(|assigned| assigned.tasks.values().map(spec_of).collect());
    let specs: BTreeSet<_> =
        tasks.into_iter().filter(|(id, _)| needs_files(host, *id)).map(|(_, spec)| spec).collect();
    let mut needed = BTreeSet::new();
    for (template, labels) in specs {
        let template = TaskTemplate::parse(&template).ok()?;
        let copies = BindCopy::read_all(&labels, &template.container.mounts);
        needed.extend(template.project_files().map(|(_, files)| tree::name(&files)));
        needed.extend(copies.iter().map(|copy| tree::name(&copy.files)));
    }
    Some(needed)
}
