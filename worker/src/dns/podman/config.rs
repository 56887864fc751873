//! Follows the files in which netavark tells aardvark-dns about Podman's networks. netavark calls our plugin only for the cluster's
//! networks, so these files are the only notification about the others.

use crate::concurrency::background::BackgroundTasks;
use crate::files::bounded::read_at_most;
use crate::served::SharedDirectory;
use nix::errno::Errno;
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ffi::OsString;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::sync::Arc;
use swarm_overlay::dns::HostChange;
use swarm_overlay::dns::podman::PodmanNetwork;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::{Mutex, OwnedMutexGuard, watch};

/// Podman has no setting for this path. It creates the directory before it calls netavark.
const NETWORKS_DIR: &str = "/run/containers/networks";
/// netavark creates this directory for the first container that needs a name server.
const CONFIG_DIR: &str = "/run/containers/networks/aardvark-dns";
/// A container's line has about 150 bytes.
const MAX_FILE_BYTES: u64 = 4 << 20;
/// The events after which a file is complete or gone.
const FILE_CHANGED: AddWatchFlags =
    AddWatchFlags::IN_CLOSE_WRITE.union(AddWatchFlags::IN_MOVE).union(AddWatchFlags::IN_DELETE);

/// The networks by the names of their files.
type Networks = BTreeMap<OsString, Arc<PodmanNetwork>>;

#[derive(Clone)]
pub(crate) struct AardvarkConfig {
    directory: Arc<SharedDirectory>,
    changed: watch::Sender<()>,
    /// Locked by the task that watches the files.
    watcher: Arc<Mutex<()>>,
}

impl AardvarkConfig {
    pub(crate) fn new(directory: Arc<SharedDirectory>) -> Self {
        Self { directory, changed: watch::Sender::new(()), watcher: Arc::default() }
    }

    /// Notifies when the directory has other Podman networks. Starts to watch the files unless that is being done, so a host without Podman
    /// containers watches nothing.
    pub(crate) fn subscribe(&self, tasks: &BackgroundTasks) -> watch::Receiver<()> {
        if let Ok(watcher) = self.watcher.clone().try_lock_owned() {
            tasks.spawn_until_stopped(self.clone().watch(watcher));
        }
        self.changed.subscribe()
    }

    async fn watch(self, _watcher: OwnedMutexGuard<()>) {
        let Err(e) = self.follow().await;
        self.publish(&Networks::new());
        // The directory is missing if another program than Podman calls netavark.
        if e.kind() != io::ErrorKind::NotFound {
            tracing::warn!("cannot resolve names on Podman's networks: {CONFIG_DIR}: {e}");
        }
    }

    /// Reads without a blocking task, because the files are small and `/run` is in memory.
    async fn follow(&self) -> io::Result<Infallible> {
        let inotify = Inotify::init(InitFlags::IN_CLOEXEC | InitFlags::IN_NONBLOCK)?;
        let readable = register(inotify.as_fd().try_clone_to_owned()?)?;
        let mut networks = watch_and_read_all(&inotify)?;
        loop {
            self.publish(&networks);
            for event in readable.async_io(Interest::READABLE, |_| Ok(inotify.read_events()?)).await? {
                match event.name.filter(|_| event.mask.intersects(FILE_CHANGED)) {
                    // netavark rewrites files in place, one after the other. So the other files may be incomplete now.
                    Some(name) => read_file(name, &mut networks),
                    // The directory has appeared or gone, or events were lost.
                    None => networks = watch_and_read_all(&inotify)?,
                }
            }
        }
    }

    fn publish(&self, networks: &Networks) {
        self.directory.change_host(HostChange::PodmanNetworks(networks.values().cloned().collect()));
        self.changed.send_replace(());
    }
}

fn watch_and_read_all(inotify: &Inotify) -> io::Result<Networks> {
    let mut networks = Networks::new();
    inotify.add_watch(NETWORKS_DIR, AddWatchFlags::IN_CREATE)?;
    match inotify.add_watch(CONFIG_DIR, FILE_CHANGED) {
        Ok(_) => {}
        Err(Errno::ENOENT) => return Ok(networks),
        Err(e) => return Err(e.into()),
    }
    for entry in std::fs::read_dir(CONFIG_DIR)? {
        read_file(entry?.file_name(), &mut networks);
    }
    Ok(networks)
}

fn read_file(name: OsString, networks: &mut Networks) {
    // The file is gone after the network's last container has stopped.
    let bytes = read_at_most(&Path::new(CONFIG_DIR).join(&name), MAX_FILE_BYTES).unwrap_or_default();
    let parsed = PodmanNetwork::parse(&name.to_string_lossy(), &String::from_utf8_lossy(&bytes));
    match parsed {
        Some(network) => networks.insert(name, Arc::new(network)),
        None => networks.remove(&name),
    };
}

#[allow(
    deprecated,
    reason = "its successor needs unsafe code; the descriptor is owned here, so it stays open"
)]
fn register(inotify: OwnedFd) -> io::Result<AsyncFd<OwnedFd>> {
    AsyncFd::with_interest(inotify, Interest::READABLE)
}
