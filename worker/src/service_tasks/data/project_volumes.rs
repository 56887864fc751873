//! Creates the directories of a task's project volumes, and lets its container write to them. `swarm_services::ProjectVolumeMount` and
//! `Ownership` decide. Containers control these files, so no symbolic link is followed.

use super::probe::is_empty;
use crate::service_tasks::file_access;
use crate::service_tasks::start::StartError;
use rustix::fs::{Mode, mkdirat};
use std::fs::{File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::Path;
use std::sync::Arc;
use swarm_archive::open_directory;
use swarm_engine::client::DockerClient;
use swarm_engine::transport::DockerError;
use swarm_model::AssignedTask;
use swarm_services::{ContainerUser, FileAccess, Ownership, ProjectVolumeMount, TaskTemplate};
use tokio::task::spawn_blocking;

/// Call this between the creation of the container, which creates its volumes, and its start.
pub(in crate::service_tasks) async fn prepare_project_volumes(
    docker: &DockerClient,
    task: &AssignedTask,
    container: &str,
) -> Result<(), StartError> {
    let template = TaskTemplate::parse(&task.template).map_err(StartError::refused)?;
    let mounts = ProjectVolumeMount::of_task(&template);
    if mounts.is_empty() {
        return Ok(());
    }
    let access = Arc::new(file_access(docker).await?);
    for mount in &mounts {
        change(docker, &access, mount, Volume::create_directories).await?;
    }
    // To read a file of the container, the engine mounts its volumes. So their directories come first.
    let Some(user) = user_of(docker, container).await? else { return Ok(()) };
    for mount in &mounts {
        change(docker, &access, mount, move |volume, mount| volume.open_for(user, mount)).await?;
    }
    Ok(())
}

/// `None` if it is unknown. The container may not need to write, so it is started anyway.
async fn user_of(docker: &DockerClient, container: &str) -> Result<Option<ContainerUser>, DockerError> {
    let user = docker.inspect_container(container).await?.config.user;
    if !ContainerUser::needs_passwd(&user) {
        return Ok(ContainerUser::resolve(&user, ""));
    }
    let passwd = match docker.read_passwd(container).await {
        Err(DockerError::Refused { .. } | DockerError::TooLong(_)) => String::new(),
        read => read?,
    };
    Ok(ContainerUser::resolve(&user, &passwd))
}

async fn change(
    docker: &DockerClient,
    access: &Arc<FileAccess>,
    mount: &ProjectVolumeMount,
    work: impl FnOnce(&Volume, &ProjectVolumeMount) -> io::Result<()> + Send + 'static,
) -> Result<(), StartError> {
    let name = &mount.volume;
    let Some(found) = docker.inspect_volume(name).await?.filter(|found| found.is_plain_directory()) else {
        return Ok(());
    };
    let path = docker.engine_path(&found.mountpoint)?;
    let access = access.clone();
    let mount = mount.clone();
    let changed = spawn_blocking(move || work(&Volume::lock(&path, access)?, &mount)).await;
    let changed = changed.map_err(io::Error::from).flatten();
    changed.map_err(|e| StartError::refused(format!("cannot prepare the directories of volume {name}: {e}")))
}

/// All methods block.
struct Volume {
    root: File,
    access: Arc<FileAccess>,
    /// Keeps other tasks from changing the owners at the same time. No container can reach this directory to hold its lock.
    _parent: File,
}

impl Volume {
    fn lock(path: &Path, access: Arc<FileAccess>) -> io::Result<Self> {
        let (parent, name) = path.parent().zip(path.file_name()).ok_or(ErrorKind::NotFound)?;
        let parent = File::open(parent)?;
        parent.lock()?;
        Ok(Self { root: open_directory(&parent, name)?, access, _parent: parent })
    }

    fn create_directories(&self, mount: &ProjectVolumeMount) -> io::Result<()> {
        if self.is_new()? {
            for initial in &mount.initial {
                if let Some(directory) = self.find(&initial.path, Self::open_or_create)? {
                    self.set_ownership(&directory, initial.ownership)?;
                }
            }
        }
        mount.needed.iter().try_for_each(|path| self.find(path, Self::open_or_create).map(drop))
    }

    fn open_for(&self, user: ContainerUser, mount: &ProjectVolumeMount) -> io::Result<()> {
        for path in &mount.writable {
            let initial = mount.initial.iter().find(|initial| initial.path == *path);
            if let Some(directory) =
                self.find(path, |_, parent, name| open_directory(parent, name.as_ref()))?
                && let Some(opened) =
                    self.ownership(&directory)?.and_then(|now| now.opened_for(user, initial))
            {
                self.set_ownership(&directory, opened)?;
            }
        }
        Ok(())
    }

    fn is_new(&self) -> io::Result<bool> {
        Ok(is_empty(&self.root)? && self.ownership(&self.root)? == Some(Ownership::OF_ENGINE))
    }

    /// `None` if the path is missing, or leads through a file or a link.
    fn find(
        &self,
        path: &str,
        open: impl Fn(&Self, &File, &str) -> io::Result<File>,
    ) -> io::Result<Option<File>> {
        let mut names = path.split('/').filter(|name| !name.is_empty());
        match names.try_fold(self.root.try_clone()?, |parent, name| open(self, &parent, name)) {
            Err(e) if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
            found => found.map(Some),
        }
    }

    fn open_or_create(&self, parent: &File, name: &str) -> io::Result<File> {
        match open_directory(parent, name.as_ref()) {
            Err(e) if e.kind() == ErrorKind::NotFound => {
                mkdirat(parent, name, Mode::from_raw_mode(Ownership::OF_ENGINE.mode))?;
                let directory = open_directory(parent, name.as_ref())?;
                self.set_ownership(&directory, Ownership::OF_ENGINE)?;
                Ok(directory)
            }
            opened => opened,
        }
    }

    /// `None` for an owner that containers do not see.
    fn ownership(&self, directory: &File) -> io::Result<Option<Ownership>> {
        let found = directory.metadata()?;
        let owner =
            self.access.uids.in_container(found.uid()).zip(self.access.gids.in_container(found.gid()));
        Ok(owner.map(|(uid, gid)| Ownership { uid, gid, mode: found.mode() & 0o777 }))
    }

    /// An ID that the engine does not map leaves the owner as it is.
    fn set_ownership(&self, directory: &File, Ownership { uid, gid, mode }: Ownership) -> io::Result<()> {
        let special_bits = directory.metadata()?.mode() & 0o7000;
        fchown(directory, self.access.uids.on_host(uid), self.access.gids.on_host(gid))?;
        directory.set_permissions(Permissions::from_mode(mode | special_bits))
    }
}

#[cfg(test)]
#[test]
fn link_in_the_volume_is_not_followed() {
    let parent = tempfile::tempdir().unwrap();
    let [data, outside] = ["data", "outside"].map(|name| parent.path().join(name));
    [&data, &outside].map(std::fs::create_dir).into_iter().for_each(Result::unwrap);
    std::os::unix::fs::symlink(&outside, data.join("link")).unwrap();
    let access = FileAccess::of_engine(&[], "", |_| String::new()).unwrap();
    let volume = Volume::lock(&data, access.into()).unwrap();
    let paths = Vec::from(["link", "link/a", "real/a"].map(String::from));
    let mount = ProjectVolumeMount {
        volume: "v".into(),
        initial: Vec::new(),
        needed: paths.clone(),
        writable: paths,
    };
    volume.create_directories(&mount).unwrap();
    volume.open_for(ContainerUser { uid: 70, gid: 70 }, &mount).unwrap();
    assert_eq!([data.join("real/a"), outside.clone()].map(|path| path.metadata().unwrap().uid()), [70, 0]);
    assert!(!outside.join("a").exists());
}
