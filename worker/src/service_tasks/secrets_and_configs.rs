//! Stores the secrets and configs of this node's tasks as files, which the engine mounts into containers.
//!
//! They are in the run directory, which is in memory. Each task has a directory of its own there, so a container starts
//! again without managers.

use crate::WorkerError;
use crate::context::WorkerContext;
use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, chown};
use std::path::Path;
use std::sync::Arc;
use swarm_model::{AssignedTask, SecretOrConfigData, SecretOrConfigRef, TaskId};
use swarm_services::{ContainerFile, FetchedContents, Host, file_contents};

/// Returns the task's files. If one is missing on this host, fetches all of them from a manager.
pub(super) async fn provide(
    host: &WorkerContext,
    task: &AssignedTask,
    this_host: &Host,
) -> Result<Vec<ContainerFile>, WorkerError> {
    let dir = host.config.task_files_dir().join(task.id.as_str());
    let path = |number: usize| dir.join(number.to_string());
    let files = task.files.iter().enumerate();
    let are_present = (0..task.files.len()).all(|number| path(number).exists());
    if !are_present {
        let mut fetched = FetchedContents::new();
        let distinct: BTreeSet<_> = task.files.iter().map(|used| (used.file, used.version)).collect();
        for (file, version) in distinct {
            fetched.insert((file, version), host.cluster.calls.fetch_file(file, version).await?);
        }
        let contents =
            file_contents(task, this_host, &fetched).map_err(|e| WorkerError::Invalid(e.to_string()))?;
        for ((number, used), data) in files.clone().zip(&contents) {
            write_if_needed(host, task.id, &path(number), used, data)?;
        }
    }
    let file = |(number, used): (usize, &SecretOrConfigRef)| ContainerFile {
        source: path(number).display().to_string(),
        target: used.target.clone(),
    };
    Ok(files.map(file).collect())
}

fn write_if_needed(
    host: &WorkerContext,
    task: TaskId,
    path: &Path,
    used: &SecretOrConfigRef,
    data: &SecretOrConfigData,
) -> Result<(), WorkerError> {
    let _lock = host.task_board.files.lock();
    // If the task has ended, `remove_unneeded` may have run already, and the file would be left behind.
    if !needs_files(host, task) {
        return Err(WorkerError::Unavailable("the task has already stopped".into()));
    }
    write(path, used, data)
        .map_err(|e| WorkerError::Internal(format!("cannot write {} to {}: {e}", used.kind, path.display())))
}

/// Writes to a temporary file and renames it, so that `path` never holds a partial file.
fn write(
    path: &Path,
    used: &SecretOrConfigRef,
    SecretOrConfigData(data): &SecretOrConfigData,
) -> io::Result<()> {
    if let Some(dir) = path.parent() {
        DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    }
    let part = path.with_extension("part");
    let mut file = OpenOptions::new().create(true).truncate(true).write(true).mode(0o600).open(&part)?;
    file.write_all(data)?;
    file.set_permissions(Permissions::from_mode(used.mode))?;
    chown(&part, Some(used.uid), Some(used.gid))?;
    fs::rename(&part, path)
}

/// A task that has to stop never starts another container. One that still runs keeps its mounts when the files are removed.
fn needs_files(host: &WorkerContext, task: TaskId) -> bool {
    if !host.task_board.takes_tasks || host.cluster.departure.get().is_some() {
        return false;
    }
    let assignments = &host.cluster.assignments;
    // An assignment read from disk may lack running tasks, so the files of an unknown task are kept until a manager has sent one.
    let keeps_unknown = !assignments.is_from_manager();
    assignments.read(|assigned| {
        assigned.tasks.get(&task).map_or(keeps_unknown, |task| task.wanted && !task.status.state.is_final())
    })
}

/// Removes the files of tasks that no longer need them, until the worker stops. Does not depend on the engine, which may be stopped.
pub(crate) async fn keep_removing_files(host: Arc<WorkerContext>) {
    let (mut revisions, mut departures) = (host.cluster.assignments.watch(), host.cluster.departure.watch());
    // `is_from_manager` depends on the roots, which change after the revision.
    let mut roots = host.cluster.assignments.watch_roots();
    loop {
        remove_unneeded(&host);
        tokio::select! {
            Ok(()) = revisions.changed() => {}
            Ok(()) = roots.changed() => {}
            Ok(()) = departures.changed() => {}
            () = host.tasks.stop.cancelled() => return,
        }
    }
}

fn remove_unneeded(host: &WorkerContext) {
    let _lock = host.task_board.files.lock();
    let Ok(task_dirs) = fs::read_dir(host.config.task_files_dir()) else { return };
    for dir in task_dirs.flatten() {
        let task = dir.file_name().to_str().and_then(|name| name.parse().ok());
        let is_needed = task.is_some_and(|task| needs_files(host, task));
        if !is_needed && let Err(e) = fs::remove_dir_all(dir.path()) {
            tracing::warn!("cannot remove {}: {e}", dir.path().display());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt;
    use swarm_model::{Id, SecretOrConfigKind};

    #[test]
    fn file_has_its_owner_and_mode_in_a_private_directory() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("task-files/task/0");
        let (kind, file, target) =
            (SecretOrConfigKind::Secret, Id::from_random([1; 16]), "/run/secrets/s1".into());
        let used = SecretOrConfigRef {
            kind,
            file,
            version: 1,
            target,
            uid: 1000,
            gid: 50,
            mode: 0o400,
            is_template: false,
        };
        for data in ["first", "second"] {
            write(&path, &used, &SecretOrConfigData(data.into())).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), data);
        }
        let found = fs::metadata(&path).unwrap();
        assert_eq!((found.uid(), found.gid(), found.mode() & 0o7777), (1000, 50, 0o400));
        for directory in path.ancestors().skip(1).take(2) {
            assert_eq!(fs::metadata(directory).unwrap().mode() & 0o7777, 0o700);
        }
        assert_eq!(fs::read_dir(path.parent().unwrap()).unwrap().count(), 1);
    }
}
