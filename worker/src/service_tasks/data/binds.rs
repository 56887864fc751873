//! Finds out whether a bind mount has data on this host's own disks, and keeps the fingerprint of that data current.

use super::poller::{LONGEST_PAUSE, Poller, Results, SHORTEST_PAUSE, pause_after};
use super::probe::{FoundPath, HostPath};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_archive::Outline;
use swarm_model::LocalBind;
use swarm_services::GuardedBind;
use tokio::sync::Notify;
use tokio::time::sleep;

pub(super) struct BindWatch {
    target: Option<String>,
    /// Finds `None` while the mount has no local data.
    poller: Poller<Option<LocalBind>>,
}

impl BindWatch {
    /// Calls `note_path` as soon as the path is known to exist.
    pub(super) fn spawn(
        bind: GuardedBind,
        path: HostPath,
        runner: Arc<Notify>,
        note_path: impl FnOnce(&GuardedBind) + Send + 'static,
    ) -> Self {
        let target = bind.data_target.clone();
        Self { target, poller: Poller::spawn(runner, |results| poll(bind, path, note_path, results)) }
    }

    /// The `recorded` mounts keep their data until a look has succeeded.
    pub(super) fn local_data(&self, recorded: &[LocalBind]) -> Option<LocalBind> {
        let as_recorded = || recorded.iter().find(|bind| Some(&bind.target) == self.target.as_ref());
        let without_fingerprint = |bind: &LocalBind| LocalBind { fingerprint: None, ..bind.clone() };
        self.poller.latest().unwrap_or_else(|| as_recorded().map(without_fingerprint))
    }
}

async fn poll(
    bind: GuardedBind,
    path: HostPath,
    note_path: impl FnOnce(&GuardedBind),
    results: Results<Option<LocalBind>>,
) {
    let mut found = find(&path).await;
    note_path(&bind);
    let Some(target) = bind.data_target else { return };
    while found == FoundPath::EmptyDirectory {
        results.set(None);
        sleep(SHORTEST_PAUSE).await;
        found = find(&path).await;
    }
    if found != (FoundPath::WithFiles { is_shared: false }) {
        return results.set(None);
    }
    let report = |fingerprint| results.set(Some(LocalBind { target: target.clone(), fingerprint }));
    report(None);
    if bind.may_have_copies {
        sleep(SHORTEST_PAUSE).await;
        follow_files(&path, report).await;
    }
}

async fn find(path: &HostPath) -> FoundPath {
    loop {
        if let Ok(Some(found)) = path.blocking(HostPath::look).await {
            return found;
        }
        sleep(SHORTEST_PAUSE).await;
    }
}

/// Files that keep changing have no fingerprint, so they are not read again and again, and the task's status stays as it is.
async fn follow_files(path: &HostPath, report: impl Fn(Option<u64>)) {
    let mut rest = Duration::ZERO;
    loop {
        let listed = outline_of(path).await;
        sleep(rest).await;
        match listed {
            Ok(Some(outline)) => report_until_change(path, outline, &report).await,
            Ok(None) => return,
            Err(e) => tracing::debug!("cannot list the files of a bind mount: {e}"),
        }
        rest = LONGEST_PAUSE;
    }
}

async fn report_until_change(path: &HostPath, outline: Outline, report: &impl Fn(Option<u64>)) {
    if pause_if_unchanged(path, outline).await.is_none() {
        return;
    }
    let Ok(Ok(fingerprint)) = path.blocking(move |path| path.fingerprint(outline)).await else { return };
    while let Some(pause) = pause_if_unchanged(path, outline).await {
        report(fingerprint);
        sleep(pause).await;
    }
    report(None);
}

/// The time until the next look. `None` if the files have changed, or cannot be listed.
async fn pause_if_unchanged(path: &HostPath, outline: Outline) -> Option<Duration> {
    let began = Instant::now();
    let current = outline_of(path).await.ok()??;
    (current == outline).then(|| pause_after(began.elapsed()))
}

async fn outline_of(path: &HostPath) -> io::Result<Option<Outline>> {
    path.blocking(HostPath::outline).await?
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::path::Path;
    use tokio::time::timeout;

    struct Watched {
        watch: BindWatch,
        runner: Arc<Notify>,
    }

    impl Watched {
        fn new(root: &Path, may_have_copies: bool) -> Self {
            let bind = GuardedBind {
                path: "/".into(),
                is_created: true,
                is_writable: true,
                data_target: Some("/data".into()),
                may_have_copies,
                deployed_copy: None,
            };
            let runner = Arc::new(Notify::new());
            let path = HostPath::new(root.into(), &bind.path);
            Self { watch: BindWatch::spawn(bind, path, runner.clone(), |_| ()), runner }
        }

        async fn next(&self) -> Option<LocalBind> {
            timeout(10 * LONGEST_PAUSE, self.runner.notified()).await.expect("a result has changed");
            self.watch.local_data(&[])
        }
    }

    fn data(fingerprint: Option<u64>) -> Option<LocalBind> {
        Some(LocalBind { target: "/data".into(), fingerprint })
    }

    #[tokio::test(start_paused = true)]
    async fn directory_has_data_from_its_first_file() {
        let root = tempfile::tempdir().unwrap();
        let watched = Watched::new(root.path(), false);
        assert_eq!(watched.next().await, None);
        fs::write(root.path().join("upload"), "").unwrap();
        assert_eq!(watched.next().await, data(None));
        sleep(LONGEST_PAUSE).await;
        assert_eq!(watched.watch.local_data(&[]), data(None));
    }

    #[tokio::test(start_paused = true)]
    async fn change_withdraws_the_fingerprint_until_the_files_rest() {
        let root = tempfile::tempdir().unwrap();
        fs::write(root.path().join("index"), "one").unwrap();
        let watched = Watched::new(root.path(), true);
        assert_eq!(watched.next().await, data(None));
        let first = watched.next().await.unwrap().fingerprint.unwrap();
        fs::write(root.path().join("upload"), "").unwrap();
        assert_eq!(watched.next().await, data(None));
        assert_ne!(watched.next().await.unwrap().fingerprint.unwrap(), first);
    }

    #[tokio::test(start_paused = true)]
    async fn path_that_cannot_be_examined_keeps_its_record() {
        let watched = Watched::new(Path::new("/no/such/root"), true);
        sleep(LONGEST_PAUSE).await;
        assert_eq!(watched.watch.local_data(&[]), None);
        assert_eq!(watched.watch.local_data(&Vec::from_iter(data(Some(1)))), data(None));
    }
}
