//! Stores the secrets and configs of this node's tasks as files, which the engine mounts into containers.
//!
//! They are in the run directory, which is in memory. Each task has a directory of its own there, so a container starts
//! again without managers.

use crate::WorkerError;
use crate::context::WorkerContext;
use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use swarm_engine::client::DockerClient;
use swarm_model::{AssignedTask, SecretOrConfigData, SecretOrConfigRef, TaskId};
use swarm_services::{ContainerFile, FetchedContents, FileAccess, Host, Relabel, file_contents};

/// The mode of the directories. It also suits `userns-remap`, because runc (since 1.1) and crun open the source of a mount as the host's root.
const PRIVATE: u32 = 0o700;

/// Returns the task's files. If one is missing on this host, fetches all of them from a manager.
pub(super) async fn provide(
    host: &WorkerContext,
    docker: &DockerClient,
    task: &AssignedTask,
    this_host: &Host,
) -> Result<Vec<ContainerFile>, WorkerError> {
    if task.files.is_empty() {
        return Ok(Vec::new());
    }
    let access = file_access(docker).await?;
    let dir = host.config.task_files_dir().join(task.id.as_str());
    let mut files = Vec::new();
    for (number, used) in task.files.iter().enumerate() {
        let owner = access.owner(used).map_err(|e| WorkerError::Invalid(e.to_string()))?;
        files.push(TaskFile { used, path: dir.join(number.to_string()), owner });
    }
    if files.iter().all(|file| file.path.is_file()) {
        // The engine may have been restarted with other IDs.
        files
            .iter()
            .try_for_each(|file| change_if_needed(host, task.id, file, || file.set_owner(&file.path)))?;
    } else {
        for (file, data) in files.iter().zip(&fetch_contents(host, task, this_host).await?) {
            change_if_needed(host, task.id, file, || file.write(data))?;
        }
    }
    let in_container = |file: &TaskFile<'_>| ContainerFile {
        is_copy: false,
        source: file.path.display().to_string(),
        target: file.used.target.clone(),
        relabel: access.needs_label.then_some(Relabel::Private),
    };
    Ok(files.iter().map(in_container).collect())
}

pub(crate) async fn file_access(docker: &DockerClient) -> Result<FileAccess, WorkerError> {
    let unavailable = |e| WorkerError::Unavailable(format!("cannot read the Docker engine's settings: {e}"));
    let info = docker.info().await.map_err(unavailable)?;
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    FileAccess::of_engine(&info.security_options, &info.docker_root_dir.to_string_lossy(), read)
        .map_err(|e| WorkerError::Invalid(e.to_string()))
}

async fn fetch_contents(
    host: &WorkerContext,
    task: &AssignedTask,
    this_host: &Host,
) -> Result<Vec<SecretOrConfigData>, WorkerError> {
    let mut fetched = FetchedContents::new();
    let distinct: BTreeSet<_> = task.files.iter().map(|used| (used.file, used.version)).collect();
    for (file, version) in distinct {
        fetched.insert((file, version), host.cluster.calls.fetch_file(file, version).await?);
    }
    file_contents(task, this_host, &fetched).map_err(|e| WorkerError::Invalid(e.to_string()))
}

fn change_if_needed(
    host: &WorkerContext,
    task: TaskId,
    file: &TaskFile<'_>,
    change: impl FnOnce() -> io::Result<()>,
) -> Result<(), WorkerError> {
    let _lock = host.task_board.files.lock();
    // If the task has ended, `remove_unneeded` may have run already, and the file would be left behind.
    if !needs_files(host, task) {
        return Err(WorkerError::Unavailable("the task has already stopped".into()));
    }
    let (kind, path) = (file.used.kind, file.path.display());
    change().map_err(|e| WorkerError::Internal(format!("cannot write {kind} to {path}: {e}")))
}

struct TaskFile<'t> {
    used: &'t SecretOrConfigRef,
    path: PathBuf,
    /// The host's user ID and group ID.
    owner: (u32, u32),
}

impl TaskFile<'_> {
    /// Writes to a temporary file and renames it, so that `path` never holds a partial file.
    fn write(&self, SecretOrConfigData(data): &SecretOrConfigData) -> io::Result<()> {
        // If someone starts a labeled container after a reboot, the engine creates the missing path as public directories.
        let _ = fs::remove_dir(&self.path);
        if let Some(dir) = self.path.parent() {
            DirBuilder::new().recursive(true).mode(PRIVATE).create(dir)?;
            fs::set_permissions(dir, Permissions::from_mode(PRIVATE))?;
        }
        let part = self.path.with_extension("part");
        let mut file = OpenOptions::new().create(true).truncate(true).write(true).mode(0o600).open(&part)?;
        file.write_all(data)?;
        file.set_permissions(Permissions::from_mode(self.used.mode))?;
        self.set_owner(&part)?;
        fs::rename(&part, &self.path)
    }

    fn set_owner(&self, path: &Path) -> io::Result<()> {
        let (uid, gid) = self.owner;
        lchown(path, Some(uid), Some(gid))
    }
}

/// A task that has to stop never starts another container. One that still runs keeps its mounts when the files are removed.
pub(super) fn needs_files(host: &WorkerContext, task: TaskId) -> bool {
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
    // Removing project files waits for a running download, which must not delay the removal of secrets.
    tokio::join!(
        whenever_tasks_change(&host, || async { remove_unneeded(&host) }),
        whenever_tasks_change(&host, || super::project_files::remove_unneeded(&host)),
    );
}

async fn whenever_tasks_change<F: Future<Output = ()>>(host: &WorkerContext, work: impl Fn() -> F) {
    let (mut revisions, mut departures) = (host.cluster.assignments.watch(), host.cluster.departure.watch());
    // `is_from_manager` depends on the roots, which change after the revision.
    let mut roots = host.cluster.assignments.watch_roots();
    loop {
        work().await;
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
        let file = TaskFile { used: &used, path: path.clone(), owner: (201_000, 200_050) };
        for data in ["first", "second"] {
            file.write(&SecretOrConfigData(data.into())).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), data);
        }
        let found = fs::metadata(&path).unwrap();
        assert_eq!((found.uid(), found.gid(), found.mode() & 0o7777), (201_000, 200_050, 0o400));
        for directory in path.ancestors().skip(1).take(2) {
            assert_eq!(fs::metadata(directory).unwrap().mode() & 0o7777, 0o700);
        }
        assert_eq!(fs::read_dir(path.parent().unwrap()).unwrap().count(), 1);

        let made_by_engine = TaskFile { path: dir.path().join("other/0"), ..file };
        DirBuilder::new().recursive(true).mode(0o755).create(&made_by_engine.path).unwrap();
        made_by_engine.write(&SecretOrConfigData("third".into())).unwrap();
        assert_eq!(fs::metadata(dir.path().join("other")).unwrap().mode() & 0o7777, 0o700);
    }
}
