//! Finds out which of a container's bind mounts have data on this host's own disks.

use super::probe::{FoundPath, look_at_path};
use std::path::PathBuf;
use std::time::Duration;
use swarm_services::GuardedBind;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::timeout;

/// A share that hangs must not keep the runner from stopping its container.
const PATH_DEADLINE: Duration = Duration::from_secs(1);

pub(super) struct BindWatch {
    pub(super) bind: GuardedBind,
    /// The engine's root directory.
    root: PathBuf,
    /// A look that has missed its deadline. It keeps its thread, so no other one begins.
    late: Option<JoinHandle<Option<FoundPath>>>,
    found: Option<FoundPath>,
}

impl BindWatch {
    pub(super) fn new(bind: GuardedBind, root: PathBuf) -> Self {
        Self { bind, root, late: None, found: None }
    }

    /// True if another look would find nothing new.
    pub(super) fn is_settled(&self) -> bool {
        self.found.is_some_and(|found| found != FoundPath::EmptyDirectory || self.bind.data_target.is_none())
    }

    /// Returns true if it has found the path for the first time.
    pub(super) async fn look(&mut self) -> bool {
        if self.is_settled() || self.late.as_ref().is_some_and(|late| !late.is_finished()) {
            return false;
        }
        let mut looking = self.late.take().unwrap_or_else(|| self.begin());
        let Ok(result) = timeout(PATH_DEADLINE, &mut looking).await else {
            self.late = Some(looking);
            return false;
        };
        let Some(found) = result.ok().flatten().filter(|found| *found != FoundPath::Missing) else {
            return false;
        };
        self.found.replace(found).is_none()
    }

    fn begin(&self) -> JoinHandle<Option<FoundPath>> {
        let root = self.root.clone();
        let path = self.bind.path.clone();
        spawn_blocking(move || look_at_path(&root, &path))
    }

    /// The path in the container, if the mount has local data. The `recorded` paths stay true until a look has succeeded.
    pub(super) fn local_target(&self, recorded: &[String]) -> Option<String> {
        let target = self.bind.data_target.as_ref()?;
        let is_local = match self.found {
            Some(found) => found == FoundPath::WithFiles { is_shared: false },
            None => recorded.contains(target),
        };
        is_local.then(|| target.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    fn watch(root: &Path) -> BindWatch {
        let data_target = Some("/data".to_owned());
        BindWatch::new(
            GuardedBind { path: "/".into(), is_created: true, is_writable: true, data_target },
            root.into(),
        )
    }

    #[tokio::test]
    async fn directory_has_data_from_its_first_file() {
        let root = tempfile::tempdir().unwrap();
        let mut watch = watch(root.path());
        while !watch.look().await {
            tokio::task::yield_now().await;
        }
        assert_eq!(watch.local_target(&["/data".into()]), None);
        std::fs::write(root.path().join("upload"), "").unwrap();
        while !watch.is_settled() {
            assert!(!watch.look().await, "the path was known");
            tokio::task::yield_now().await;
        }
        assert_eq!(watch.local_target(&[]).as_deref(), Some("/data"));
    }

    #[tokio::test]
    async fn slow_path_keeps_its_record_until_its_result_arrives() {
        let mut watch = watch(Path::new("/no/such/root"));
        let (result, arrival) = tokio::sync::oneshot::channel();
        watch.late = Some(tokio::spawn(async { arrival.await.ok() }));
        assert!(!watch.look().await);
        assert_eq!(watch.local_target(&[]), None);
        assert!(watch.local_target(&["/data".into()]).is_some());
        result.send(FoundPath::WithFiles { is_shared: true }).unwrap();
        tokio::task::yield_now().await;
        assert!(watch.look().await);
        assert_eq!(watch.local_target(&["/data".into()]), None);
    }
}
